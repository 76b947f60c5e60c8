//! Workers that consume as over HTTP.

pub(crate) mod leasing;
pub(crate) mod paying;
