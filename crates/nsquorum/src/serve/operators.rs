//! What runs for operators beside the servers: the file of tokens, the monitor, and the audit trail.

use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use metrics_exporter_prometheus::PrometheusHandle;
use nsquorum_admin::AuditTrail;
use nsquorum_environment::{Environment, run_long};
use nsquorum_frontend::FrontendConfig;
use nsquorum_frontend::tls::common_name;
use nsquorum_http::{Operators, StopSignal, Tokens};
use nsquorum_monitor::Vitals;
use parking_lot::Mutex;
use ring::rand::{SecureRandom as _, SystemRandom};
use tokio::task::JoinSet;

use crate::cli::ServeArgs;
use crate::compose::Node;
use crate::exit::Exit;
use crate::node_warnings;
use crate::privacy::read_secret;
use crate::stopped::Stopped;
use crate::vitals::VitalsReader;

const RELOAD_EVERY: Duration = Duration::from_secs(2);
/// A change counts once the file has stayed the same for so long. Half of it would close connections.
const SETTLING: Duration = Duration::from_millis(100);
const FILE_BYTES_MAX: u64 = 16 << 20;

fn read(path: &Path) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)?
        .take(FILE_BYTES_MAX)
        .read_to_end(&mut bytes)?;
    // A line that is cut off may grant more.
    if bytes.len() as u64 == FILE_BYTES_MAX {
        return Err(std::io::ErrorKind::FileTooLarge.into());
    }
    Ok(bytes)
}

pub(super) fn load(args: &ServeArgs, path: &Path) -> anyhow::Result<(Tokens, Vec<u8>)> {
    let mut secret = vec![0; 32];
    match &args.cluster_secret_file {
        Some(file) => secret = read_secret(file)?,
        // Then a session holds at this node only, until it stops.
        None => SystemRandom::new()
            .fill(&mut secret)
            .map_err(|_| anyhow!("no random bytes"))?,
    }
    let (tokens, file) = (
        Tokens::new(&secret, args.console.audit_topic.as_ref().map(ToString::to_string)),
        read(path).with_context(|| format!("cannot read {}", path.display()))?,
    );
    let mistakes = tokens.load(&file);
    anyhow::ensure!(
        mistakes.is_empty(),
        "{}: {}",
        path.display(),
        mistakes[..mistakes.len().min(10)].join("; ")
    );
    Ok((tokens, file))
}

/// Tells the node's access who has a role, and follows the file.
pub(super) fn recognise(args: &ServeArgs, config: &FrontendConfig, environment: &Environment) -> Result<(), Stopped> {
    let mut tokens = None;
    if let Some(path) = &args.access.admin_tokens_file {
        let (loaded, file) = load(args, path).map_err(|cause| Stopped {
            exit: Exit::Usage,
            cause,
        })?;
        let loaded = tokens.insert(Arc::new(loaded));
        environment.spawn.spawn(Box::pin(follow(
            path.clone(),
            file,
            Arc::clone(loaded),
            environment.clone(),
        )));
    }
    let own_names = match &args.access.admin_hosts[..] {
        [] => vec![config.broadcast_address.clone()],
        names => names.iter().map(|name| name.trim().to_owned()).collect(),
    };
    let clock = Arc::clone(&environment.clock);
    config.access.recognise_operators(Operators {
        tokens,
        own_names,
        requires_accounts: args.access.require_accounts,
        now: Box::new(move || clock.wall().as_secs()),
    });
    Ok(())
}

async fn follow(path: PathBuf, file: Vec<u8>, tokens: Arc<Tokens>, environment: Environment) {
    let mut known = Ok(file);
    loop {
        tokio::time::sleep(RELOAD_EVERY).await;
        let look = async || {
            let named = path.clone();
            environment
                .run_blocking(move || read(&named).map_err(|error| error.to_string()))
                .await
        };
        let file = look().await;
        if file == known {
            continue;
        }
        tokio::time::sleep(SETTLING).await;
        if look().await != file {
            continue;
        }
        let mut mistakes = tokens.load(file.as_deref().unwrap_or_default());
        mistakes.extend(file.as_ref().err().cloned());
        match mistakes.first() {
            None => tracing::info!(path = %path.display(), "read the tokens again"),
            Some(first) => {
                tracing::warn!(path = %path.display(), first, count = mistakes.len(), "only the good lines of the tokens count")
            }
        }
        known = file;
    }
}

/// Starts the monitor and the audit trail.
pub(super) fn watch(
    tasks: &mut JoinSet<()>,
    (args, config, node): (&ServeArgs, &FrontendConfig, &Node),
    prometheus: PrometheusHandle,
    mut stopped: StopSignal,
) {
    let (monitor, broker) = (node.monitor(), node.broker());
    let environment = broker.environment().clone();
    monitor.know_warnings(node_warnings::of(args));
    let trail = args
        .console
        .audit_topic
        .clone()
        .map(|topic| Arc::new(AuditTrail::new(broker, topic, config.hostname.clone(), common_name)));
    if let Some(trail) = trail.clone() {
        config.access.audit_with(trail);
    }
    let reader = run_long(true, || {
        VitalsReader::new(
            args,
            &config.access,
            node.reserve_bytes(),
            prometheus,
            environment.clone(),
        )
    });
    let reader = Arc::new(Mutex::new(reader));
    let is_sole_seed = node.peering().is_some_and(|peering| peering.is_sole_seed);
    let (access, encryption_key) = (config.access.clone(), node.encryption_key());
    let awaits_encryption = args.encryption_key_file.is_some() && encryption_key.is_none();
    let vitals = move || {
        let (reader, environment) = (Arc::clone(&reader), environment.clone());
        let (access, encryption_key) = (access.clone(), encryption_key.clone());
        async move {
            environment
                .run_blocking(move || Vitals {
                    is_sole_seed,
                    tokens: Some(access.tokens().map_or("none".to_owned(), Tokens::digest)),
                    encryption_key,
                    awaits_encryption,
                    ..reader.lock().read()
                })
                .await
        }
    };
    let expiring = async move {
        if let Some(trail) = trail {
            trail.expire().await;
        }
    };
    tasks.spawn(async move {
        tokio::select! {
            () = stopped.stopped() => {}
            _ = async { tokio::join!(monitor.run(vitals), expiring) } => {}
        }
    });
}
