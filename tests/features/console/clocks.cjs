// What depends on the time of day, at a node whose wall clock the test sets.
const assert = require("node:assert/strict");
const { execFileSync } = require("node:child_process");
const fs = require("node:fs");
const os = require("node:os");
const path = require("node:path");

const { open, submit } = require("./actions.cjs");
const { Tab } = require("./browser.cjs");
const { Cluster, until } = require("./cluster.cjs");
const { showBody, untilSignedOut } = require("./rights.cjs");
const { createQueue, fail, idsIn } = require("./workload.cjs");

const SOURCE = path.join(__dirname, "../../cluster/src/clocks/moved.c");
const [MINUTE, HOUR, DAY] = [60_000, 3_600_000, 86_400_000];

/** Runs `scenario` with a node whose clock begins at `start`. Its `setClock` takes milliseconds since 1970 too. */
async function withClock({ browser, cluster: { binary, dir } }, start, scenario) {
  const folder = fs.mkdtempSync(path.join(dir, "clock-"));
  const [library, file] = ["moved.so", "ahead"].map((name) => path.join(folder, name));
  execFileSync("cc", ["-O1", "-shared", "-fPIC", "-o", library, SOURCE]);
  fs.writeFileSync(file, "");
  function setClock(time) {
    const ahead = Buffer.alloc(8);
    ahead[`writeBigInt64${os.endianness()}`](BigInt(Math.ceil((time - Date.now()) / 1000)));
    // The node has mapped the file, so it must not be truncated.
    fs.writeFileSync(file, ahead, { flag: "r+" });
  }
  setClock(start);
  const env = { LD_PRELOAD: library, NSQUORUM_CLOCK_AHEAD: file };
  const cluster = await Cluster.start(binary, { "require-accounts": true }, { size: 1, env });
  // There the date does not change at midnight UTC.
  const tab = await Tab.open(browser, cluster.nodes[0], { timezoneId: "Asia/Tokyo" });
  await tab.signIn(cluster.tokens.operator);
  await scenario({ cluster, tab, setClock });
  await tab.checkText();
  await tab.page.context().close();
  await cluster.stop();
}

/** Pages are made from figures that may be a moment old. */
function untilTime(cluster, time) {
  return until("the figures have the new time", async () => Date.parse((await cluster.get("overview")).time) > time);
}

async function midnight(world) {
  const zero = Math.ceil(Date.now() / DAY + 1) * DAY;
  const [yesterday, today] = [zero - DAY, zero].map((time) => new Date(time).toISOString().slice(0, 10));
  await withClock(world, zero - 50 * MINUTE, async ({ cluster, tab, setClock }) => {
    const queue = await createQueue(cluster, "nightly", { keep: "24h" });
    const { topic } = queue;
    const ids = [];
    for (const minutes of [-50, -10, 10]) {
      setClock(zero + minutes * MINUTE);
      ids.push(await cluster.publishOne({ topic }, `at ${minutes}`));
    }
    await fail(cluster, queue, ids.length, { action: "finish" });
    await untilTime(cluster, zero);
    await tab.go("topic", { topic, tab: "messages" });
    await tab.sees(`${yesterday} 23:5`, `tr:has-text("${ids[1]}")`);
    await tab.sees(/(?<!\d )00:1\d:/, `tr:has-text("${ids[2]}")`);

    await tab.go("channel", queue);
    await open(tab, "seek");
    for (const [to, count] of [[yesterday, 3], ["45m", 2], [today, 1], [`${yesterday} 23:30`, 2]]) {
      await tab.field("Go on from").fill(to);
      await tab.sees(`begins anew at ${to}.`, "dialog .lead");
      assert.match(await tab.page.locator("#send").innerText(), new RegExp(`deliver ${count} `), to);
    }
    await submit(tab, { confirm: queue.channel });
    assert.deepEqual(await idsIn(cluster, queue, "waiting"), ids.slice(1));
  });
}

async function sessionEnd(world) {
  const start = Date.now();
  await withClock(world, start, async ({ cluster, tab, setClock }) => {
    const end = Date.now() + 8 * HOUR;
    setClock(start + 8 * HOUR - 5 * MINUTE);
    await untilTime(cluster, start + 7 * HOUR);
    await showBody(tab, cluster, "salaries");
    setClock(end + 2000);
    await untilSignedOut(tab);
    await tab.page.getByLabel("Token").fill(cluster.tokens.operator);
    await tab.follow(tab.page.getByLabel("Token"));
    await tab.sees("salaries", "h1");
  });
}

module.exports = { midnight, sessionEnd };
