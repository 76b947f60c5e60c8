//! openraft's membership: as bytes, and as this crate's own type.
//!
//! `version u8 = 1 | configs u8 | per config: count u32, node ids u64... | all nodes (voters and learners): count u32,
//! ids u64...`, little-endian, ids ascending.
//!
//! The entry at index 0 of every log is a membership.

use std::collections::BTreeSet;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use nsquorum_ids::{LogIndex, NodeId};
use nsquorum_storage::LogId;
use openraft::vote::leader_id_std::CommittedLeaderId;

use crate::replicas::membership::{Membership, Voters};
use crate::replicas::replica_id::ReplicaId;

/// openraft's membership: the numbers of replicas only.
pub(crate) type RaftMembership = openraft::Membership<u64, ()>;

/// A membership and the log entry that set it.
pub(super) type StoredMembership = openraft::StoredMembership<CommittedLeaderId<u64>, RaftMembership>;

const VERSION: u8 = 1;
/// A joint configuration has two parts.
const CONFIGS_MAX: u8 = 2;

/// Why membership bytes were refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed membership")]
pub(crate) struct MalformedMembership;

pub(crate) fn encode_membership(membership: &RaftMembership, out: &mut BytesMut) {
    out.put_u8(VERSION);
    let configs = membership.get_joint_config();
    out.put_u8(u8::try_from(configs.len()).expect("a joint configuration has at most two parts"));
    for config in configs {
        put_ids(out, config.iter().copied());
    }
    put_ids(out, membership.nodes().map(|(id, ())| *id));
}

pub(crate) fn decode_membership(mut bytes: &[u8]) -> Result<RaftMembership, MalformedMembership> {
    if bytes.len() < 2 || bytes.get_u8() != VERSION {
        return Err(MalformedMembership);
    }
    let count = bytes.get_u8();
    if count > CONFIGS_MAX {
        return Err(MalformedMembership);
    }
    let configs = (0..count)
        .map(|_| take_ids(&mut bytes))
        .collect::<Result<Vec<_>, _>>()?;
    let nodes = take_ids(&mut bytes)?;
    if !bytes.is_empty() || configs.iter().any(BTreeSet::is_empty) {
        return Err(MalformedMembership);
    }
    if configs.is_empty() && nodes.is_empty() {
        return Ok(RaftMembership::default());
    }
    RaftMembership::new(
        configs,
        nodes
            .into_iter()
            .map(|id| (id, ()))
            .collect::<std::collections::BTreeMap<_, _>>(),
    )
    .map_err(|_| MalformedMembership)
}

/// A stored membership (with the log id that set it) for checkpoints: `0` or `1 | term u64 | index u64`, then the
/// membership.
pub(crate) fn encode_stored(stored: &StoredMembership) -> Bytes {
    let mut out = BytesMut::new();
    match stored.log_id() {
        None => out.put_u8(0),
        Some(log_id) => {
            out.put_u8(1);
            out.put_u64_le(log_id.committed_leader_id().term);
            out.put_u64_le(log_id.index());
        }
    }
    encode_membership(stored.membership(), &mut out);
    out.freeze()
}

/// The membership of a checkpoint, if the entry `since` has made the node the only replica.
pub(crate) fn encode_only_replica(node: NodeId, since: LogId) -> Bytes {
    let membership = RaftMembership::new_with_defaults(vec![BTreeSet::from([node.get()])], []);
    let since = openraft::LogId::new(CommittedLeaderId::new(since.term.get()), since.index.get());
    encode_stored(&StoredMembership::new(Some(since), membership))
}

pub(crate) fn decode_stored(mut bytes: &[u8]) -> Result<StoredMembership, MalformedMembership> {
    if bytes.is_empty() {
        return Err(MalformedMembership);
    }
    let log_id = match bytes.get_u8() {
        0 => None,
        1 if bytes.len() >= 16 => {
            let term = bytes.get_u64_le();
            let index = bytes.get_u64_le();
            Some(openraft::LogId::new(CommittedLeaderId::new(term), index))
        }
        _ => return Err(MalformedMembership),
    };
    Ok(StoredMembership::new(log_id, decode_membership(bytes)?))
}

