//! What runs for operators beside the servers: the monitor and the audit trail.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use metrics_exporter_prometheus::PrometheusHandle;
use nsquorum_admin::{AuditTrail, CertificateNames};
use nsquorum_api::LimitUse;
use nsquorum_broker::Broker;
use nsquorum_environment::{Monotonic, run_long};
use nsquorum_frontend::FrontendConfig;
use nsquorum_frontend::tls::{ClientAuth, common_name};
use nsquorum_http::{Access, CommonRoom, StopSignal, Tokens};
use nsquorum_ids::FeatureLevel;
use nsquorum_links::Links;
use nsquorum_monitor::{Monitor, SignOnFlags, Vitals};
use nsquorum_storage::RocksStore;
use parking_lot::Mutex;

use super::next_start::NextStart;
use super::ports;
use crate::checks::access_flags;
use crate::checks::node_warnings;
use crate::checks::vitals::VitalsReader;
use crate::cli::ServeArgs;
use crate::cluster::Peering;
use crate::compose::Node;
use crate::network::addresses::resolve;

/// The audit trail, if the node has one. From now on clients cannot publish to its topic.
pub(super) fn audit_trail(args: &ServeArgs, node: &Node, node_name: &str) -> Option<Arc<AuditTrail>> {
    let topic = args.console.audit_topic.clone()?;
    let certificate_names = CertificateNames {
        read: common_name,
        are_verified: args.tls.tls_client_auth_policy == ClientAuth::Verified,
    };
    let trail = AuditTrail::new(node.broker(), topic, node_name.to_owned(), certificate_names);
    Some(Arc::new(trail))
}

/// All that a node reports of itself.
struct VitalsSource {
    reader: VitalsReader,
    next_start: NextStart,
    access: Access,
    links: Option<Arc<dyn Links>>,
    monitor: Monitor,
    is_sole_seed: bool,
    held_level: Option<FeatureLevel>,
    https_port: Option<u16>,
    encryption_key: Option<String>,
    awaits_encryption: bool,
    store: RocksStore,
    broker: Broker,
    ports: CommonRoom,
    /// How many deleted files the store had saved at the last look, and when that number last rose.
    saved_files: u64,
    saved_at: Monotonic,
}

/// So that what a job has deleted at night is seen in the morning.
const SAVED_FILE_SHOWN_FOR: Duration = Duration::from_secs(24 * 3600);

/// A report has no room for more. The warning then names only the nodes.
const ACCOUNTS_REPORTED_MAX: usize = 2000;

impl VitalsSource {
    fn account_digests(&self) -> Option<BTreeMap<String, String>> {
        if !self.monitor.tokens_differ() {
            return None;
        }
        self.access.tokens()?.account_digests(ACCOUNTS_REPORTED_MAX)
    }

    /// Looks at the sign-ons that differ from this node's `own`. May wait for a name server.
    fn trusted_proxy(&self, own: Option<&SignOnFlags>) -> Option<String> {
        let mut sign_ons = self.monitor.sign_ons_of_nodes();
        sign_ons.retain(|_, sign_on| Some(&*sign_on) != own);
        sign_ons.iter().find_map(|(node, sign_on)| {
            let address = self.broker.cluster().peer_address(*node);
            let machine = address.and_then(|address| resolve(&address).ok());
            let trusted = access_flags::trusted_proxy(&self.access, sign_on, machine.map(|machine| machine.ip()));
            trusted.map(|ip| ip.to_string())
        })
    }

    /// Also tells the broker while no client is let in. May touch the disk.
    fn read(&mut self, now: Monotonic) -> Vitals {
        let has_peers = self
            .links
            .as_ref()
            .is_some_and(|links| !links.peers().borrow().is_empty());
        // This node's own secrets are among them, and stand for those of peers that do not report theirs.
        let secrets_in_cluster = if has_peers {
            self.monitor.secrets_of_nodes()
        } else {
            Vec::new()
        };
        let deleted = self.store.deleted_files();
        if std::mem::replace(&mut self.saved_files, deleted.saved) < deleted.saved {
            self.saved_at = now;
        }
        let has_saved_lately = deleted.saved > 0 && now.since(self.saved_at) < SAVED_FILE_SHOWN_FOR;
        let vitals = self.reader.read();
        if self.access.admits_nobody() {
            self.broker.note_lockout();
        }
        let mut near_limits = self.broker.near_limits();
        near_limits.extend(self.ports.limit_uses().into_iter().filter(LimitUse::is_near));
        let metadata = self.broker.cluster().metadata().unwrap_or_default();
        let start_failure = self.next_start.failure(&secrets_in_cluster, metadata.pins(), now);
        Vitals {
            near_limits,
            trusted_proxy: self.trusted_proxy(vitals.sign_on.as_ref()),
            refused_accounts: self.access.refused_accounts(),
            refused_client: self.access.refused_outsider().map(|address| address.to_string()),
            secrets: Some(self.next_start.running_secrets()),
            is_sole_seed: self.is_sole_seed,
            held_level: self.held_level.map(FeatureLevel::get),
            https_port: self.https_port,
            tokens: Some(self.access.tokens().map_or("none".to_owned(), Tokens::digest)),
            accounts: self.account_digests(),
            encryption_key: self.encryption_key.clone(),
            awaits_encryption: self.awaits_encryption,
            saved_file: has_saved_lately.then_some(deleted.last_saved),
            start_failure: start_failure.or(deleted.lost),
            known_keys: self.next_start.key_fingerprints(),
            ..vitals
        }
    }
}

/// The task that runs the monitor, and lets old records of the audit trail expire.
pub(super) fn watch(
    (args, config, node): (&ServeArgs, &FrontendConfig, &Node),
    trail: Option<Arc<AuditTrail>>,
    next_start: NextStart,
    ports: CommonRoom,
    prometheus: PrometheusHandle,
    mut stopped: StopSignal,
) -> impl Future<Output = ()> + use<> {
    let (monitor, broker) = (node.monitor(), node.broker());
    let environment = broker.environment().clone();
    monitor.know_warnings(node_warnings::of(args, config.access.clone()));
    let reader = run_long(true, || {
        VitalsReader::new(args, config, node.reserve_bytes(), prometheus, environment.clone())
    });
    let encryption_key = node.encryption_key();
    let source = Arc::new(Mutex::new(VitalsSource {
        reader,
        next_start,
        monitor: monitor.clone(),
        access: config.access.clone(),
        links: node.peering().map(Peering::links),
        is_sole_seed: node.peering().is_some_and(|peering| peering.is_sole_seed),
        https_port: ports::https_port(args),
        awaits_encryption: args.encryption_key_file.is_some() && encryption_key.is_none(),
        encryption_key,
        store: node.store(),
        broker: node.broker(),
        ports,
        held_level: args.hold_feature_level,
        saved_files: 0,
        saved_at: Monotonic::START,
    }));
    let watching = broker.standstills().clone().watch(Arc::clone(&environment.clock));
    let vitals = move || {
        let source = Arc::clone(&source);
        let environment = environment.clone();
        let now = environment.clock.now();
        async move { environment.run_blocking(move || source.lock().read(now)).await }
    };
    let expiring = async move {
        if let Some(trail) = trail {
            trail.expire().await;
        }
    };
    async move {
        tokio::select! {
            () = stopped.stopped() => {}
            _ = async { tokio::join!(monitor.run(vitals), expiring, watching) } => {}
        }
    }
}
