//! The id that a worker gives to one request for messages.

use std::num::NonZeroU64;

/// Random, and never used again. The worker names it if it has not got the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PollId(NonZeroU64);

impl PollId {
    /// `None` for 0, which stands for no id.
    pub fn new(number: u64) -> Option<Self> {
        NonZeroU64::new(number).map(Self)
    }

    /// The number itself.
    pub const fn get(self) -> u64 {
        self.0.get()
    }
}
