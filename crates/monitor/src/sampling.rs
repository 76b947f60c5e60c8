//! What a monitor does every two seconds: it takes the figures of its node, reports them, and records the history.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::time::Duration;

use bytes::Bytes;

use nsquorum_api::Timestamp;
use nsquorum_broker::{Oldest, Posts, silent_since};
use nsquorum_environment::run_long;
use nsquorum_ids::{GroupId, NodeId};
use nsquorum_links::LinkEpoch;
use nsquorum_protocol::TopicName;
use tokio::time::{Instant, MissedTickBehavior};

use crate::frames::encode;
use crate::history::{STEP_SECONDS, Subject, Values};
use crate::monitor::{Monitor, seconds};
use crate::rows::{age, oldest_of};
use crate::table::{Entry, Now, Table};
use crate::wire::{MANY_ROWS, Message, Report, TopicRow, Vitals};

const REPORT_EVERY: Duration = Duration::from_secs(2);
/// So long the leaders have for their posts. Later ones go with the next report.
const POSTED_WITHIN: Duration = Duration::from_millis(50);
/// So long the times of oldest messages are read for one report. The others wait for the next.
const READING_MAX: Duration = Duration::from_millis(200);
/// Channels in one report, about; a topic counts as one.
const REPORTED_MAX: usize = 5000;
/// A node that has not answered for so long counts as down.
const DOWN_AFTER: Duration = Duration::from_secs(3);

/// The topics whose rows a peer has yet to get over this connection.
type Untold = BTreeMap<NodeId, (LinkEpoch, BTreeSet<String>)>;

struct NextReport {
    encoded: Bytes,
    /// The topics whose rows did not fit.
    left: BTreeSet<String>,
}

