//! The items of `/settle` and `/receive`: what each asks of the leader, and what came of it.

use std::time::Duration;

use nsquorum_api::receiving::{
    CutDuration, ITEMS_MAX, ItemNote, Settle, SettleAction, SettleItem, SettleResult, Settled, duration, lease,
};
use nsquorum_api::{Error, ErrorCode};
use nsquorum_broker::{LeaseOutcome, LeaseStep, Settlement, Shortfall};
use nsquorum_topic::Failure;

use super::receipt::Receipts;
use crate::config::FrontendConfig;

/// The items of one request.
#[derive(Default)]
pub(super) struct Items {
    items: Vec<Item>,
    /// Whether the caller wants each answered by itself. Otherwise an invalid one refuses all.
    pub(super) is_itemized: bool,
}

struct Item {
    action: SettleAction,
    asked: Result<Asked, Error>,
}

/// A valid item, as the leader gets it.
struct Asked {
    settlement: Settlement,
    time: Option<AskedTime>,
}

/// The `delay` or `lease` of an item.
#[derive(Clone, Copy)]
struct AskedTime {
    wanted: Duration,
    /// What this node's limit leaves of it.
    allowed: Duration,
}

impl AskedTime {
    fn up_to(wanted: Duration, max: Duration) -> Self {
        Self {
            wanted,
            allowed: wanted.min(max),
        }
    }

    fn delay_step(self, is_later: bool) -> LeaseStep {
        let ms = |time: Duration| u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
        if self.wanted == self.allowed {
            return LeaseStep::End(LeaseOutcome::delayed(ms(self.allowed), is_later));
        }
        LeaseStep::LongDelay {
            allowed_ms: ms(self.allowed),
            wanted_ms: ms(self.wanted),
            is_later,
        }
    }

    /// How long it lasts, if that is less than was wanted. `granted` is what the leader says.
    fn cut_to(self, granted: Option<Duration>) -> Option<Duration> {
        let lasts = granted.unwrap_or(self.allowed);
        (lasts.as_millis() < self.wanted.as_millis()).then_some(lasts)
    }

    fn note_of_cut(self, lasts: Duration) -> String {
        format!(
            "the node has cut the delay from {} s to {} s: the node's --max-req-timeout or the topic's max_defer sets \
             that limit",
            seconds(self.wanted),
            seconds(lasts)
        )
    }
}

pub(super) fn invalid(why: impl std::fmt::Display) -> Error {
    ErrorCode::InvalidRequest.because(format!("{:.300}", why.to_string()))
}

/// At most 255 bytes of a reason or a name; `None` if it is blank.
pub(super) fn short_text(text: &str) -> Option<String> {
    Some(Failure::cut(text.trim()).into_string()).filter(|reason| !reason.is_empty())
}

fn seconds(time: Duration) -> f64 {
    time.as_millis() as f64 / 1000.0
}

impl Items {
    pub(super) fn read(
        body: Settle,
        is_itemized: bool,
        receipts: &Receipts<'_>,
        config: &FrontendConfig,
    ) -> Result<Self, Error> {
        if body.items.len() > ITEMS_MAX {
            return Err(invalid(format!("a request has at most {ITEMS_MAX} items")));
        }
        let mut items = Vec::new();
        for (place, item) in body.items.into_iter().enumerate() {
            let action = item.action;
            let asked = Asked::read(item, receipts, config);
            if let Err(error) = &asked
                && !is_itemized
            {
                return Err(error.code.because(format!("items[{place}]: {}", error.detail)));
            }
            items.push(Item { action, asked });
        }
        Ok(Self { items, is_itemized })
    }

    /// Of the valid items.
    pub(super) fn settlements(&self) -> Vec<Settlement> {
        let valid = self.items.iter().filter_map(|item| item.asked.as_ref().ok());
        valid.map(|asked| asked.settlement.clone()).collect()
    }

