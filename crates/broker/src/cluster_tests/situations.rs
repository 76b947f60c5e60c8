//! Single situations of a leader among nodes, such as histories have met.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use nsquorum_api::TopicChange;
use nsquorum_dice::Dice;
use nsquorum_environment::Monotonic;
use nsquorum_ids::{FeatureLevel, NodeId, NodeIncarnation, Term};
use nsquorum_storage::ENTRY_HEADER_BYTES;
use nsquorum_topic::{
    Attempts, BatchBuilder, ChannelIncarnation, Event, LogTime, MedianTime, NewMessage, RequeueCause, Seq,
};
use tokio::sync::{mpsc, oneshot};

use super::clients::{MSG_TIMEOUT, client};
use super::group::Group;
use super::network::session;
use crate::consuming::leases::{DeliveryToken, LeaseEvent, LeaseOutcome};
use crate::consuming::subscription::{SubscriptionEvent, SubscriptionId, SubscriptionOptions};
use crate::leader_proxy::ProxyOutput;
use crate::topic_leader::LeaderOutput;
use crate::topic_shared::known_nodes::PeerLink;
use crate::topic_shared::topic_context::{LeaderLimits, Replicas, TopicSettings};
use crate::topic_shared::topic_input::{BodyRoom, ClientRequest, Publish, Subscribe, TopicInput};
use crate::topic_task::{RoleOutput, TopicRoles};
use crate::wire::{Association, Claim, Framed, FromLeader, PublishFrame, Subscriber, ToLeader};

/// Where the topic is led.
const LEADER: NodeId = NodeId::new(1);
/// Where it was led before.
const EARLIER: NodeId = NodeId::new(2);
const THIRD: NodeId = NodeId::new(3);

const NOW: Monotonic = Monotonic::from_nanos(1_000_000_000);
const CONSUMER: SubscriptionId = SubscriptionId(1);

/// A leader and the proxies of the other nodes, with frames that arrive at once.
struct Scene {
    group: Group,
    leader: TopicRoles,
    proxies: BTreeMap<NodeId, Association>,
    /// Number and attempts of what was delivered to other nodes, in order.
    delivered: Vec<(u64, u16)>,
    /// What their consumers have not been asked for yet.
    offered: BTreeMap<NodeId, Vec<DeliveryToken>>,
    channel: ChannelIncarnation,
    /// The term of the earlier leader.
    earlier: Term,
}

impl Scene {
    /// The earlier leader has stored messages 1 and 2 for a channel. The next one does not lead yet.
    fn new() -> Self {
        let mut group = Group::new(&[LEADER, EARLIER, THIRD]);
        group.elect(EARLIER, MedianTime::new(1), &mut Dice::new(0));
        let mut batch = BatchBuilder::with_header_room(ENTRY_HEADER_BYTES);
        batch.push_event(&Event::CreateChannel {
            name: "ledger".parse().expect("a valid name"),
        });
        for body in ["one", "two"] {
            batch.push_message(&NewMessage::new(body.into(), LogTime::new(1)));
        }
        propose(&mut group, batch, Seq::new(1));
        let channel = group.replicas[&LEADER]
            .state
            .channels()
            .next()
            .expect("created")
            .incarnation();
        let settings = TopicSettings {
            name: "orders".parse().expect("a valid name"),
            session: session(LEADER, 1),
            replicas: Replicas::Several {
                publish_timeout: Duration::from_secs(5),
            },
            limits: LeaderLimits::default(),
            latency: None,
            asks_for_channels: false,
        };
        Self {
            earlier: group.term,
            group,
            leader: TopicRoles::new(settings, NOW),
            proxies: BTreeMap::new(),
            delivered: Vec::new(),
            offered: BTreeMap::new(),
            channel,
        }
    }

    /// Somebody has given back message 1 after one delivery, by way of the earlier leader.
    fn requeued(&mut self) {
        let mut batch = BatchBuilder::with_header_room(ENTRY_HEADER_BYTES);
        batch.push_event(&Event::Requeue {
            channel: self.channel,
            seq: Seq::new(1),
            attempts: Attempts::new(1),
            not_before: None,
            cause: RequeueCause::Requeue,
            consumer: Box::default(),
        });
        propose(&mut self.group, batch, Seq::new(3));
    }

