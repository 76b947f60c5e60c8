//! How nodes with empty directories become one cluster, and how others join it.
//!
//! **Founding.** Every node is given the same seeds: the peer addresses of all the nodes that shall form the cluster.
//! Each says "here I am" to the others. The node at the first seed, in sorted order, and only that one, founds the
//! cluster, and only once *every* seed has said that its directory is empty. It writes the founding down, durably,
//! before it tells anybody; from then on every founder answers nodes that ask.
//!
//! So the order of starts does not matter, a crash at any point is mended by starting again, and two lost disks beside
//! one slow survivor never become a new, empty cluster: the survivor has a cluster, hence never says that it is empty,
//! hence nobody founds.
//!
//! **Joining.** A node with an empty directory asks any member. The member writes it into the metadata, and tells it
//! which cluster that is. The node's number is random and new, so nothing that was ever promised by another node is
//! taken for its own. It begins with empty logs and copies them; [`mover`](crate::mover) makes it a voter.
//!
//! A node whose data are damaged, or older than what it has promised, joins in the same way. It is let in only if every
//! topic has a leader without it. Otherwise its data may be the last copy of something.

mod addresses;
mod admission;
mod door;
mod founding;
mod joining;
mod lane;
mod links;
mod message;

pub(crate) use addresses::Addresses;
pub(crate) use admission::Admission;
pub(crate) use door::ClusterDoor;
pub use founding::Founded;
pub use joining::{JoinedCluster, Newcomer, join_cluster};
pub use links::{FoundCluster, find_cluster};
pub use message::FormerNode;
