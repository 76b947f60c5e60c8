//! Begins and ends subscriptions and leases.

mod claims;
mod ephemeral;
mod http_leases;
mod http_requests;
mod subscriptions;

pub(super) use self::http_requests::HttpRequests;
pub(super) use self::subscriptions::count_redeliveries;