impl Monitor {
    /// Reports until it is dropped. `vitals` says how this node is.
    pub async fn run<F: Future<Output = Vitals>>(self, mut vitals: impl FnMut() -> F) {
        let (mut untold, mut unread, mut recorded) = (Untold::new(), BTreeSet::new(), 0);
        let mut ticks = tokio::time::interval(REPORT_EVERY);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let Some(me) = self.0.broker.cluster().node_id() else {
                continue;
            };
            self.0.broker.figure_board().request();
            let (vitals, ()) = tokio::join!(vitals(), tokio::time::sleep(POSTED_WITHIN));
            let posts = self.0.broker.figure_board().take();
            run_long(posts.len() > MANY_ROWS, || self.take_posts(me, posts, &mut unread));
            drop(tokio::time::timeout_at(Instant::now() + READING_MAX, self.read_unread(me, &mut unread)).await);
            let now = self.now();
            let report = Report {
                vitals: Vitals {
                    erasure: self.0.broker.erasure(),
                    ..vitals
                },
                unheard: self.follow_nodes(now),
                refused: self.0.broker.outages().refusals().recent(now.at),
                timed_out: self.0.broker.outages().timeouts(now.at),
                replaced_at: self.0.replaced_at.get().copied(),
                hosts: self.0.contacts.lock().take_unrelayed(),
                ..Report::default()
            };
            self.0.table.lock().take_report(me, report.clone(), now);
            self.report(me, &report, &mut untold);
            if seconds(now.wall) / STEP_SECONDS != std::mem::replace(&mut recorded, seconds(now.wall) / STEP_SECONDS) {
                let this = self.clone();
                self.0.broker.environment().run_blocking(move || this.record(now)).await;
                self.forget_expired_hosts(now).await;
            }
        }
    }

    fn take_posts(&self, me: NodeId, posts: Posts, unread: &mut BTreeSet<TopicName>) {
        for (topic, (group, figures)) in posts {
            let Some(figures) = figures else {
                if let Some(row) = self.own_row(me, topic.as_str()) {
                    let now = self.now();
                    self.0.table.lock().take_row(me, TopicRow { is_led: false, ..row }, now);
                    self.0.news.lock().insert(topic.to_string());
                }
                continue;
            };
            if self.post(&topic, group, figures).is_some_and(|mut row| {
                row.figures
                    .oldest_mut()
                    .any(|oldest| matches!(oldest, Oldest::Unread(_)))
            }) {
                unread.insert(topic);
            }
        }
    }

    fn own_row(&self, me: NodeId, topic: &str) -> Option<TopicRow> {
        let table = self.0.table.lock();
        table
            .topics
            .get(topic)
            .filter(|entry| entry.reporter == me)
            .map(|entry| entry.row.clone())
    }

    async fn read_unread(&self, me: NodeId, unread: &mut BTreeSet<TopicName>) {
        // A topic whose reading is cut short posts again, because it was asked.
        while let Some(topic) = unread.pop_first() {
            let Some(mut row) = self.own_row(me, topic.as_str()).filter(|row| row.is_led) else {
                continue;
            };
            let before = row.figures.clone();
            self.read_times(&topic, &mut row.figures).await;
            if self
                .own_row(me, topic.as_str())
                .is_some_and(|now| now.is_led && now.figures == before)
            {
                self.post(&topic, GroupId::new(row.group), row.figures);
            }
        }
    }

    /// Notes which nodes have gone down or come back. Returns those that are down.
    fn follow_nodes(&self, now: Now) -> Vec<u64> {
        let silences = self.0.broker.cluster().silences();
        let (mut table, mut history) = (self.0.table.lock(), self.0.history.lock());
        let began = |silence: &Duration| Timestamp(now.wall.0.saturating_sub(silence.as_nanos() as u64));
        let silent = silences.iter().filter(|(_, silence)| *silence >= DOWN_AFTER);
        let down = silent_since(&table.down, silent.map(|(node, silence)| (*node, began(silence))));
        for (node, _) in &silences {
            match (table.down.get(node), down.get(node)) {
                (Some(_), None) => history.note(now.wall, *node, true),
                (None, Some(since)) => history.note(*since, *node, false),
                _ => {}
            }
        }
        table.down = down;
        let is_member = |node: &NodeId| silences.iter().any(|(member, _)| member == node);
        table.nodes.retain(|node, _| is_member(node));
        table.down.keys().map(|node| node.get()).collect()
    }

    fn report(&self, me: NodeId, report: &Report, untold: &mut Untold) {
        let (news, peers) = (std::mem::take(&mut *self.0.news.lock()), self.peers());
        untold.retain(|node, (epoch, _)| peers.get(node) == Some(epoch));
        // Usually all peers lack the same rows, and get the same bytes.
        let mut reports = BTreeMap::<BTreeSet<String>, NextReport>::new();
        for (node, epoch) in peers {
            let (_, topics) = untold.entry(node).or_insert_with(|| {
                self.send_pushed(self.pushed_counts(), [node]);
                let table = self.0.table.lock();
                let own = table.topics.iter().filter(|(_, entry)| entry.reporter == me);
                (epoch, own.map(|(topic, _)| topic.to_string()).collect())
            });
            topics.extend(news.iter().cloned());
            let next = reports
                .entry(std::mem::take(topics))
                .or_insert_with_key(|topics| self.next_report(me, report, topics.clone()));
            topics.clone_from(&next.left);
            if self.send(node, &next.encoded) != Some(epoch) {
                untold.remove(&node);
            }
        }
    }

    fn next_report(&self, me: NodeId, report: &Report, mut left: BTreeSet<String>) -> NextReport {
        let mut report = report.clone();
        report.last_restore_point = self.0.table.lock().last_restore_point;
        report.last_backup = self.0.table.lock().last_backup;
        run_long(left.len() > MANY_ROWS, || {
            let mut count = 0;
            while count < REPORTED_MAX
                && let Some(topic) = left.pop_first()
            {
                let row = self.own_row(me, &topic);
                count += row.as_ref().map_or(0, |row| 1 + row.observed.len());
                report.rows.extend(row);
            }
        });
        let encoded = run_long(report.is_long(), || encode(&Message::Report(Box::new(report))));
        NextReport { encoded, left }
    }

    /// Forgets deleted topics, and records a step of the history.
    fn record(&self, now: Now) {
        let topics = self.0.broker.cluster().topics();
        let table = {
            let mut table = self.0.table.lock();
            // The row of a new topic may come before this node's metadata have it.
            let is_new = |entry: &Entry| now.at.since(entry.received.at) < Duration::from_secs(60);
            table.topics.retain(|name, entry| {
                is_new(entry) || topics.binary_search_by(|known| known.as_str().cmp(name)).is_ok()
            });
            table.clone()
        };
        self.forget_pushed_beside(&topics);
        let values = values_of(&table, &topics, now);
        self.0.history.lock().record(seconds(now.wall), values);
    }

    fn forget_pushed_beside(&self, topics: &[TopicName]) {
        if self.0.pushed.lock().is_empty() {
            return;
        }
        let groups = topics
            .iter()
            .filter_map(|topic| self.0.broker.cluster().group_of(topic));
        let groups: BTreeSet<u64> = groups.map(GroupId::get).collect();
        // A higher number may be of a topic that this node has yet to hear of.
        self.0
            .pushed
            .lock()
            .retain(|group, _| groups.contains(group) || Some(group) > groups.last());
    }
}

