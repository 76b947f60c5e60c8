//! POST /api/v1/actions: what each action asks of the broker.

use bytes::Bytes;
use nsquorum_api::v1::{About, Action, ActionKind as Kind, Outcome, Route, Scope};
use nsquorum_api::{
    Count, Error, ErrorCode, Id, Operation, Peek, Position, Request, Selection, Sweep, SweepKind, Swept,
};
use nsquorum_broker::{AdminAction, NodeChange, NodeId, TopicMove, check_settings};
use nsquorum_http::{Described, StatusCode};
use nsquorum_protocol::TopicName;

use super::figures::no_channel;
use super::messages::{channel_name, topic_name};
use super::previews::{Effect, described};
use super::{answer, invalid, refused, status_of};
use crate::http::HttpFrontend;
use crate::http::placing::placement_error;

fn needed<'a, T>(field: &'a Option<T>, name: &str) -> Result<&'a T, Error> {
    field
        .as_ref()
        .ok_or_else(|| invalid(format!("this action needs {name}")))
}

/// A field that an action does not use is refused: `delete_topic` with a channel must not delete the topic.
fn check_fields(action: &Action) -> Result<(), Error> {
    let used: &[&str] = match action.kind {
        Kind::CreateTopic | Kind::PauseTopic | Kind::UnpauseTopic | Kind::EmptyTopic | Kind::DeleteTopic => &["topic"],
        Kind::ConfigureTopic => &["topic", "settings"],
        Kind::SetReplicas => &["topic", "count"],
        Kind::MoveReplica => &["topic", "node", "to"],
        Kind::CreateChannel | Kind::PauseChannel | Kind::UnpauseChannel | Kind::EmptyChannel | Kind::DeleteChannel => {
            &["topic", "channel"]
        }
        Kind::ConfigureChannel => &["topic", "channel", "settings"],
        Kind::Seek => &["topic", "channel", "to"],
        Kind::Finish => &["topic", "channel", "id"],
        Kind::Redrive | Kind::Discard if action.id.is_some() => &["topic", "channel", "id"],
        Kind::Redrive | Kind::Discard => &["topic", "channel", "count"],
        Kind::DrainNode | Kind::UndrainNode | Kind::RemoveNode => &["node"],
    };
    let given = [
        ("topic", action.topic.is_some()),
        ("channel", action.channel.is_some()),
        ("node", action.node.is_some()),
        ("id", action.id.is_some()),
        ("count", action.count.is_some()),
        ("to", action.to.is_some()),
        ("settings", !action.settings.is_empty()),
    ];
    let unused = given
        .into_iter()
        .find(|(name, is_given)| *is_given && !used.contains(name));
    unused.map_or(Ok(()), |(name, _)| {
        Err(invalid(format!("{} takes no {name}", action.kind)))
    })
}

/// Refuses an action whose subject is not that of its preview. Returns the mark of the subject.
fn same_subject(action: &Action, mark: String) -> Result<Option<String>, Error> {
    match action
        .as_of
        .as_deref()
        .is_none_or(|as_of| as_of.split(':').next() == Some(&mark))
    {
        true => Ok(Some(mark)),
        false => Err(ErrorCode::Changed.because("it was made anew since the preview")),
    }
}

impl HttpFrontend {
    pub(in crate::http) async fn act(&self, action: Action, request: &nsquorum_http::Request) -> Result<Bytes, Error> {
        check_fields(&action)?;
        let command = action.command();
        let scope = match action.kind {
            Kind::SetReplicas | Kind::MoveReplica => Scope::Cluster,
            _ => Scope::Channel,
        };
        let asked = Described {
            path: Route::Actions.path().to_owned(),
            query: String::new(),
            what: Some(
                Action {
                    reason: None,
                    ..action.clone()
                }
                .command(),
            ),
            about: About {
                topic: action.topic.clone(),
                channel: action.channel.clone(),
            },
            reason: action.reason.clone(),
            unaudited: action.unaudited,
            ..Described::of(request, scope)
        };
        let checked = self
            .config
            .access
            .check_described(request, Route::Actions.role().into(), asked, !action.dry_run);
        let permit = checked.await.map_err(refused)?;
        let effect = match &action.topic {
            Some(topic) => async { self.act_on_topic(&topic_name(topic)?, &action).await }.await,
            None if action.node.is_some() && action.kind != Kind::MoveReplica => self.act_on_node(&action).await,
            None => Err(invalid("this action needs a topic or a node")),
        };
        permit
            .answered(
                effect
                    .as_ref()
                    .map_or_else(|error| status_of(error.code), |_| StatusCode::OK),
            )
            .await;
        let effect = effect?;
        // Before the change is noted: the answer must not wait for other nodes.
        let origin = self.monitor.snapshot().await?.origin();
        if !action.dry_run {
            if let Some(topic) = &action.topic {
                self.monitor.refresh(topic).await;
            }
            self.monitor.note_change();
        }
        let (label, words, confirm) = described(&action, &effect);
        let outcome = Outcome {
            done: !action.dry_run,
            count: effect.count,
            as_of: effect.as_of,
            label,
            effect: words,
            confirm,
            command,
        };
        Ok(answer(origin, outcome))
    }

