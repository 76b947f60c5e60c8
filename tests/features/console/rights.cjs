// What a page shows when its session ends or its rights do not suffice, and what that leaves in the audit trail.
const assert = require("node:assert/strict");

const { open } = require("./actions.cjs");
const { Tab } = require("./browser.cjs");
const { until } = require("./cluster.cjs");
const { createQueue } = require("./workload.cjs");

const BODY = "salary of 4,711 euros";

/** A tab of a new account. */
async function signedIn({ browser, cluster }, ...account) {
  const token = cluster.addAccount(...account);
  const headers = { authorization: `Bearer ${token}` };
  const [node] = cluster.nodes;
  await until("the node knows the account", async () => (await fetch(`${node.url}/api/v1/me`, { headers })).ok);
  const tab = await Tab.open(browser, node);
  await tab.signIn(token);
  return tab;
}

/** Opens a list of messages, which is not updated by itself. */
async function showBody(tab, cluster, topic) {
  await cluster.publish({ topic }, BODY);
  await tab.go("topic", { topic, tab: "messages" });
  await tab.sees(BODY);
  await tab.sees("Snapshot", "#liveness");
}

async function untilSignedOut(tab) {
  await tab.page.getByLabel("Token").waitFor();
  assert.ok(!(await tab.page.content()).includes(BODY));
  await tab.checkText();
}

async function signOutElsewhere({ browser, cluster }) {
  const tab = await Tab.open(browser, cluster.nodes[0]);
  await tab.signIn(cluster.tokens.reader);
  await showBody(tab, cluster, "left");
  const other = new Tab(await tab.page.context().newPage(), "127.0.0.1");
  await other.go("topics");
  await other.follow(other.page.getByRole("button", { name: "Sign out" }));
  await untilSignedOut(tab);

  // The form leads back to the page.
  await tab.page.getByLabel("Token").fill(cluster.tokens.reader);
  await tab.follow(tab.page.getByLabel("Token"));
  await tab.sees(BODY);
}

async function revoked(world) {
  const tab = await signedIn(world, "leaver", "operator");
  await showBody(tab, world.cluster, "revoked");
  await open(tab, "pause_topic");
  world.cluster.revoke("leaver");
  await untilSignedOut(tab);
  assert.equal(await tab.page.locator("dialog[open]").count(), 0);
}

async function noIdleRefusals({ browser, cluster }) {
  const refusals = async () => {
    const { records } = await cluster.get("audit", { limit: 1000 });
    return records.filter(({ status }) => [401, 403].includes(status));
  };
  const earlier = new Set((await refusals()).map(({ request }) => request));
  // A node records an anonymous caller's repeated request only once, and no browser has asked this node yet.
  const tab = await Tab.open(browser, cluster.nodes[1]);
  await tab.signIn(cluster.tokens.team);
  await tab.go("topics");
  await open(tab, "create_topic");
  for (const name of ["pa", "pay"]) {
    await tab.field("Name").fill(name);
    await tab.sees(new RegExp(`=${name}\\b`), "dialog .refusal");
  }
  assert.ok(await tab.page.locator("#send").isDisabled());

  // A real attempt is recorded, and after all that came before it.
  const post = async (action) => {
    const headers = { "content-type": "application/json" };
    return (await fetch("/api/v1/actions", { method: "POST", headers, body: JSON.stringify(action) })).ok;
  };
  assert.equal(await tab.page.evaluate(post, { kind: "create_topic", topic: "payroll" }), false);
  const recorded = await until("the attempt is recorded", async () => {
    const added = (await refusals()).filter(({ request }) => !earlier.has(request)).map(({ what }) => what);
    return added.some((what) => what.includes("payroll")) && added;
  });
  assert.equal(recorded.length, 1, recorded.join("\n"));
}

async function oneRole({ browser, cluster }) {
  const tab = await Tab.open(browser, cluster.nodes[0]);
  await tab.signIn(cluster.tokens.viewer);
  await tab.go("nodes");
  await tab.press(tab.page.getByRole("button", { name: "Drain…" }).first());
  await tab.sees("needs the role", "#toast");
  const why = await tab.page.locator("#toast").innerText();
  assert.deepEqual(why.match(/operator|reader/g), ["operator"], why);
  await tab.checkText();
}

async function auditingTeam(world) {
  const { topic } = await createQueue(world.cluster, "orders");
  const [auditor, team] = await Promise.all([
    signedIn(world, "auditor", "team", "read=audit read=orders"),
    signedIn(world, "shop", "team", "read=orders"),
  ]);
  await auditor.go("topic", { topic, tab: "audit" });
  await auditor.sees("Create orders / work", "tbody");
  await auditor.checkText();

  // Without that right only the tab is refused.
  await team.go("topic", { topic, tab: "audit" });
  await team.sees(topic, "h1");
  await team.sees("ROLE_TOO_LOW");
  assert.equal(await team.page.locator("tbody").count(), 0);
  await team.checkText();
}

module.exports = { auditingTeam, noIdleRefusals, oneRole, revoked, showBody, signOutElsewhere, untilSignedOut };
