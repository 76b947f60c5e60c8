//! The versions of the state. Each adds to its encoding, and some change what an event does.

/// Of a state that has had no batch of a later version's level, as a new topic's.
pub(super) const VERSION_EMPTY: u16 = 2;
/// With messages that were written into the log again.
pub(super) const VERSION_RETAINED: u16 = 3;
/// With settings, dead letters and a kept log.
pub(super) const VERSION_SETTINGS: u16 = 4;
/// With executed requests and ended views.
pub(super) const VERSION_REQUESTS: u16 = 5;
/// With suspect and withdrawn messages, failure reasons, and the bytes of the log.
pub(super) const VERSION_FAILURES: u16 = 6;
/// With released keys.
pub(super) const VERSION_RELEASED: u16 = 7;
/// With set-ups, key faults and forwarded messages.
pub(super) const VERSION_SET_UPS: u16 = 8;
/// A message keeps its stored order key if a later rule finds none.
pub(super) const VERSION_STORED_ORDER_KEYS: u16 = 9;
/// With the starts of the latest terms, and copies of forwarded messages.
pub(super) const VERSION_TERM_STARTS: u16 = VERSION_STORED_ORDER_KEYS;
/// With milestones and given-up messages.
pub(super) const VERSION_HISTORIES: u16 = VERSION_STORED_ORDER_KEYS;
/// With the witnesses, originals and deferrals of copies, the uses of forwarded runs, and the last sweep.
pub(super) const VERSION_WITNESSES: u16 = 10;
/// With leases, the channels' endings, and the reasons of given-up messages.
pub(super) const VERSION_LEASES: u16 = 11;
/// With any number of given-up messages, messages that were put back, the kinds of failures, and the ids of calls.
pub(super) const VERSION_ALL_GIVEN_UP: u16 = 12;
/// With unclaimed messages, and a topic's `http_receive=off`. Keys outlast their window, and calls an outage.
pub(super) const VERSION_LEVEL_18: u16 = 13;
/// Of releases with directory format 1.
pub(super) const VERSION_FIRST: u16 = 1;
