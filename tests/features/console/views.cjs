// What each view must show, who may see it, and how it behaves while it is updated.
const assert = require("node:assert/strict");

const { PHONE, Tab, WIDE } = require("./browser.cjs");
const { BILLING, shown } = require("./workload.cjs");

const PAGE_BYTES_MAX = 30000;

/** The name of each view, its query, and texts that it must show. */
function allViews(ids) {
  const [topic, held] = ["invoices", { topic: "payments", channel: "held" }];
  return [
    ["", {}, ["Published", "queue3", "invoices / billing"]],
    // The overview has only the first problems, and more come up as the channels age.
    ["problems", {}, ["billing", "dead letter"]],
    ["topics", {}, ["invoices", "payments"]],
    ["channels", {}, ["payments / ledger"]],
    ["topic", { topic }, ["archive", "Guarantees", "for 7 days", "Leader", shown("client"), shown("agent")]],
    ["topic", { topic, tab: "messages" }, [shown("body"), shown("key"), shown("order")]],
    ["topic", { topic: "payments", tab: "scheduled" }, ["comes in an hour", "Scheduled 1"]],
    ["topic", { topic, tab: "dead" }, ["Redrive all 5…"]],
    ["topic", { topic, tab: "settings" }, ["dedup_key", "given"]],
    ["topic", { topic, tab: "audit" }, [shown("reason")]],
    ["channel", BILLING, [shown("client"), shown("agent"), "max_attempts"]],
    ["channel", held, ["holder-1", "1 of 1", ids.held]],
    ["message", { topic, id: ids.hostile }, [shown("body"), shown("key"), shown("order"), "dead letter", "waiting"]],
    ["message", { topic, id: ids.json }, ['"total": 1190.00', "90071992547409931"]],
    ["dead", {}, ["invoices / billing"]],
    ["dead", BILLING, [shown("body"), shown("key"), shown("order"), "INV-parked", "archive waiting"]],
    ["nodes", {}, ["queue1", "queue2", "queue3", "Largest topics", "sync time", "queue1, queue2"]],
    ["clients", {}, [shown("client"), shown("agent"), "ledger-1"]],
    ["audit", { topic }, [shown("reason"), "on-call", /Read/]],
    ["search", { q: "INV-88213" }, [ids.json, "its key", "Found 1 message"]],
    ["search", { q: "ledger" }, ["payments / ledger"]],
    ["sign-in", {}, ["Token"]],
    ["topic", { topic: "missing" }, ["TOPIC_NOT_FOUND"]],
  ];
}

/** `isThorough` says for which views axe and the phone's width are tried too. */
async function visitAll(tab, ids, isThorough) {
  for (const [view, query, texts] of allViews(ids)) {
    await tab.go(view, query);
    for (const text of texts) await tab.sees(text);
    await (isThorough(view, query) ? tab.checkAll() : tab.checkText());
  }
}

async function keysOnAPhone({ tab }) {
  await tab.page.setViewportSize(PHONE);
  await tab.go("topic", { topic: "invoices", tab: "messages" });
  await tab.sees("INV-88213", "td:visible .parts");
  await tab.page.setViewportSize(WIDE);
}

async function emptyViews(tab) {
  for (const [view, command] of [
    ["", "nsquorum channel create"],
    ["problems", "nsquorum doctor"],
    ["dead", "channel set TOPIC CHANNEL max_attempts=30"],
    ["clients", "nsquorum peek"],
  ]) {
    await tab.go(view);
    await tab.sees(command, ".empty");
  }
  await tab.checkAll();
}

async function roles({ browser, cluster, ids }) {
  const tab = await Tab.open(browser, cluster.nodes[1]);
  const { page } = tab;
  const message = ["message", { topic: "invoices", id: ids.json }];
  await tab.go(...message);
  await tab.sees("Your role may not see this", "h1");
  assert.doesNotMatch(await page.content(), /\b1190\b|90071992547409931/);
  await tab.checkAll();

  await page.getByLabel("Token").fill(cluster.tokens.reader);
  await tab.follow(page.getByLabel("Token"));
  await tab.sees("1190.00");
  const redrive = page.getByRole("button", { name: "Redrive…" });
  assert.ok(await redrive.isDisabled());
  await tab.press(redrive);
  await tab.sees("needs the role operator", "#toast");
  assert.equal(await page.locator("dialog[open]").count(), 0);

  // A link on another site: the first request has no cookie.
  const url = page.url();
  await page.goto("about:blank");
  await page.setContent(`<a href="${url}">invoice</a>`);
  await tab.follow(page.getByRole("link"));
  await tab.sees("1190.00");

  await tab.follow(page.getByRole("button", { name: "Sign out" }));
  await tab.go(...message);
  await tab.sees("Your role may not see this", "h1");
  await tab.checkText();
  await page.context().close();
}

