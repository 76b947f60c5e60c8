// A selection of dead letters means what it shows, whatever the page, their number and their size.
const assert = require("node:assert/strict");

const { openByLabel, submit } = require("./actions.cjs");
const { until } = require("./cluster.cjs");
const { buryMany, createQueue, fail, idsIn, publishMany } = require("./workload.cjs");

const [DOWN, DECLINED] = ["database is down", "card declined"];

const choose = (tab, label) => tab.follow(tab.page.locator(`.reason:has(> :text-is("${label}"))`));
const listed = (tab) => tab.page.locator(".pick").evaluateAll((boxes) => boxes.map((box) => box.dataset.key));

/** Their counts by their labels. */
async function shownGroups(tab) {
  const cells = (links) => links.map((link) => Array.from(link.children, (part) => part.textContent));
  return Object.fromEntries(await tab.page.locator(".reason").evaluateAll(cells));
}

async function redriveFound(tab, count) {
  await openByLabel(tab, `Redrive the ${count} found…`);
  await submit(tab, { label: `Redrive ${count} ` });
}

async function fromSecondPage({ tab, cluster }) {
  const queue = await createQueue(cluster, "paged");
  const others = await buryMany(cluster, queue, 5, DECLINED);
  const group = await buryMany(cluster, queue, 120, DOWN);
  await tab.go("dead", queue);
  await choose(tab, DOWN);
  await tab.follow(tab.page.getByRole("link", { name: "Next page" }));
  assert.deepEqual(await listed(tab), group.slice(50, 100));
  await redriveFound(tab, 120);
  assert.deepEqual(await idsIn(cluster, queue, "waiting"), group);
  assert.deepEqual(await idsIn(cluster, queue, "dead"), others);

  // The others are older than the page that was open.
  await tab.sees("That group exists no more");
  assert.deepEqual(await listed(tab), others);
}

async function largeLetters({ tab, cluster }) {
  const queue = await createQueue(cluster, "large");
  const ids = {};
  for (const reason of [DECLINED, "no such buyer", DOWN]) {
    ids[reason] = await buryMany(cluster, queue, 100, reason, "x".repeat(300_000));
  }
  await tab.go("dead", queue);
  assert.deepEqual(await shownGroups(tab), { All: "300", [DECLINED]: "100", "no such buyer": "100", [DOWN]: "100" });
  await choose(tab, DOWN);
  await redriveFound(tab, 100);
  assert.deepEqual(await idsIn(cluster, queue, "waiting"), ids[DOWN]);
  await tab.sees("That group exists no more");
  assert.deepEqual(await shownGroups(tab), { All: "200", [DECLINED]: "100", "no such buyer": "100" });
  await tab.page.goto("about:blank");
  await cluster.act({ kind: "delete_topic", topic: queue.topic });
}

async function lateGroup({ tab, cluster }) {
  const queue = await createQueue(cluster, "numerous");
  const early = await buryMany(cluster, queue, 1100, DECLINED);
  const late = await buryMany(cluster, queue, 400, DOWN);
  await tab.go("dead", queue);
  assert.deepEqual(await shownGroups(tab), { All: "1,500", [DECLINED]: "1,100", [DOWN]: "400" });
  await choose(tab, DOWN);
  assert.deepEqual(await listed(tab), late.slice(0, 50));

  // These are more than an action can name by their ids.
  await choose(tab, DECLINED);
  await redriveFound(tab, "1,100");
  assert.deepEqual(await idsIn(cluster, queue, "waiting"), early);
  assert.deepEqual(await idsIn(cluster, queue, "dead"), late);
}

async function manyGroups({ tab, cluster }) {
  const queue = await createQueue(cluster, "varied");
  // One reason is a part of another, and two differ only in a number.
  const fields = ["buyer", "buyer name", "seller", "date", "total", "tax", "currency", "address", "line", "unit", "id"];
  const reasons = [...fields.map((field) => `invalid ${field}`), "status 422", "status 503"];
  await publishMany(cluster, queue.topic, reasons.length, "amount 422.503");
  const ids = {};
  for (const reason of reasons) ids[reason] = await fail(cluster, queue, 1, { action: "bury", reason });
  await tab.go("dead", queue);
  for (const reason of reasons) {
    await choose(tab, reason);
    assert.deepEqual(await listed(tab), ids[reason], reason);
  }
}

