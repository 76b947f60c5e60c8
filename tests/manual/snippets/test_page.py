"""The snippets of docs/clients.md do what the page says. Only their ports and the names of their topics are changed."""

import base64
import json
import re

from harness.http_client import get_json
from harness.waiting import until

import page
from fixture import ClusterTest
from lossy import Lossy

SETUP, KEYS, CONSUMER, DEAD = "Setting up a topic", "Keys for any body", "A safe consumer", "Dead letters"
PRODUCERS = {"go": "Go", "python": "Python", "js": "JavaScript", "sh": "curl"}
REASON, OVER_HTTP = "Saying why a message failed", "A worker over HTTP"
WORKERS = {"sh": "A worker in curl", "java": "A worker in Java"}
INVOICE = '{"seller": "S1", "number": "RE-17", "customer": 4711}'
PDF = b"%PDF-1.7\n\xff\x00"
# Each of these characters has a meaning in a query or in NSQ's command line.
AWKWARD_NUMBER, AWKWARD_CUSTOMER = "A&B 17/ü+%", "K=1?#"

# What calls the page's `publish`, and what calls its function for documents. Python and curl have calls of their own.
GO_MAIN = """
func main() {
    var nodes []*nsq.Producer
    for _, address := range []string{"127.0.0.1:4150", "127.0.0.1:4250", "127.0.0.1:4350"} {
        node, _ := nsq.NewProducer(address, nsq.NewConfig())
        nodes = append(nodes, node)
    }
    if err := %s; err != nil {
        log.Fatal(err)
    }
}
"""
JS_MAIN = "\n%s.then(() => process.exit(0))"
CALLS = {
    "go": GO_MAIN % f'publish(context.Background(), nodes, "invoices", []byte(`{INVOICE}`))',
    "python": "",
    "js": JS_MAIN % f"publish('invoices', '{INVOICE}')",
    "sh": "",
}
KEY_ARGUMENTS = f'"{AWKWARD_NUMBER}", "{AWKWARD_CUSTOMER}"'
DOCUMENT_CALLS = {
    "go": GO_MAIN % f"publishDocument(context.Background(), nodes, {KEY_ARGUMENTS}, []byte{{{str(list(PDF))[1:-1]}}})",
    "python": f"""
async def main():
    writers = [nsq.Writer(f"127.0.0.1:{{port}}", reconnect_interval=1) for port in (4150, 4250, 4350)]
    await publish_document(writers, {KEY_ARGUMENTS}, {PDF!r})

asyncio.run(main())
""",
    "js": JS_MAIN % f"publishDocument({KEY_ARGUMENTS}, Buffer.from({list(PDF)}))",
}

# These publish ten messages, each after the answer to the one before.
SERIAL_CALLS = {
    "go": GO_MAIN
    % """func() (err error) {
    for count := 0; count < 10 && err == nil; count++ {
        err = publish(context.Background(), nodes, "invoices", []byte("body"))
    }
    return err
}()""",
    "python": """
async def main():
    writers = [nsq.Writer(f"127.0.0.1:{port}", reconnect_interval=1) for port in (4150, 4250, 4350)]
    for _ in range(10):
        await publish(writers, "invoices", b"body")

asyncio.run(main())
""",
    "js": """
async function main() {
  for (let count = 0; count < 10; count++) await publish('invoices', 'body')
}
main().then(() => process.exit(0))
""",
    "sh": "for _ in $(seq 10); do publish topic=invoices --data-binary body; done",
}

