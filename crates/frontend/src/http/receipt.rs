//! A receipt names one delivery. It is signed, so that a worker can settle only what it has received.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::{Buf, BufMut};
use nsquorum_api::receiving::ChannelQuery;
use nsquorum_broker::{DeliveryToken, ReceiptKey};
use nsquorum_ids::{ClusterId, GroupId, Term};
use nsquorum_topic::{Attempts, CLIENTS_ATTEMPTS_MAX, ChannelIncarnation, Seq};
use ring::{digest, hmac};

const SIGNATURE_BYTES: usize = 16;
/// Set in the number of a sixth or later delivery, whose repeated finish must not undo a redrive. Leaders set this
/// bit anyway.
const OFTEN_FAILED: u64 = DeliveryToken::LEASED;

/// Signs with the cluster's key and id.
pub(super) struct Signing {
    cluster: ClusterId,
    key: hmac::Key,
}

impl Signing {
    pub(super) fn new(cluster: ClusterId, key: &ReceiptKey) -> Self {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &key.bytes);
        Self { cluster, key }
    }

    fn sign(&self, numbers: &[u8]) -> Vec<u8> {
        let tag = hmac::sign(&self.key, &[self.cluster.as_bytes().as_slice(), numbers].concat());
        tag.as_ref()[..SIGNATURE_BYTES].to_vec()
    }

    fn accepts(&self, numbers: &[u8], signature: &[u8]) -> bool {
        // Comparing digests lets the time of a comparison tell nothing about the right signature.
        sha256(&self.sign(numbers)) == sha256(signature)
    }
}

fn sha256(bytes: &[u8]) -> Vec<u8> {
    digest::digest(&digest::SHA256, bytes).as_ref().to_vec()
}

/// Writes and reads `u64 group, channel, number, term and delivery, 16 bytes signature, u32 checksum` in base64.
pub(super) struct Receipts<'a> {
    pub(super) signing: Signing,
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

    pub(super) fn write(&self, group: GroupId, token: &DeliveryToken) -> String {
        let often_failed = if token.attempts > CLIENTS_ATTEMPTS_MAX {
            OFTEN_FAILED
        } else {
            0
        };
        let mut bytes = Vec::new();
        for number in [
            group.get(),
            token.channel.get(),
            token.seq.get(),
            token.term.get(),
            token.delivery | often_failed,
        ] {
            bytes.put_u64_le(number);
        }
        bytes.extend(self.signing.sign(&bytes));
        bytes.extend(self.checksum(&bytes));
        URL_SAFE_NO_PAD.encode(bytes)
    }

    /// A receipt of another cluster, as from before a restore, gets a group that no topic has.
    pub(super) fn read(&self, text: &str) -> Option<(GroupId, DeliveryToken)> {
        let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let (content, checksum) = bytes.split_at_checked(56)?;
        let (mut numbers, signature) = content.split_at(40);
        let is_own = self.signing.accepts(numbers, signature);
        let [group, channel, seq, term, delivery] = [(); 5].map(|()| numbers.get_u64_le());
        let group = if is_own { GroupId::new(group) } else { GroupId::METADATA };
        let token = DeliveryToken {
            channel: ChannelIncarnation::new(channel),
            seq: Seq::new(seq),
            attempts: if delivery & OFTEN_FAILED == 0 {
                Attempts::default()
            } else {
                CLIENTS_ATTEMPTS_MAX.next()
            },
            term: Term::new(term),
            delivery: delivery & !OFTEN_FAILED,
        };
        (checksum == self.checksum(content)).then_some((group, token))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn signing(cluster: u8, key: u8) -> Signing {
        let key = ReceiptKey {
            bytes: [key; 32],
            cluster: String::new(),
            used_from_ns: None,
        };
        Signing::new(ClusterId::new([cluster; 16]), &key)
    }

    #[test]
    fn the_id_of_the_cluster_is_not_enough_to_sign() {
        let own = signing(1, 1);
        assert!(own.accepts(b"numbers", &own.sign(b"numbers")));
        assert!(!own.accepts(b"numbers", &signing(1, 2).sign(b"numbers")));
    }

    #[test]
    fn a_receipt_counts_only_whole_in_its_channel_and_in_its_cluster() {
        let named = |query| ChannelQuery::parse(Some(query), |_| Ok(())).unwrap().0;
        let (own, other) = (named("topic=ab&channel=c"), named("topic=a&channel=bc"));
        let receipts = |cluster, of| Receipts {
            signing: signing(cluster, 1),
            of,
        };
        let token = DeliveryToken {
            channel: ChannelIncarnation::new(2),
            seq: Seq::new(3),
            attempts: Attempts::default(),
            term: Term::new(4),
            delivery: 5,
        };
        let sixth = DeliveryToken {
            attempts: Attempts::new(6),
            ..token
        };
        let text = receipts(1, &own).write(GroupId::new(9), &sixth);
        assert_eq!(receipts(1, &own).read(&text), Some((GroupId::new(9), sixth)));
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
