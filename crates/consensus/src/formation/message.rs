//! What nodes say to each other before they are one cluster, as bytes: `proto/formation.proto`.

use nsquorum_ids::{ClusterId, NodeId};
use nsquorum_storage::Member;
use prost::Message as _;

use self::generated::formation_frame::Content;
use crate::metadata::NodeGuards;

#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
    clippy::unwrap_used,
    reason = "generated"
)]
mod generated {
    include!(concat!(env!("OUT_DIR"), "/nsquorum.formation.v1.rs"));
}

/// The node that a directory has been so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FormerNode {
    /// Its cluster.
    pub cluster: ClusterId,
    /// Its number.
    pub node: NodeId,
}

/// Far more than any list of members.
const BYTES_MAX: usize = 64 << 10;

/// A message of the formation service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Message {
    /// My directory is empty, and this is where peers reach me.
    Here {
        /// `host:port`.
        address: String,
        /// My seeds, only for your log.
        seeds: Vec<String>,
    },
    /// There is a cluster, and you belong to it.
    Founded {
        /// 32 hex digits.
        cluster: String,
        /// All its members.
        members: Vec<Member>,
    },
    /// There is a cluster, and you do not belong to it.
    Stranger {
        /// 32 hex digits.
        cluster: String,
    },
    /// My directory is empty. Let me into your cluster.
    Join {
        /// `host:port`.
        address: String,
        /// The feature level that I announce, unless you have passed it.
        level: u16,
        /// Up to which feature level my release can apply entries.
        level_max: u16,
        /// The node that I could go on as, if you need its data.
        former: Option<FormerNode>,
        /// My settings that you may have pinned.
        guards: NodeGuards,
    },
    /// You belong to this cluster from now on.
    Joined {
        /// 32 hex digits.
        cluster: String,
        /// Its other nodes.
        others: Vec<Member>,
    },
    /// You cannot join it now.
    Refused {
        /// For a person.
        why: String,
    },
    /// I belong to your cluster, and this is where peers reach me.
    At {
        /// `host:port`.
        address: String,
    },
}

fn to_wire(members: Vec<Member>) -> Vec<generated::Member> {
    let members = members.into_iter();
    members
        .map(|Member { node, address }| generated::Member { node, address })
        .collect()
}

fn from_wire(members: Vec<generated::Member>) -> Vec<Member> {
    let members = members.into_iter();
    members
        .map(|generated::Member { node, address }| Member { node, address })
        .collect()
}

impl Message {
    pub(super) fn encode(&self) -> Vec<u8> {
        let content = match self.clone() {
            Self::Here { address, seeds } => Content::Here(generated::Here { address, seeds }),
            Self::Founded { cluster, members } => {
                let members = to_wire(members);
                Content::Founded(generated::Founded { cluster, members })
            }
            Self::Stranger { cluster } => Content::Stranger(generated::Stranger { cluster }),
            Self::Join {
                address,
                level,
                level_max,
                former,
                guards,
            } => Content::Join(generated::Join {
                address,
                guards: serde_json::to_vec(&guards)
                    .expect("plain data always serializes")
                    .into(),
                level: level.into(),
                level_max: level_max.into(),
                former: former.map(|former| generated::FormerNode {
                    cluster: former.cluster.to_string(),
                    node: former.node.get(),
                }),
            }),
            Self::Joined { cluster, others } => Content::Joined(generated::Joined {
                cluster,
                others: to_wire(others),
            }),
            Self::Refused { why } => Content::Refused(generated::Refused { why }),
            Self::At { address } => Content::At(generated::At { address }),
        };
        let content = Some(content);
        generated::FormationFrame { content }.encode_to_vec()
    }

    /// `None` for what no node of this version says.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        if bytes.len() > BYTES_MAX {
            return None;
        }
        Some(match generated::FormationFrame::decode(bytes).ok()?.content? {
            Content::Here(generated::Here { address, seeds }) => Self::Here { address, seeds },
            Content::Founded(generated::Founded { cluster, members }) => {
                let members = from_wire(members);
                Self::Founded { cluster, members }
            }
            Content::Stranger(generated::Stranger { cluster }) => Self::Stranger { cluster },
            Content::Join(generated::Join {
                address,
                level,
                level_max,
                former,
                guards,
            }) => Self::Join {
                address,
                guards: if guards.is_empty() {
                    NodeGuards::default()
                } else {
                    serde_json::from_slice(&guards).ok()?
                },
                level: u16::try_from(level).ok()?,
                level_max: u16::try_from(level_max.max(level)).ok()?,
                former: match former {
                    Some(generated::FormerNode { cluster, node }) => Some(FormerNode {
                        cluster: ClusterId::parse(&cluster)?,
                        node: NodeId::new(node),
                    }),
                    None => None,
                },
            },
            Content::Joined(generated::Joined { cluster, others }) => Self::Joined {
                cluster,
                others: from_wire(others),
            },
            Content::Refused(generated::Refused { why }) => Self::Refused { why },
            Content::At(generated::At { address }) => Self::At { address },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_survive_the_round_trip_and_cuts_are_refused() {
        let cluster = "0123456789abcdef0123456789abcdef".to_owned();
        let member = |node, address: &str| Member {
            node,
            address: address.into(),
        };
        let messages = [
            Message::Here {
                address: "a:4152".into(),
                seeds: vec!["b:4152".into()],
            },
            Message::Founded {
                cluster: cluster.clone(),
                members: vec![member(1, "a:4152"), member(2, "b:4152")],
            },
            Message::Stranger {
                cluster: cluster.clone(),
            },
            Message::Join {
                address: "c:4152".into(),
                level: 3,
                level_max: 4,
                guards: NodeGuards {
                    asks_for_pins: true,
                    ..NodeGuards::default()
                },
                former: Some(FormerNode {
                    cluster: ClusterId::new([7; 16]),
                    node: NodeId::new(3),
                }),
            },
            Message::Joined {
                cluster,
                others: vec![member(1, "a:4152")],
            },
            Message::Refused { why: "not now".into() },
            Message::At {
                address: "c:4152".into(),
            },
        ];
        for message in messages {
            let bytes = message.encode();
            assert_eq!(Message::decode(&bytes), Some(message));
            for cut in 0..bytes.len() {
                assert_eq!(Message::decode(&bytes[..cut]), None, "cut at {cut}");
            }
        }
    }
}
