// Every action, by keyboard through its dialog. The API then says whether it took effect.
const assert = require("node:assert/strict");

const { until } = require("./cluster.cjs");
const { consume } = require("./consumer.cjs");
const { BILLING, DEAD_LETTERS, hostile, shown } = require("./workload.cjs");

const SCRATCH = { topic: "scratch" };
const WORK = { ...SCRATCH, channel: "work" };

/** The kinds of the actions that were sent. */
const sent = new Set();

async function open(tab, kind, within = "main") {
  const { page } = tab;
  const button = page.locator(within).locator(`[data-preview*="kind=${kind}"]`).first();
  await button.waitFor({ state: "attached" });
  if (!(await button.isVisible())) await tab.press(page.getByRole("button", { name: "More" }));
  await tab.press(button);
  await page.locator("dialog[open]").waitFor();
}

async function openByLabel(tab, name) {
  await tab.press(tab.page.getByRole("button", { name }));
  await tab.page.locator("dialog[open]").waitFor();
}

/** `confirm` is the name that the dialog must ask for. */
async function submit(tab, { fields = {}, confirm, label } = {}) {
  const dialog = tab.page.getByRole("dialog");
  for (const [name, value] of Object.entries(fields)) await tab.field(name).fill(value);
  if (label) await tab.sees(label, "#send");
  if (confirm) {
    await dialog.locator("#confirm").fill("wrong");
    assert.ok(await dialog.locator("#send").isDisabled());
    await dialog.locator("#confirm").fill(confirm);
  }
  const send = dialog.locator("#send:enabled");
  const [response] = await Promise.all([tab.page.waitForResponse("**/api/v1/actions"), tab.press(send)]);
  assert.equal(response.status(), 200, response.ok() ? "" : await response.text());
  sent.add(response.request().postDataJSON().kind);
  await tab.page.locator("dialog[open]").waitFor({ state: "detached" });
}

async function act(tab, kind, options = {}) {
  await open(tab, kind, options.within);
  await submit(tab, options);
}

const untilTopic = (cluster, what, holds) => until(what, async () => holds(await cluster.get("topic", SCRATCH)));
const untilChannel = (cluster, query, what, holds) =>
  until(what, async () => holds((await cluster.get("channel", query)).channel));

async function onTopic({ tab, cluster }) {
  await tab.go("topics");
  await act(tab, "create_topic", { fields: { Name: "scratch" } });
  await cluster.publish(SCRATCH, "waits for a channel");
  await tab.go("topic", SCRATCH);
  await act(tab, "empty_topic", { confirm: "scratch" });
  await untilTopic(cluster, "the topic is empty", ({ topic }) => topic.waiting === 0);
  await act(tab, "pause_topic", { fields: { Reason: hostile("typed") } });
  await tab.sees("Paused", "h1");
  await act(tab, "unpause_topic");
  await untilTopic(cluster, "the topic goes on", ({ topic }) => !topic.paused);
  await act(tab, "create_channel", { fields: { Name: "work" } });

  await open(tab, "configure_topic");
  await tab.field("keep").fill("for ever");
  await tab.sees("INVALID_SETTING", ".refusal");
  await tab.checkAll();
  await submit(tab, { fields: { keep: "1h", protect: "on" } });
  await tab.sees("Protected", "h1");
  await open(tab, "delete_topic");
  await tab.sees("PROTECTED", ".refusal");
  assert.ok(await tab.page.locator("#send").isDisabled());
  await tab.press(tab.page.getByRole("button", { name: "Lift the protection" }));
  await tab.sees("protect=off", "dialog .cli");
  await submit(tab);
  await untilTopic(cluster, "only keep is set", ({ topic, settings }) => !topic.protected && settings.keep === "1h");
  await tab.go("audit", SCRATCH);
  await tab.sees(shown("typed"));
  await tab.checkText();
}

async function onChannel({ tab, cluster }) {
  const waiting = (count) => untilChannel(cluster, WORK, `${count} wait`, (channel) => channel.waiting === count);
  const ids = [];
  for (const body of ["one", "two", "three"]) ids.push(await cluster.publishOne(SCRATCH, body));
  await tab.go("message", { ...SCRATCH, id: ids[0] });
  await act(tab, "finish");
  await tab.sees("cancelled", "td");
  await waiting(2);

  await tab.go("channel", WORK);
  await act(tab, "pause_channel");
  await tab.sees("Paused", ".lead");
  await act(tab, "unpause_channel");
  await untilChannel(cluster, WORK, "the channel goes on", (channel) => !channel.paused);
  await act(tab, "configure_channel", { fields: { max_attempts: "7" } });
  assert.equal((await cluster.get("channel", WORK)).settings.max_attempts, "7");

  await open(tab, "seek");
  await tab.page.getByLabel("Go on from").fill(ids[2]);
  await tab.sees("Unfinished messages lie before", "dialog");
  await tab.page.getByLabel("Drop the unfinished").press("Space");
  await tab.sees("--drop", "dialog .cli");
  await submit(tab, { confirm: "work" });
  await waiting(1);

  // A message that comes after the preview stays.
  await open(tab, "empty_channel");
  await tab.checkAll();
  const late = await cluster.publishOne(SCRATCH, "after the preview");
  await submit(tab, { confirm: "work", label: "1 message" });
  await untilChannel(cluster, WORK, "only the late message waits", (channel) => channel.oldest_id === late);

  await act(tab, "delete_channel", { confirm: "work" });
  await tab.page.waitForURL("**/topic?topic=scratch");
  await untilTopic(cluster, "the channel is gone", ({ channels }) => channels.length === 0);
  await tab.checkText();
}

