// What has become of a message, and the way back for one that a client has given up.
const assert = require("node:assert/strict");

const { act } = require("./actions.cjs");
const { until } = require("./cluster.cjs");
const { consume } = require("./consumer.cjs");
const { createTopic, fail, hostile, shown } = require("./workload.cjs");

const topic = "receipts";
const PRINTER = { topic, channel: "printer" };

async function givenUp({ tab, cluster }) {
  const listed = async () => (await cluster.get("channel", PRINTER)).channel.given_up;
  await createTopic(cluster, topic, [PRINTER.channel, "archive"], { keep: "1h", http_receive: "on" });
  await cluster.publish({ topic }, "one");
  const retry = { action: "retry", delay: "0s", reason: hostile("why") };
  const [id] = await fail(cluster, PRINTER, 1, retry);
  for (let attempt = 2; attempt <= 5; attempt++) await fail(cluster, PRINTER, 1, retry);
  const library = consume(cluster.nodes[0], { ...PRINTER, name: "printer" });
  await cluster.act({ kind: "empty_channel", topic, channel: "archive" });
  await until("it is listed", async () => (await listed()) === 1);
  library.destroy();

  await tab.go("dead");
  await tab.checkAll();
  await tab.follow(tab.page.locator(`tr:has-text("${topic}") a:has-text("Review")`));
  await tab.sees("Given up", ".tag");
  await tab.go("message", { topic, id });
  for (const words of ["attempt 5 failed", shown("why"), "probably given up", "emptied"]) {
    await tab.sees(words, ".event");
  }
  assert.equal(await tab.page.locator("main :is(.tag, .event *).ok").count(), 0);
  await tab.checkAll();

  await act(tab, "redrive", { label: "Redrive 1 " });
  assert.deepEqual(await fail(cluster, PRINTER, 1, { action: "finish" }), [id]);
  await tab.go("message", { topic, id });
  await tab.sees("consumed", ".event .ok");
  await cluster.act({ kind: "delete_topic", topic });
}

module.exports = { givenUp };
