//! Headers and ids, through the ports.

use serde_json::{Value, json};

use crate::access::with_headers;
use crate::node::TestNode;
use crate::receiving::{post, start};

async fn receive(node: &TestNode) -> Value {
    post(node, "/receive?topic=t&channel=c&count=9", "").await.1["messages"].take()
}

#[tokio::test]
async fn a_retry_with_other_headers_is_a_duplicate_that_keeps_the_first() {
    let node = start().await;
    post(
        &node,
        "/topic/configure?topic=t&dedup_key=json:/0&order_key=json:/1",
        "",
    )
    .await;
    for (trace, is_duplicate) in [("first", false), ("second", true)] {
        let path = format!("POST /pub?topic=t&header.Trace={trace}");
        let head = with_headers(&node, &path, "", "[7,8]").await.head.to_lowercase();
        assert!(head.contains(&format!("x-nsq-duplicate: {is_duplicate}")), "{head}");
        assert!(head.contains("x-nsq-headers: 1"), "{head}");
    }
    let messages = receive(&node).await;
    assert_eq!(messages[0]["headers"], json!({"trace": "first"}));
    assert_eq!([&messages[0]["dedup_key"], &messages[0]["order_key"]], ["7", "8"]);
    assert_eq!(messages[1], Value::Null);
}

#[tokio::test]
async fn each_message_of_a_batch_has_its_headers_and_any_topic_answers_an_id() {
    let node = start().await;
    post(&node, "/mpub?topic=t&header.run=7", "a\nb").await;
    let head = with_headers(&node, "POST /pub?topic=t", "", "c")
        .await
        .head
        .to_lowercase();
    let messages = receive(&node).await;
    let headers = [0, 1, 2].map(|place| &messages[place]["headers"]);
    assert_eq!(json!(headers), json!([{"run": "7"}, {"run": "7"}, null]));
    assert!(
        head.contains(&format!("x-nsq-id: {}", messages[2]["id"].as_str().unwrap())),
        "{head}"
    );
    assert!(
        !head.contains("x-nsq-message-id") && !head.contains("x-nsq-headers"),
        "{head}"
    );
}

#[tokio::test]
async fn refused_headers_store_nothing() {
    let node = start().await;
    let long = format!("/mpub?topic=t&header.a={}", "v".repeat(2000));
    for path in ["/pub?topic=t&header.a=1&header.A=2", &long] {
        let (status, answer) = post(&node, path, &"x\n".repeat(3000)).await;
        assert_eq!((status, &answer["message"]), (400, &json!("INVALID_HEADER")));
    }
    post(&node, "/pub?topic=t", "later").await;
    assert_eq!(receive(&node).await[0]["id"], "0000000000000001");
}
