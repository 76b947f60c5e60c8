//! `/publish` and `Idempotency-Key`: a call stores its messages once, on a topic without settings.

use bytes::BufMut as _;
use serde_json::{Value, json};

use crate::access::with_headers;
use crate::http::request;
use crate::node::TestNode;
use crate::receiving::{post, start};

/// Each message is its keys and its body.
async fn call(node: &TestNode, id: u128, repeat_ms: u32, messages: &[(&str, &str)]) -> (u16, Value) {
    let mut body = Vec::new();
    body.put_u128(id);
    body.put_u32(repeat_ms);
    body.put_u32(messages.len() as u32);
    for (keys, text) in messages {
        body.put_u32(0);
        for part in [keys, text] {
            body.put_u32(part.len() as u32);
            body.put_slice(part.as_bytes());
        }
    }
    let answer = request(node, "POST", "/publish?topic=t", &body).await;
    (answer.status, serde_json::from_str(&answer.body).expect("JSON"))
}

async fn received(node: &TestNode) -> Vec<Value> {
    let messages = post(node, "/receive?topic=t&channel=c&count=100", "").await.1["messages"].take();
    messages.as_array().cloned().unwrap_or_default()
}

#[tokio::test]
async fn a_repeat_stores_nothing_and_another_call_with_the_same_bodies_does() {
    let node = start().await;
    let batch = [("header.kind=invoice", "a"), ("header.kind=refund", "b")];
    let first = call(&node, 1, 0, &batch).await.1;
    assert_eq!(
        (&first["once"], &first["id"]),
        (&json!(true), &json!("0000000000000001"))
    );
    let repeat = json!({"once": true, "id": "0000000000000001", "duplicates": 2});
    assert_eq!(call(&node, 1, 20, &batch).await, (200, repeat));
    assert_eq!(call(&node, 2, 20, &batch).await.1["id"], "0000000000000003");

    let kinds: Vec<Value> = received(&node)
        .await
        .iter()
        .map(|one| one["headers"]["kind"].clone())
        .collect();
    assert_eq!(kinds, ["invoice", "refund", "invoice", "refund"]);
}

#[tokio::test]
async fn a_refused_batch_names_its_message_and_stores_none() {
    let node = start().await;
    for (wrong, code) in [(("", ""), "MSG_EMPTY"), (("colour=red", "b"), "INVALID_KEY")] {
        let (status, refusal) = call(&node, 1, 0, &[("", "a"), wrong]).await;
        assert_eq!((status, &refusal["message"]), (400, &json!(code)));
        assert!(
            refusal["detail"].to_string().contains("message 2 of the batch"),
            "{refusal}"
        );
    }
    assert_eq!(received(&node).await, [] as [Value; 0]);
}

#[tokio::test]
async fn an_idempotency_key_counts_with_its_bodies() {
    let node = start().await;
    for (route, key, body) in [
        ("pub", "1", "a"),
        ("pub", "1", "a"),
        ("pub", "1", "b"),
        ("pub", "2", "a"),
        ("mpub", "3", "c\nd"),
        ("mpub", "3", "c\nd"),
    ] {
        let header = format!("Idempotency-Key: {key}\r\n");
        let answer = with_headers(&node, &format!("POST /{route}?topic=t"), &header, body).await;
        assert_eq!(answer.status, 200);
    }
    let bodies: Vec<Value> = received(&node).await.iter().map(|one| one["body"].clone()).collect();
    assert_eq!(bodies, ["YQ==", "Yg==", "YQ==", "Yw==", "ZA=="]);
}
