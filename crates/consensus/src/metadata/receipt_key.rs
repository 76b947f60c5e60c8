//! The key with which all nodes sign the receipts of HTTP workers.

use serde::{Deserialize, Serialize};

/// See the module documentation.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Debug)]
#[debug("ReceiptKey")]
pub struct ReceiptKey {
    /// Random.
    pub bytes: [u8; 32],
    /// The cluster that it was drawn for. A restored or recovered cluster has another id, and draws another key.
    pub cluster: String,
    /// A wall time in nanoseconds since 1970, which stored metadata may have. Nothing depends on it.
    pub used_from_ns: Option<u64>,
}

impl ReceiptKey {
    /// What the metadata keep when a key is proposed: the first key of each cluster id.
    pub(super) fn choose(kept: Option<Self>, proposed: &Self, has_topics: bool) -> Self {
        match kept {
            Some(kept) if kept.cluster == proposed.cluster => kept,
            None if has_topics => proposed.clone(),
            _ => Self {
                used_from_ns: None,
                ..proposed.clone()
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(byte: u8, cluster: &str) -> ReceiptKey {
        ReceiptKey {
            bytes: [byte; 32],
            cluster: cluster.to_owned(),
            used_from_ns: Some(7),
        }
    }

    #[test]
    fn a_cluster_keeps_its_first_key_and_has_a_transition_only_after_an_upgrade() {
        let chosen = |kept, has_topics| {
            let key = ReceiptKey::choose(kept, &key(2, "new"), has_topics);
            (key.bytes[0], key.used_from_ns)
        };
        assert_eq!(chosen(None, false), (2, None));
        assert_eq!(chosen(None, true), (2, Some(7)));
        assert_eq!(chosen(Some(key(1, "new")), true), (1, Some(7)));
        assert_eq!(chosen(Some(key(1, "restored from")), true), (2, None));
    }
}
