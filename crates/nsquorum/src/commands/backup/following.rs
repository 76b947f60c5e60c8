//! `backup --follow`: restore points, which go into the folder of the newest backup, and a new backup now and then.

use std::cell::RefCell;
use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Context as _, bail};
use nsquorum_api::Timestamp;
use nsquorum_api::cluster::Report;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior};

use super::catalog::{Catalog, Point, name_at};
use super::making::{Damaged, Maker};
use super::sources::Sources;
use crate::commands::output::time;
use crate::commands::typed::now;
use crate::complaint::complain;
use crate::serve::Signals;
use nsquorum_backup::manifest::{MANIFEST_FILE, Manifest, NamedManifest, NodeEntry, cluster_of};
use nsquorum_backup::place::Place;
use nsquorum_backup::stored::reusable;

/// A source is waited for as long as copying another one would take, but at most so long.
const SOURCE_AWAITED_MAX: Duration = Duration::from_secs(300);
/// Between two attempts at a whole backup.
const PAUSE_MAX: Duration = Duration::from_secs(600);
/// Kubernetes kills after 30 s.
const CLEAN_UP_MAX: Duration = Duration::from_secs(20);
const ADDRESSES_MAX: usize = 100;

struct Follower {
    maker: RefCell<Maker>,
    every: Duration,
    full_every: Duration,
    /// The newest restore point.
    last: watch::Sender<Option<NamedManifest>>,
    /// A new backup, into which the next points go.
    next: RefCell<Option<NamedManifest>>,
}

/// Runs until a signal comes. Fails only before the first restore point, or if a backup is [`Damaged`].
pub(super) async fn follow(maker: Maker, every: Duration, full_every: Duration) -> anyhow::Result<()> {
    let follower = Follower {
        maker: maker.into(),
        every,
        full_every,
        last: watch::Sender::new(None),
        next: None.into(),
    };
    let (mut signals, mut sources) = (Signals::new()?, Sources::default());
    let ended = tokio::select! {
        () = signals.received() => Ok(()),
        Err(error) = Box::pin(follower.make_points(&mut sources)) => Err(error),
        Err(error) = Box::pin(follower.make_backups()) => Err(error),
    };
    sources.end().await;
    drop(tokio::time::timeout(CLEAN_UP_MAX, follower.maker().remove_unfinished()).await);
    ended
}

/// Whether a node of the cluster is down or catches up.
fn is_awaited(node: u64, report: &Report) -> bool {
    let mut replicas = report.topics.iter().flat_map(|topic| &topic.group.replicas);
    report.nodes.iter().any(|known| known.id == node && !known.alive)
        || replicas.any(|replica| replica.node == node && replica.in_sync == Some(false))
}

/// The newest restore point in the cluster's newest complete backup, or that backup.
async fn newest(maker: &Maker, cluster: &str) -> anyhow::Result<Option<NamedManifest>> {
    let (place, catalog) = (&maker.place, Catalog::of(&maker.place).await?);
    let Some(backup) = catalog.newest_complete(Some(cluster)) else {
        return Ok(None);
    };
    let last = match Point::all(place, &backup.0).await?.pop() {
        Some(point) => point.read(place, &backup.0).await.ok(),
        None => None,
    };
    Ok(Some(
        reusable(
            place,
            last.unwrap_or_else(|| backup.clone()),
            matches!(place, Place::Folder(_)),
        )
        .await,
    ))
}

impl Follower {
    fn maker(&self) -> Maker {
        self.maker.borrow().clone()
    }

