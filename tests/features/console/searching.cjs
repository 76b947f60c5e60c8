// Searches that take several pages, and ids and times as people type them.
const assert = require("node:assert/strict");

const { open } = require("./actions.cjs");
const { PHONE, WIDE } = require("./browser.cjs");
const { BILLING, createTopic } = require("./workload.cjs");

const topic = "receipts";
const [COUNT, PAGE] = [50, 20];
const NEXT_PAGES = "**/console/search?*after=*";
/** A node ends a page of a search after 200,000 bodies. */
const [BATCHES, BATCH] = [25, 10_000];

const control = (tab, name) => tab.page.getByRole("link", { name, exact: true });
const listed = (tab) => tab.page.locator("tbody .id").allTextContents();

async function byKey(world) {
  const { tab, cluster } = world;
  await createTopic(cluster, topic, ["filing"], { dedup_key: "json:/seller,json:/id" });
  const lines = Array.from({ length: COUNT }, (_, id) => `{"seller":"globex","id":"R-${id}","to":"J\\u00e4ger"}`);
  await cluster.request("/mpub", { topic }, { method: "POST", body: lines.join("\n") });
  const { messages } = await cluster.get("messages", { topic, limit: COUNT });
  const newestFirst = (world.newestFirst = messages.map(({ id }) => id).reverse());
  await tab.go("search", { q: "R-17" });
  await tab.sees("its key", "td");
  assert.deepEqual(await listed(tab), [messages[17].id]);

  // The search of bodies finds these messages a second time.
  await tab.go("search", { q: "globex", topic });
  assert.deepEqual(await listed(tab), newestFirst.slice(0, PAGE));
  await tab.press(control(tab, "Search further"));
  await tab.sees(newestFirst[PAGE], "td");
  await tab.page.keyboard.press("Enter");
  await tab.sees("Searched all that is stored");
  assert.deepEqual(await listed(tab), newestFirst);
  await tab.checkText();
}

async function stopAndInterruption({ tab, newestFirst }) {
  const { page } = tab;
  await tab.go("topic", { topic, tab: "messages" });
  await page.getByLabel("Contains").fill("Jäger");
  await tab.follow(page.getByLabel("Contains"));
  await tab.sees(`in ${topic}, with up to ${COUNT - PAGE} older messages left`);
  await tab.checkAll();

  const pages = await tab.hold(NEXT_PAGES);
  await tab.press(control(tab, "Search further"));
  await tab.press(control(tab, "Stop"));
  const stale = await pages.next();
  await Promise.all([page.waitForEvent("requestfinished", (request) => request === stale.request()), stale.continue()]);
  await tab.press(control(tab, "Search further"));
  await (await pages.next()).abort();
  await tab.sees("The search is interrupted. The node did not answer.");
  assert.match(tab.errors.pop(), /net::ERR_/);
  assert.deepEqual(await listed(tab), newestFirst.slice(0, PAGE));

  await tab.press(control(tab, "Try again"));
  const refused = await pages.next();
  await refused.continue({ url: refused.request().url().replace("after=", "after=-") });
  await tab.sees(/interrupted.*after is not from a search/is);
  await tab.checkAll();

  // The button must outlast a page, or a click would be lost if the page arrived while the mouse button is down.
  await control(tab, "Try again").click();
  const button = await control(tab, "Stop").elementHandle();
  await pages.release();
  await tab.sees(`${COUNT - 2 * PAGE} older messages left`);
  await button.click();
  await tab.sees(`Searched all that is stored: ${COUNT} messages`);
  assert.deepEqual(await listed(tab), newestFirst);
  await tab.checkText();
}

async function longSearch({ tab, cluster }) {
  const long = { topic: "journal" };
  await createTopic(cluster, long.topic, ["filing"]);
  await cluster.request("/pub", long, { method: "POST", body: "oldest" });
  for (let batch = 0; batch < BATCHES; batch++) {
    await cluster.request("/mpub", long, { method: "POST", body: "x\n".repeat(BATCH) });
  }
  const { messages } = await cluster.get("messages", { ...long, limit: 1 });
  for (const [q, ids] of [["nowhere", []], ["oldest", [messages[0].id]]]) {
    const pages = await tab.hold(NEXT_PAGES);
    await tab.go("search", { q, ...long });
    await control(tab, "Stop").waitFor();
    await tab.sees("there may be more");
    assert.doesNotMatch(await tab.page.locator("main").innerText(), /found/i);
    await pages.release();
    await tab.sees(`Searched all that is stored: ${(BATCHES * BATCH + 1).toLocaleString("en")} messages`);
    assert.deepEqual(await listed(tab), ids);
    assert.equal(await tab.page.getByText("No message was found").count(), 1 - ids.length);
    await tab.checkAll();
  }
  await cluster.act({ kind: "delete_topic", ...long });
  await cluster.act({ kind: "delete_topic", topic });
}

async function typedForms({ tab, newestFirst }) {
  const { page } = tab;
  const [id] = newestFirst;
  const short = id.replace(/^0+/, "");
  await tab.go("search", { q: short, topic });
  await tab.sees(id, 'tr:has-text("its id")');
  await tab.go("message", { topic, id: short });
  await tab.sees(id, "dd");
  for (const [from, count] of [[short, 1], ["1h", COUNT], ["2020-01-01", COUNT], ["2200-01-01 09:30", 0]]) {
    await tab.go("topic", { topic, tab: "messages", from });
    await tab.sees(count > 0 ? id : "No kept message fits");
    assert.equal((await listed(tab)).length, count, from);
  }

  await tab.go("channel", { topic, channel: "filing" });
  await open(tab, "seek");
  await page.getByLabel("Go on from").fill(short);
  await tab.sees("Unfinished messages lie before", "dialog");
  await page.getByLabel("Drop the unfinished").press("Space");
  await tab.sees("all 16 digits", "dialog");
  assert.ok(await page.locator("#send").isDisabled());
  await tab.checkText();
}

async function namedByKey({ tab, ids }) {
  const { page } = tab;
  const key = "INV-88213";
  for (const size of [PHONE, WIDE]) {
    await page.setViewportSize(size);
    await tab.go("search", { q: key });
    assert.deepEqual((await page.locator("tbody").innerText()).match(/INV-\d+/g), [key], `${size.width} px`);
    await tab.follow(page.locator("tbody .id"));
    await tab.sees(key, "h1");
    await tab.sees(ids.json, "dd");
    await open(tab, "redrive");
    await tab.sees(key, "dialog h2");
    await tab.go("dead", { ...BILLING, id: ids.json });
    await tab.sees(key, ".title");
  }
  await tab.go("message", { topic: BILLING.topic, id: ids.hostile });
  await open(tab, "redrive");
  await tab.sees("<img src=x", "dialog h2");
  await tab.checkAll();
}

module.exports = { byKey, longSearch, namedByKey, stopAndInterruption, typedForms };
