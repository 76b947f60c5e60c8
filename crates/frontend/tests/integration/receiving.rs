//! `/receive`, `/settle` and `/failure`, and delays beyond `--max-req-timeout`.

use nsquorum_protocol::Frame;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::access::with_headers;
use crate::node::{Client, TestNode, ok, publish, topic, until_consumers, within};

pub(crate) async fn post(node: &TestNode, path: &str, body: &str) -> (u16, Value) {
    let answer = with_headers(
        node,
        &format!("POST {path}"),
        "Content-Type: application/json\r\n",
        body,
    )
    .await;
    (answer.status, serde_json::from_str(&answer.body).unwrap_or_default())
}

pub(crate) async fn start() -> TestNode {
    let node = TestNode::start().await;
    assert_eq!(
        post(&node, "/channel/configure?topic=t&channel=c&http_receive=on", "")
            .await
            .0,
        200
    );
    node
}

#[tokio::test]
async fn a_bad_request_names_its_cause_and_changes_nothing() {
    let node = start().await;
    post(&node, "/channel/configure?topic=t&channel=off&http_receive=off", "").await;
    post(&node, "/mpub?topic=t", "a\nb\nc").await;
    let messages = post(&node, "/receive?topic=t&channel=c&count=2", "").await.1["messages"].take();
    assert_eq!(
        (&messages[1]["body"], &messages[1]["attempts"], &messages[2]),
        (&json!("Yg=="), &json!(1), &Value::Null)
    );
    let (receipt, settle) = (&messages[0]["receipt"], "/settle?topic=t&channel=c");
    let finish = json!({"receipt": receipt, "action": "finish"});
    let with = |other: Value| json!({"items": [finish, other]}).to_string();
    for (path, body, status, cause) in [
        ("/receive?topic=no&channel=c", String::new(), 404, "TOPIC_NOT_FOUND"),
        ("/receive?topic=t&channel=no", String::new(), 404, "CHANNEL_NOT_FOUND"),
        ("/receive?topic=t&channel=off", String::new(), 409, "HTTP_RECEIVE_OFF"),
        ("/receive?topic=t&channel=c&count=101", String::new(), 400, "count"),
        ("/receive?topic=t&channel=c&wait=21s", String::new(), 400, "wait"),
        ("/receive?topic=t&channel=c&lease=1d", String::new(), 400, "lease"),
        (
            "/settle?topic=t&channel=off",
            with(finish.clone()),
            400,
            "INVALID_RECEIPT",
        ),
        (
            settle,
            with(json!({"receipt": "x", "action": "finish"})),
            400,
            "items[1]",
        ),
        (
            settle,
            with(json!({"receipt": receipt, "action": "retry", "delay": "30"})),
            400,
            "delay",
        ),
        (
            settle,
            with(json!({"receipt": receipt, "action": "bury"})),
            400,
            "max_attempts",
        ),
        (
            settle,
            json!({"items": vec![&finish; 101]}).to_string(),
            400,
            "100 items",
        ),
        (settle, " ".repeat(2 << 20), 413, "BODY_TOO_BIG"),
        (
            "/api/v1/actions?count=1",
            json!({"kind": "discard", "topic": "t", "channel": "c"}).to_string(),
            400,
            "count belongs in the body",
        ),
        (
            "/failure?topic=t&channel=c&id=0000000000000009",
            "why".to_owned(),
            404,
            "MESSAGE_NOT_FOUND",
        ),
    ] {
        let answer = post(&node, path, &body).await;
        assert!(
            answer.0 == status && answer.1.to_string().contains(cause),
            "{path}, {cause}: {answer:?}"
        );
    }
    assert_eq!(
        (
            node.broker.cluster().topic_count(),
            node.broker.channels(&topic()).await.map(|all| all.len())
        ),
        (1, Some(2))
    );
    assert_eq!(
        post(
            &node,
            "/failure?topic=t&channel=c&id=0000000000000001",
            "\u{feff}card declined\r\n"
        )
        .await
        .0,
        200
    );
    let shown = with_headers(&node, "GET /messages?topic=t&channel=c&state=in_flight", "", "")
        .await
        .body;
    assert!(shown.contains(r#""reason":"card declined""#), "{shown}");
    let cut = with(json!({"receipt": receipt, "action": "retry", "reason": "?"})).replace('?', r"\ud83d");
    let settled = post(&node, settle, &cut).await;
    assert_eq!(settled.1, json!({"results": ["done", "lost"]}));
}

#[tokio::test]
async fn a_poller_that_hangs_up_costs_no_attempt() {
    let node = start().await;
    let mut gone = TcpStream::connect(node.http).await.expect("it listens");
    gone.write_all(b"POST /receive?topic=t&channel=c HTTP/1.1\r\nHost: x\r\n\r\n")
        .await
        .expect("it reads");
    within(until_consumers(&node, 1)).await;
    gone.write_all(b"GET /ping HTTP/1.1\r\n\r\n").await.unwrap();
    drop(gone);
    post(&node, "/pub?topic=t", "a").await;
    assert_eq!(
        post(&node, "/receive?topic=t&channel=c", "").await.1["messages"][0]["attempts"],
        1
    );
}

#[tokio::test]
async fn a_node_that_stops_answers_its_polls() {
    let node = start().await;
    let stop = async {
        within(until_consumers(&node, 1)).await;
        node.stop.stop();
    };
    let (answer, ()) = tokio::join!(post(&node, "/receive?topic=t&channel=c", ""), stop);
    assert_eq!(answer, (200, json!({"messages": []})));
}

#[tokio::test]
async fn only_a_topic_with_max_defer_takes_a_long_delay_and_refusals_are_noted() {
    let node = start().await;
    post(&node, "/topic/configure?topic=t&max_defer=2h", "").await;
    for (name, max) in [("t", 7_200_000), ("other", 3_600_000)] {
        let mut client = Client::open(&node).await;
        client
            .send(format!("DPUB t 7200000\n\0\0\0\x01aDPUB {name} {}\n", max + 1).as_bytes())
            .await;
        let error = format!("E_INVALID DPUB timeout {} out of range 0-{max}", max + 1);
        assert_eq!(
            [client.frame().await, client.frame().await],
            [Some(ok()), Some(Frame::Error(error.into()))]
        );
    }
    assert_eq!(post(&node, "/pub?topic=t&defer=7200000", "a").await.0, 200);
    assert_eq!(post(&node, "/pub?topic=t&defer=7200001", "a").await.0, 400);
    let mut client = Client::open(&node).await;
    client.send(b"PUB t\n\x7f\0\0\0").await;
    client.frame().await;
    let refused = node
        .broker
        .outages()
        .refusals()
        .recent(node.broker.environment().clock.now());
    assert_eq!(
        (node.broker.cluster().topic_count(), refused[0].count, refused[1].count),
        (1, 1, 3)
    );
    assert!(refused[1].cause.contains("too big"), "{refused:?}");
}

#[tokio::test]
async fn operators_hear_of_a_publish_with_a_bad_name_or_key() {
    let node = start().await;
    for target in ["b@d", "t?dedup_key="] {
        assert_eq!(
            post(&node, &format!("/pub?topic={}", target.replace('?', "&")), "m")
                .await
                .0,
            400
        );
        let mut stream = TcpStream::connect(node.tcp).await.unwrap();
        stream
            .write_all(format!("  V2PUB {target}\n").as_bytes())
            .await
            .unwrap();
        within(stream.read_u8()).await.unwrap();
    }
    let refused = node
        .broker
        .outages()
        .refusals()
        .recent(node.broker.environment().clock.now());
    assert_eq!(
        Vec::from_iter(refused.iter().map(|of| (&*of.topic, of.count))),
        [("", 2), ("t", 2)]
    );
}

const RECEIVE: &str = "/receive?topic=t&channel=c";

async fn post_with(node: &TestNode, path: &str, header: &str, body: &str) -> Value {
    let answer = with_headers(node, &format!("POST {path}"), &format!("{header}\r\n"), body).await;
    serde_json::from_str(&answer.body).expect("JSON")
}

#[tokio::test]
async fn a_named_poll_is_durable_and_its_messages_return_if_it_was_not_answered() {
    let node = start().await;
    post(&node, "/mpub?topic=t", "a\nb").await;
    let lost = post_with(&node, RECEIVE, "x-nsq-poll: 00000000000000Af", "").await;
    assert_eq!(lost["durable"], true);
    let header = "X-NSQ-Unanswered: 0000000000000001, 00000000000000af";
    let again = post_with(&node, RECEIVE, header, "").await;
    assert_eq!(again["messages"][0]["id"], lost["messages"][0]["id"]);
    assert_eq!(again["messages"][0]["attempts"], 1);
    assert_eq!(again.get("durable"), None);
}

#[tokio::test]
async fn a_named_poll_fetches_no_last_attempt_ahead() {
    let node = start().await;
    post(&node, "/channel/configure?topic=t&channel=c&max_attempts=2", "").await;
    post(&node, "/mpub?topic=t", "a\nb\nc").await;
    let all = "/receive?topic=t&channel=c&count=3&wait=10s";
    let first = post_with(&node, all, "x-nsq-poll: 0000000000000001", "").await;
    assert_eq!(first["prefetch"], true);
    let retry = |message: &Value| json!({"receipt": message["receipt"], "action": "retry", "delay": "0s"});
    let items = Vec::from_iter(first["messages"].as_array().unwrap().iter().map(retry));
    post(&node, "/settle?topic=t&channel=c", &json!({"items": items}).to_string()).await;
    for poll in 2..5 {
        let last = post_with(&node, all, &format!("x-nsq-poll: {poll:016x}"), "").await;
        assert_eq!(last["messages"][0]["attempts"], 2, "{last}");
        assert_eq!((last["messages"].get(1), last.get("prefetch")), (None, None), "{last}");
    }
}

#[tokio::test]
async fn a_last_attempt_comes_only_first_and_only_to_a_free_handler() {
    let node = start().await;
    post(&node, "/channel/configure?topic=t&channel=c&max_attempts=2", "").await;
    post(&node, "/mpub?topic=t", "a\nb").await;
    let both = post(&node, "/receive?topic=t&channel=c&count=2", "").await.1;
    let items = json!({"items": [
        {"receipt": both["messages"][0]["receipt"], "action": "return"},
        {"receipt": both["messages"][1]["receipt"], "action": "retry", "delay": "0s"},
    ]});
    post(&node, "/settle?topic=t&channel=c", &items.to_string()).await;
    let all = "/receive?topic=t&channel=c&count=3&wait=10s";
    for (headers, attempts) in [
        ("x-nsq-poll: 0000000000000001", json!([1])),
        ("x-nsq-poll: 0000000000000002\r\nx-nsq-ahead: true", json!([])),
        ("x-nsq-poll: 0000000000000003", json!([2])),
    ] {
        let answer = post_with(&node, all, headers, "").await;
        let messages = answer["messages"].as_array().unwrap().iter();
        assert_eq!(
            Value::from_iter(messages.map(|message| message["attempts"].clone())),
            attempts,
            "{headers}"
        );
    }
}

#[tokio::test]
async fn each_item_gets_its_own_result_and_note() {
    let node = start().await;
    post(&node, "/mpub?topic=t", "a\nb").await;
    let both = post(&node, "/receive?topic=t&channel=c&count=2", "").await.1;
    let [first, second] = [0, 1].map(|place| &both["messages"][place]["receipt"]);
    let items = json!({"items": [
        {"receipt": "damaged", "action": "finish"},
        {"receipt": first, "action": "bury"},
        {"receipt": first, "action": "extend"},
        {"receipt": first, "action": "later"},
        {"receipt": second, "action": "finish"},
    ]});
    let answer = post_with(
        &node,
        "/settle?topic=t&channel=c",
        "X-NSQ-Each-Item: true",
        &items.to_string(),
    )
    .await;
    assert_eq!(answer["results"], json!(["refused", "retried", "lost", "lost", "done"]));
    let noted = answer["notes"]
        .as_array()
        .unwrap()
        .iter()
        .map(|note| note["item"].clone());
    assert_eq!(Value::from_iter(noted), json!([0, 1, 3]));
    assert_eq!(answer["notes"][2]["text"], "later found no lease");
}

#[tokio::test]
async fn a_wrong_poll_id_is_refused_with_the_name_of_its_header() {
    let node = start().await;
    let too_many = vec!["0000000000000001"; 33].join(",");
    for (name, value) in [
        ("X-NSQ-Poll", "7"),
        ("X-NSQ-Poll", "+000000000000001"),
        ("X-NSQ-Poll", "0000000000000001,0000000000000002"),
        ("X-NSQ-Unanswered", &too_many),
    ] {
        let answer = post_with(&node, RECEIVE, &format!("{name}: {value}"), "").await;
        assert!(answer.to_string().contains(name), "{value}: {answer}");
    }
}

#[tokio::test]
async fn a_poll_settles_its_items_and_does_not_wait() {
    let node = start().await;
    post(&node, "/mpub?topic=t", "a\nb").await;
    let mut answer = post(&node, RECEIVE, "").await.1;
    for next in [json!("Yg=="), Value::Null] {
        let items = json!({"items": [{"receipt": answer["messages"][0]["receipt"], "action": "finish"}]});
        answer = within(post(&node, RECEIVE, &items.to_string())).await.1;
        assert_eq!(answer["results"], json!(["done"]));
        assert_eq!(answer["messages"][0]["body"], next);
    }
}

#[tokio::test]
async fn a_poll_with_a_refused_item_keeps_no_message() {
    let node = start().await;
    post(&node, "/mpub?topic=t", "a\nb").await;
    let first = post(&node, RECEIVE, "").await.1;
    let items = json!({"items": [{"receipt": first["messages"][0]["receipt"], "action": "bury"}]});
    assert_eq!(post(&node, RECEIVE, &items.to_string()).await.0, 400);
    let second = post(&node, RECEIVE, "").await.1;
    assert_eq!(second["messages"][0]["attempts"], 1);
}

#[tokio::test]
async fn later_spends_no_attempt_and_the_last_attempt_is_marked() {
    let node = start().await;
    post(&node, "/channel/configure?topic=t&channel=c&max_attempts=2", "").await;
    post(&node, "/pub?topic=t", "a").await;
    let mut seen = Vec::new();
    for action in ["later", "retry", "later", "finish"] {
        let message = post(&node, "/receive?topic=t&channel=c&wait=20s", "").await.1["messages"][0].take();
        seen.push(json!([message["attempts"], message["last_attempt"]]));
        let items = json!({"items": [{"receipt": message["receipt"], "action": action}]});
        assert_eq!(
            post(&node, "/settle?topic=t&channel=c", &items.to_string()).await.0,
            200
        );
    }
    assert_eq!(json!(seen), json!([[1, null], [1, null], [2, true], [2, true]]));
}

#[tokio::test]
async fn a_connection_whose_duplicate_waits_stores_no_further_publish() {
    let node = start().await;
    post(&node, "/topic/configure?topic=t&dedup_key=body", "").await;
    let mut producer = Client::open(&node).await;
    producer.publish(b"held").await;
    assert_eq!(producer.frame().await, Some(ok()));
    let held = post(&node, RECEIVE, "").await.1;
    let next_body = async || post(&node, RECEIVE, "").await.1["messages"][0]["body"].take();
    // The second one is not held back yet. It is delivered only after the first has begun to wait.
    producer.send(&[publish(b"held"), publish(b"a")].concat()).await;
    assert_eq!(next_body().await, "YQ==");
    producer.publish(b"c").await;
    for byte in 0..8 {
        producer.publish(&vec![byte; 500_000]).await;
    }
    post(&node, "/pub?topic=t", "b").await;
    assert_eq!(next_body().await, "Yg==");
    let finish = json!({"items": [{"receipt": held["messages"][0]["receipt"], "action": "finish"}]});
    post(&node, "/settle?topic=t&channel=c", &finish.to_string()).await;
    for _ in 0..11 {
        assert_eq!(producer.frame().await, Some(ok()));
    }
    assert_eq!(next_body().await, "Yw==");
}

#[tokio::test]
async fn what_a_producer_sends_behind_a_waiting_duplicate_is_stored_when_it_closes() {
    let node = start().await;
    post(&node, "/topic/configure?topic=t&dedup_key=body", "").await;
    post(&node, "/pub?topic=t", "held").await;
    let next_body = async || post(&node, RECEIVE, "").await.1["messages"][0]["body"].take();
    assert_eq!(next_body().await, "aGVsZA==");
    let mut producer = Client::open(&node).await;
    producer.send(&[publish(b"held"), publish(b"a")].concat()).await;
    assert_eq!(next_body().await, "YQ==");
    producer.publish(b"c").await;
    for byte in 0..8 {
        producer.publish(&vec![byte; 500_000]).await;
    }
    post(&node, "/pub?topic=t", "b").await;
    assert_eq!(next_body().await, "Yg==");
    drop(producer);
    assert_eq!(next_body().await, "Yw==");
}

#[tokio::test]
async fn a_request_with_items_waits_for_a_message_if_it_asks_and_its_items_do_not() {
    let node = start().await;
    post(&node, "/topic/configure?topic=t&order_key=given", "").await;
    post(&node, "/channel/configure?topic=t&channel=c&order=on", "").await;
    let finish = |answer: &Value| json!({"items": [{"receipt": answer["messages"][0]["receipt"], "action": "finish"}]});
    post(&node, "/pub?topic=t&order_key=k", "a").await;
    let first = post(&node, RECEIVE, "").await.1;
    let items = finish(&first).to_string();
    let waiting = with_headers(&node, "POST /receive?topic=t&channel=c", "X-NSQ-Wait: true\r\n", &items);
    let publishing = async {
        until_nothing_is_in_flight(&node).await;
        post(&node, "/pub?topic=t&order_key=k", "b").await
    };
    let second: Value = serde_json::from_str(&tokio::join!(waiting, publishing).0.body).unwrap();
    assert_eq!(
        (&second["results"], &second["messages"][0]["body"]),
        (&json!(["done"]), &json!("Yg=="))
    );
    let last = post(&node, "/receive?topic=t&channel=c", &finish(&second).to_string()).await;
    assert_eq!(last.1["messages"], json!([]));
}

#[tokio::test]
async fn a_node_without_spare_room_stores_what_comes_behind_a_waiting_duplicate() {
    let node = start().await;
    post(&node, "/topic/configure?topic=t&dedup_key=body", "").await;
    post(&node, "/pub?topic=t", "held").await;
    let next_body = async || post(&node, RECEIVE, "").await.1["messages"][0]["body"].take();
    assert_eq!(next_body().await, "aGVsZA==");
    let mut producer = Client::open(&node).await;
    producer.send(&[publish(b"held"), publish(b"a")].concat()).await;
    assert_eq!(next_body().await, "YQ==");
    let _spare = Vec::from_iter(std::iter::from_fn(|| node.broker.admission().try_admit_spare(16 << 10)));
    producer.publish(b"c").await;
    producer.publish(&vec![0; 500_000]).await;
    assert_eq!(next_body().await, "Yw==");
}

#[tokio::test]
async fn a_waiting_request_whose_items_have_taken_effect_is_not_refused() {
    let node = start().await;
    post(&node, "/pub?topic=t", "a").await;
    let receipt = post(&node, RECEIVE, "").await.1["messages"][0]["receipt"].take();
    let items = json!({"items": [{"receipt": receipt, "action": "finish"}]}).to_string();
    let waiting = with_headers(&node, "POST /receive?topic=t&channel=c", "X-NSQ-Wait: true\r\n", &items);
    let deleting = async {
        until_nothing_is_in_flight(&node).await;
        post(&node, "/channel/delete?topic=t&channel=c", "").await
    };
    assert_eq!(tokio::join!(waiting, deleting).0.status, 200);
    assert_eq!(post(&node, RECEIVE, "").await.0, 404);
}

async fn until_nothing_is_in_flight(node: &TestNode) {
    while within(node.broker.stats(Some(&topic()), None)).await[0].channels[0].in_flight_count > 0 {
        tokio::task::yield_now().await;
    }
}