    fn up(&mut self, node: NodeId) {
        self.leader.peer(node, PeerLink::Up(NodeIncarnation::new(1)), NOW);
        self.turn();
    }

    fn lead(&mut self) {
        self.group.elect(LEADER, MedianTime::new(1), &mut Dice::new(0));
        apply(&mut self.group);
        self.turn();
    }

    /// A consumer of the leader's own node subscribes.
    fn subscribe(&mut self) -> mpsc::UnboundedReceiver<SubscriptionEvent> {
        let (deliveries, local) = mpsc::unbounded_channel();
        let (answer, _answered) = oneshot::channel();
        let subscribe = Subscribe {
            id: CONSUMER,
            channel: "ledger".parse().expect("a valid name"),
            options: SubscriptionOptions {
                client: client(),
                msg_timeout: MSG_TIMEOUT,
                nearness: None,
            },
            deliveries,
            answer,
        };
        self.leader.request(ClientRequest::Subscribe(subscribe), NOW);
        local
    }

    /// A node's proxy claims one consumer with room, which may hold message 1 from the earlier leader.
    fn claim(&mut self, from: NodeId, holds: bool) {
        let subscriber = Subscriber {
            subscription: CONSUMER,
            channel: "ledger".parse().expect("a valid name"),
            incarnation: Some(self.channel),
            ready: 5,
            unwritten_bytes: None,
            options: SubscriptionOptions {
                client: client(),
                msg_timeout: MSG_TIMEOUT,
                nearness: None,
            },
        };
        let held = holds.then(|| (CONSUMER, self.token())).into_iter().collect();
        let claim = Claim {
            subscribers: vec![subscriber],
            held,
            ..Claim::default()
        };
        self.say(from, ToLeader::Claim(claim));
    }

    /// The earlier leader's delivery of message 1.
    fn token(&self) -> DeliveryToken {
        DeliveryToken {
            channel: self.channel,
            seq: Seq::new(1),
            attempts: Attempts::new(1),
            term: self.earlier,
            delivery: 7,
        }
    }

    fn say(&mut self, from: NodeId, content: ToLeader) {
        self.tell(from, content);
        self.turn();
    }

    /// What the leader hears before it does anything.
    fn tell(&mut self, from: NodeId, content: ToLeader) {
        let proxy = self
            .proxies
            .get_mut(&from)
            .expect("the leader has opened an association");
        let header = proxy.send(content.class());
        let frame = Framed { header, content };
        self.leader
            .frame_to_leader(session(from, 1), frame, BodyRoom::Nothing, NOW);
    }

    /// Until nothing happens any more.
    fn turn(&mut self) {
        loop {
            let replica = self.group.replicas.get_mut(&LEADER).expect("a replica");
            for event in std::mem::take(&mut replica.events) {
                self.leader.event(event, NOW);
            }
            let outputs = self.leader.step(NOW);
            if outputs.is_empty() {
                return;
            }
            for output in outputs {
                let RoleOutput::Leader(output) = output else { continue };
                match output {
                    LeaderOutput::Propose {
                        term, buffer, ticket, ..
                    } => {
                        self.group.propose(LEADER, term, buffer, ticket, false);
                        apply(&mut self.group);
                    }
                    LeaderOutput::Read(job) => {
                        let done = self.group.read_with(LEADER, |log| job.run_from_disk(log));
                        self.leader.reader_done(done, NOW);
                    }
                    LeaderOutput::TopicDeleted { .. } => panic!("nobody deletes"),
                    LeaderOutput::Unreadable { cause } => panic!("{cause}"),
                    LeaderOutput::AskForChannels { .. } => panic!("nobody can be asked"),
                    LeaderOutput::Send { to, frame } => match frame.content {
                        FromLeader::Lead => _ = self.proxies.insert(to, Association::join(frame.header)),
                        FromLeader::Deliver { delivery, .. } => {
                            let token = delivery.token;
                            self.delivered.push((token.seq.get(), token.attempts.get()));
                            self.offered.entry(to).or_default().push(token);
                        }
                        _ => {}
                    },
                }
            }
        }
    }
}