    async fn node_id(&self, name: &str) -> Result<NodeId, Error> {
        let snapshot = self.monitor.snapshot().await?;
        snapshot.node(name)?.node.id.parse().map(NodeId::new).map_err(invalid)
    }

    async fn act_on_node(&self, action: &Action) -> Result<Effect, Error> {
        let node = self.node_id(needed(&action.node, "node")?).await?;
        let change = match action.kind {
            Kind::DrainNode => NodeChange::Drain(node),
            Kind::RemoveNode => NodeChange::Remove(node),
            _ => NodeChange::Undrain(node),
        };
        if !action.dry_run {
            self.broker.change_node(change).await.map_err(placement_error)?;
        }
        let snapshot = self.monitor.snapshot().await?;
        let staying = snapshot
            .nodes
            .iter()
            .filter(|row| !row.draining && row.node.id != node.to_string())
            .count();
        let has_more = |row: &&nsquorum_api::v1::Topic| row.nodes.len() > staying;
        Ok(Effect {
            others: snapshot.topics.iter().filter(has_more).count() as u64,
            ..Effect::default()
        })
    }

    async fn operate_on(&self, topic: &TopicName, operation: Operation) -> Result<Bytes, Error> {
        self.broker
            .operate(Request {
                topic: topic.clone(),
                operation,
            })
            .await
    }

    async fn act_on_topic(&self, topic: &TopicName, action: &Action) -> Result<Effect, Error> {
        let channel = || channel_name(needed(&action.channel, "channel")?);
        let admin = match action.kind {
            Kind::CreateTopic if action.dry_run => return Ok(Effect::default()),
            Kind::CreateTopic => return Ok(self.broker.create_topic(topic).await.map(|()| Effect::default())?),
            Kind::ConfigureTopic | Kind::ConfigureChannel => return self.configure(topic, action).await,
            Kind::SetReplicas | Kind::MoveReplica => return self.place(topic, action).await,
            Kind::Redrive => return self.sweep(topic, action, SweepKind::Redrive).await,
            Kind::Discard => return self.sweep(topic, action, SweepKind::Discard).await,
            Kind::EmptyChannel => return self.sweep(topic, action, SweepKind::Drop).await,
            Kind::Seek => return self.seek(topic, action).await,
            Kind::Finish => return self.finish(topic, action).await,
            Kind::PauseTopic => AdminAction::PauseTopic,
            Kind::UnpauseTopic => AdminAction::UnpauseTopic,
            Kind::EmptyTopic => AdminAction::EmptyTopic,
            Kind::DeleteTopic => AdminAction::DeleteTopic,
            Kind::CreateChannel => AdminAction::CreateChannel(channel()?),
            Kind::PauseChannel => AdminAction::PauseChannel(channel()?),
            Kind::UnpauseChannel => AdminAction::UnpauseChannel(channel()?),
            Kind::DeleteChannel => AdminAction::DeleteChannel(channel()?),
            Kind::DrainNode | Kind::UndrainNode | Kind::RemoveNode => {
                return Err(invalid("this action takes no topic"));
            }
        };
        let destroys = matches!(action.kind, Kind::EmptyTopic | Kind::DeleteTopic | Kind::DeleteChannel);
        let effect = if action.dry_run || destroys {
            self.look(topic, action, destroys).await?
        } else {
            Effect::default()
        };
        if action.dry_run {
            return Ok(effect);
        }
        if action.kind == Kind::EmptyTopic && action.as_of.is_some() {
            // Only the leader knows of publishes that are under way.
            let dropped = self.operate_on(topic, Operation::DropHeld(Id(effect.next_id))).await?;
            let Count { count } =
                serde_json::from_slice(&dropped).map_err(|why| ErrorCode::Unavailable.because(why))?;
            let count = Some(count);
            return Ok(Effect { count, ..effect });
        }
        self.broker.administer(topic, admin).await?;
        Ok(effect)
    }

