//! What a port knows of whoever sends a request.

use crate::{Account, ServerGrants, Trust};

/// The web page that has caused a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Page {
    /// No page, or one that this node has served under one of its own names.
    #[default]
    Own,
    /// A page from the same origin, under a name that is not in `--admin-hosts`. The name's owner may have pointed it
    /// at this node after the page was loaded. Such a page has no token and no cookie.
    UnderOtherName,
    /// A page of another origin.
    Foreign,
}

/// The sender of a request. The default is a stranger who has shown nothing.
#[derive(Clone, Copy, Debug, Default)]
pub struct Caller<'a> {
    /// What its address is worth under `--admin-networks`.
    pub trust: Trust,
    /// What its address is worth under `--client-networks`.
    pub client_trust: Trust,
    /// The line of the tokens file that it has proved to own.
    pub account: Option<&'a Account>,
    /// Whether its connection has shown a client certificate.
    pub has_certificate: bool,
    /// Whether it has sent a secret, be it a known token or not.
    pub has_secret: bool,
    /// Whether that secret is missing from the node's tokens file, and nothing else has named an account.
    pub has_unknown_token: bool,
    /// What the auth server says of that secret, once it has been asked.
    pub server_grants: Option<&'a ServerGrants>,
    /// For which page it asks, if it is a browser.
    pub page: Page,
    /// Whether it has reached the node under a host name that is not in `--admin-hosts`.
    pub uses_other_host: bool,
    /// Whether it asks for something that nsqd or nsqlookupd has too.
    pub uses_route_of_nsq: bool,
}

impl Caller<'_> {
    /// Whether neither flag of networks covers its address.
    pub fn is_outsider(&self) -> bool {
        self.trust.max(self.client_trust) == Trust::Stranger
    }

    /// Whether it may use `unaudited=true`. An account below `operator` may not.
    pub fn may_skip_audit(&self) -> bool {
        self.account.is_none_or(|account| !account.is_limited())
    }
}