/// Consumers of the leader's node and of the two others, each connected to its node alone.
struct Workers {
    scene: Scene,
    local: mpsc::UnboundedReceiver<SubscriptionEvent>,
    /// What each works on, and since which message.
    at_work: [VecDeque<(usize, DeliveryToken)>; 3],
    given: [usize; 3],
    reported: u64,
}

impl Workers {
    fn new(ready: [u32; 3]) -> Self {
        let mut scene = Scene::new();
        scene.up(EARLIER);
        scene.up(THIRD);
        scene.lead();
        let local = scene.subscribe();
        let subscription = CONSUMER;
        let mut workers = Self {
            scene,
            local,
            at_work: Default::default(),
            given: [0; 3],
            reported: 0,
        };
        let count = ready[0];
        workers.input(ClientRequest::Ready { subscription, count });
        for (node, count) in [(EARLIER, ready[1]), (THIRD, ready[2])] {
            workers.scene.claim(node, false);
            workers.scene.say(node, ToLeader::Ready { subscription, count });
        }
        workers
    }

    fn input(&mut self, input: ClientRequest) {
        self.scene.leader.request(input, NOW);
        self.scene.turn();
    }

    /// Messages are published one after the other, and each consumer works on all that it has at the same time.
    /// `lasts`: how many are published while it works on one. Returns how many each was given.
    fn work(mut self, lasts: [usize; 3], messages: usize) -> [usize; 3] {
        for now in 0..messages {
            let (answer, _answered) = oneshot::channel();
            self.input(publish(&now.to_string(), answer));
            self.take(now);
            for (worker, lasts) in lasts.into_iter().enumerate() {
                self.finish(worker, now, lasts);
            }
        }
        self.given
    }

    fn take(&mut self, now: usize) {
        let mut offered = [const { Vec::new() }; 3];
        while let Ok(SubscriptionEvent::Deliver(delivery)) = self.local.try_recv() {
            offered[0].push(delivery.token);
        }
        offered[1] = self.scene.offered.remove(&EARLIER).unwrap_or_default();
        offered[2] = self.scene.offered.remove(&THIRD).unwrap_or_default();
        for (worker, tokens) in offered.into_iter().enumerate() {
            self.given[worker] += tokens.len();
            self.at_work[worker].extend(tokens.into_iter().map(|token| (now, token)));
        }
    }

    fn finish(&mut self, worker: usize, now: usize, lasts: usize) {
        let is_done = |(since, _): &mut (usize, DeliveryToken)| *since + lasts <= now;
        let mut events = Vec::new();
        while let Some((_, token)) = self.at_work[worker].pop_front_if(is_done) {
            let outcome = LeaseOutcome::Finished;
            events.push(LeaseEvent { token, outcome });
        }
        if events.is_empty() {
            return;
        }
        match [LEADER, EARLIER, THIRD][worker] {
            LEADER => self.input(ClientRequest::LeaseEvents { events }),
            node => {
                self.reported += events.len() as u64;
                let last = self.reported;
                self.scene.say(node, ToLeader::Events { last, events });
            }
        }
    }
}

fn publish(body: &str, answer: oneshot::Sender<crate::publishing::publish::PublishResult>) -> ClientRequest {
    ClientRequest::Publish(Publish {
        forwarding: None,
        messages: vec![NewMessage::new(body.to_owned().into(), LogTime::new(1))],
        only: None,
        answer: answer.into(),
        place: None,
        connection_place: None,
        _room: BodyRoom::Nothing,
        given: Default::default(),
    })
}

/// The earlier leader proposes.
fn propose(group: &mut Group, batch: BatchBuilder, first_seq: Seq) {
    let buffer = batch.finish(group.term, first_seq, LogTime::new(1), FeatureLevel::new(1));
    group.propose(EARLIER, group.term, buffer, 0, false);
    apply(group);
}

