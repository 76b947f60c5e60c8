//! Which versions of the protocol between nodes a release speaks.

use std::fmt;

use nsquorum_ids::PROTOCOL_VERSIONS;

/// All versions from the lowest to the highest. Versions count from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ProtocolVersions {
    /// The first of them.
    pub lowest: u32,
    /// The last of them.
    pub highest: u32,
}

impl ProtocolVersions {
    /// Those of this release.
    pub const OWN: Self = Self {
        lowest: *PROTOCOL_VERSIONS.start(),
        highest: *PROTOCOL_VERSIONS.end(),
    };

    /// Whether this one is among them.
    pub const fn contain(self, version: u32) -> bool {
        self.lowest <= version && version <= self.highest
    }

    /// The highest version that two nodes speak.
    pub fn common(self, other: Self) -> Option<u32> {
        let highest = self.highest.min(other.highest);
        (highest > 0 && self.contain(highest) && other.contain(highest)).then_some(highest)
    }

    /// What a person has to do if there is no common version.
    pub(crate) fn advice(self, peer: Self) -> String {
        let first = if self.highest < peer.lowest {
            "this node"
        } else {
            "the peer"
        };
        format!(
            "this node speaks {self} of the protocol between nodes, the peer {peer}: upgrade {first} too. Releases \
             that are so far apart cannot run side by side"
        )
    }
}

impl fmt::Display for ProtocolVersions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.lowest == self.highest {
            write!(f, "version {}", self.highest)
        } else {
            write!(f, "versions {} to {}", self.lowest, self.highest)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ProtocolVersions;

    const fn versions(lowest: u32, highest: u32) -> ProtocolVersions {
        ProtocolVersions { lowest, highest }
    }

    #[test]
    fn the_highest_common_version_is_spoken() {
        assert_eq!(versions(1, 2).common(versions(2, 3)), Some(2));
        assert_eq!(versions(2, 3).common(versions(1, 2)), Some(2));
        assert_eq!(versions(1, 4).common(versions(2, 3)), Some(3));
        assert_eq!(versions(1, 2).common(versions(3, 4)), None);
        assert_eq!(
            versions(0, 0).common(versions(0, 0)),
            None,
            "what a stranger says by saying nothing"
        );
        assert_eq!(versions(3, 1).common(versions(1, 3)), None);
    }

    #[test]
    fn the_older_node_is_to_be_upgraded_first() {
        let (old, new) = (versions(1, 1), versions(3, 4));
        assert_eq!(
            old.advice(new),
            "this node speaks version 1 of the protocol between nodes, the peer versions 3 to 4: upgrade this node too. \
             Releases that are so far apart cannot run side by side"
        );
        assert!(new.advice(old).contains("upgrade the peer too"));
    }

    #[test]
    fn a_release_speaks_its_own_version_and_at_least_the_one_before() {
        let own @ ProtocolVersions { lowest, highest } = ProtocolVersions::OWN;
        assert!(lowest < highest, "{own}");
    }
}
