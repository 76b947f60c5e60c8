//! One client connection.
//!
//! [`machine`] decides, [`shell`] does. The machine is made of a decoder (crate `nsquorum-protocol`), the queue of
//! answers ([`replies`]), the output ([`output`]), the layers under it ([`layers`]), the client's permissions
//! ([`authority`]), the consuming half ([`consumer`]) and the deadlines ([`deadlines`]). What it asks of the shell is
//! in [`request`].

mod answers;
mod authenticating;
mod authority;
mod authorizing;
mod congestion;
mod consumer;
mod deadlines;
mod input;
mod layers;
mod long_delays;
mod machine;
mod output;
mod prefetch;
mod replies;
mod request;
mod shell;
#[cfg(test)]
mod tests;
mod upgrade;

pub(crate) use shell::{ConnectionParts, run};