async function onDeadLetters({ tab, cluster, billing }) {
  const dead = (count) => untilChannel(cluster, BILLING, `${count} are dead`, (channel) => channel.dead === count);
  // The consumer would let redriven messages fail again.
  billing.destroy();
  await untilChannel(cluster, BILLING, "the consumer is gone", (channel) => channel.consumers === 0);
  await tab.go("dead", BILLING);
  await act(tab, "redrive", { within: ".reading", label: "Redrive 1 " });
  await dead(DEAD_LETTERS - 1);
  await tab.sees("INV-88213", ".letter[aria-current]");
  await act(tab, "discard", { within: ".reading", confirm: "billing" });
  await dead(DEAD_LETTERS - 2);

  await open(tab, "discard", "main > header");
  await tab.page.getByLabel("Only the oldest").fill("two");
  await tab.sees("must be a whole number", "dialog");
  await submit(tab, { fields: { "Only the oldest": "1" }, label: "Discard 1 ", confirm: "billing" });
  await act(tab, "redrive", { within: "main > header", label: `Redrive ${DEAD_LETTERS - 3} ` });
  await dead(0);
  await tab.sees("No dead letter fits");
  await tab.checkText();
}

async function onReplicas({ tab, cluster }) {
  const settled = (what, holds) =>
    untilTopic(cluster, what, ({ replicas }) => {
      const names = replicas.map((replica) => replica.node.name);
      return replicas.every((replica) => replica.in_sync && replica.role !== "learner") && holds(names) && names;
    });
  await settled("the topic has three replicas", (names) => names.length === 3);
  await tab.go("topic", SCRATCH);
  await act(tab, "set_replicas", { fields: { Replicas: "1" } });
  const [from] = await settled("the topic has one replica", (names) => names.length === 1);
  const to = cluster.nodes.find((node) => node.name !== from).name;
  await cluster.untilMovable({ ...SCRATCH, node: from, to });
  await tab.page.reload();
  await open(tab, "move_replica", `tr:has-text("${from}")`);
  await tab.page.getByRole("combobox").selectOption(to);
  await submit(tab);
  await settled("the replica has moved", (names) => names.join() === to);
  await act(tab, "delete_topic", { confirm: "scratch" });
  await tab.page.waitForURL("**/topics");
  await assert.rejects(cluster.get("topic", SCRATCH), /TOPIC_NOT_FOUND/);
  await tab.checkText();
}

/** The clients are at another node than the browser. */
async function onClient({ tab, cluster }) {
  const ledger = { topic: "payments", channel: "ledger" };
  const [unwanted, bystander] = ["unwanted", "bystander"].map((name) => consume(cluster.nodes[1], { ...ledger, name }));
  await tab.go("clients");
  await tab.sees("bystander");
  await open(tab, "disconnect_client", 'tr:has-text("unwanted")');
  await tab.checkAll();
  await submit(tab, { label: `Disconnect 127.0.0.1:${unwanted.localPort}` });
  await until("the connection is closed", () => unwanted.destroyed);
  await tab.go("audit", { changes: true });
  await tab.sees("Disconnect a client", "tbody");
  assert.ok(!bystander.destroyed);
  bystander.destroy();
}

async function onNode({ tab, cluster }) {
  const within = '.nodes .card:has(.head:has-text("queue3"))';
  await tab.go("nodes");
  await act(tab, "drain_node", { within });
  await tab.sees("Draining", within);
  await act(tab, "undrain_node", { within });
  await until("the drain is taken back", async () => !(await cluster.get("node", { node: "queue3" })).draining);
  // A node exits when its removal is complete.
  cluster.nodes[2].mayExit = true;
  await act(tab, "remove_node", { within, confirm: "queue3" });
  await until("the node leaves", async () => {
    const { items } = await cluster.get("nodes");
    return items.every((node) => node.name !== "queue3" || node.leaving);
  });
  await tab.checkText();
}

async function noneIsLeftOut({ cluster }) {
  const kinds = (await cluster.get("openapi.json")).components.schemas.ActionKind.enum;
  const onlyByCommand = ["adopt_hosts", "forget_host", "dismiss_loss"];
  assert.deepEqual([...sent, ...onlyByCommand].sort(), kinds.sort());
}

module.exports = {
  act, noneIsLeftOut, onChannel, onClient, onDeadLetters, onNode, onReplicas, onTopic, open, openByLabel, submit,
  untilChannel,
};
