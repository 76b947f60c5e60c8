//! From a topic's name to its task, which may not run yet.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use nsquorum_consensus::TopicGroup;
use nsquorum_environment::Environment;
use nsquorum_ids::GroupId;
use nsquorum_protocol::TopicName;
use parking_lot::RwLock;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::SendError;

use super::cluster::ClusterHandle;
use crate::publishing::publish::PublishError;
use crate::topic_shared::topic_input::{ClientRequest, TopicInput};
use crate::topic_task::{HURRY_EVERY, TopicInbox};

pub(super) type TaskSender = mpsc::UnboundedSender<TopicInput>;

/// Where requests about a topic go on this node, whoever leads it.
#[derive(Clone)]
pub(super) struct Route {
    pub(super) group: Option<GroupId>,
    pub(super) task: TaskSender,
}

#[derive(Default)]
pub(super) struct RouteTable {
    by_name: BTreeMap<TopicName, Route>,
    /// What arrives for topics whose group has not started yet.
    unclaimed: BTreeMap<TopicName, TopicInbox>,
    /// Topics that are being created without a request for them.
    creating: BTreeSet<TopicName>,
}

impl RouteTable {
    /// The topics that are being created, or whose groups do not run yet.
    pub(super) fn underway(&self) -> impl Iterator<Item = &TopicName> {
        self.unclaimed.keys().chain(&self.creating)
    }

    pub(super) fn underway_count(&self) -> usize {
        self.unclaimed.len() + self.creating.len()
    }

    /// A route whose inbox fills until the topic's group runs.
    fn add_unclaimed(&mut self, topic: &TopicName) -> TaskSender {
        let (task, inbox) = TopicInbox::new();
        let route = Route { group: None, task };
        self.by_name.insert(topic.clone(), route.clone());
        self.unclaimed.insert(topic.clone(), inbox);
        route.task
    }
}

/// A topic's place in [`RouteTable::creating`].
pub(super) struct Creating<'a> {
    routes: &'a Routes,
    topic: &'a TopicName,
}

impl Drop for Creating<'_> {
    fn drop(&mut self) {
        self.routes.table.write().creating.remove(self.topic);
    }
}

pub(super) struct Routes {
    table: RwLock<RouteTable>,
    cluster: Arc<ClusterHandle>,
    environment: Environment,
}

impl Routes {
    pub(super) fn new(cluster: Arc<ClusterHandle>, environment: Environment) -> Self {
        Self {
            table: RwLock::default(),
            cluster,
            environment,
        }
    }

    pub(super) fn route(&self, topic: &TopicName) -> Option<Route> {
        self.table.read().by_name.get(topic).cloned()
    }

    /// The tasks of all groups that have started.
    pub(super) fn running(&self) -> Vec<TaskSender> {
        let routes = self.table.read();
        let running = routes.by_name.values().filter(|route| route.group.is_some());
        running.map(|route| route.task.clone()).collect()
    }

    /// The way to a topic's task, if the topic has a route.
    pub(super) fn task(&self, topic: &TopicName) -> Option<TaskSender> {
        self.table.read().by_name.get(topic).map(|route| route.task.clone())
    }

    /// The group to which this node sends requests about the topic. It may belong to a topic that was just deleted.
    pub(super) fn routed_group(&self, topic: &TopicName) -> Option<GroupId> {
        self.table.read().by_name.get(topic)?.group
    }

    /// The way to the task of an existing topic. If its group has not started yet, its task will find what waits there.
    pub(super) fn existing(&self, topic: &TopicName) -> Option<TaskSender> {
        if let Some(task) = self.task(topic) {
            return Some(task);
        }
        let cluster = self.cluster.get()?;
        let record = cluster.metadata().borrow().topic(topic)?;
        cluster.hurry(record.group);
        let mut routes = self.table.write();
        if let Some(route) = routes.by_name.get(topic) {
            return Some(route.task.clone());
        }
        Some(routes.add_unclaimed(topic))
    }

    /// As [`existing`](Self::existing), but never the task of an earlier topic of the name, which is about to stop.
    pub(super) fn task_of_latest(&self, topic: &TopicName) -> Option<TaskSender> {
        // In this order the metadata are never older than the route.
        if let Some(routed) = self.routed_group(topic)
            && self.cluster.group_of(topic).is_some_and(|latest| latest != routed)
        {
            self.forget(topic, routed);
        }
        self.existing(topic)
    }

