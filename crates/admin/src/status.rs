//! GET /cluster/status: the cluster as this node sees it, and what is wrong with it.

use nsquorum_api::cluster::{Asked, Group, Node, Replica, Report, Topic};
use nsquorum_broker::{ClockError, GroupStatus, Health, Liveness, NodeStatus, ReplicaFault, ReplicaStatus};
use nsquorum_http::{HttpError, Reply, Request, team_of};
use nsquorum_monitor::Snapshot;

use crate::admin::Admin;

impl Admin {
    /// Answers `/cluster/status`.
    pub async fn cluster_status(&self, request: &Request) -> Result<Reply, HttpError> {
        let status = self
            .monitor
            .gather()
            .await
            .map_err(|_| HttpError::unavailable("RECOVERING"))?;
        let health = match self.broker.health() {
            Health::Ok => "OK".to_owned(),
            Health::NotOk(cause) => cause,
        };
        let (snapshot, monitor, team) = (
            self.monitor.snapshot_of(status).await,
            self.monitor.clone(),
            team_of(request),
        );
        let lineage = self.broker.cluster().cluster_identity(self.cluster).lineage.to_string();
        self.broker
            .environment()
            .run_blocking(move || {
                Reply::serialized(&report(&monitor.seen_by(team.as_deref(), snapshot), health, lineage))
            })
            .await
    }
}

fn report(snapshot: &Snapshot, health: String, lineage: String) -> Report {
    let (status, (problems, details)) = (snapshot.status(), snapshot.status_problems());
    let groups = || std::iter::once(&status.metadata).chain(status.topics.iter().map(|(_, group)| group));
    let leads = |node: &NodeStatus| {
        groups()
            .filter(|group| group.leader.is_some_and(|leader| leader.node == node.node))
            .count()
    };
    let topics = status.topics.iter().map(|(name, of)| Topic {
        stopped: status.is_stopped(of.group),
        name: name.to_string(),
        group: group(of),
    });
    Report {
        pins: snapshot.pinned_values(),
        state: snapshot.state(),
        problems,
        details,
        advice: snapshot.advice.clone(),
        asked: Asked {
            node: status.asked.node.get(),
            health,
        },
        replication_factor: status.usual_replicas,
        feature_level: status.feature_level.get(),
        nodes: status.nodes.iter().map(|of| node(of, leads(of), snapshot)).collect(),
        metadata: group(&status.metadata),
        topics: topics.collect(),
        last_restore_point: snapshot.last_restore_point(),
        time: snapshot.time(),
        forward_to: snapshot.settings().forward_to.clone(),
        lineage,
        audit_topic: snapshot.settings().audit_topic.clone(),
    }
}

fn node(node: &NodeStatus, leads: usize, snapshot: &Snapshot) -> Node {
    let description = node.description.as_ref();
    let (state, cause) = match &node.liveness {
        Liveness::Here => ("here", None),
        Liveness::Up => ("up", None),
        Liveness::Silent => ("silent", None),
        Liveness::Down(cause) => ("down", Some(cause.clone())),
        Liveness::NotReached => ("not_reached", None),
    };
    Node {
        id: node.node.get(),
        alive: node.liveness.is_alive(),
        state: state.to_owned(),
        cause,
        incarnation: node.incarnation.map(nsquorum_ids::NodeIncarnation::start),
        version: description.map(|node| node.release.clone()),
        hostname: description.map(|node| node.hostname.clone()),
        address: description.map(|node| node.broadcast_address.clone()),
        tcp_port: description.map(|node| node.tcp_port),
        http_port: description.map(|node| node.http_port),
        feature_level: node.feature_level.map(nsquorum_ids::FeatureLevel::get),
        leads,
        clock_error: node.clock_error.map(|error| match error {
            ClockError::Ahead(by) => by.as_secs_f64(),
            ClockError::Behind(by) => -by.as_secs_f64(),
        }),
        disk_full: node.is_short_of_space,
        draining: node.is_draining,
        topics_left: node.topics_left,
        leaving: node.is_leaving,
        encryption_key: snapshot
            .vitals(node.node)
            .and_then(|vitals| vitals.encryption_key.clone()),
        unfit_to_lead: node.unfit.map(|why| why.to_string()),
        health: node.health.verdict.to_string(),
    }
}

fn group(group: &GroupStatus) -> Group {
    let replica = |replica: &ReplicaStatus| Replica {
        node: replica.node.get(),
        in_sync: replica.progress.map(|progress| progress.in_sync),
        lag_entries: replica.progress.and_then(|progress| progress.lag_entries),
        fault: replica.fault.map(|fault| match fault {
            ReplicaFault::Unreadable => "unreadable".to_owned(),
            ReplicaFault::Stopped => "stopped".to_owned(),
        }),
    };
    Group {
        group: group.group.get(),
        leader: group.leader.map(|leader| leader.node.get()),
        term: group.leader.map(|leader| leader.term.get()),
        last_index: group.last.map(nsquorum_ids::LogIndex::get),
        replication_factor: group.replicas.len(),
        in_sync: group.in_sync(),
        under_replicated: group.is_under_replicated(),
        replicas: group.replicas.iter().map(replica).collect(),
        learners: group.learners.iter().map(replica).collect(),
    }
}
