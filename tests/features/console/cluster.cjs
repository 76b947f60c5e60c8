// Real nodes on loopback, in a temporary directory that goes with this process.
const { execFile, spawn } = require("node:child_process");
const crypto = require("node:crypto");
const { once } = require("node:events");
const fs = require("node:fs");
const os = require("node:os");
const path = require("node:path");
const readline = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");
const { promisify } = require("node:util");

const PATIENCE_MS = 60000;
const NAMES = ["queue1", "queue2", "queue3"];
const ROLES = { "on-call": "operator", support: "reader", wall: "viewer", billing: "team" };
const TEAM_RIGHTS = "read=invoices operate=invoices/billing";

/** Aborted when a node exits that no test has killed. The reason has the node's last line. */
const unexpectedExit = new AbortController();
const nodeHasExited = once(unexpectedExit.signal, "abort");

/** Waits for the promise, but fails at once when a node exits unexpectedly. */
async function whileNodesRun(promise) {
  const value = await Promise.race([promise, nodeHasExited]);
  unexpectedExit.signal.throwIfAborted();
  return value;
}

/** Waits until the condition gives something true, and returns that. An exception counts as "not yet". */
async function until(what, condition) {
  const deadline = Date.now() + PATIENCE_MS;
  for (let cause; ; await sleep(100)) {
    try {
      const value = await whileNodesRun(condition());
      if (value) return value;
    } catch (error) {
      unexpectedExit.signal.throwIfAborted();
      cause = error;
    }
    if (Date.now() > deadline) throw new Error(`waited in vain until ${what}`, { cause });
  }
}

/** Ports from tests/harness/ports.py. They belong to this process until `release` is called or the process ends. */
async function claimPorts(nodes) {
  const holder = spawn("python3", ["-m", "harness.ports", `${nodes}`], { stdio: ["pipe", "pipe", "inherit"] });
  for await (const line of readline.createInterface({ input: holder.stdout })) {
    return { base: Number(line), release: () => holder.stdin.end() };
  }
  throw new Error("harness.ports has given no ports");
}

class Cluster {
  /** `settings` are further flags of all nodes, and `env` further variables. */
  static async start(binary, settings = {}, { size = NAMES.length, env = {} } = {}) {
    const cluster = new Cluster(binary, await claimPorts(size), settings, { size, env });
    await Promise.all(cluster.nodes.map((node) => cluster.startNode(node)));
    await cluster.untilState("ok");
    return cluster;
  }

