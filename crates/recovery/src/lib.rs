//! A new cluster of one node from what is left of an old one: after a majority of its nodes was lost, or of a backup.
//!
//! [`Survey`] reads the directories and says what they hold; it writes nothing. [`begin_anew`] then makes the first
//! directory that of the new cluster:
//!
//! - Each group's log is the one that goes furthest: the highest term, then the highest index, of the last entry. If it
//!   is in another directory, what the first one lacks is copied.
//! - Every group gets the node as its only replica, in a term of its own, so all of its log counts from now on.
//! - All publish sessions end. New messages get ids that no lost message can have had.
//! - The cluster has a new number, by which its links refuse the nodes of the old one.
//!
//! The directory cannot be started between the first change and the last. Doing all of it again finishes what was cut
//! off. The other directories are only read.
//!
//! [`TopicCopy`] reads one topic out of a backup, for a cluster that goes on running.

mod adopting;
mod alone;
mod beginning;
mod error;
mod key_index;
mod logs;
mod missing_messages;
mod replaying;
mod survey;
mod survey_text;
mod topic_copy;
mod verdict;

pub use alone::{GroupsLeft, LastUsed, go_on_alone};
pub use beginning::{NewCluster, Occasion, RESTORE, begin_anew};
pub use error::RecoveryError;
pub use survey::{Remains, Survey, TopicRemains};
pub use topic_copy::TopicCopy;
pub use verdict::{Verdict, judge};