    /// Puts a request into the topic's inbox. Creates topic and inbox if there are none, or refuses it.
    pub(super) fn send(
        self: &Arc<Self>,
        topic: &TopicName,
        input: ClientRequest,
        may_create: impl FnOnce(&RouteTable) -> Result<(), PublishError>,
        report_refusal: impl FnOnce(&PublishError),
    ) -> TaskSender {
        let input = TopicInput::Client(input);
        let input = match self.task(topic) {
            Some(task) => match task.send(input) {
                Ok(()) => return task,
                Err(unsent) => unsent.0,
            },
            None => input,
        };
        let mut routes = self.table.write();
        // Looked up again: another caller may have made the route between the two locks.
        if let Some(route) = routes.by_name.get(topic)
            && !route.task.is_closed()
        {
            let task = route.task.clone();
            drop(task.send(input));
            return task;
        }
        if let Err(why) = may_create(&routes) {
            drop(routes);
            report_refusal(&why);
            if let TopicInput::Client(request) = input {
                request.refuse(why);
            }
            // Whoever asked has been told; nothing more will be sent there.
            return mpsc::unbounded_channel().0;
        }
        let task = routes.add_unclaimed(topic);
        drop(task.send(input));
        drop(routes);
        self.create_in_background(topic.clone());
        task
    }

    /// Counts the topic as being created while the result lives; `None` if it is counted already.
    pub(super) fn begin_creation<'a>(
        &'a self,
        topic: &'a TopicName,
        may_create: impl FnOnce(&RouteTable) -> Result<(), PublishError>,
    ) -> Result<Option<Creating<'a>>, PublishError> {
        let mut routes = self.table.write();
        may_create(&routes)?;
        let is_first = routes.creating.insert(topic.clone());
        Ok(is_first.then(|| Creating { routes: self, topic }))
    }

    /// Creates the topics that clients have used before the broker had its cluster.
    pub(super) fn create_awaited(self: &Arc<Self>) {
        let waiting: Vec<TopicName> = self.table.read().unclaimed.keys().cloned().collect();
        for name in waiting {
            self.create_in_background(name);
        }
    }

    /// Creates a topic that a client uses, or hurries one that exists and does not run yet. Its inbox fills meanwhile,
    /// and is read when the group runs. Goes on until no client waits there any more, since each has a timeout of its
    /// own.
    fn create_in_background(self: &Arc<Self>, topic: TopicName) {
        let Some(cluster) = self.cluster.get().cloned() else {
            return;
        };
        let routes = Arc::clone(self);
        self.environment.spawn.spawn(Box::pin(async move {
            loop {
                let record = cluster.metadata().borrow().topic(&topic);
                if let Some(record) = record {
                    cluster.hurry(record.group);
                    tokio::time::sleep(HURRY_EVERY).await;
                } else if let Err(error) = cluster.create_topic(topic.clone()).await {
                    tracing::warn!(%topic, %error, "a topic could not be created: its publishes fail");
                    if !error.is_retryable() {
                        return routes.forget_unclaimed(&topic);
                    }
                } else {
                    continue;
                }
                if !routes.is_awaited(&topic) {
                    return;
                }
            }
        }));
    }

    /// Gives the group to the task that serves the topic already. Returns the group if there is no such task.
    pub(super) fn hand_to_task(&self, topic: TopicGroup) -> Option<TopicGroup> {
        let routes = self.table.read();
        let route = routes.by_name.get(&topic.name);
        let Some(route) = route.filter(|route| route.group == Some(topic.group)) else {
            return Some(topic);
        };
        match route.task.send(TopicInput::Replica(topic)) {
            Err(SendError(TopicInput::Replica(topic))) => Some(topic),
            _ => None,
        }
    }

    /// Makes the route belong to a group, and gives out its inbox with all that has arrived.
    pub(super) fn claim(&self, name: &TopicName, group: GroupId) -> TopicInbox {
        let mut routes = self.table.write();
        let group = Some(group);
        if let Some(inbox) = routes.unclaimed.remove(name) {
            if let Some(route) = routes.by_name.get_mut(name) {
                route.group = group;
            }
            return inbox;
        }
        let (task, inbox) = TopicInbox::new();
        routes.by_name.insert(name.clone(), Route { group, task });
        inbox
    }

    pub(super) fn forget(&self, name: &TopicName, group: GroupId) {
        let mut routes = self.table.write();
        if routes.by_name.get(name).is_some_and(|route| route.group == Some(group)) {
            routes.by_name.remove(name);
        }
    }

    /// Drops an inbox that no task will read. That answers all requests in it.
    fn forget_unclaimed(&self, name: &TopicName) {
        let mut routes = self.table.write();
        if routes.unclaimed.remove(name).is_some() {
            routes.by_name.remove(name);
        }
    }

    /// Whether a client waits for the topic's group to start. If not, its inbox is dropped.
    fn is_awaited(&self, name: &TopicName) -> bool {
        let mut routes = self.table.write();
        let Some(inbox) = routes.unclaimed.get_mut(name) else {
            return false;
        };
        let is_awaited = inbox.drop_given_up();
        if !is_awaited {
            routes.unclaimed.remove(name);
            routes.by_name.remove(name);
        }
        is_awaited
    }
}