  constructor(binary, ports, settings, { size, env }) {
    this.binary = binary;
    this.ports = ports;
    this.settings = settings;
    this.env = { ...process.env, ...env };
    this.dir = fs.mkdtempSync(path.join(os.tmpdir(), "nsquorum-console-"));
    this.nodes = NAMES.slice(0, size).map((name, place) => {
      const [tcp, http, https, peer] = [0, 1, 2, 20].map((offset) => ports.base + 100 * place + offset);
      return { name, tcp, http, https, peer, zone: `zone-${"abc"[place]}`, url: `http://127.0.0.1:${http}` };
    });
    this.tokens = {};
    this.accounts = new Map();
    for (const [name, role] of Object.entries(ROLES)) {
      this.tokens[role] = this.addAccount(name, role, role === "team" ? TEAM_RIGHTS : "");
    }
    fs.writeFileSync(path.join(this.dir, "secret"), crypto.randomBytes(24).toString("hex"), { mode: 0o600 });
    for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => process.exit(1));
    process.once("exit", () => {
      this.nodes.forEach((node) => node.process?.kill("SIGKILL"));
      fs.rmSync(this.dir, { recursive: true, force: true, maxRetries: 10 });
    });
  }

  /** Returns its token. Running nodes take a moment to read it. */
  addAccount(name, role, rights = "") {
    const token = crypto.randomBytes(24).toString("hex");
    this.accounts.set(name, `${name} ${role} ${crypto.createHash("sha256").update(token).digest("hex")} ${rights}\n`);
    this.writeAccounts();
    return token;
  }

  revoke(name) {
    this.accounts.delete(name);
    this.writeAccounts();
  }

  writeAccounts() {
    const file = path.join(this.dir, "tokens");
    fs.writeFileSync(`${file}.new`, [...this.accounts.values()].join(""), { mode: 0o600 });
    fs.renameSync(`${file}.new`, file);
  }

  /** Waits until the node answers this route. `own` are flags for this start only. */
  async startNode(node, route = "/api/v1/me", own = {}) {
    const settings = {
      "data-path": path.join(this.dir, node.name),
      "node-name": node.name,
      "topology-zone": node.zone,
      "tcp-address": `127.0.0.1:${node.tcp}`,
      "http-address": `127.0.0.1:${node.http}`,
      "peer-address": `127.0.0.1:${node.peer}`,
      "https-address": `127.0.0.1:${node.https}`,
      "lookup-http-address": "",
      "lookup-tcp-address": "",
      "broadcast-address": "127.0.0.1",
      "cluster-seeds": this.nodes.map(({ peer }) => `127.0.0.1:${peer}`).join(),
      "cluster-secret-file": path.join(this.dir, "secret"),
      "cluster-name": "payments",
      "admin-tokens-file": path.join(this.dir, "tokens"),
      // A browser without a token is at most a viewer.
      "admin-networks": "none",
      "audit-topic": "audit",
      "worker-threads": 1,
      "disk-refuse-publishes-below": "64MiB",
      "disk-refuse-all-below": "32MiB",
      ...this.settings,
      ...own,
    };
    fs.mkdirSync(settings["data-path"], { recursive: true });
    const log = fs.openSync(path.join(this.dir, `${node.name}.log`), "a");
    const flags = Object.entries(settings).map(([name, value]) => `--${name}=${value}`);
    node.process = spawn(this.binary, ["serve", ...flags], { env: this.env, stdio: ["ignore", log, log] });
    fs.closeSync(log);
    node.mayExit = false;
    node.process.once("exit", (code, signal) => {
      if (node.mayExit) return;
      const lastLine = this.log(node.name).trim().split("\n").at(-1);
      unexpectedExit.abort(new Error(`${node.name} exited with ${code ?? signal}. Its last line: ${lastLine}`));
    });
    const headers = { authorization: `Bearer ${this.tokens.viewer}` };
    const serves = async () => (await fetch(`${node.url}${route}`, { headers })).ok;
    await until(`${node.name} serves`, serves).catch((error) => {
      throw new Error(this.logTails(), { cause: error });
    });
  }

  async kill(node) {
    node.mayExit = true;
    node.process.kill("SIGKILL");
    await once(node.process, "exit");
  }

  async stop() {
    await Promise.all(this.nodes.map((node) => this.kill(node)));
    this.ports.release();
  }

  log(name) {
    return fs.readFileSync(path.join(this.dir, `${name}.log`), "utf8");
  }

  logTails() {
    return this.nodes.map(({ name }) => `--- ${name}\n${this.log(name).slice(-2000)}`).join("\n");
  }

  /** Runs nsquorum in the cluster's directory, as an operator at the first node. Returns what it prints. */
  async command(...args) {
    const tokenFile = path.join(this.dir, "operator");
    fs.writeFileSync(tokenFile, this.tokens.operator, { mode: 0o600 });
    const env = { ...this.env, NSQUORUM_SERVER: this.nodes[0].url, NSQUORUM_TOKEN_FILE: tokenFile };
    return (await promisify(execFile)(path.resolve(this.binary), args, { cwd: this.dir, env })).stdout;
  }

  /** Asks the first node, as an operator. */
  async request(route, query, options) {
    const headers = { authorization: `Bearer ${this.tokens.operator}`, "content-type": "application/json" };
    const url = `${this.nodes[0].url}${route}?${new URLSearchParams(query)}`;
    const response = await fetch(url, { headers, signal: AbortSignal.timeout(PATIENCE_MS), ...options });
    if (!response.ok) throw new Error(`${url}: ${response.status} ${await response.text()}`);
    return response;
  }

  async get(route, query = {}) {
    return (await this.request(`/api/v1/${route}`, query)).json();
  }

  async act(action) {
    return (await this.request("/api/v1/actions", {}, { method: "POST", body: JSON.stringify(action) })).json();
  }

  async publish(query, body) {
    await (await this.request("/pub", query, { method: "POST", body })).text();
  }

  /** Returns the id of the message. Only for a topic without other producers. */
  async publishOne(query, body) {
    await this.publish(query, body);
    return (await this.get("messages", { topic: query.topic, from: "end" })).messages.at(-1).id;
  }

  /** Until the target has deleted its former replica. A dry run notices that replica only once no topic is moving. */
  async untilMovable(move) {
    await until("no topic is moving", async () => {
      const { details } = await (await this.request("/cluster/status", {})).json();
      return details.every((problem) => problem.code !== "moving");
    });
    await until("the former replica is deleted", () => this.act({ kind: "move_replica", ...move, dry_run: true }));
  }

  /** Until the cluster has this state, and every topic has current figures from a leader that is up. */
  untilState(state) {
    return until(`the cluster is ${state}`, async () => {
      const [overview, topics] = await Promise.all([this.get("overview"), this.get("topics", { limit: 1000 })]);
      const up = overview.nodes.filter((node) => node.state === "up").map((node) => node.name);
      const running = this.nodes.filter((node) => node.process.signalCode === null);
      const isLed = topics.items.every((topic) => topic.current && up.includes(topic.leader?.name));
      return overview.state === state && up.length === running.length && isLed;
    });
  }
}

module.exports = { Cluster, PATIENCE_MS, claimPorts, until, whileNodesRun };
