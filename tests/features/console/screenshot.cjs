// Runs a small shop's traffic through a real cluster, and takes a picture of the overview.
// Arguments: the nsquorum binary, Chromium, the picture's file, and the seconds to run.
const assert = require("node:assert/strict");
const fs = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");

const { Tab, launch } = require("./browser.cjs");
const { Cluster } = require("./cluster.cjs");
const { consume } = require("./consumer.cjs");
const { createTopic } = require("./workload.cjs");

const PICTURE_BYTES_MAX = 200000;
const BATCH_PAUSE_MS = 500;

async function publishForEver(cluster, topic, perSecond, body) {
  for (let number = 0; ; await sleep(BATCH_PAUSE_MS)) {
    const wave = 1 + 0.15 * Math.sin(Date.now() / 30000) + 0.08 * Math.sin(Date.now() / 7000);
    const length = Math.ceil((perSecond * wave * BATCH_PAUSE_MS) / 1000);
    const lines = Array.from({ length }, () => JSON.stringify(body(number++)));
    const response = await cluster.request("/mpub", { topic }, { method: "POST", body: lines.join("\n") });
    assert.equal(await response.text(), "OK");
  }
}

async function startTraffic(cluster) {
  const keys = { dedup_key: "json:/invoice_id", order_key: "json:/customer", keep: "30d" };
  await createTopic(cluster, "invoices", ["billing", "mailer", "archive"], keys);
  await createTopic(cluster, "payments", ["ledger", "risk-check"]);
  const settings = { order: "on", max_attempts: "5" };
  await cluster.act({ kind: "configure_channel", topic: "invoices", channel: "billing", settings });
  const start = (topic, channel, place, answer) =>
    consume(cluster.nodes[place], { topic, channel, name: `${channel}-${place + 1}`, ready: 50, answer });
  for (const place of [0, 1]) {
    start("invoices", "billing", place);
    start("payments", "ledger", place);
    start("payments", "risk-check", place, () => sleep(200, "FIN"));
  }
  start("invoices", "mailer", 0, () => sleep(500, "FIN"));
  start("invoices", "archive", 2);
  publishForEver(cluster, "payments", 150, (number) => ({ payment: number }));
  publishForEver(cluster, "invoices", 20, (number) => ({
    invoice_id: `INV-${88000 + number}`,
    customer: `C-${20000 + (number % 997)}`,
  }));
}

async function main(binary, chromium, file, seconds) {
  const cluster = await Cluster.start(binary);
  await startTraffic(cluster);
  await sleep(seconds * 1000);
  await cluster.untilState("ok");

  const browser = await launch(chromium);
  const tab = await Tab.open(browser, cluster.nodes[0]);
  await tab.signIn(cluster.tokens.operator);
  await tab.page.screenshot({ path: file, fullPage: true });
  await browser.close();
  assert.ok(fs.statSync(file).size < PICTURE_BYTES_MAX, `${file} is too large`);
}

main(...process.argv.slice(2)).then(
  () => process.exit(0),
  (error) => {
    console.error("FAILED:", error);
    process.exit(1);
  },
);