# These publish all lines of the file `bodies` at once, print each line's index and outcome, and keep their connections.
CONCURRENT_CALLS = {
    "go": GO_MAIN
    % """func() error {
    text, _ := os.ReadFile("bodies")
    for index, body := range bytes.Split(text, []byte("\\n")) {
        go func(index int, body []byte) {
            if err := publish(context.Background(), nodes, "invoices", body); err != nil {
                fmt.Println(index, err)
            } else {
                fmt.Println(index, "OK")
            }
        }(index, body)
    }
    time.Sleep(time.Hour)
    return nil
}()""",
    "python": """
async def main():
    writers = [nsq.Writer(f"127.0.0.1:{port}", reconnect_interval=1) for port in (4150, 4250, 4350)]
    calls = [publish(writers, "invoices", body) for body in open("bodies", "rb").read().split(b"\\n")]
    for index, error in enumerate(await asyncio.gather(*calls, return_exceptions=True)):
        print(index, error or "OK")
    await asyncio.sleep(3600)

asyncio.run(main())
""",
    "js": """
require('node:fs').readFileSync('bodies', 'utf8').split('\\n').forEach((body, index) => {
  publish('invoices', body).then(() => console.log(`${index} OK`), (error) => console.log(`${index} ${error}`))
})
sleep(3600_000)
""",
    "sh": """
index=0
while read -r body || [ -n "$body" ]; do
    if said=$(publish topic=invoices --data-binary "$body" 2>&1); then
        echo "$index OK"
    else
        echo "$index ${said##*refused: }" | head -n 1
    fi &
    index=$((index + 1))
done <bodies
exec sleep 3600
""",
}

# `store` prints its body, and fails for the invoice A2 until there is a file named like the topic. The first invoice of
# A waits for a second file, which the test makes when B is done: a serial consumer would never get that far.
CONSUMERS = {
    "go": """
func exists(name string) bool {
    _, err := os.Stat(name)
    return err == nil
}

func store(body []byte) error {
    for bytes.Contains(body, []byte("A1")) && !exists("invoices.parallel") {
        time.Sleep(10 * time.Millisecond)
    }
    fmt.Println(string(body))
    if bytes.Contains(body, []byte("A2")) && !exists("invoices") {
        return errors.New("not mended")
    }
    return nil
}

func consume() error {
%s
}

func main() {
    if err := consume(); err != nil {
        log.Fatal(err)
    }
    select {}
}
""",
    "python": """
import asyncio, os

async def store(body):
    while b"A1" in body and not os.path.exists("invoices.parallel"):
        await asyncio.sleep(0.01)
    print(body.decode())
    if b"A2" in body and not os.path.exists("invoices"):
        raise ValueError("not mended")

%s
""",
    "js": """
const { existsSync } = require('node:fs')

async function store(body) {
  while (body.includes('A1') && !existsSync('invoices.parallel')) await new Promise((done) => setTimeout(done, 10))
  console.log(String(body))
  if (body.includes('A2') && !existsSync('invoices')) throw new Error('not mended')
}

%s
""",
}

# `store` prints its body in base64, and fails for the invoice A2 until there is a file named like the topic.
AWKWARD_REASON = 'card "A&B" \\n 100%'
STORES = {
    "sh": f"""
exec 3>&1
store() {{
    body=$(base64 -w 0)
    echo "$body" >&3
    if echo "$body" | base64 -d | grep -q A2 && [ ! -e invoices ]; then
        printf 'a first line\\n%s\\n' '{AWKWARD_REASON}' >&2
        return 1
    fi
}}
SNIPPET""",
    "java": f"""SNIPPET
class Ledger {{
    static void store(byte[] body) throws Exception {{
        System.out.println(Base64.getEncoder().encodeToString(body));
        if (new String(body).contains("A2") && !new java.io.File("invoices").exists()) {{
            throw new Exception({json.dumps(AWKWARD_REASON)});
        }}
    }}
}}
""",
}


def publish_function(language):
    """The page's producer, without the last line if that line publishes."""
    return re.sub(r"(?m)^(asyncio\.run|publish topic=).*\n\Z", "", page.snippet(PRODUCERS[language], language))


