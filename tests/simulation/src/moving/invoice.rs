//! What the hosts' producers publish.

use bytes::Bytes;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Invoice {
    pub(super) host: u64,
    /// Counts the host's invoices.
    pub(super) serial: u64,
    pub(super) customer: u64,
    /// The invoice's own serial, that of an earlier one, or none. With the host it makes the dedup key.
    pub(super) number: Option<u64>,
}

impl Invoice {
    /// Whether it lacks a number, or reuses one.
    pub(super) fn is_faulty(self) -> bool {
        self.number != Some(self.serial)
    }

    pub(super) fn body(self) -> Bytes {
        let Self {
            host, serial, customer, ..
        } = self;
        let number = self.number.map(|number| format!(r#","number":{number}"#));
        let number = number.unwrap_or_default();
        // Some are long, so that the log reaches its checkpoints.
        let note = ".".repeat(if serial % 15 == 3 { 20_000 } else { 0 });
        format!(r#"{{"host":{host},"serial":{serial},"customer":{customer}{number},"note":"{note}"}}"#).into()
    }

    /// `None` if no invoice has exactly this body.
    pub(super) fn of_body(body: &[u8]) -> Option<Self> {
        let head = std::str::from_utf8(body.split(|byte| *byte == b'.').next()?).ok()?;
        let words = head.split(|letter: char| !letter.is_ascii_digit());
        let mut numbers = words.filter_map(|word| word.parse().ok());
        let invoice = Self {
            host: numbers.next()?,
            serial: numbers.next()?,
            customer: numbers.next()?,
            number: numbers.next(),
        };
        (invoice.body() == body).then_some(invoice)
    }
}