/// What a replica goes by, in this crate's own words.
pub(super) fn membership_of(stored: &StoredMembership) -> Membership {
    let replicas = |ids: &BTreeSet<u64>| ids.iter().copied().map(ReplicaId::new).collect();
    let voters = match stored.get_joint_config().as_slice() {
        [] => Voters::Uniform(BTreeSet::new()),
        [voters] => Voters::Uniform(replicas(voters)),
        [old, new, ..] => Voters::Joint {
            old: replicas(old),
            new: replicas(new),
        },
    };
    Membership {
        generation: LogIndex::new(stored.log_id().as_ref().map_or(0, openraft::LogId::index)),
        voters,
        learners: stored.membership().non_write_voter_ids().map(ReplicaId::new).collect(),
    }
}

fn put_ids(out: &mut BytesMut, ids: impl Iterator<Item = u64>) {
    let ids: BTreeSet<u64> = ids.collect();
    out.put_u32_le(u32::try_from(ids.len()).expect("a cluster has far fewer than 2^32 nodes"));
    for id in ids {
        out.put_u64_le(id);
    }
}

fn take_ids(bytes: &mut &[u8]) -> Result<BTreeSet<u64>, MalformedMembership> {
    if bytes.len() < 4 {
        return Err(MalformedMembership);
    }
    let count = bytes.get_u32_le() as usize;
    if bytes.len() / 8 < count {
        return Err(MalformedMembership);
    }
    Ok((0..count).map(|_| bytes.get_u64_le()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round_trip(membership: &RaftMembership) -> RaftMembership {
        let mut out = BytesMut::new();
        encode_membership(membership, &mut out);
        decode_membership(&out).expect("own encoding")
    }

    #[test]
    fn memberships_survive_the_round_trip() {
        let uniform = RaftMembership::new_with_defaults(vec![BTreeSet::from([1, 2, 3])], []);
        let joint = RaftMembership::new_with_defaults(vec![BTreeSet::from([1]), BTreeSet::from([1, 2, 3])], [4]);
        for membership in [RaftMembership::default(), uniform, joint] {
            assert_eq!(round_trip(&membership), membership);
        }
    }

    #[test]
    fn a_joint_membership_has_an_old_and_a_new_half() {
        let joint = RaftMembership::new_with_defaults(vec![BTreeSet::from([1]), BTreeSet::from([1, 2])], [4]);
        let log_id = openraft::LogId::new(CommittedLeaderId::new(3), 17);
        let replicas = |ids: &[u64]| ids.iter().copied().map(ReplicaId::new).collect();
        let expected = Membership {
            generation: LogIndex::new(17),
            voters: Voters::Joint {
                old: replicas(&[1]),
                new: replicas(&[1, 2]),
            },
            learners: replicas(&[4]),
        };
        let stored = StoredMembership::new(Some(log_id), joint);
        assert_eq!(membership_of(&stored), expected);
    }

    #[test]
    fn a_half_without_voters_is_refused() {
        let mut out = BytesMut::from(&[VERSION, 1][..]);
        put_ids(&mut out, std::iter::empty());
        put_ids(&mut out, [1].into_iter());
        assert_eq!(decode_membership(&out), Err(MalformedMembership));
    }

    #[test]
    fn cut_bytes_are_refused() {
        let mut out = BytesMut::new();
        encode_membership(
            &RaftMembership::new_with_defaults(vec![BTreeSet::from([1, 2, 3])], []),
            &mut out,
        );
        for cut in 0..out.len() {
            assert_eq!(decode_membership(&out[..cut]), Err(MalformedMembership), "cut at {cut}");
        }
    }
}
