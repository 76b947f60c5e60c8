//! At a forwarding node: what the cluster did with each copy when it first arrived. A resend tells the cluster.

use crate::format::{FormatError, Reader};
use crate::{Seq, SeqSet};

/// Of each set. A forgotten verdict counts as neither.
const BYTES_MAX: u64 = 64 << 10;

/// A copy that is in neither set was a duplicate with the same body, or its first answer was lost.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FirstVerdicts {
    stored: SeqSet,
    ignored: SeqSet,
}

impl FirstVerdicts {
    /// Whether the cluster has stored it as a new message.
    pub fn was_stored(&self, seq: Seq) -> bool {
        self.stored.contains(seq)
    }

    /// Whether the cluster has dropped it under `dedup_conflict=ignore`, although its key had another body.
    pub fn was_ignored(&self, seq: Seq) -> bool {
        self.ignored.contains(seq)
    }

    pub(crate) fn add_stored(&mut self, numbers: &SeqSet) {
        self.stored.append(numbers);
        self.stored.shrink_to(BYTES_MAX);
    }

    pub(crate) fn add_ignored(&mut self, numbers: &SeqSet) {
        self.ignored.append(numbers);
        self.ignored.shrink_to(BYTES_MAX);
    }

    pub(crate) fn forget_stored(&mut self, numbers: &SeqSet) {
        self.stored.remove_all(numbers);
    }

    pub(crate) fn forget(&mut self, numbers: &SeqSet) {
        self.forget_stored(numbers);
        self.ignored.remove_all(numbers);
    }

    pub(crate) fn size_estimate(&self) -> u64 {
        self.stored.size_estimate() + self.ignored.size_estimate()
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        self.stored.encode(out);
        self.ignored.encode(out);
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, FormatError> {
        Ok(Self {
            stored: SeqSet::decode(reader)?,
            ignored: SeqSet::decode(reader)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scattered_verdicts_take_bounded_room_and_the_newest_stay() {
        let mut verdicts = FirstVerdicts::default();
        for block in 0..20 {
            let mut numbers = SeqSet::default();
            for place in 1..2_000 {
                numbers.add(Seq::new((block << 16) + 2 * place));
            }
            verdicts.add_stored(&numbers);
        }
        assert!(verdicts.was_stored(Seq::new((19 << 16) + 2)));
        let mut encoded = Vec::new();
        verdicts.encode(&mut encoded);
        assert!(encoded.len() < 66_000);
    }
}
