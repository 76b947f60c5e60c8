use std::time::Duration;

use nsquorum_protocol::Frame;
use tokio::io::AsyncWriteExt as _;

use crate::http::request;
use crate::node::{Client, DEADLINE, Settings, TestNode, heartbeat, ok, publish, topic, within};

#[tokio::test]
async fn ok_comes_after_the_disk_and_heartbeats_do_not_wait_for_it() {
    let node = TestNode::start().await;
    node.warm_up().await;
    let mut client = Client::open(&node).await;
    client.identify("{\"heartbeat_interval\":1000}").await;
    node.stop_disk();
    client.publish(b"x").await;
    client.publish(b"y").await;
    // The publishes are a second old when this arrives, and nothing came before it.
    assert_eq!(client.frame().await, Some(heartbeat()));
    node.run_disk();
    let mut answers = Vec::new();
    while answers.len() < 2 {
        answers.extend(client.frame().await.filter(|frame| *frame != heartbeat()));
    }
    assert_eq!(answers, [ok(), ok()]);
}

#[tokio::test]
async fn commands_may_arrive_in_any_pieces() {
    let node = TestNode::start().await;
    let mut client = Client::open(&node).await;
    client.stream.set_nodelay(true).expect("a socket");
    let bytes = [&publish(b"a")[..], b"NOP\n", &publish(b"bc")[..]].concat();
    for byte in bytes {
        client.send(&[byte]).await;
        tokio::task::yield_now().await;
    }
    assert_eq!((client.frame().await, client.frame().await), (Some(ok()), Some(ok())));
    let mut consumer = Client::subscribed(&node, "c", 10).await;
    assert_eq!(consumer.message().await, (1, 1, b"a".to_vec()));
    assert_eq!(consumer.message().await, (2, 1, b"bc".to_vec()));
}