    async fn make_points(&self, sources: &mut Sources) -> anyhow::Result<Infallible> {
        let (mut ticks, mut before, mut made_at) = (tokio::time::interval(self.every), Vec::new(), Instant::now());
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            sources.keeping_alive(ticks.tick()).await;
            before.splice(..0, self.next.take());
            let (place, late) = (self.maker().place, made_at.elapsed().saturating_sub(self.every));
            match place
                .writing(async || Box::pin(self.make_point(sources, &mut before, late)).await)
                .await
            {
                Ok(point) => {
                    (before, made_at) = (vec![point.clone()], Instant::now());
                    self.last.send_replace(Some(point));
                }
                Err(error) if error.is::<Damaged>() || self.last.borrow().is_none() => return Err(error),
                Err(error) => complain(&format!("no restore point: {error:#}")),
            }
        }
    }

    /// Freezes the same sources as last time, if they still make a cut.
    async fn freeze(
        &self,
        sources: &mut Sources,
        before: &[NamedManifest],
        late: Duration,
    ) -> anyhow::Result<Manifest> {
        let (maker, last) = (self.maker(), before.first().map(|(_, manifest)| manifest));
        // A restore point inherits its backup's `taken_at`, which tells when the next backup is due.
        let mut manifest = Manifest::new(last.map(|last| last.taken_at.clone()).unwrap_or_default());
        sources.preferred = last.map(Manifest::node_ids).unwrap_or_default();
        let are_same = sources.frozen.iter().map(|files| &files.node).eq(&sources.preferred);
        if are_same && matches!(sources.cut(&mut manifest).await, Ok(Ok(()))) {
            return Ok(manifest);
        }
        let asked = maker.nodes.report_with_address().await?;
        for NodeEntry { node, files, .. } in last.iter().flat_map(|last| &last.nodes) {
            let copying = Duration::from_secs(files.iter().map(|file| file.bytes).sum::<u64>() / maker.rate.max(1));
            if late < copying.min(SOURCE_AWAITED_MAX) && self.last.borrow().is_some() && is_awaited(*node, &asked.1) {
                bail!("waiting for node {node}, because another one would have to be copied in full");
            }
        }
        // Learns all nodes' addresses, to outlive any one node. The node that has answered is tried first next time.
        let mut addresses = vec![asked.0.clone()];
        for address in maker
            .nodes
            .addresses
            .iter()
            .cloned()
            .chain(asked.1.nodes.iter().filter_map(|node| node.http_address()))
        {
            if !addresses.contains(&address) && addresses.len() < ADDRESSES_MAX {
                addresses.push(address);
            }
        }
        self.maker.borrow_mut().nodes.addresses = addresses;
        sources.freeze(&maker.nodes, &asked, &mut manifest).await?;
        Ok(manifest)
    }

    /// Adds a restore point to the backup `before[0]`. First finds or makes a backup if this cluster has none there.
    async fn make_point(
        &self,
        sources: &mut Sources,
        before: &mut Vec<NamedManifest>,
        late: Duration,
    ) -> anyhow::Result<NamedManifest> {
        let mut manifest = self.freeze(sources, before, late).await?;
        let (maker, cluster) = (
            self.maker(),
            cluster_of(&sources.frozen.first().context("no node is frozen")?.identity().await?),
        );
        if before.first().is_none_or(|(_, last)| last.cluster() != Some(&cluster)) {
            let begin = async {
                match newest(&maker, &cluster).await? {
                    Some(last) => Ok(last),
                    None => maker.back_up(None).await,
                }
            };
            *before = vec![sources.keeping_alive(begin).await?];
            manifest = self.freeze(sources, before, late).await?;
        }
        let (place, backup) = (&maker.place, before[0].0.clone());
        let folder = place
            .begin(&format!("{backup}/parts/{}", name_at(&time(manifest.time()))))
            .await?;
        let mut sending = maker.sending(&backup, &folder[backup.len() + 1..], before);
        if let Err(error) = sending.send_all(sources, &mut manifest).await {
            // The first error says more than a second one.
            drop(sources.keeping_alive(place.remove(&folder, MANIFEST_FILE)).await);
            return Err(error);
        }
        let (path, progress) = (
            Point {
                time: manifest.time(),
                is_cut: manifest.cut,
            }
            .path(&backup),
            sending.progress,
        );
        place.put(&path, manifest.encode()?, false).await?;
        let is_there = place.length(&format!("{backup}/{MANIFEST_FILE}")).await?.is_some();
        if !is_there {
            before.clear();
            bail!("{} was deleted or renamed", place.path_of(&backup));
        }
        maker.announce(&path, &manifest, sources, &progress).await;
        Ok((backup, manifest))
    }

    fn is_due(&self, (_, point): &NamedManifest) -> bool {
        !point
            .taken_at
            .parse()
            .is_ok_and(|Timestamp(begun)| u128::from(now().0.abs_diff(begun)) < self.full_every.as_nanos())
    }

    async fn make_backups(&self) -> anyhow::Result<Infallible> {
        let (mut last, mut pause) = (self.last.subscribe(), self.every);
        loop {
            last.changed().await?;
            let Some(point) = last.borrow().clone().filter(|point| self.is_due(point)) else {
                continue;
            };
            match self.make_backup(point).await {
                Ok(()) => pause = self.every,
                Err(error) if error.is::<Damaged>() => return Err(error),
                Err(error) => {
                    complain(&format!("{error:#}"));
                    tokio::time::sleep(pause).await;
                    pause = pause.saturating_mul(2).min(PAUSE_MAX);
                }
            }
        }
    }

    async fn make_backup(&self, point: NamedManifest) -> anyhow::Result<()> {
        let (maker, old) = (self.maker(), point.0.clone());
        let new = maker.back_up(Some(point)).await?;
        let outdated = match maker.outdated(&new, self.full_every).await {
            Err(error) if error.is::<Damaged>() => return Err(error),
            outdated => outdated,
        };
        self.next.replace(Some(new));
        // Until then the newest restore point is in the old folder.
        self.last
            .subscribe()
            .wait_for(|last| last.as_ref().is_some_and(|(name, _)| *name != old))
            .await?;
        maker.delete(outdated).await
    }
}