class Page(ClusterTest):
    def adapted(self, source, proxies=None):
        def port(match):
            node = self.cluster.nodes[int(match[1]) - 1]
            address = node[{"50": "tcp", "51": "http", "61": "lookup_http"}[match[2]]]
            return str(proxies.port(address)) if proxies else address.rsplit(":", 1)[1]

        source = re.sub(r"\b4([123])(50|51|61)\b", port, source)
        return re.sub(r"\b(invoices|documents)\b", self.topic, source)

    def shell(self, heading, index=0):
        return self.execute("sh", self.adapted(page.snippet(heading, "sh", index)))

    def publish_losing_an_answer(self, language, source):
        proxies = Lossy(self.cluster.every("tcp") + self.cluster.every("http"))
        self.addCleanup(proxies.close)
        output = self.execute(language, self.adapted(source, proxies))
        self.assertTrue(proxies.has_lost_an_answer())
        return output

    def stores_an_invoice_once(self, language, setup=0):
        self.shell(SETUP, setup)
        source = page.snippet(PRODUCERS[language], language) + CALLS[language]
        output = self.publish_losing_an_answer(language, source)
        [message] = self.messages()
        self.assertEqual(message["body"], INVOICE.encode())
        self.assertEqual((message["dedup_key"], message["order_key"]), ("S1\nRE-17", "4711"))

        refusal = self.execute(language, self.adapted(source.replace("4711", "4712")), succeeds=False)
        self.assertIn("422" if language == "sh" else "E_BAD_MESSAGE PUB key reused", refusal)
        self.assertEqual(self.messages(), [message])
        self.assertEqual(self.left("billing"), 1)
        return output, message

    def test_go_stores_an_invoice_once(self):
        self.stores_an_invoice_once("go")

    def test_python_stores_an_invoice_once(self):
        self.stores_an_invoice_once("python")

    def test_js_stores_an_invoice_once(self):
        self.stores_an_invoice_once("js")

    def test_curl_stores_an_invoice_once(self):
        output, message = self.stores_an_invoice_once("sh", setup=1)
        self.assertIn("x-nsq-duplicate: true", output.lower())
        self.assertIn(f"x-nsq-message-id: {message['id']}", output.lower())

    def test_js_passes_over_a_node_that_is_down(self):
        self.shell(SETUP)
        proxies = Lossy(self.cluster.every("tcp"))
        self.addCleanup(proxies.close)
        source = self.adapted(page.snippet(PRODUCERS["js"], "js") + CALLS["js"], proxies)
        proxies.refuse(self.cluster.every("tcp")[0])
        self.execute("js", source)
        self.assertEqual(len(self.messages()), 1)

    def test_a_missing_right_is_not_retried(self):
        for language in ("go", "python", "js"):
            with self.subTest(language):
                proxies = Lossy(self.cluster.every("tcp"), b"PUB ", error=b"E_UNAUTHORIZED PUB needs a right")
                self.addCleanup(proxies.close)
                source = self.adapted(page.snippet(PRODUCERS[language], language) + CALLS[language], proxies)
                self.assertIn("E_UNAUTHORIZED", self.execute(language, source, succeeds=False))

    def test_curl_does_not_retry_its_own_mistake(self):
        source = publish_function("sh") + "publish topic=invoices --no-such-option"
        self.execute("sh", self.adapted(source), succeeds=False)

    def stays_with_the_node_that_answers(self, language):
        self.nsquorum(f"topic create {self.topic}")
        proxies = Lossy(self.cluster.every("tcp") + self.cluster.every("http"))
        self.addCleanup(proxies.close)
        self.execute(language, self.adapted(publish_function(language) + SERIAL_CALLS[language], proxies))
        failed, *answered = proxies.published_at
        self.assertNotIn(failed, answered)
        self.assertEqual(answered, [answered[0]] * 10)

    def test_go_stays_with_the_node_that_answers(self):
        self.stays_with_the_node_that_answers("go")

    def test_python_stays_with_the_node_that_answers(self):
        self.stays_with_the_node_that_answers("python")

    def test_js_stays_with_the_node_that_answers(self):
        self.stays_with_the_node_that_answers("js")

    def test_curl_stays_with_the_node_that_answers(self):
        self.stays_with_the_node_that_answers("sh")

    def fails_only_the_bad_calls(self, language):
        self.shell(SETUP)
        self.cluster.publish(self.topic, INVOICE)
        bodies = {index: json.dumps({"seller": "S2", "number": index, "customer": index}) for index in range(200)}
        # The leader refuses the first three, and the client's node or the library refuses the empty body.
        reused = INVOICE.replace("4711", "4712")
        bad = {20: reused, 21: "{}", 199: reused, 120: ""}
        (self.folder / "bodies").write_text("\n".join((bodies | bad).values()))
        lines = self.start(language, self.adapted(publish_function(language) + CONCURRENT_CALLS[language]))
        self.until_equal(lambda: len(lines()), len(bodies))

        outcomes = (line.split(" ", 1) for line in lines())
        errors = {int(index): outcome for index, outcome in outcomes if outcome != "OK"}
        self.assertEqual(sorted(errors), sorted(bad))
        self.assertEqual({index for index in errors if re.search("key reused|422", errors[index])}, {20, 199}, errors)
        stored = [message["body"].decode() for message in self.messages("&count=1000")]
        self.assertCountEqual(stored, [INVOICE, *(body for index, body in bodies.items() if index not in bad)])
        for node in self.cluster.every("http"):
            producers = get_json(node, f"/stats?format=json&topic={self.topic}")["producers"] or []
            self.assertLessEqual(len(producers), 1 + len(bad), "the calls do not share their connections")

    def test_go_fails_only_the_bad_calls(self):
        self.fails_only_the_bad_calls("go")

    def test_python_fails_only_the_bad_calls(self):
        self.fails_only_the_bad_calls("python")

    def test_js_fails_only_the_bad_calls(self):
        self.fails_only_the_bad_calls("js")

    def test_curl_fails_only_the_bad_calls(self):
        self.fails_only_the_bad_calls("sh")

    def stores_a_document_once(self, language, source, keys):
        self.shell(KEYS)
        self.publish_losing_an_answer(language, source)
        found = [(message["dedup_key"], message["order_key"], message["body"]) for message in self.messages()]
        self.assertEqual(found, [(*keys, PDF)])

    def gives_awkward_keys(self, language):
        source = publish_function(language) + page.snippet(KEYS, language) + DOCUMENT_CALLS[language]
        self.stores_a_document_once(language, source, (AWKWARD_NUMBER, AWKWARD_CUSTOMER))

    def test_go_gives_keys(self):
        self.gives_awkward_keys("go")

    def test_python_gives_keys(self):
        self.gives_awkward_keys("python")

    def test_js_gives_keys(self):
        self.gives_awkward_keys("js")

    def test_curl_gives_keys(self):
        (self.folder / "invoice.pdf").write_bytes(PDF)
        self.stores_a_document_once("sh", publish_function("sh") + page.snippet(KEYS, "sh", 1), ("RE-17", "4711"))

    def consumes_in_order(self, language, over_http=False):
        self.shell(SETUP, int(over_http))
        self.assertRegex(self.nsquorum(f"topic show {self.topic} --json"), r'"max_attempts": ?"?8\b')
        self.assertIn("10s,1m,1h", self.nsquorum(f"topic show {self.topic}"))
        self.shorten_retries()
        lines = self.start(language, self.adapted(CONSUMERS[language] % page.snippet(CONSUMER, language)))

        def publish(*numbers):
            for number in numbers:
                self.cluster.publish(self.topic, json.dumps({"seller": "S1", "number": number, "customer": number[0]}))

        def seen():
            return [json.loads(line)["number"] for line in lines()]

        self.until_equal(self.ready, 3)
        publish("A1", "A2", "A3", "B1", "B2")
        self.until_equal(seen, ["B1", "B2"])
        (self.folder / f"{self.topic}.parallel").touch()
        self.until_equal(lambda: self.left("billing.dead"), 1)
        self.assertEqual(self.ready(), 3, "the consumer backs off")
        publish("A4", "B3")
        self.until_equal(seen, ["B1", "B2", "A1", "A2", "A2", "A2", "B3"])

        [dead] = self.messages("&channel=billing&state=dead")
        self.assertIn(b"A2", dead["body"])
        (self.folder / self.topic).touch()
        self.assertIn(dead["id"], self.shell(DEAD, int(over_http)))
        self.until_equal(lambda: seen()[7:], ["A2", "A3", "A4"])
        self.until_equal(lambda: (self.left("billing"), self.left("billing.dead")), (0, 0))

    def shorten_retries(self):
        """The page's schedule takes hours."""
        self.nsquorum(f"channel set {self.topic} billing max_attempts=3 retry=1s")

    def ready(self):
        """The connections of the channel that accept messages."""
        topics = (self.cluster.stats(node, self.topic) for node in self.cluster.every("http"))
        channels = (channel for topic in topics for channel in topic["channels"])
        return sum(client["ready_count"] > 0 for channel in channels for client in channel["clients"] or [])

    def test_go_consumer_keeps_order_past_a_dead_letter(self):
        self.consumes_in_order("go")

    def test_python_consumer_keeps_order_past_a_dead_letter(self):
        self.consumes_in_order("python")

    def test_js_consumer_keeps_order_past_a_dead_letter(self):
        self.consumes_in_order("js", over_http=True)

    def reasons(self, query=""):
        return [message.get("failure", {}).get("reason") for message in self.messages(f"&channel=billing{query}")]

    def test_python_gives_a_reason(self):
        self.shell(SETUP)
        self.shorten_retries()
        self.cluster.publish(self.topic, INVOICE.replace("RE-17", "A2"))
        source = page.snippet(CONSUMER, "python").replace("lookup = ", page.snippet(REASON, "python") + "lookup = ")
        self.start("python", self.adapted(CONSUMERS["python"] % source))
        self.until_equal(lambda: self.reasons("&state=dead"), ["ValueError('not mended')"])
        self.assertIn("not mended", self.nsquorum(f"dead list {self.topic} billing"))

    def works_over_http(self, language, reason):
        self.shell(SETUP)
        self.shorten_retries()
        self.nsquorum(f"topic set {self.topic} dedup_key=given order_key=given")
        source = STORES[language].replace("SNIPPET", page.snippet(WORKERS[language], language))
        self.assertIn("HTTP_RECEIVE_OFF", self.execute(language, self.adapted(source), succeeds=False))
        self.shell(OVER_HTTP)
        failing, following = b"A2" + PDF, b"A3" + PDF
        for key, body in enumerate([failing, following]):
            self.cluster.publish(f"{self.topic}&order_key=A&dedup_key={key}", body)

        # The first retry counts but is answered 503. The worker repeats it at the second node, which answers `lost`.
        proxies = Lossy(self.cluster.every("http"), b"POST /settle")
        self.addCleanup(proxies.close)
        lines = self.start(language, self.adapted(source, proxies))
        self.until_equal(lambda: list(map(base64.b64decode, lines())), [failing] * 3)
        self.until_equal(lambda: self.reasons("&state=dead"), [reason])
        self.assertIn("lost the lease of 0000000000000001", lines("errors"))

        # The worker's node is killed, and only the third node stays within the worker's reach.
        for address in self.cluster.every("http")[:2]:
            proxies.refuse(address)
        self.kill_and_await(1)
        self.cluster.leader(self.topic)
        (self.folder / self.topic).touch()
        self.shell(DEAD)
        until(lambda: following in map(base64.b64decode, lines()), "the worker goes on at another node")
        self.until_equal(lambda: (self.left("billing"), self.left("billing.dead")), (0, 0))

    def test_curl_worker_outlasts_a_503_and_a_lost_node(self):
        self.works_over_http("sh", AWKWARD_REASON)

    def test_java_worker_outlasts_a_503_and_a_lost_node(self):
        self.works_over_http("java", f"java.lang.Exception: {AWKWARD_REASON}")

    def test_the_page_has_no_other_snippets(self):
        tested = {(heading, language): 1 for language, heading in [*PRODUCERS.items(), *WORKERS.items()]}
        tested |= {(REASON, "python"): 1, (OVER_HTTP, "sh"): 1}
        tested |= {(heading, language): 1 for heading in (KEYS, CONSUMER) for language in CONSUMERS}
        tested |= {(heading, "sh"): 2 for heading in (SETUP, KEYS, DEAD)}
        self.assertEqual({place: len(texts) for place, texts in page.blocks().items()}, tested)