#[tokio::test]
async fn a_producer_faster_than_the_disk_is_held_back_and_loses_nothing() {
    const BOUND: usize = 256 * 1024;
    let node = TestNode::with(Settings {
        publish_bytes_max: BOUND,
        ..Settings::default()
    })
    .await;
    node.warm_up().await;
    node.stop_disk();
    let client = Client::open(&node).await;
    let (mut reading, mut writing) = {
        let Client { stream, .. } = client;
        stream.into_split()
    };
    const COUNT: usize = 400;
    let sender = tokio::spawn(async move {
        let one = publish(&vec![b'x'; 100_000]);
        for _ in 0..COUNT {
            writing.write_all(&one).await.expect("the node reads on");
        }
        writing
    });
    // 40 MB do not fit the sockets' buffers: the sender hangs as long as the disk does.
    let admission = node.broker.admission().clone();
    within(async {
        while admission.used_bytes() < BOUND / 2 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
    for _ in 0..20 {
        tokio::time::sleep(Duration::from_millis(5)).await;
        assert!(admission.used_bytes() <= BOUND, "{} bytes", admission.used_bytes());
    }
    assert!(!sender.is_finished(), "the sender is held back");
    node.run_disk();
    let expected = COUNT * 10;
    let mut answers = vec![0; expected];
    within(tokio::io::AsyncReadExt::read_exact(&mut reading, &mut answers))
        .await
        .expect("every answer");
    assert!(answers.chunks(10).all(|answer| answer == b"\0\0\0\x06\0\0\0\0OK"));
    drop(within(sender).await.expect("sent"));
}

#[tokio::test]
async fn a_publish_that_is_not_answered_in_time_fails_and_closes() {
    let settings = Settings {
        publish_timeout: Duration::from_millis(200),
        ..Settings::default()
    };
    let node = TestNode::with(settings).await;
    node.warm_up().await;
    node.stop_disk();
    let mut client = Client::open(&node).await;
    // Bytes behind the failing command are unread when the error is written; the client must see it nevertheless.
    client
        .send(&[publish(b"x"), publish(&vec![b'y'; 500_000])].concat())
        .await;
    match client.frame().await {
        Some(Frame::Error(text)) => {
            assert_eq!(&text[..], b"E_PUB_FAILED PUB failed timed out waiting for the replicas");
        }
        other => panic!("{other:?}"),
    }
    assert_eq!(client.frame().await, None);
}

#[tokio::test]
async fn an_oversized_publish_is_refused_visibly() {
    let node = TestNode::start().await;
    let mut client = Client::open(&node).await;
    client.send(b"PUB t\n\x00\x20\x00\x00").await;
    client.send(&vec![b'x'; 1 << 20]).await;
    match client.frame().await {
        Some(Frame::Error(text)) => {
            assert_eq!(&text[..], b"E_BAD_MESSAGE PUB message too big 2097152 > 1048576");
        }
        other => panic!("{other:?}"),
    }
    assert_eq!(client.frame().await, None);
}

#[tokio::test]
async fn a_client_that_only_closes_its_half_gets_every_answer() {
    let node = TestNode::start().await;
    let mut client = Client::open(&node).await;
    for _ in 0..100 {
        client.publish(b"x").await;
    }
    client.stream.shutdown().await.expect("half closed");
    for _ in 0..100 {
        assert_eq!(client.frame().await, Some(ok()));
    }
    assert_eq!(client.frame().await, None);
}

#[tokio::test]
async fn stopping_answers_what_is_under_way() {
    let node = TestNode::start().await;
    node.warm_up().await;
    node.stop_disk();
    let mut client = Client::open(&node).await;
    client.publish(b"x").await;
    within(async {
        while node.broker.admission().used_bytes() == 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
    node.stop.stop();
    node.run_disk();
    assert_eq!(client.frame().await, Some(ok()));
    assert_eq!(client.frame().await, None);
    within(node.server).await.expect("the server ends");
}

#[tokio::test]
async fn topic_deletion_leaves_producers_connected() {
    let node = TestNode::start().await;
    let mut client = Client::open(&node).await;
    client.publish(b"x").await;
    assert_eq!(client.frame().await, Some(ok()));
    node.broker
        .administer(&topic(), nsquorum_broker::TopicChange::DeleteTopic)
        .await
        .expect("deleted");
    client.publish(b"y").await;
    assert_eq!(client.frame().await, Some(ok()), "the topic is created again");
}

#[tokio::test]
async fn every_publish_makes_its_topic_and_a_refused_mpub_makes_none() {
    let node = TestNode::start().await;
    let mut client = Client::open(&node).await;
    client.send(b"MPUB many\n\0\0\0\x09\0\0\0\x01\0\0\0\x01x").await;
    assert_eq!(client.frame().await, Some(ok()));
    client.send(b"DPUB later 5\n\0\0\0\x01x").await;
    assert_eq!(client.frame().await, Some(ok()));
    // nsqd would have made this one before it looked at the body.
    client.send(b"MPUB refused\n\0\0\0\0").await;
    assert!(matches!(client.frame().await, Some(Frame::Error(_))));
    assert_eq!(client.frame().await, None);
    let mut topics: Vec<_> = node.broker.cluster().topics().iter().map(ToString::to_string).collect();
    topics.sort();
    assert_eq!(topics, ["later", "many"]);
}

/// Whoever publishes without a pause has a publish behind the deletion in the topic's log, now and then.
#[tokio::test]
async fn what_is_published_into_a_deletion_is_told_so() {
    let node = TestNode::start().await;
    let began = std::time::Instant::now();
    let (mut over_tcp, mut over_http) = (false, false);
    while !(over_tcp && over_http) {
        assert!(began.elapsed() < DEADLINE, "tcp {over_tcp}, http {over_http}");
        node.warm_up().await;
        let broker = node.broker.clone();
        let action = nsquorum_broker::TopicChange::DeleteTopic;
        let deleting = tokio::spawn(async move { broker.administer(&topic(), action).await });
        let producing = async {
            let mut client = Client::open(&node).await;
            while !deleting.is_finished() {
                client.publish(b"x").await;
                match client.frame().await {
                    Some(Frame::Error(text)) => {
                        assert_eq!(&text[..], b"E_PUB_FAILED PUB failed exiting");
                        assert_eq!(client.frame().await, None);
                        over_tcp = true;
                        break;
                    }
                    frame => assert_eq!(frame, Some(ok())),
                }
            }
        };
        let posting = async {
            while !deleting.is_finished() {
                let answer = request(&node, "POST", "/pub?topic=t", b"x").await;
                match (answer.status, &*answer.body) {
                    (200, "OK") => {}
                    (503, "{\"message\":\"EXITING\"}") => over_http = true,
                    other => panic!("{other:?}"),
                }
            }
        };
        tokio::join!(producing, posting);
        within(deleting).await.expect("no panic").expect("deleted");
    }
}

/// go-nsq gives up a connection on which a write takes longer than a second.
#[tokio::test]
async fn commands_are_read_on_while_publishes_wait() {
    const COUNT: usize = 80;
    const BYTES: usize = 100_000;
    let node = TestNode::start().await;
    node.warm_up().await;
    node.stop_disk();
    let mut client = Client::open(&node).await;
    let one = publish(&vec![b'x'; BYTES]);
    for _ in 0..COUNT {
        client.send(&one).await;
    }
    // More than the sockets' buffers hold is with the node, and nothing is answered.
    let admission = node.broker.admission().clone();
    within(async {
        while admission.used_bytes() < COUNT * BYTES {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
    node.run_disk();
    for _ in 0..COUNT {
        assert_eq!(client.frame().await, Some(ok()));
    }
}

/// A flood of new names once left all topics of a cluster without a leader for minutes.
#[tokio::test]
async fn a_client_makes_only_so_many_topics_by_using_them() {
    let node = TestNode::with(Settings {
        new_topics_per_client: 2,
        ..Settings::default()
    })
    .await;
    let mut client = Client::open(&node).await;
    for topic in ["a", "b", "a"] {
        client.send(format!("PUB {topic}\n\0\0\0\x01x").as_bytes()).await;
        assert_eq!(client.frame().await, Some(ok()), "{topic}");
    }
    for (command, error) in [
        (
            "PUB c\n\0\0\0\x01x",
            "E_PUB_FAILED PUB failed too many new topics of this client",
        ),
        (
            "SUB c me\n",
            "E_SUB_FAILED SUB failed the topic is not available: too many new topics of this client",
        ),
    ] {
        let mut client = Client::open(&node).await;
        client.send(command.as_bytes()).await;
        assert_eq!(client.frame().await, Some(Frame::Error(error.as_bytes().into())));
        assert_eq!(client.frame().await, None);
    }
    let names: Vec<String> = node.broker.cluster().topics().iter().map(ToString::to_string).collect();
    assert_eq!(names, ["a", "b"]);
    let created = request(&node, "POST", "/topic/create?topic=c", b"").await;
    assert_eq!(created.status, 200, "on purpose it is possible");
    client.send(b"PUB c\n\0\0\0\x01x").await;
    assert_eq!(client.frame().await, Some(ok()));
}

#[tokio::test]
async fn clients_make_no_topics_that_the_memory_cannot_hold() {
    let node = TestNode::with(Settings {
        replicas_max: 2,
        ..Settings::default()
    })
    .await;
    let publish = async |topic| {
        request(&node, "POST", &format!("/pub?topic={topic}"), b"x")
            .await
            .status
    };
    assert_eq!(
        [publish("a").await, publish("b").await, publish("c").await],
        [200, 200, 503]
    );
    let mut client = Client::open(&node).await;
    client.send(b"PUB c\n\0\0\0\x01x").await;
    let error = "E_PUB_FAILED PUB failed not enough memory for another topic";
    assert_eq!(client.frame().await, Some(Frame::Error(error.as_bytes().into())));
    assert_eq!(publish("a").await, 200, "a topic that exists");
    assert_eq!(request(&node, "POST", "/topic/delete?topic=b", b"").await.status, 200);
    assert_eq!(publish("c").await, 200);
}

#[tokio::test]
async fn a_channel_that_only_looks_never_takes_the_backlog_of_a_topic() {
    let node = TestNode::with(Settings::default()).await;
    assert_eq!(request(&node, "POST", "/pub?topic=t", b"x").await.status, 200);
    let is_taken = async |channel: &str| {
        let mut client = Client::open(&node).await;
        client.send(format!("SUB t {channel}\n").as_bytes()).await;
        client.frame().await == Some(ok())
    };
    assert!(!is_taken("nsquorum-tail1#ephemeral").await);
    assert!(is_taken("billing").await);
    assert!(is_taken("nsquorum-tail1#ephemeral").await);
}

#[tokio::test]
async fn clients_make_no_topics_beyond_the_clusters_limit() {
    let node = TestNode::start().await;
    node.warm_up().await;
    for (limit, status, code) in [(1, 503, "TOO_MANY_TOPICS"), (0, 404, "TOPIC_NOT_FOUND")] {
        within(node.cluster.announce_topic_limit(limit))
            .await
            .expect("replicated");
        for path in ["/pub?topic=other", "/mpub?topic=other", "/pub?topic=other&defer=x"] {
            let refused = request(&node, "POST", path, b"x").await;
            assert_eq!(refused.status, status, "{path}");
            assert!(refused.body.contains(code), "{path}: {}", refused.body);
        }
        assert_eq!(request(&node, "POST", "/pub?topic=t", b"x").await.status, 200);
    }
    within(node.cluster.announce_topic_limit(2)).await.expect("replicated");
    assert_eq!(request(&node, "POST", "/pub?topic=other", b"x").await.status, 200);
}

#[tokio::test]
async fn after_a_stall_only_one_batch_over_tcp_is_stored_beside_the_publishes_of_producers_that_closed() {
    let settings = Settings {
        publish_timeout: Duration::from_secs(1),
        ..Settings::default()
    };
    let node = TestNode::with(settings).await;
    let mut consumer = Client::subscribed(&node, "c", 100).await;
    let fails = async |body: &[u8]| {
        let mut client = Client::open(&node).await;
        client.publish(body).await;
        assert!(matches!(client.frame().await, Some(Frame::Error(_))));
    };
    node.stop_disk();
    fails(b"proposed").await;
    fails(b"proposed").await;

    Client::open(&node).await.publish(b"closed").await;
    let mut http = tokio::net::TcpStream::connect(node.http).await.unwrap();
    let closed = b"POST /pub?topic=t HTTP/1.1\r\nHost: a\r\nContent-Length: 6\r\n\r\nclosed";
    http.write_all(closed).await.unwrap();
    drop(http);
    fails(b"spared").await;
    let answer = request(&node, "POST", "/pub?topic=t", b"answered").await;
    assert_eq!(answer.status, 503);
    assert!(answer.head.to_lowercase().contains("retry-after: 1"), "{}", answer.head);
    fails(&vec![b'x'; 1 << 20]).await;

    node.run_disk();
    Client::open(&node).await.publish(b"last").await;
    for expected in ["proposed", "proposed", "closed", "closed", "spared", "last"] {
        assert_eq!(String::from_utf8(consumer.message().await.2).unwrap(), expected);
    }
}

#[tokio::test]
async fn a_timeout_limits_only_its_own_topics_and_one_under_that_limit_spreads_no_further() {
    let node = TestNode::start().await;
    let broker = &node.broker;
    let connection = |topics: &[&str]| {
        let mut publisher = nsquorum_broker::PipelinedPublisher::new(broker, DEADLINE);
        for topic in topics {
            let message = nsquorum_topic::NewMessage::new("x".into(), nsquorum_topic::LogTime::new(1));
            drop(publisher.publish(broker, topic.parse().unwrap(), Default::default(), vec![message], None));
        }
        publisher
    };
    let is_limited = |topic| connection(&[topic]).is_limited(broker.environment().clock.now());
    connection(&["slow"]).time_out(broker);
    connection(&["slow", "other"]).time_out(broker);
    assert!(is_limited("slow"));
    assert!(!is_limited("other"));
}
