//! What `/stats`, the metrics and the console show of topics and channels.

pub(crate) mod figures;
pub(crate) mod idle_stats;
pub(crate) mod latency;
pub(crate) mod stats;
