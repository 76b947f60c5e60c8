//! Publishes: their answers, their order on a connection, and what becomes of late and refused ones.

pub(crate) mod limited_topics;
pub(crate) mod outages;
pub(crate) mod publish;
pub(crate) mod publisher;
pub(crate) mod refused;
pub(crate) mod shedding;
pub(crate) mod spare_room;
pub(crate) mod standstills;
pub(crate) mod timeouts;
