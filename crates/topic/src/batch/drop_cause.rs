//! Why a channel is done with messages, where a plain FIN would say the wrong thing.

use crate::levels::{LEVEL_14, LEVEL_15, LEVEL_18};
use nsquorum_ids::FeatureLevel;

/// The cause of an [`Event::Drop`](crate::Event::Drop).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DropCause {
    /// An administrator has emptied the channel.
    Emptied = 1,
    /// A consumer has asked for a sample, and they were not in it.
    SampledOut = 2,
    /// An ephemeral channel was full.
    Overflow = 3,
    /// They were published for another channel alone.
    OtherChannel = 4,
    /// A recovery did not find them in the log.
    Unreadable = 5,
    /// The cluster has refused them, and the forwarding node keeps no dead letters.
    Refused = 6,
    /// They have failed often, and a consumer that cannot have given them up has finished them. They count as consumed.
    Handled = 7,
    /// A client that gives up sooner than others has finished them. They are listed as given up.
    GivenUp = 8,
}

impl DropCause {
    const ALL: [Self; 8] = [
        Self::Emptied,
        Self::SampledOut,
        Self::Overflow,
        Self::OtherChannel,
        Self::Unreadable,
        Self::Refused,
        Self::Handled,
        Self::GivenUp,
    ];

    /// Below this level the log has a FIN instead.
    pub(crate) const fn feature_level(self) -> FeatureLevel {
        match self {
            Self::Handled => LEVEL_15,
            Self::GivenUp => LEVEL_18,
            _ => LEVEL_14,
        }
    }

    /// Stands for it in the log and between nodes. Never 0.
    pub const fn number(self) -> u8 {
        self as u8
    }

    /// `None` if no cause has this number.
    pub fn from_number(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|cause| cause.number() == number)
    }
}
