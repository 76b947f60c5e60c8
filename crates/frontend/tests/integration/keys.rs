//! Keys and searches, through the ports.

use nsquorum_protocol::Frame;
use serde_json::{Value, json};

use crate::access::with_headers;
use crate::node::{Client, TestNode, ok, publish};
use crate::receiving::{post, start};

async fn get(node: &TestNode, path: &str) -> Value {
    let answer = with_headers(node, &format!("GET {path}"), "Sec-Fetch-Site: none\r\n", "").await;
    serde_json::from_str(&answer.body).expect("JSON")
}

/// `topic id by` of each hit, with the id's place in its topic's range.
fn hits(page: &Value) -> Vec<String> {
    let hit = |hit: &Value| {
        let [topic, id, by] =
            [&hit["topic"], &hit["message"]["id"], &hit["by"]].map(|field| field.as_str().expect("text"));
        format!("{topic} {} {by}", id[6..].trim_start_matches('0'))
    };
    page["hits"].as_array().expect("a page").iter().map(hit).collect()
}

#[tokio::test]
async fn a_search_goes_by_keys_ids_and_bodies_and_is_complete_only_at_its_end() {
    let node = start().await;
    post(&node, "/topic/configure?topic=u&dedup_key=json:/0,json:/1", "").await;
    post(&node, "/mpub?topic=u", "[\"a\",2]\n[\"b\",1]\n[\"a\",12]").await;
    post(&node, "/mpub?topic=t", &"x2\n".repeat(25)).await;
    let first = get(&node, "/api/v1/find?q=2").await;
    assert_eq!(
        hits(&first)[..5],
        ["u 1 key", "t 2 id", "t 19 text", "t 18 text", "t 17 text"]
    );
    let after = format!("/api/v1/find?q=2&after={}", first["next"].as_str().unwrap());
    let last = get(&node, &after).await;
    assert_eq!(hits(&last)[6..], ["t 1 text", "u 3 text", "u 1 key"]);
    assert_eq!(
        json!([first["complete"], last["complete"], last["scanned"], last["next"]]),
        json!([false, true, 28, null])
    );
    // The right to one topic does not reach the topic of a cursor.
    assert_eq!(
        hits(&get(&node, &format!("{after}&topic=u")).await),
        ["u 3 text", "u 1 key"]
    );
    assert_eq!(hits(&get(&node, "/api/v1/find?q=b%5Cn1").await), ["u 2 key"]);
    for topic in 0..4 {
        post(&node, &format!("/pub?topic={topic}"), "x").await;
    }
    post(&node, "/pub?topic=t", "01").await;
    assert_eq!(
        hits(&get(&node, "/api/v1/find?q=01").await)[..2],
        ["t 1a text", "t 1 id"]
    );
    assert_eq!(hits(&get(&node, "/api/v1/find?q=20000000002").await), ["u 2 id"]);
}

#[tokio::test]
async fn an_ambiguous_body_is_counted_or_refused_and_its_preview_says_so() {
    let (node, body) = (start().await, "<r><a>1</a><a>2</a></r>");
    post(&node, "/topic/configure?topic=t&dedup_key=xml:/r/a", "").await;
    post(
        &node,
        "/topic/configure?topic=u&dedup_key=xpath:/r/a&missing_key=accept",
        "",
    )
    .await;
    let shown = post(&node, "/topic/keys?topic=t", body).await.1;
    assert!(shown["dedup_key"] == "1" && shown["warning"].is_string(), "{shown}");
    for route in ["/topic/keys", "/topic/publish"] {
        assert_eq!(
            post(&node, &format!("{route}?topic=u"), body).await.1["message"],
            "KEY_AMBIGUOUS"
        );
        assert_eq!(post(&node, &format!("{route}?topic=missing"), body).await.0, 404);
        assert_eq!(post(&node, &format!("{route}?topic=t"), body).await.0, 200);
    }
    let stats = &get(&node, "/stats?format=json&topic=t").await["topics"][0];
    assert_eq!(
        json!([
            stats["message_count"],
            stats["duplicate_count"],
            stats["doubtful_key_count"]
        ]),
        json!([1, 0, 1])
    );
}

#[tokio::test]
async fn a_connection_stores_nothing_behind_a_refused_publish() {
    let node = start().await;
    post(&node, "/topic/configure?topic=t&dedup_key=json:/0", "").await;
    let mut client = Client::open(&node).await;
    client
        .send(&[publish(b"[1]"), publish(b"[]"), publish(b"[3]")].concat())
        .await;
    assert_eq!(client.frame().await, Some(ok()));
    assert!(matches!(client.frame().await, Some(Frame::Error(_))));
    assert_eq!(post(&node, "/pub?topic=t", "[3, \"another body\"]").await.0, 200);
}