async function lastFailure({ tab, cluster }) {
  const queue = await createQueue(cluster, "relapsed", { max_attempts: "1" });
  const [relapsed, other] = await buryMany(cluster, queue, 2, DOWN);
  await cluster.act({ kind: "redrive", ...queue, id: relapsed });
  await cluster.request("/receive", { ...queue, lease: "1s" }, { method: "POST" });
  await until("its lease has ended", async () => (await idsIn(cluster, queue, "dead")).length === 2);
  await tab.go("dead", queue);
  assert.deepEqual(await shownGroups(tab), { All: "2", "Timed out": "1", [DOWN]: "1" });
  await tab.go("dead", { ...queue, match: "database" });
  assert.deepEqual(await listed(tab), [other]);
  await choose(tab, "Timed out");
  assert.deepEqual(await listed(tab), [relapsed]);
  for (const part of [".letter", ".reading"]) {
    assert.doesNotMatch(await tab.page.locator(part).innerText(), new RegExp(`(?<!earlier.*)${DOWN}`, "is"), part);
  }
}

async function afterRedrive({ tab, cluster }) {
  const { page } = tab;
  const queue = await createQueue(cluster, "stayed");
  await buryMany(cluster, queue, 3, DOWN);
  const others = await buryMany(cluster, queue, 2, DECLINED);
  await tab.go("dead", queue);
  await choose(tab, DOWN);
  await redriveFound(tab, 3);
  await tab.sees("All", ".reason[aria-current]");
  assert.deepEqual(await listed(tab), others);
  await tab.sees("2 messages failed for good", ".lead");
  await tab.sees("Redrive all 2…", "button");

  // The empty group is no filter any more.
  await page.getByLabel("Body or key has").fill("invoice");
  await tab.follow(page.getByLabel("Body or key has"));
  assert.deepEqual(await listed(tab), others);
  await openByLabel(tab, "Redrive those found…");
  await submit(tab, { label: "Redrive 2 " });
  await tab.sees("No dead letter fits");
  assert.doesNotMatch(await page.locator("main").innerText(), /channel set \S+ \S+ max_attempts/);
}

async function named({ tab, cluster }) {
  const { page } = tab;
  const queue = await createQueue(cluster, "named");
  const ids = await buryMany(cluster, queue, 30, DOWN);
  await buryMany(cluster, queue, 2, DECLINED);
  const namesOnlyTheGroup = async (locator) => {
    const text = await locator.innerText();
    assert.ok(text.includes(DOWN), text);
    // A record has the first and the last id.
    assert.deepEqual(ids.slice(1, -1).filter((id) => text.includes(id)), [], text);
  };
  await tab.go("dead", queue);
  await choose(tab, DOWN);
  await openByLabel(tab, "Redrive the 30 found…");
  for (const part of [".lead", ".cli"]) await namesOnlyTheGroup(page.locator(`dialog ${part}`));
  await submit(tab, { label: "Redrive 30 " });
  await tab.go("audit", { ...queue, changes: true });
  await namesOnlyTheGroup(page.locator('tr:has-text("Redrive dead letters")'));
}

async function linkToLetter({ tab, cluster }) {
  const queue = await createQueue(cluster, "linked");
  const ids = await buryMany(cluster, queue, 60, DOWN);
  await tab.go("dead", { ...queue, id: ids[55] });
  assert.equal((await tab.page.locator(".reading .title").textContent()).trim(), ids[55]);
  assert.deepEqual(await listed(tab), ids.slice(0, 50));
  assert.equal(await tab.page.locator(".letter[aria-current]").count(), 0);

  await openByLabel(tab, "Redrive this one…");
  await submit(tab, { label: "Redrive 1 " });
  assert.deepEqual(await idsIn(cluster, queue, "waiting"), [ids[55]]);
  await tab.sees(ids[55], '.bar:has-text("is not among these dead letters")');
}

async function blankFilter({ tab, cluster }) {
  const { page } = tab;
  const queue = await createQueue(cluster, "blank");
  const spaced = await buryMany(cluster, queue, 2, DOWN, "two words");
  const plain = await buryMany(cluster, queue, 1, "declined", "word");
  for (const [label, part] of [["Reason has", "down"], ["Body or key has", "words"]]) {
    await tab.go("dead", queue);
    for (const [text, ids] of [[" ", [...spaced, ...plain]], [` ${part} `, spaced]]) {
      await page.getByLabel(label).fill(text);
      await tab.follow(page.getByLabel(label));
      assert.deepEqual(await listed(tab), ids, `${label} "${text}"`);
      assert.equal(await page.getByRole("button", { name: /^Discard .*found/ }).count(), text.trim() ? 1 : 0);
    }
  }
}

module.exports = {
  afterRedrive, blankFilter, fromSecondPage, largeLetters, lastFailure, lateGroup, linkToLetter, manyGroups, named,
};
