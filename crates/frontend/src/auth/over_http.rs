//! What clients of the HTTP ports may do on a node that asks an auth server.
//!
//! They send their secret with every request. So what an auth server has answered is kept here, for as long as it says,
//! and not with a connection.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use nsquorum_access::ServerGrants;
use nsquorum_environment::{Environment, Monotonic};
use nsquorum_http::{AuthServer, RemoteClient};
use parking_lot::Mutex;

use super::{AuthSettings, Credentials, ask};
use crate::tls::common_name;

/// Clients whose permissions are kept. Beyond it those give way that expire first.
const KNOWN_MAX: usize = 1024;
/// For a longer secret the servers are asked every time.
const KNOWN_SECRET_BYTES_MAX: usize = 4 << 10;

struct Known {
    grants: Arc<ServerGrants>,
    until: Monotonic,
}

/// Asks the auth servers about clients of the HTTP ports.
pub struct HttpAuthority {
    settings: AuthSettings,
    environment: Environment,
    known: Mutex<BTreeMap<Credentials, Known>>,
}

impl HttpAuthority {
    /// Asks the servers of these settings.
    pub fn new(settings: AuthSettings, environment: Environment) -> Self {
        Self {
            settings,
            environment,
            known: Mutex::default(),
        }
    }

    async fn grants(&self, credentials: Credentials) -> Option<Arc<ServerGrants>> {
        let now = self.environment.clock.now();
        if let Some(known) = self.known.lock().get(&credentials)
            && known.until > now
        {
            return Some(Arc::clone(&known.grants));
        }
        let grants = ask(&self.settings, &credentials, self.environment.random.as_ref()).await;
        // The servers' errors are logged where they are asked.
        let grants = Arc::new(grants.ok()?);
        if credentials.secret.len() > KNOWN_SECRET_BYTES_MAX {
            return Some(grants);
        }
        let until = self.environment.clock.now() + grants.time_to_live;
        let mut known = self.known.lock();
        if known.len() >= KNOWN_MAX {
            known.retain(|_, known| known.until > now);
        }
        if known.len() >= KNOWN_MAX {
            let first = known.iter().min_by_key(|(_, known)| known.until);
            if let Some(first) = first.map(|(credentials, _)| credentials.clone()) {
                known.remove(&first);
            }
        }
        let grants_kept = Arc::clone(&grants);
        known.insert(
            credentials,
            Known {
                grants: grants_kept,
                until,
            },
        );
        Some(grants)
    }
}

impl AuthServer for HttpAuthority {
    fn grants_of<'a>(&'a self, client: &'a RemoteClient, secret: &'a [u8]) -> BoxFuture<'a, Option<Arc<ServerGrants>>> {
        let certificate = client.certificate.as_deref();
        Box::pin(self.grants(Credentials {
            common_name: certificate.and_then(common_name).unwrap_or_default(),
            remote_ip: client.ip.map(|ip| ip.to_string()).unwrap_or_default(),
            secret: Bytes::copy_from_slice(secret),
            tls: client.is_encrypted,
        }))
    }
}