    /// What the topic or channel holds now. Refuses if it is missing, protected, or not that of the preview.
    async fn look(&self, topic: &TopicName, action: &Action, destroys: bool) -> Result<Effect, Error> {
        let (snapshot, ..) = self.monitor.fetch(Some(topic.as_str()), None).await?;
        let (row, group) = snapshot.topic(topic.as_str())?;
        let figures = snapshot.figures(topic.as_str()).filter(|_| row.current);
        let figures = figures.ok_or_else(|| ErrorCode::Unavailable.because(format!("no leader of {topic} answers")))?;
        let is_ephemeral = action.channel.as_ref().is_some_and(|name| name.ends_with("#ephemeral"));
        if destroys && figures.protected && !is_ephemeral {
            return Err(ErrorCode::Protected.because("the topic is protected: set protect=off first, by itself"));
        }
        let named = action
            .channel
            .as_ref()
            .map(|name| (name, figures.channels.iter().find(|channel| channel.name == *name)));
        let channels = match named {
            None if action.kind == Kind::EmptyTopic => &[],
            None => &figures.channels[..],
            Some((_, Some(channel))) => std::slice::from_ref(channel),
            Some((_, None)) if matches!(action.kind, Kind::CreateChannel | Kind::Seek) => &[],
            Some((name, None)) => return Err(no_channel(topic.as_str(), name)),
        };
        let unfinished = channels
            .iter()
            .map(|channel| channel.waiting + channel.in_flight + channel.deferred + channel.dead);
        let incarnation = named
            .and_then(|(_, channel)| channel)
            .map_or(0, |channel| channel.incarnation);
        let held = if named.is_none() { figures.held } else { 0 };
        // Emptying a topic cannot be bounded, so it is refused once more has come.
        let end = if action.kind == Kind::EmptyTopic {
            figures.next_id
        } else {
            0
        };
        let as_of =
            same_subject(action, format!("{}.{incarnation}.{end}", group.group.get())).map_err(|error| match end {
                0 => error,
                _ => ErrorCode::Changed.because("messages were published since the preview"),
            })?;
        Ok(Effect {
            count: Some(held + unfinished.sum::<u64>()),
            others: channels.iter().map(|channel| channel.consumers).sum(),
            next_id: figures.next_id,
            is_paused: figures.paused,
            as_of,
        })
    }

    async fn configure(&self, topic: &TopicName, action: &Action) -> Result<Effect, Error> {
        let is_of_channel = action.kind == Kind::ConfigureChannel;
        let channel = is_of_channel
            .then(|| channel_name(needed(&action.channel, "channel")?))
            .transpose()?;
        let settings: Vec<(String, String)> = action.settings.clone().into_iter().collect();
        check_settings(topic, channel.as_ref(), &settings)?;
        if !action.dry_run {
            self.operate_on(
                topic,
                Operation::Configure {
                    channel,
                    settings,
                    force: action.force,
                },
            )
            .await?;
        }
        Ok(Effect::default())
    }

    async fn place(&self, topic: &TopicName, action: &Action) -> Result<Effect, Error> {
        let change = match action.kind {
            Kind::SetReplicas => {
                let count = u8::try_from(*needed(&action.count, "count")?)
                    .ok()
                    .filter(|count| (1..=9).contains(count));
                TopicMove::Replicas(count.ok_or_else(|| invalid("a topic has 1 to 9 replicas"))?)
            }
            _ => TopicMove::Move {
                from: self.node_id(needed(&action.node, "node")?).await?,
                to: self.node_id(needed(&action.to, "to")?).await?,
            },
        };
        match action.dry_run {
            true if !self.broker.has_topic(topic) => {
                return Err(ErrorCode::TopicNotFound.because("there is no such topic"));
            }
            true => {}
            false => self.broker.move_topic(topic, change).await.map_err(placement_error)?,
        }
        Ok(Effect::default())
    }