fn value(figure: Option<f64>) -> f32 {
    figure.map_or(f32::NAN, |figure| figure as f32)
}

/// Adds the rates and counts, and keeps the higher age. What is unknown of one part is unknown of the whole.
fn add(sum: &mut Values, part: Values) {
    sum.iter_mut().zip(part).take(4).for_each(|(sum, part)| *sum += part);
    sum[4] = sum[4].max(part[4]);
}

fn values_of(table: &Table, topics: &[TopicName], now: Now) -> Vec<(Subject, Values)> {
    let (mut all, mut cluster, mut is_any_known) = (Vec::new(), [0.0; 5], topics.is_empty());
    let entries = topics.iter().filter_map(|topic| table.topics.get(topic.as_str()));
    for entry in entries.filter(|entry| table.is_current(entry, now)) {
        let (name, figures, published) = (
            &entry.row.topic,
            &entry.row.figures,
            value(entry.published.rate(now.at)),
        );
        let at = Now {
            wall: table.measured_at(entry),
            ..now
        };
        let mut topic = [published, 0.0, 0.0, figures.held as f32, value(age(figures.oldest, at))];
        for (channel, _, samples) in entry.channels() {
            let (finished, returned) = (
                value(samples.finishes.rate(now.at)),
                value(samples.returns.rate(now.at)),
            );
            let mut values = [
                0.0,
                finished,
                returned,
                channel.waiting as f32,
                value(age(oldest_of(channel), at)),
            ];
            add(&mut topic, values);
            values[0] = published;
            all.push((Subject::Queue(name.clone(), Some(channel.name.clone())), values));
        }
        // One new topic must not leave a gap in the history of all.
        add(
            &mut cluster,
            topic.map(|figure| if figure.is_nan() { 0.0 } else { figure }),
        );
        all.push((Subject::Queue(name.clone(), None), topic));
        is_any_known = true;
    }
    for (node, entry) in table
        .nodes
        .iter()
        .filter(|(node, _)| table.current_node(**node, now).is_some())
    {
        let (vitals, count) = (&entry.vitals, |count: Option<u64>| count.map(|count| count as f64));
        let figures = [
            count(vitals.disk_free_bytes),
            vitals.sync_p99_seconds,
            vitals.publish_p99_seconds,
            count(vitals.connections),
            count(vitals.memory_bytes),
        ];
        all.push((Subject::Node(*node), figures.map(value)));
    }
    all.extend(is_any_known.then_some((Subject::Cluster, cluster)));
    // The cluster and the nodes get rings before any topic.
    all.reverse();
    all
}
