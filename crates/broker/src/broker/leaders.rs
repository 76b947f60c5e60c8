//! What administrators ask a topic's leader, on whichever node that is.

use std::sync::Arc;
use std::time::Duration;

use nsquorum_api::export::{Page, PageStart};
use nsquorum_api::v1::Groups;
use nsquorum_api::{
    ChangeOptions, Effect, Error, ErrorCode, Grouping, Id, Message, Peek, Read, TopicChange, TopicSettings,
};
use nsquorum_ids::{Gap, Mark, Witness};
use nsquorum_protocol::TopicName;
use nsquorum_topic::Settings;
use tokio::sync::oneshot;

use super::cluster::ClusterHandle;
use super::routes::Routes;
use crate::administration::message_history::{TraceRequest, Traced};
use crate::administration::operation::{Answer, Operation, OperationResult};
use crate::administration::refusals::{no_topic, unavailable};
use crate::administration::sifting::{SearchPlace, Sifted};
use crate::consuming::subscription::PREFETCH_WAIT_MAX;
use crate::topic_shared::topic_input::{ClientRequest, TopicInput};

/// How long an administrative call waits for its effect.
pub(super) const ADMIN_TIMEOUT: Duration = Duration::from_secs(5);

/// The way to the leaders of all topics.
pub struct Leaders {
    cluster: Arc<ClusterHandle>,
    routes: Arc<Routes>,
}

impl Leaders {
    pub(super) const fn new(cluster: Arc<ClusterHandle>, routes: Arc<Routes>) -> Self {
        Self { cluster, routes }
    }

    /// The settings of a topic and its channels.
    pub async fn settings(&self, topic: &TopicName) -> Result<TopicSettings, Error> {
        match self.ask(topic, Operation::Read(Read::Settings)).await? {
            Answer::Settings(settings) => Ok(settings),
            _ => Err(misunderstood()),
        }
    }

    /// The `max_defer` of a topic, if it exists and has one.
    pub async fn max_defer(&self, topic: &TopicName) -> Result<Option<Duration>, Error> {
        match self.typed_settings(topic).await {
            Err(error) if error.code == ErrorCode::TopicNotFound => Ok(None),
            settings => Ok(settings?.max_defer()),
        }
    }

    /// The settings of the topic alone.
    pub async fn typed_settings(&self, topic: &TopicName) -> Result<Settings, Error> {
        Ok(Settings::of_values(&self.settings(topic).await?.settings))
    }

    /// One step of a search for a text.
    pub async fn sift(&self, topic: &TopicName, text: &str, place: SearchPlace) -> Result<Sifted, Error> {
        match self.ask(topic, Operation::Find(text.to_owned(), place)).await? {
            Answer::Sifted(sifted) => Ok(sifted),
            _ => Err(misunderstood()),
        }
    }

    /// One step of reading the history of a message.
    pub async fn trace(&self, topic: &TopicName, request: TraceRequest) -> Result<Traced, Error> {
        match self.ask(topic, Operation::Trace(request)).await? {
            Answer::Traced(traced) => Ok(traced),
            _ => Err(misunderstood()),
        }
    }

    /// Messages of a topic, which stay as they are.
    pub async fn peek(&self, topic: &TopicName, peek: Peek) -> Result<Vec<Message>, Error> {
        match self.ask(topic, Operation::Read(Read::Messages(peek))).await? {
            Answer::Messages(messages) => Ok(messages),
            _ => Err(misunderstood()),
        }
    }

    /// A channel's failed messages by the kinds of their last failures.
    pub async fn groups(&self, topic: &TopicName, grouping: Grouping) -> Result<Groups, Error> {
        match self.ask(topic, Operation::Groups(grouping)).await? {
            Answer::Groups(groups) => Ok(groups),
            _ => Err(misunderstood()),
        }
    }

    /// Messages of a topic exactly as they are stored.
    pub async fn export(&self, topic: &TopicName, start: PageStart) -> Result<Page, Error> {
        match self.ask(topic, Operation::Export(start)).await? {
            Answer::Page(page) => Ok(page),
            _ => Err(misunderstood()),
        }
    }

    /// The gap in which a host's mark lies. It does not create the topic.
    pub async fn gap_at(&self, topic: &TopicName, mark: Mark, witness: Option<Witness>) -> Result<Option<Gap>, Error> {
        self.cluster.catch_up().await?;
        let metadata = Arc::clone(&self.cluster.started()?.metadata().borrow());
        let epoch = metadata.epoch_of(topic);
        let mut end = Mark {
            epoch,
            term: u64::MAX,
            next_id: epoch,
        };
        // A node that was started from an old copy of its directory has the same epoch, and fewer messages.
        if mark.epoch == epoch && metadata.topic(topic).is_some() {
            let offset = metadata.ids.message_ids(topic).offset();
            end.next_id = self.next_id_of(topic).await?.saturating_sub(offset);
        }
        if let Some(gap) = mark.gap_at(end, &metadata.ids.gaps_of(topic)) {
            return Ok(Some(gap));
        }
        if metadata.topic(topic).is_none() {
            return Ok(None);
        }
        let Some(witness) = witness else {
            return Ok(None);
        };
        match self
            .ask(topic, Operation::CheckWitness { witness, mark })
            .await
            .map_err(unavailable)?
        {
            Answer::Gap(gap) => Ok(gap),
            _ => Err(unavailable("the topic's leader has not checked the witness")),
        }
    }