    async fn sweep(&self, topic: &TopicName, action: &Action, kind: SweepKind) -> Result<Effect, Error> {
        let channel = channel_name(needed(&action.channel, "channel")?)?;
        let selection = action
            .id
            .map(Selection::One)
            .or(action.count.map(Selection::First))
            .unwrap_or(Selection::All);
        let group = self.broker.group_of(topic).map(|group| group.get()).unwrap_or_default();
        let mark = same_subject(action, group.to_string())?.unwrap_or_default();
        let ask = async |bound| {
            let swept = self
                .operate_on(
                    topic,
                    Operation::Sweep(channel.clone(), Sweep { kind, selection, bound }),
                )
                .await?;
            serde_json::from_slice::<Swept>(&swept).map_err(|why| ErrorCode::Unavailable.because(why))
        };
        let given = action.as_of.as_deref().filter(|_| !action.dry_run);
        let mut swept = match given.map(|as_of| as_of.rsplit(':').next().unwrap_or_default().parse()) {
            Some(bound) => Swept {
                count: 0,
                bound: Some(bound.map_err(|why| invalid(format!("as_of: {why}")))?),
            },
            None => ask(None).await?,
        };
        if !action.dry_run {
            swept.count = ask(swept.bound).await?.count;
        }
        Ok(Effect {
            count: Some(swept.count),
            as_of: swept.bound.map(|bound| format!("{mark}:{bound}")),
            ..Effect::default()
        })
    }

    async fn finish(&self, topic: &TopicName, action: &Action) -> Result<Effect, Error> {
        let (channel, id) = (
            channel_name(needed(&action.channel, "channel")?)?,
            *needed(&action.id, "id")?,
        );
        if action.dry_run {
            self.look(topic, action, true).await?;
            self.peek(
                topic,
                Peek {
                    channel: Some(channel),
                    id: Some(id),
                    ..Peek::default()
                },
            )
            .await?;
        } else {
            self.operate_on(topic, Operation::Finish(channel, id)).await?;
        }
        Ok(Effect {
            count: Some(1),
            ..Effect::default()
        })
    }

    async fn seek(&self, topic: &TopicName, action: &Action) -> Result<Effect, Error> {
        let channel = channel_name(needed(&action.channel, "channel")?)?;
        let mut to: Position = needed(&action.to, "to")?.trim().parse().map_err(invalid)?;
        let Effect {
            next_id,
            is_paused,
            as_of,
            ..
        } = self.look(topic, action, true).await?;
        let kept = self
            .settings_of(topic.as_str())
            .await
            .and_then(|settings| settings.oldest_kept_id);
        let first = async |peek| {
            Ok::<_, Error>(
                self.peek(topic, Peek { count: 1, ..peek })
                    .await?
                    .pop()
                    .map(|message| message.id),
            )
        };
        let previewed = action
            .as_of
            .as_deref()
            .and_then(|as_of| as_of.split_once(':')?.1.parse().ok());
        let found = match to {
            Position::End => None,
            Position::Id(id) => Some(id),
            Position::Begin => Some(kept.unwrap_or(Id(next_id))),
            Position::Time(_) => {
                first(Peek {
                    from: to,
                    ..Peek::default()
                })
                .await?
            }
        };
        let target = found.into_iter().chain(previewed).min().unwrap_or(Id(next_id));
        let oldest = first(Peek {
            channel: Some(channel.clone()),
            ..Peek::default()
        })
        .await
        .ok()
        .flatten();
        let drops = oldest.is_some_and(|oldest| oldest < target);
        if !action.dry_run {
            // The end moves on, and what has come since the preview must not be dropped. A pause holds it still.
            let is_pinned = previewed.is_some() && found != Some(target) && to != Position::Begin && !is_paused;
            to = if is_pinned { Position::Id(target) } else { to };
            let sought = self
                .operate_on(
                    topic,
                    Operation::Seek {
                        channel,
                        to,
                        may_drop: action.force,
                    },
                )
                .await;
            sought.map_err(|error| match error.code {
                ErrorCode::NotKept if is_pinned => {
                    ErrorCode::Changed.because("messages were published since the preview")
                }
                _ => error,
            })?;
        } else if to != Position::End && kept.is_none_or(|kept| target < kept) {
            return Err(ErrorCode::NotKept.because("those messages are not kept; the setting keep keeps later ones"));
        }
        Ok(Effect {
            count: Some(next_id.saturating_sub(target.0)),
            others: drops.into(),
            as_of: as_of.map(|mark| format!("{mark}:{target}")),
            next_id,
            is_paused,
        })
    }
}
