// Topics, messages and clients for the tests. Every text that a client controls is hostile.
const { setTimeout: sleep } = require("node:timers/promises");

const { until } = require("./cluster.cjs");
const { consume } = require("./consumer.cjs");

/** Markup, a terminal escape and a direction mark, behind a word that tells the fields apart. */
const hostile = (field) => `${field}"'><img src=x onerror=alert(1)>\u001b[2J\u202e</td>&amp;`;
/** How a page must show that. */
const shown = (field) => `${field}"'><img src=x onerror=alert(1)>U+001B[2JU+202E</td>&amp;`;

const BILLING = { topic: "invoices", channel: "billing" };
const DEAD_LETTERS = 5;
const RECEIVED_MAX = 100;
const BATCH_BYTES_MAX = 4 << 20;

async function createTopic(cluster, topic, channels, settings) {
  await cluster.act({ kind: "create_topic", topic });
  if (settings) await cluster.act({ kind: "configure_topic", topic, settings });
  for (const channel of channels) await cluster.act({ kind: "create_channel", topic, channel });
}

/** Makes a topic whose one channel has dead letters and takes workers over HTTP. Returns the names of both. */
async function createQueue(cluster, topic, settings = {}) {
  await createTopic(cluster, topic, ["work"], { max_attempts: "3", http_receive: "on", ...settings });
  return { topic, channel: "work" };
}

async function publishMany(cluster, topic, count, body) {
  const perBatch = Math.floor(BATCH_BYTES_MAX / (body.length + 1));
  for (let left = count; left > 0; left -= perBatch) {
    await cluster.request("/mpub", { topic }, { method: "POST", body: `${body}\n`.repeat(Math.min(left, perBatch)) });
  }
}

/** Makes `count` dead letters in a channel in which nothing else waits. Returns their ids. */
async function buryMany(cluster, channel, count, reason, body = "an invoice") {
  await publishMany(cluster, channel.topic, count, body);
  return fail(cluster, channel, count, { action: "bury", reason });
}

/** Receives `count` messages over HTTP, and settles each with `outcome`. Returns their ids. */
async function fail(cluster, channel, count, outcome) {
  const post = async (route, query, body) => (await cluster.request(route, query, { method: "POST", body })).json();
  const ids = [];
  while (ids.length < count) {
    const { messages } = await post("/receive", { ...channel, count: Math.min(count - ids.length, RECEIVED_MAX) });
    if (messages.length === 0) throw new Error(`only ${ids.length} of ${count} messages came`);
    await post("/settle", channel, JSON.stringify({ items: messages.map(({ receipt }) => ({ receipt, ...outcome })) }));
    ids.push(...messages.map(({ id }) => id));
  }
  return ids;
}

/** Returns the ids of messages that the tests open. */
async function fill(cluster) {
  const keys = { dedup_key: "given", order_key: "given", keep: "24h" };
  await createTopic(cluster, "invoices", ["billing", "archive"], keys);
  await createTopic(cluster, "payments", ["ledger", "held"]);
  await createTopic(cluster, "a-long-name-".padEnd(64, "x"), ["another-long-name-".padEnd(58, "y")]);
  const settings = { order: "on", max_attempts: "2" };
  await cluster.act({ kind: "configure_channel", ...BILLING, settings, reason: hostile("reason") });

  const invoice = (dedup_key, order_key, body) => cluster.publishOne({ topic: "invoices", dedup_key, order_key }, body);
  const ids = { hostile: await invoice(hostile("key"), hostile("order"), `poison ${hostile("body")}`) };
  await invoice("INV-parked", hostile("order"), "waits behind a dead letter");
  ids.json = await invoice("INV-88213", "C-20417", '{"poison":true,"total":1190.00,"ref":90071992547409931}');
  for (let number = 2; number < DEAD_LETTERS; number++) await invoice(`INV-${number}`, `C-${number}`, "poison");
  ids.binary = await invoice("acme\nINV-binary", "C-binary", Buffer.from([0xff, 0xfe, 0x00, 0x41]));
  await cluster.publish({ topic: "payments", defer: 3600000 }, "comes in an hour");
  ids.held = await cluster.publishOne({ topic: "payments" }, "held by a consumer");

  const [first, second] = cluster.nodes;
  const answer = (body) => (body.includes("poison") ? "REQ" : "FIN");
  const billing = consume(second, { ...BILLING, name: hostile("client"), agent: hostile("agent"), answer });
  consume(first, { topic: "payments", channel: "ledger", name: "ledger-1" });
  consume(second, { topic: "payments", channel: "held", name: "holder-1", ready: 1, answer: () => undefined });
  await until("the poisoned invoices are dead", async () => {
    const { items } = await cluster.get("channels", { dead: true });
    return items[0]?.dead === DEAD_LETTERS && items[0].parked === 1;
  });
  publishForEver(cluster);
  return { ids, billing };
}

async function publishForEver(cluster) {
  for (let number = 0; ; number++) {
    // A publish may fail while a node dies.
    await cluster.publish({ topic: "payments" }, `{"payment":${number}}`).catch(() => undefined);
    await sleep(200);
  }
}

/** Without a state, all unfinished messages. */
async function idsIn(cluster, channel, state) {
  const query = { ...channel, ...(state && { state }), limit: 1000 };
  const ids = [];
  for (let from = "begin"; from; ) {
    const { messages, next } = await cluster.get("messages", { ...query, from });
    ids.push(...messages.map(({ id }) => id));
    from = next;
  }
  return ids;
}

module.exports = {
  BILLING, DEAD_LETTERS, buryMany, createQueue, createTopic, fail, fill, hostile, idsIn, publishMany, shown,
};