    /// Only the topic's leader knows it, and names it in a preview.
    async fn next_id_of(&self, topic: &TopicName) -> Result<u64, Error> {
        let preview = ChangeOptions {
            dry_run: true,
            ..ChangeOptions::default()
        };
        let effect = self
            .change_topic(topic, TopicChange::PauseTopic, preview)
            .await
            .map_err(unavailable)?;
        let bound = effect
            .as_of
            .ok_or_else(|| unavailable("the topic's leader has not named its end"))?;
        Ok(bound.end)
    }

    /// Replays skip a message whose key is released, and the state does not know whether it has one.
    pub(super) async fn check_has_dedup_key(&self, topic: &TopicName, id: Id) -> Result<(), Error> {
        let peek = Peek {
            id: Some(id),
            ..Peek::default()
        };
        let found = match self.peek(topic, peek).await {
            Err(error) if error.code == ErrorCode::MessageNotFound => return Ok(()),
            found => found?,
        };
        if found.iter().any(|message| message.dedup_key.is_none()) {
            return Err(ErrorCode::MessageNotFound.because(format!("{id} was stored without a dedup key")));
        }
        Ok(())
    }

    /// Answers when no node hands out prefetched messages: one wait for those on their way, one for their stay.
    pub(super) async fn pause(
        &self,
        topic: &TopicName,
        pause: TopicChange,
        options: ChangeOptions,
    ) -> Result<Effect, Error> {
        let effect = self.change_topic(topic, pause, options).await?;
        // The answer to a repeated request counts no consumers.
        let is_unused = effect.consumers == 0 && !effect.repeated && !effect.skipped;
        let has_peers = self.cluster.started()?.metadata().borrow().members().count() > 1;
        if has_peers && !is_unused && !options.dry_run {
            tokio::time::sleep(2 * PREFETCH_WAIT_MAX).await;
        }
        Ok(effect)
    }

    pub(super) async fn change_topic(
        &self,
        topic: &TopicName,
        change: TopicChange,
        options: ChangeOptions,
    ) -> Result<Effect, Error> {
        match self.ask(topic, Operation::Change(change, options)).await? {
            Answer::Effect(effect) => Ok(*effect),
            _ => Err(misunderstood()),
        }
    }

    pub(super) async fn ask(&self, topic: &TopicName, operation: Operation) -> OperationResult {
        let outcome = if operation.has_effect() {
            "; it may still happen"
        } else {
            ""
        };
        let answer = tokio::time::timeout(ADMIN_TIMEOUT, Box::pin(self.ask_leaders(topic, || operation.clone()))).await;
        answer.unwrap_or_else(|_| {
            Err(unavailable(format!(
                "no leader of the topic has answered in time{outcome}"
            )))
        })
    }

    /// Asks one leader after the other, until one answers. `make` gives the operation for each of them.
    pub(super) async fn ask_leaders(&self, topic: &TopicName, make: impl Fn() -> Operation) -> OperationResult {
        // After a lost answer only the same topic is asked again: a later one of its name does not know the request.
        let mut unanswered = None;
        let mut has_caught_up = false;
        loop {
            let task = unanswered.clone().or_else(|| self.routes.task_of_latest(topic));
            let (answer, answered) = oneshot::channel();
            let operation = make();
            let may_be_repeated = operation.may_be_repeated();
            let has_effect = operation.has_effect();
            let request = TopicInput::Client(ClientRequest::Operation { operation, answer });
            let is_sent = task.as_ref().is_some_and(move |task| task.send(request).is_ok());
            match answered.await {
                Ok(Err(error)) if error.code == ErrorCode::TopicNotFound => {}
                Ok(answer) => return answer,
                Err(_) if !is_sent => {}
                Err(_) if may_be_repeated => {
                    unanswered = if has_effect { task } else { None };
                    continue;
                }
                Err(_) => return Err(unavailable("the leader's answer was lost; it may have happened")),
            }
            if unanswered.is_some() {
                return Err(unavailable("the topic has ended before its leader answered"));
            }
            if has_caught_up {
                let is_gone = is_sent || !self.cluster.has_topic(topic);
                return Err(if is_gone {
                    no_topic()
                } else {
                    unavailable("the topic does not run on this node")
                });
            }
            // It may just have been created through another node.
            self.cluster.catch_up().await?;
            has_caught_up = true;
        }
    }
}

pub(super) fn misunderstood() -> Error {
    unavailable("the topic's leader has answered another question")
}