fn apply(group: &mut Group) {
    while group.commit_one() {}
    while group.apply_one(LEADER) {}
}

#[test]
fn what_a_consumer_holds_is_not_delivered_again_because_another_delivery_of_it_came_back() {
    let mut scene = Scene::new();
    scene.requeued();
    scene.up(THIRD);
    scene.lead();
    scene.claim(THIRD, true);
    assert_eq!(scene.delivered, [(2, 1)]);

    let event = LeaseEvent {
        token: scene.token(),
        outcome: LeaseOutcome::Requeued { delay_ms: 0 },
    };
    let events = vec![event];
    scene.say(THIRD, ToLeader::Events { last: 1, events });
    assert_eq!(scene.delivered, [(2, 1), (1, 2)], "given back, it comes again");
}

#[test]
fn what_is_for_one_channel_does_not_come_to_a_consumer_whose_channel_is_created_with_it() {
    let mut scene = Scene::new();
    scene.up(THIRD);
    scene.lead();
    scene.claim(THIRD, false);
    assert_eq!(scene.delivered, [(1, 1), (2, 1)]);
    let subscriber = Subscriber {
        subscription: SubscriptionId(2),
        channel: "archive".parse().expect("a valid name"),
        incarnation: None,
        ready: 5,
        unwritten_bytes: None,
        options: SubscriptionOptions {
            client: client(),
            msg_timeout: MSG_TIMEOUT,
            nearness: None,
        },
    };
    let publish = PublishFrame {
        forwarded: None,
        connection: None,
        number: 1,
        base: 1,
        only: Some("ledger".parse().expect("a valid name")),
        messages: vec![NewMessage::new("three".into(), LogTime::new(1))],
        given: Default::default(),
    };
    scene.tell(THIRD, ToLeader::Subscribe(subscriber));
    scene.tell(THIRD, ToLeader::Publish(publish));
    scene.turn();
    assert_eq!(scene.delivered, [(1, 1), (2, 1), (3, 1)], "on ledger alone");
}

#[test]
fn a_node_that_comes_up_before_all_have_claimed_is_asked_before_anything_is_delivered() {
    let mut scene = Scene::new();
    scene.up(EARLIER);
    scene.lead();
    scene.up(THIRD);
    scene.claim(EARLIER, false);
    assert!(
        scene.delivered.is_empty(),
        "the third node has not said what it holds: {:?}",
        scene.delivered
    );
    scene.claim(THIRD, true);
    assert_eq!(scene.delivered, [(2, 1)]);
}

/// What three consumers of one nsqd do, each with a second of work per message.
#[test]
fn what_a_node_held_returns_when_it_is_out_of_service_without_a_word_from_it() {
    let mut scene = Scene::new();
    scene.up(EARLIER);
    scene.up(THIRD);
    scene.lead();
    scene.claim(EARLIER, true);
    scene.claim(THIRD, false);
    scene.offered.clear();
    scene.leader.input(TopicInput::PeerOut { node: EARLIER }, NOW);
    scene.turn();
    assert_eq!(Vec::from_iter(scene.offered.keys()), [&THIRD]);
    assert_eq!(scene.offered[&THIRD][0].seq, Seq::new(1));
}

#[test]
fn consumers_share_the_work_whichever_node_they_are_connected_to() {
    for lasts in [0, 1, 33, 120] {
        let given = Workers::new([50; 3]).work([lasts; 3], 330);
        assert!(
            given.iter().all(|count| (105..=115).contains(count)),
            "{given:?} with {lasts} messages meanwhile"
        );
    }
}

