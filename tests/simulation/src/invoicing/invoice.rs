//! An invoice, its body, and the keys that the rules must find in it.

use bytes::Bytes;
use nsquorum_protocol::GivenKeys;

use super::setup::{Rule, Setup};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Invoice {
    pub(crate) number: u64,
    /// Two versions have one number and different bodies of the same length.
    pub(crate) version: u64,
    /// Without it the invoice has no order key.
    pub(crate) customer: Option<u64>,
}

/// Equal exactly if the dedup keys are.
pub(super) type DedupKey = (u64, Option<u64>);

impl Invoice {
    /// `None` if no invoice has exactly this body.
    pub(crate) fn of_body(body: &[u8], setup: &Setup) -> Option<Self> {
        Self::in_body(body).filter(|invoice| invoice.body(setup) == body)
    }

    /// Reads the numbers before the note, and checks nothing else.
    pub(crate) fn in_body(body: &[u8]) -> Option<Self> {
        let head = std::str::from_utf8(body.split(|byte| *byte == b'.').next()?).ok()?;
        let words = head.split(|letter: char| !letter.is_ascii_digit());
        let mut numbers = words.filter_map(|word| word.parse().ok());
        Some(Self {
            number: numbers.next()?,
            version: numbers.next()?,
            customer: numbers.next(),
        })
    }

    pub(super) fn body(self, setup: &Setup) -> Bytes {
        let Self { number, version, .. } = self;
        // Some are long, so that the log reaches its checkpoints.
        let length = if number % 15 == 3 { 20_000 } else { number % 100 };
        let note = ".".repeat(usize::try_from(length).expect("it is small"));
        Bytes::from(if setup.is_xml {
            let buyer = self.customer.map(|customer| format!("<Buyer>{customer}</Buyer>"));
            let buyer = buyer.unwrap_or_default();
            format!("<Invoice><ID>{number}</ID><Version>{version}</Version>{buyer}<Note>{note}</Note></Invoice>")
        } else {
            let customer = self.customer.map(|customer| format!(r#""customer":{customer},"#));
            let customer = customer.unwrap_or_default();
            format!(r#"{{"seller":"acme","number":{number},"version":{version},{customer}"note":"{note}"}}"#)
        })
    }

    pub(super) fn given_keys(self, setup: &Setup) -> GivenKeys {
        let given = |rule, key: Option<u64>| {
            let key = key.filter(|_| rule == Some(Rule::Given));
            key.map(|key| key.to_string().into_bytes().into_boxed_slice())
        };
        GivenKeys {
            dedup: given(setup.dedup_key, Some(self.number)),
            order: given(setup.order_key, self.customer),
            ..GivenKeys::default()
        }
    }

    pub(super) fn dedup_key(self, setup: &Setup) -> Option<DedupKey> {
        let key = |rule| (self.number, (rule == Rule::Body).then_some(self.version));
        setup.dedup_key.map(key)
    }

    /// Messages without a key share one.
    pub(crate) fn order_key(self, setup: &Setup) -> Option<u64> {
        setup.order_key.and(self.customer)
    }

    /// Whether the topic must refuse it.
    pub(super) fn misses_a_key(self, setup: &Setup) -> bool {
        self.customer.is_none() && setup.order_key.is_some() && !setup.accepts_missing_key
    }

    /// Whether the consumers of a channel with a limit fail at it until they are mended.
    pub(super) const fn is_poisonous(self) -> bool {
        self.number % 19 == 7
    }
}
