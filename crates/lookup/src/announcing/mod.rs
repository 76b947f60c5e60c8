//! A node registers with nsqlookupds elsewhere, as nsqd does: consumers that ask those find it too.
//!
//! Per nsqlookupd one task keeps a connection, on which it says what the node holds (`peer`) and what has changed since
//! (`difference`). One that cannot be reached is tried again; it takes nothing from the others. For a topic that is new
//! all of them are asked which channels they know of it (`channels`).

mod channels;
mod difference;
mod lookupds;
mod peer;

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use nsquorum_broker::{ChannelSource, HostedTopics};
use nsquorum_http::StopSignal;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::ProducerDescription;
use channels::Questions;
use difference::NodeTopics;
use lookupds::Lookupds;
use peer::Peer;

pub use channels::QuestionTimeouts;

/// How long changes are gathered: at a start thousands of topics come one after the other.
const GATHERED_FOR: Duration = Duration::from_millis(20);

/// Where a node registers. A clone is a handle to the same.
#[derive(Clone, Debug)]
pub struct Announcer(Arc<Lookupds>);

impl Announcer {
    /// For nsqlookupds at these addresses, `host:port` for TCP. Connections to those that are not among them any more
    /// end, and with them the registrations there.
    pub fn new(addresses: watch::Receiver<Vec<String>>) -> Self {
        Self(Arc::new(Lookupds::new(addresses)))
    }

    /// `host:port` for HTTP of those nsqlookupds that it is registered with at the moment.
    pub fn http_addresses(&self) -> Vec<String> {
        self.0.http_addresses()
    }

    /// Asks those that it is registered with for the channels of a new topic. One at whose address nothing has been
    /// tried yet is waited for.
    pub fn channel_source(&self, timeouts: QuestionTimeouts) -> Arc<dyn ChannelSource> {
        Arc::new(Questions {
            lookupds: Arc::clone(&self.0),
            timeouts,
        })
    }

    /// Keeps the node registered until `stop`. `description` says how consumers reach it. It has no topics until
    /// `recovered` resolves, and none from `draining` on: go-nsq connects again and again to a node that is listed.
    pub fn run<Recovered: Future<Output = Option<HostedTopics>> + Send>(
        &self,
        recovered: Recovered,
        description: ProducerDescription,
        mut draining: StopSignal,
        mut stop: StopSignal,
    ) -> impl Future<Output = ()> + Send + use<Recovered> {
        let lookupds = Arc::clone(&self.0);
        let mut addresses = self.0.addresses.clone();
        async move {
            let description = Arc::new(description);
            let (sender, receiver) = watch::channel(Arc::default());
            let mut tasks = Tasks::default();
            let peer = |address: &str| {
                Peer::new(
                    address,
                    Arc::clone(&lookupds),
                    Arc::clone(&description),
                    receiver.clone(),
                )
            };
            tasks.follow(&addresses.borrow(), peer);
            let Some(mut held) = recovered.await else { return };
            renew(&sender, held.now());
            loop {
                tasks.follow(&addresses.borrow_and_update(), peer);
                let is_alone = addresses.borrow().is_empty();
                tokio::select! {
                    () = stop.stopped() => return,
                    () = draining.stopped() => {
                        renew(&sender, NodeTopics::default());
                        return stop.stopped().await;
                    }
                    changed = addresses.changed() => {
                        if changed.is_err() {
                            return;
                        }
                        renew(&sender, held.now());
                    }
                    () = held.changed(), if !is_alone => {
                        tokio::time::sleep(GATHERED_FOR).await;
                        renew(&sender, held.now());
                    }
                    // A task ends with its abortion only.
                    Some(_) = tasks.running.join_next() => {}
                }
            }
        }
    }
}

/// Tells those who announce, if there is anything new.
fn renew(known: &watch::Sender<Arc<NodeTopics>>, now: NodeTopics) {
    known.send_if_modified(|known| {
        let is_new = now != **known;
        *known = Arc::new(now);
        is_new
    });
}

/// One task per address; all end with this.
#[derive(Default)]
struct Tasks {
    running: JoinSet<()>,
    by_address: BTreeMap<String, tokio::task::AbortHandle>,
}

impl Tasks {
    fn follow(&mut self, addresses: &[String], peer: impl Fn(&str) -> Peer) {
        self.by_address.retain(|address, task| {
            let stays = addresses.contains(address);
            if !stays {
                tracing::info!(address, "an nsqlookupd is not used any more");
                task.abort();
            }
            stays
        });
        for address in addresses {
            if !self.by_address.contains_key(address) {
                let task = self.running.spawn(peer(address).run());
                self.by_address.insert(address.clone(), task);
            }
        }
    }
}
