//! Sets the topic up, turns on its keys, changes the order rule, and then switches between `store` and `refuse`.

use std::sync::mpsc::{Receiver, TryRecvError};
use std::time::Duration;

use nsquorum_api::{Change, ChangeOptions, ChannelSetUp, ErrorCode, SetUp, TopicChange};

use super::names::{archive, billing, topic};
use crate::dice::Dice;
use crate::trace;
use crate::world::World;

/// How far the administrator has come. Each step is repeated under its id until it is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    Channels,
    Keys,
    OrderByCustomer,
    Refuse,
    Store,
}

pub(super) struct Administrator {
    dice: Dice,
    step: Step,
    request_id: u64,
    /// Whether the step was sent, and may have taken effect.
    is_repeating: bool,
    answer: Option<Receiver<Result<(), ErrorCode>>>,
    next_at: Option<Duration>,
    has_ever_refused: bool,
}

impl Step {
    fn set_up(self) -> SetUp {
        let settings: &[(&str, &str)] = match self {
            Self::Channels => &[],
            Self::Keys => &[
                ("dedup_key", "json:/host,json:/number"),
                ("order_key", "json:/serial"),
                ("order", "on"),
                ("dedup_conflict", "store"),
                ("missing_key", "store"),
            ],
            Self::OrderByCustomer => &[("order_key", "json:/customer")],
            Self::Refuse => &[("dedup_conflict", "refuse"), ("missing_key", "refuse")],
            Self::Store => &[("dedup_conflict", "store"), ("missing_key", "store")],
        };
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        let channel = |name| ChannelSetUp {
            name,
            settings: Vec::new(),
        };
        SetUp {
            settings: settings.iter().map(owned).collect(),
            channels: vec![channel(archive()), channel(billing())],
            force: false,
        }
    }

    const fn next(self) -> Self {
        match self {
            Self::Channels => Self::Keys,
            Self::Keys => Self::OrderByCustomer,
            Self::OrderByCustomer | Self::Store => Self::Refuse,
            Self::Refuse => Self::Store,
        }
    }
}

impl Administrator {
    pub(super) fn new(seed: u64) -> Self {
        let dice = Dice::new(seed, "administrator");
        Self {
            request_id: dice.next(),
            dice,
            step: Step::Channels,
            is_repeating: false,
            answer: None,
            next_at: None,
            has_ever_refused: false,
        }
    }

    pub(super) fn has_channels(&self) -> bool {
        self.step > Step::Channels
    }

    pub(super) fn has_keys(&self) -> bool {
        self.step > Step::Keys
    }

    pub(super) fn orders_by_customer(&self) -> bool {
        self.step > Step::OrderByCustomer
    }

    /// Whether it has ever asked for `refuse`.
    pub(super) const fn has_ever_refused(&self) -> bool {
        self.has_ever_refused
    }

    /// A run that is draining ends with `store`.
    pub(super) fn act(&mut self, world: &World, is_draining: bool) {
        if let Some(answer) = self.answer.take() {
            return self.hear(answer, world.now());
        }
        // The first step races with the hosts, or comes after them.
        let first_pause_ms = *self.dice.pick(&[0, 2000]);
        let next_at = *self
            .next_at
            .get_or_insert_with(|| world.now() + self.dice.millis(0, first_pause_ms));
        if world.now() < next_at || is_draining && self.step == Step::Refuse && !self.is_repeating {
            return;
        }
        self.has_ever_refused |= self.step == Step::Refuse;
        self.is_repeating = true;
        let change = Change::Topic(topic(), TopicChange::SetUp(self.step.set_up()));
        let options = ChangeOptions {
            request: Some(self.request_id),
            ..ChangeOptions::default()
        };
        self.answer = world.ask(*self.dice.pick(&world.nodes()), |broker| async move {
            let changed = broker.change(change, options).await;
            changed.map(drop).map_err(|error| error.code)
        });
    }

    fn hear(&mut self, answer: Receiver<Result<(), ErrorCode>>, now: Duration) {
        match answer.try_recv() {
            Err(TryRecvError::Empty) => self.answer = Some(answer),
            Err(TryRecvError::Disconnected) | Ok(Err(ErrorCode::Unavailable)) => {
                self.next_at = Some(now + self.dice.millis(0, 100));
            }
            Ok(Err(code)) => trace::fail(format_args!("moving: {:?} is refused with {code}", self.step)),
            Ok(Ok(())) => {
                trace::line(format_args!("moving: {:?} is done", self.step));
                self.step = self.step.next();
                self.request_id = self.dice.next();
                self.is_repeating = false;
                self.next_at = Some(now + self.dice.millis(0, 5000));
            }
        }
    }
}
