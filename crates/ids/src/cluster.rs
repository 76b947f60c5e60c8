//! Whose data these are.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

const RESTORED: [u8; 4] = [0xba, 0xc4, 0x0f, 0x01];
const DRILL: [u8; 4] = [0xba, 0xc4, 0xd1, 0x11];
const WAITS_FOR_SECOND_DISK: [u8; 2] = [0xba, 0xc4];

/// A cluster's number: 16 bytes, written as 32 hex digits. Directories of different clusters are never mixed up.
///
/// A founded cluster's bytes are random. One that `restore` or `recover` has made has 2 random bytes, 2 that say
/// whether it waits for a second disk, its [generation](ClusterIdentity::generation), and 4 that mark a drill.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display("{:032x}", u128::from_be_bytes(*_0))]
pub struct ClusterId([u8; 16]);

/// Who a cluster is, and what it was restored from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterIdentity {
    /// Its present id. `restore` and `recover` give it another one.
    pub id: ClusterId,
    /// Its first id, which they preserve.
    pub lineage: ClusterId,
}

impl ClusterIdentity {
    /// Of all restores by releases below feature level 15.
    pub const UNKNOWN_GENERATION: u64 = 1;

    /// Orders the clusters of one lineage. The founded one has 0, and a restored one the last id that its restore has
    /// left out.
    pub fn generation(self) -> u64 {
        if self.id == self.lineage {
            0
        } else if self.id.0.ends_with(&RESTORED) {
            self.id.stamp()
        } else {
            Self::UNKNOWN_GENERATION
        }
    }
}

impl ClusterId {
    /// Makes this random id that of a restored cluster.
    #[must_use]
    pub fn restored(mut self, generation: u64, is_drill: bool) -> Self {
        self.0[2..4].copy_from_slice(&WAITS_FOR_SECOND_DISK);
        self.0[4..12].copy_from_slice(&generation.to_be_bytes());
        self.0[12..].copy_from_slice(if is_drill { &DRILL } else { &RESTORED });
        self
    }

    /// Whether the cluster refuses publishes that would have only one disk, if it had several nodes before. One that
    /// `recover` has made up to 0.7.0 lacks this mark, and may have served alone ever since.
    pub fn waits_for_second_disk(self) -> bool {
        self.0[2..4] == WAITS_FOR_SECOND_DISK && (self.0.ends_with(&RESTORED) || self.is_drill())
    }

    /// Of a [`restored`](Self::restored) id: its generation, which is the time of the restore in microseconds.
    pub const fn stamp(self) -> u64 {
        (u128::from_be_bytes(self.0) >> 32) as u64
    }

    /// Whether `restore --drill` has made the cluster.
    pub fn is_drill(self) -> bool {
        self.0.ends_with(&DRILL)
    }

    /// The cluster of these bytes.
    pub const fn new(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    /// The bytes.
    pub const fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }

    /// Reads 32 lower-case hex digits.
    pub fn parse(text: &str) -> Option<Self> {
        let digits = text.len() == 32 && text.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'));
        let number = digits.then(|| u128::from_str_radix(text, 16).ok())??;
        Some(Self(number.to_be_bytes()))
    }
}

impl Serialize for ClusterId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for ClusterId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        Self::parse(&text).ok_or_else(|| D::Error::custom("a cluster's id has 32 hex digits"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_cluster_with_the_mark_waits_for_a_second_disk() {
        let lineage = ClusterId::new([1, 2, 0xba, 0xc4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16]);
        assert!(!lineage.waits_for_second_disk(), "a founded cluster's bytes are random");
        for is_drill in [false, true] {
            let id = ClusterId::new([7; 16]).restored(77, is_drill);
            assert_eq!(
                (id.is_drill(), id.waits_for_second_disk(), id.stamp()),
                (is_drill, true, 77)
            );
        }
        let recovered_by_0_7_0 = ClusterId::parse("01020000000000000000004dbac40f01").unwrap();
        assert_eq!(recovered_by_0_7_0.stamp(), 77);
        assert!(!recovered_by_0_7_0.waits_for_second_disk());
    }
}