#[test]
fn a_consumer_that_wants_few_messages_or_is_slow_gets_fewer_and_the_others_share_the_rest() {
    let [here, few, there] = Workers::new([50, 5, 50]).work([60; 3], 660);
    assert!((50..=60).contains(&few), "always full: {few} of 660");
    assert!(here.abs_diff(there) <= 10, "{here} and {there}");

    let [here, there, slow] = Workers::new([50; 3]).work([20, 20, 200], 660);
    assert!(
        slow > 0 && slow * 5 < here,
        "{slow} for the slow one, {here} for another"
    );
    assert!(here.abs_diff(there) <= 20, "{here} and {there}");

    let [slow, here, there] = Workers::new([50; 3]).work([200, 20, 20], 660);
    assert!(
        slow > 0 && slow * 5 < here,
        "{slow} for the slow one, {here} for another"
    );
    assert!(here.abs_diff(there) <= 20, "{here} and {there}");
}

/// What a node tells the leader on another one.
fn told(node: &mut TopicRoles) -> Vec<ToLeader> {
    let outputs = node.step(NOW).into_iter();
    let told = outputs.filter_map(|output| match output {
        RoleOutput::Follower(ProxyOutput::Send { frame, .. }) => Some(frame.content),
        _ => None,
    });
    told.collect()
}

#[test]
fn a_leader_that_hears_of_a_later_one_gives_it_all_that_its_clients_have_going_on() {
    let mut scene = Scene::new();
    scene.up(EARLIER);
    scene.lead();
    scene.say(EARLIER, ToLeader::Claim(Claim::default()));
    let mut local = scene.subscribe();
    let (subscription, count) = (CONSUMER, 2);
    scene.leader.request(ClientRequest::Ready { subscription, count }, NOW);
    scene.turn();
    let mut deliveries = Vec::new();
    while let Ok(SubscriptionEvent::Deliver(delivery)) = local.try_recv() {
        deliveries.push(delivery.token);
    }
    let [first, second] = deliveries[..] else {
        panic!("{deliveries:?}")
    };
    // A FIN and a publish are under way to the log, and do not arrive there.
    let events = vec![LeaseEvent {
        token: first,
        outcome: LeaseOutcome::Finished,
    }];
    scene.leader.request(ClientRequest::LeaseEvents { events }, NOW);
    let (answer, mut answered) = oneshot::channel();
    scene.leader.request(publish("three", answer), NOW);
    let outputs = scene.leader.step(NOW);
    assert!(
        matches!(outputs[..], [RoleOutput::Leader(LeaderOutput::Propose { .. })]),
        "{outputs:?}"
    );

    let mut association = Association::open(Term::new(scene.group.term.get() + 1), 1);
    let mut say = |node: &mut TopicRoles, content: FromLeader| {
        let header = association.send(content.class());
        node.frame_from_leader(session(EARLIER, 1), Framed { header, content }, NOW);
    };
    say(&mut scene.leader, FromLeader::Lead);
    assert_eq!(scene.leader.leads(), None);
    let told = told(&mut scene.leader);
    let [ToLeader::Claim(claim), ToLeader::Publish(publish)] = &told[..] else {
        panic!("{told:?}")
    };
    let subscribers = claim.subscribers.iter();
    let subscribers: Vec<_> = subscribers
        .map(|consumer| (consumer.subscription, consumer.incarnation, consumer.ready))
        .collect();
    assert_eq!(subscribers, [(CONSUMER, Some(scene.channel), 2)]);
    assert_eq!(claim.held, [(CONSUMER, second)]);
    let events: Vec<_> = claim
        .events
        .iter()
        .map(|event| (event.token.seq, event.outcome))
        .collect();
    assert_eq!(events, [(first.seq, LeaseOutcome::Finished)]);
    assert_eq!((publish.number, publish.base), (1, 1));

    assert_eq!(answered.try_recv(), Err(oneshot::error::TryRecvError::Empty));
    let (number, result) = (1, Ok(crate::Receipt::Unchecked));
    say(&mut scene.leader, FromLeader::Answer { number, result });
    assert_eq!(answered.try_recv(), Ok(Ok(crate::Receipt::Unchecked)));
    assert!(
        matches!(local.try_recv(), Err(mpsc::error::TryRecvError::Empty)),
        "the consumer notices nothing"
    );
}

