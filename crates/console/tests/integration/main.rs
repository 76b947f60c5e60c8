//! The templates and pages, without a node. `tests/console` has the tests in a browser.

mod escaping;
