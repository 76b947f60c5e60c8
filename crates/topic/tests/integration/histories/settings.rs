//! Settings as people see them: names with values.

use std::collections::BTreeMap;

use nsquorum_topic::Setting;

const SECOND: u64 = 1_000_000_000;

/// What was set for a topic or a channel, and not removed since.
#[derive(Clone, Debug, Default)]
pub(crate) struct NaiveSettings(BTreeMap<&'static str, String>);

impl NaiveSettings {
    pub(crate) fn with(&self, changes: &[Setting]) -> Self {
        let mut values = self.0.clone();
        for change in changes {
            match change.value() {
                Some(value) => values.insert(change.name(), value),
                None => values.remove(change.name()),
            };
        }
        Self(values)
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// The value that holds for a topic.
    pub(crate) fn or_default(&self, name: &str) -> Option<&str> {
        self.get(name).or(match name {
            "max_attempts" | "order" | "protect" | "retry" | "rate" | "max_in_flight" | "fair" => Some("off"),
            "http_receive" => Some("on"),
            "missing_key" | "dedup_conflict" => Some("refuse"),
            "last_attempt" => Some("alone"),
            "compression" => Some("auto"),
            "given_up" => Some("keep"),
            "dedup_window" => Some("168h"),
            _ => None,
        })
    }

    /// The limit of attempts of a channel with these settings, and whether it is ordered.
    pub(crate) fn rules(&self, of_topic: &Self) -> (Option<u16>, bool) {
        let value = |name| self.get(name).or(of_topic.or_default(name)).unwrap();
        (value("max_attempts").parse().ok(), value("order") == "on")
    }

    /// How long the log is kept, in nanoseconds.
    pub(crate) fn span(&self) -> Option<u64> {
        self.get("keep")
            .map(nanos)
            .max(self.get("dedup_key").and(self.window()))
    }

    /// The dedup window, in nanoseconds.
    pub(crate) fn window(&self) -> Option<u64> {
        self.or_default("dedup_window").map(nanos)
    }
}

fn nanos(text: &str) -> u64 {
    match text.split_at(text.len() - 1) {
        (hours, "h") => hours.parse::<u64>().unwrap() * 3600 * SECOND,
        (seconds, _) => seconds.parse::<u64>().unwrap() * SECOND,
    }
}
