//! A receipt names one delivery. It is signed with the cluster's id, which clients are not told.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::{Buf, BufMut};
use nsquorum_api::receiving::ChannelQuery;
use nsquorum_broker::DeliveryToken;
use nsquorum_ids::{ClusterId, GroupId, Term};
use nsquorum_topic::{Attempts, ChannelIncarnation, Seq};
use sha2::{Digest as _, Sha256};

/// Writes and reads `u64 group, channel, number, term and delivery, 16 bytes signature, u32 checksum` in base64.
pub(super) struct Receipts<'a> {
    pub(super) cluster: ClusterId,
    pub(super) of: &'a ChannelQuery,
}

impl Receipts<'_> {
    /// It covers the names, so a receipt of another channel is told from one that is too late.
    fn checksum(&self, content: &[u8]) -> [u8; 4] {
        let parts = [
            content,
            self.of.topic.as_str().as_bytes(),
            b"/",
            self.of.channel.as_str().as_bytes(),
        ];
        parts.into_iter().fold(0, crc32c::crc32c_append).to_le_bytes()
    }

    /// The numbers have a fixed length, so a keyed hash cannot be extended.
    fn signature(&self, numbers: &[u8]) -> Vec<u8> {
        Sha256::new()
            .chain_update(self.cluster.as_bytes())
            .chain_update(numbers)
            .finalize()[..16]
            .to_vec()
    }

    pub(super) fn write(&self, group: GroupId, token: &DeliveryToken) -> String {
        let mut bytes = Vec::new();
        for number in [
            group.get(),
            token.channel.get(),
            token.seq.get(),
            token.term.get(),
            token.delivery,
        ] {
            bytes.put_u64_le(number);
        }
        bytes.extend(self.signature(&bytes));
        bytes.extend(self.checksum(&bytes));
        URL_SAFE_NO_PAD.encode(bytes)
    }

    /// A receipt of another cluster, as from before a restore, gets a group that no topic has.
    pub(super) fn read(&self, text: &str) -> Option<(GroupId, DeliveryToken)> {
        let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let (content, checksum) = bytes.split_at_checked(56)?;
        let (mut numbers, signature) = content.split_at(40);
        let is_own = signature == self.signature(numbers);
        let [group, channel, seq, term, delivery] = [(); 5].map(|()| numbers.get_u64_le());
        let group = if is_own { GroupId::new(group) } else { GroupId::METADATA };
        let token = DeliveryToken {
            channel: ChannelIncarnation::new(channel),
            seq: Seq::new(seq),
            attempts: Attempts::default(),
            term: Term::new(term),
            delivery,
        };
        (checksum == self.checksum(content)).then_some((group, token))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receipt_counts_only_whole_in_its_channel_and_in_its_cluster() {
        let named = |query| ChannelQuery::parse(Some(query), |_| Ok(())).unwrap().0;
        let (own, other) = (named("topic=ab&channel=c"), named("topic=a&channel=bc"));
        let receipts = |cluster, of| Receipts {
            cluster: ClusterId::new([cluster; 16]),
            of,
        };
        let token = DeliveryToken {
            channel: ChannelIncarnation::new(2),
            seq: Seq::new(3),
            attempts: Attempts::default(),
            term: Term::new(4),
            delivery: 5,
        };
        let text = receipts(1, &own).write(GroupId::new(9), &token);
        assert_eq!(receipts(1, &own).read(&text), Some((GroupId::new(9), token)));
        assert_eq!(receipts(2, &own).read(&text), Some((GroupId::METADATA, token)));
        assert_eq!(receipts(1, &other).read(&text), None);
        let mut made_up = URL_SAFE_NO_PAD.decode(&text).unwrap()[..56].to_vec();
        made_up[16] += 1;
        made_up.extend(receipts(1, &own).checksum(&made_up));
        assert_eq!(
            receipts(1, &own).read(&URL_SAFE_NO_PAD.encode(made_up)).unwrap().0,
            GroupId::METADATA
        );
        for place in 0..text.len() {
            let changed = format!(
                "{}{}{}",
                &text[..place],
                if &text[place..=place] == "A" { "B" } else { "A" },
                &text[place + 1..]
            );
            assert_eq!(
                [&text[..place], &changed].map(|text| receipts(1, &own).read(text)),
                [None; 2]
            );
        }
    }
}
