//! What the tests share.

#![allow(clippy::unwrap_used, clippy::disallowed_methods)]

pub(crate) mod diary;
pub(crate) mod process;
pub(crate) mod proxy;