async function bodies({ tab, ids }) {
  const { page } = tab;
  await tab.go("message", { topic: "invoices", id: ids.json });
  await tab.follow(page.getByRole("link", { name: "Raw" }));
  await tab.sees('{"poison":true,"total":1190.00', "pre");
  await tab.follow(page.getByRole("link", { name: "Hex" }));
  await tab.sees("7b 22 70 6f", "pre");
  await tab.go("message", { topic: "invoices", id: ids.binary });
  await tab.sees("ff fe 00 41", "pre");
  assert.deepEqual(await page.locator(".parts").first().locator("span").allInnerTexts(), ["acme", "INV-binary"]);
  const link = page.getByRole("link", { name: "Download" });
  const [download] = await Promise.all([page.waitForEvent("download"), tab.press(link)]);
  const bytes = await (await download.createReadStream()).toArray();
  assert.equal(Buffer.concat(bytes).toString("hex"), "fffe0041");
}

async function lists({ tab }) {
  const { page } = tab;
  const names = () => page.locator("tbody td:first-child").allInnerTexts();
  await tab.go("topics", { limit: 2 });
  await tab.follow(page.getByRole("link", { name: "Next page" }));
  assert.deepEqual(await names(), ["invoices", "payments"]);
  await tab.follow(page.getByRole("link", { name: "Dead", exact: true }));
  assert.equal((await names())[0], "invoices");
  await page.getByLabel("Name").fill("pay");
  await tab.follow(page.getByLabel("Name"));
  assert.deepEqual(await names(), ["payments"]);
}

async function keyboard({ tab, ids }) {
  const { page } = tab;
  const focused = () => page.evaluate(() => document.activeElement.textContent);
  await tab.go("topics");
  await page.keyboard.press("Tab");
  assert.equal(await focused(), "Skip to the content");
  for (const key of "jjjk") await page.keyboard.press(key);
  assert.equal(await focused(), "audit");
  await page.keyboard.type("/INV-88213");
  await Promise.all([page.waitForEvent("load"), page.keyboard.press("Enter")]);
  await page.keyboard.press("j");
  await Promise.all([page.waitForEvent("load"), page.keyboard.press("Enter")]);
  await tab.sees(ids.json, "dd");

  await tab.go("channel", BILLING);
  await tab.press(page.getByRole("button", { name: "Seek…" }));
  await tab.sees("Seek", "dialog[open]");
  await page.keyboard.press("Escape");
  assert.equal(await focused(), "Seek…");
  await tab.press(page.getByRole("button", { name: "Light or dark" }));
  await page.reload();
  assert.equal(await page.locator("html").getAttribute("data-theme"), "dark");
  await page.evaluate("localStorage.clear()");
}

/** An update keeps focus, typed text, selection and the order of the rows under the pointer. */
async function updates({ tab, cluster }) {
  const { page } = tab;
  const names = () => page.locator("tbody td:first-child").allInnerTexts();
  await tab.go("topics");
  const before = await names();
  await page.getByLabel("Name").fill("half typed");
  await page.locator("tbody tr").first().hover();
  await cluster.act({ kind: "create_topic", topic: "0-first" });
  await tab.sees("0-first");
  assert.deepEqual(await names(), [...before, "0-first"]);
  assert.equal(await page.evaluate(() => document.activeElement.value), "half typed");

  await page.mouse.move(0, 0);
  await tab.sees("0-first", "tbody tr:first-child");
  await page.locator("h1").selectText();
  await cluster.act({ kind: "delete_topic", topic: "0-first" });
  await page.getByRole("link", { name: "0-first" }).waitFor({ state: "detached" });
  assert.equal(await page.evaluate(() => String(getSelection()).trim()), "Topics");
  await tab.checkText();
}

/** A list of messages stands still until Follow is chosen. Then new messages that fit the filter come at its top. */
async function follow({ tab, cluster }) {
  const { page } = tab;
  const topic = "followed";
  await cluster.publish({ topic }, "wanted 1");
  await tab.go("topic", { topic, tab: "messages" });
  await tab.sees("Snapshot", "#liveness");
  await page.getByLabel("Contains").fill("wanted");
  await page.getByLabel("Follow").press("Space");
  await tab.follow(page.getByRole("button", { name: "Filter" }));
  await tab.sees("Live", "#liveness");
  for (const body of ["other", "wanted 2"]) await cluster.publish({ topic }, body);
  await tab.sees("wanted 2");
  assert.deepEqual(await page.locator(".excerpt").allInnerTexts(), ["wanted 2", "wanted 1"]);
  const after = await cluster.get("topic", { topic });
  assert.deepEqual([after.topic.waiting, after.channels], [3, []]);
  await tab.checkText();
  await tab.go("topics");
  await cluster.act({ kind: "delete_topic", topic });
}

async function pageSize({ tab, cluster }) {
  const topics = Array.from({ length: 50 }, (_, number) => `invoices.${10000 + number}`);
  for (const topic of topics) await cluster.publish({ topic }, "waits");
  await cluster.untilState("ok");
  const { length } = await (await tab.go("topics", { q: "invoices.*" })).body();
  assert.equal(await tab.page.locator("tbody tr").count(), topics.length);
  assert.ok(length <= PAGE_BYTES_MAX, `the page has ${length} bytes`);
  for (const topic of topics) await cluster.act({ kind: "delete_topic", topic });
}

module.exports = { bodies, emptyViews, follow, keyboard, keysOnAPhone, lists, pageSize, roles, updates, visitAll };
