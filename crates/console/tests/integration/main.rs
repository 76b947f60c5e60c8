//! The templates and pages, without a node. `tests/features/console` has the tests in a browser.

mod escaping;