    /// The answer, from the leader's to the [`settlements`](Self::settlements). Counts them for the metrics.
    pub(super) fn answer(&self, settled: &[nsquorum_broker::Settled]) -> Settled {
        for (result, is_done) in [("done", true), ("lost", false)] {
            let count = settled.iter().filter(|item| item.is_done == is_done).count();
            metrics::counter!("nsquorum_http_settled_total", "result" => result).increment(count as u64);
        }
        let mut of_leader = settled.iter().copied();
        let mut answer = Settled::default();
        for (item, Item { action, asked }) in self.items.iter().enumerate() {
            let mut notes = Vec::new();
            match asked {
                Err(error) => {
                    answer.results.push(SettleResult::Refused);
                    notes.push(format!("{action} is refused: {}", error.detail));
                }
                Ok(asked) => {
                    let settled = of_leader.next().unwrap_or(nsquorum_broker::Settled::LOST);
                    let (result, note) = result_of(*action, settled);
                    answer.results.push(result);
                    notes.extend(note);
                    if settled.is_done
                        && let Some(time) = asked.time
                        && let Some(lasts) = time.cut_to(settled.granted)
                    {
                        let seconds = seconds(lasts);
                        answer.cut.push(CutDuration { item, seconds });
                        notes.push(time.note_of_cut(lasts));
                    }
                }
            }
            // A worker watches its leases by the results.
            if self.is_itemized && *action != SettleAction::Extend {
                answer
                    .notes
                    .extend(notes.into_iter().map(|text| ItemNote { item, text }));
            }
        }
        answer
    }
}

/// With a note, unless it is `done`.
fn result_of(action: SettleAction, settled: nsquorum_broker::Settled) -> (SettleResult, Option<String>) {
    if !settled.is_done {
        return (SettleResult::Lost, Some(format!("{action} found no lease")));
    }
    match settled.shortfall {
        None => (SettleResult::Done, None),
        Some(Shortfall::NotBuried) => {
            let note = "cannot bury it, so it is retried: bury needs max_attempts on the channel";
            (SettleResult::Retried, Some(note.to_owned()))
        }
        Some(Shortfall::NotStored) => {
            let note = "too many messages wait for their time, so this one comes at once after a change of leader";
            (SettleResult::Unstored, Some(note.to_owned()))
        }
    }
}

impl Asked {
    fn read(item: SettleItem, receipts: &Receipts<'_>, config: &FrontendConfig) -> Result<Self, Error> {
        let unread = || ErrorCode::InvalidReceipt.because("the receipt is damaged, or of another topic or channel");
        let (group, token) = receipts.read(&item.receipt).ok_or_else(unread)?;
        let limits = &config.limits;
        let reason = item.reason.as_deref().and_then(short_text);
        let delay_max = config.delay_max;
        let mut time = None;
        let step = match (item.action, duration("delay", item.delay)?, lease(item.lease)?, &reason) {
            (SettleAction::Finish, None, None, None) => LeaseStep::End(LeaseOutcome::Finished),
            (SettleAction::Return, None, None, None) => LeaseStep::End(LeaseOutcome::Returned),
            (SettleAction::Retry, None, None, _) => LeaseStep::End(LeaseOutcome::Requeued { delay_ms: 0 }),
            (SettleAction::Retry, Some(delay), None, _) => {
                time.insert(AskedTime::up_to(delay, delay_max)).delay_step(false)
            }
            (SettleAction::Later, delay, None, _) => time
                .insert(AskedTime::up_to(delay.unwrap_or_default(), delay_max))
                .delay_step(true),
            (SettleAction::Bury, None, None, _) => LeaseStep::End(LeaseOutcome::Buried),
            (SettleAction::Extend, None, lease, None) => {
                let lease = lease.unwrap_or(Duration::from_millis(limits.msg_timeout_ms));
                LeaseStep::Extend(time.insert(AskedTime::up_to(lease, config.lease_max)).allowed)
            }
            _ => {
                return Err(invalid(
                    "only retry and later take a delay, only extend a lease, and only retry, later and bury a reason",
                ));
            }
        };
        let settlement = Settlement {
            group,
            token,
            step,
            reason,
        };
        Ok(Self { settlement, time })
    }
}
