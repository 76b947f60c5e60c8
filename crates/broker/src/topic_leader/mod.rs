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
mod batch_content;
mod channel_bootstrap;
mod channels;
mod claims;
mod consumers;
mod delivering;
mod ephemeral;
mod examining;
mod figures;
mod judging;
mod leader;
mod log_part;
mod log_sizes;
mod making_room;
mod new_channels;
mod node_association;
mod old_log;
mod oldest;
mod operations;
mod outbox;
mod outbox_state;
mod pipeline;
mod published_deferrals;
mod publishing;
mod questions;
mod read_ahead;
mod reader;

mod releasing;
mod retaining;
mod rewrite;
mod schedule;
mod served_channel;
mod served_topic;
mod sessions;
mod settlements;
mod settling;
mod shared_runs;
mod sieve;
mod spared;
mod statistics;
mod verdict_draft;
mod window;

#[cfg(test)]
mod tests;

pub(crate) use leader::{LeaderOutput, LeadershipEnd, TopicLeader};
pub(crate) use reader::{ReaderDone, ReaderJob};