/// The last entry of a quiet topic may be old, and the delay counts from now.
#[test]
fn a_requeue_that_was_under_way_to_the_log_keeps_its_delay() {
    let mut scene = Scene::new();
    scene.up(EARLIER);
    scene.lead();
    scene.say(EARLIER, ToLeader::Claim(Claim::default()));
    let mut local = scene.subscribe();
    let (subscription, count) = (CONSUMER, 1);
    scene.leader.request(ClientRequest::Ready { subscription, count }, NOW);
    scene.turn();
    let Ok(SubscriptionEvent::Deliver(delivery)) = local.try_recv() else {
        panic!("nothing is delivered")
    };
    let now = NOW + Duration::from_secs(3_600);
    let events = vec![LeaseEvent {
        token: delivery.token,
        outcome: LeaseOutcome::Requeued { delay_ms: 5_000 },
    }];
    scene.leader.request(ClientRequest::LeaseEvents { events }, now);
    drop(scene.leader.step(now));

    let mut association = Association::open(Term::new(scene.group.term.get() + 1), 1);
    let content = FromLeader::Lead;
    let header = association.send(content.class());
    let now = now + Duration::from_secs(1);
    let frame = Framed { header, content };
    scene.leader.frame_from_leader(session(EARLIER, 1), frame, now);
    let told = told(&mut scene.leader);
    let [ToLeader::Claim(claim)] = &told[..] else {
        panic!("{told:?}")
    };
    let outcomes: Vec<_> = claim.events.iter().map(|event| event.outcome).collect();
    assert_eq!(outcomes, [LeaseOutcome::Requeued { delay_ms: 4_000 }]);
}

/// The leader ends with its topic, and what it has said last must go out all the same.
#[test]
fn consumers_of_other_nodes_hear_that_their_topic_is_deleted() {
    let mut scene = Scene::new();
    scene.up(THIRD);
    scene.lead();
    scene.claim(THIRD, false);
    let (answer, mut answered) = oneshot::channel();
    let command = TopicChange::DeleteTopic;
    scene.leader.request(ClientRequest::of_nsqd(command, answer), NOW);
    for output in scene.leader.step(NOW) {
        if let RoleOutput::Leader(LeaderOutput::Propose {
            term, buffer, ticket, ..
        }) = output
        {
            scene.group.propose(LEADER, term, buffer, ticket, false);
        }
    }
    apply(&mut scene.group);
    let replica = scene.group.replicas.get_mut(&LEADER).expect("a replica");
    for event in std::mem::take(&mut replica.events) {
        scene.leader.event(event, NOW);
    }
    let (mut has_ended, mut last) = (Vec::new(), None);
    for output in scene.leader.step(NOW) {
        match output {
            RoleOutput::Leader(LeaderOutput::TopicDeleted { last_seq, .. }) => last = Some(last_seq),
            RoleOutput::Leader(LeaderOutput::Send { to, frame }) => {
                if let FromLeader::Ended { subscription } = frame.content {
                    has_ended.push((to, subscription));
                }
            }
            output => panic!("{output:?}"),
        }
    }
    assert_eq!((has_ended, last), (vec![(THIRD, CONSUMER)], Some(Seq::new(2))));
    assert!(matches!(answered.try_recv(), Ok(Ok(_))));
}

#[test]
fn a_consumer_that_reads_nothing_is_not_given_all_that_there_is() {
    let mut scene = Scene::new();
    scene.up(THIRD);
    scene.lead();
    scene.claim(THIRD, false);
    let (subscription, ready) = (CONSUMER, 100);
    let count = ready;
    scene.say(THIRD, ToLeader::Ready { subscription, count });
    let written = |bytes| ToLeader::Written {
        subscription,
        ready,
        bytes,
    };
    scene.say(THIRD, written(0));
    for number in 0..5 {
        let body = number.to_string().repeat(400 << 10);
        let (answer, _answered) = oneshot::channel();
        scene.leader.request(publish(&body, answer), NOW);
        scene.turn();
    }
    let before = 2;
    assert_eq!(scene.delivered.len(), before + 3, "the third one exceeds a mebibyte");
    scene.say(THIRD, written(400 << 10));
    assert_eq!(scene.delivered.len(), before + 4);
}
