//! The topic leader: numbers and proposes publishes, answers them, and dispatches messages to consumers.
//!
//! [`TopicLeader`] is a synchronous step machine: requests, frames of other nodes, events of the log and the time go
//! in; answers, deliveries and [`LeaderOutput`]s come out. It exists while this node leads;
//! [`topic_task`](crate::topic_task) says when that is. It has a file for each of its subjects:
//! - [`leader`]: its parts, its beginning and end, and what is due with time;
//! - [`served_topic`]: its copy of the topic's state;
//! - [`publishing`]: which publishes are taken; [`pipeline`]: what waits, what is proposed, and what happens when a
//!   proposal is refused; [`batch_content`]: one batch; [`sessions`]: why nothing is stored twice;
//! - [`judging`]: which messages are new, by the keys that [`examining`] finds and looks up; [`verdict_draft`]: the
//!   same for one publish;
//! - [`applying`]: the effects of applied batches; [`channel_bootstrap`]: which settings and channels a topic has
//!   before its first message;
//! - [`consumers`]: subscribing, lease events, disconnecting; [`settling`]: the same over HTTP;
//! - [`channels`], each a [`served_channel`]: which message is the next, and which consumer gets it; [`delivering`]:
//!   how it gets there; [`published_deferrals`]: which messages are not due; [`schedule`]: which channels have work;
//! - [`associations`] with the other nodes; [`claims`]: what consumers hold when a leadership begins, or a link is
//!   back; [`questions`]: what the other nodes' clients ask;
//! - [`ephemeral`]: when ephemeral topics and channels end, and which messages they drop;
//! - [`outbox`]: what a forwarding node hands to its cluster; [`shared_runs`]: how it notices a clone;
//! - [`operations`]: what administrators change and read; [`statistics`];
//! - [`window`]: the newest entries in memory; [`reader`]: older ones from the log, [`read_ahead`] of deliveries;
//! - [`old_log`]: when its unfinished messages are written into the log again, so that it can go; [`log_sizes`]: how
//!   much that saves; [`retaining`] does it; [`releasing`]: when the kept log has had its time.
//!
//! There is one leader, not one per channel or connection. Numbering needs one place anyway. And everything that waits
//! in one inbox becomes one entry and one sync: the batch grows while the disk works, without any timer.

mod applying;
mod associations;
mod consumers;
mod delivery;
mod leader;
mod operations;
mod outbox;
mod outputs;
mod pipeline;
mod publish;
mod questions;
mod reads;
mod reports;
mod retention;
mod served_topic;

#[cfg(test)]
mod tests;

pub(crate) use leader::{LeaderOutput, LeadershipEnd, TopicLeader};
pub(crate) use reads::{ReaderDone, ReaderJob};
