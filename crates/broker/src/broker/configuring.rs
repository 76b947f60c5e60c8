//! Changes of settings, which create their topic if it is missing. Such a topic stores no message before them.

use nsquorum_api::{Bound, ChangeOptions, Effect, Error, ErrorCode, TopicChange};
use nsquorum_consensus::FirstSetUp;
use nsquorum_ids::FeatureLevel;
use nsquorum_protocol::TopicName;
use nsquorum_topic::{Event, MessageIds, Seq, SetUp, Setting, TopicState};

use super::Broker;
use crate::administration::operation::{parse_set_up, values_before, values_of_set_up};
use crate::administration::refusals::{explained, no_topic, unavailable};
use crate::topic_shared::topic_context::LeaderLimits;

/// What a change of settings does if there is no such topic.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum MissingTopic {
    Create,
    Refuse,
}

/// How a missing topic came to be.
enum Created {
    WithSetUp,
    /// A client was faster.
    WithoutSetUp,
}

impl Broker {
    pub(super) async fn configure(
        &self,
        topic: &TopicName,
        change: TopicChange,
        options: ChangeOptions,
        missing: MissingTopic,
    ) -> Result<Effect, Error> {
        let set_up = parse_set_up(topic, &change)?.unwrap_or_default();
        let mut changes = set_up.changes.iter();
        let limits_bytes = changes.any(|change| matches!(change, Setting::MaxBytes(Some(_))));
        if limits_bytes && self.inner.audit_topic.get() == Some(topic) {
            return Err(ErrorCode::InvalidSetting.because("max_bytes: a full audit topic would stop all changes"));
        }
        match self.configure_existing(topic, &change, options).await {
            Err(error) if error.code == ErrorCode::TopicNotFound && missing == MissingTopic::Create => {}
            result => return result,
        }
        // First, so that a mistake creates no topic.
        let metadata = self
            .cluster()
            .metadata()
            .ok_or_else(|| unavailable("this node is starting"))?;
        crate::administration::refusals::check_level(&set_up, metadata.feature_level())?;
        self.check_first_set_up(&set_up)?;
        options.as_of.unwrap_or_default().check_subject(&Bound::default())?;
        let mut new_channels = Vec::new();
        if change.channel().is_none() {
            new_channels.extend(set_up.channels.iter().map(|channel| channel.name.to_string()));
        }
        if options.dry_run {
            return Ok(Effect {
                values: values_of_set_up(&set_up, &change),
                channels: new_channels,
                created: true,
                as_of: Some(Bound::default()),
                ..Effect::default()
            });
        }
        let answer = match self.create_with_set_up(topic, &change, &set_up, options).await? {
            Created::WithSetUp => self.await_first_set_up(topic, &change, options).await,
            Created::WithoutSetUp => self.configure_existing(topic, &change, options).await,
        };
        let mut effect = match answer {
            Err(error) if error.code == ErrorCode::TopicNotFound => {
                return Err(unavailable("the topic was created, and somebody has deleted it since"));
            }
            result => result?,
        };
        effect.created = true;
        if std::mem::take(&mut effect.repeated) {
            effect.channels = new_channels;
            effect.previous = values_before(&set_up, &change, &TopicState::new(Seq::default()));
        }
        Ok(effect)
    }

    async fn configure_existing(
        &self,
        topic: &TopicName,
        change: &TopicChange,
        options: ChangeOptions,
    ) -> Result<Effect, Error> {
        let group = self.cluster().group_of(topic);
        let effect = self.leaders().change_topic(topic, change.clone(), options).await?;
        // A leader answers no change before it has applied the topic's first set-up.
        if let Some(group) = group
            && !options.dry_run
        {
            self.cluster().forget_first_set_up(topic, group)?;
        }
        Ok(effect)
    }

    /// Waits until the topic's leader has applied the set-up that this request created the topic with. It asks by a
    /// dry run, which cannot change a later topic of the name. Such a topic does not know the request.
    async fn await_first_set_up(
        &self,
        topic: &TopicName,
        change: &TopicChange,
        options: ChangeOptions,
    ) -> Result<Effect, Error> {
        let group = self.cluster().group_of(topic).ok_or_else(no_topic)?;
        let dry_run = ChangeOptions {
            dry_run: true,
            ..options
        };
        match self.leaders().change_topic(topic, change.clone(), dry_run).await {
            Ok(effect) if effect.repeated => {
                self.cluster().forget_first_set_up(topic, group)?;
                Ok(effect)
            }
            Err(error) if error.code == ErrorCode::Unavailable => Err(unavailable(format!(
                "the topic was created with its settings, but {}",
                error.detail
            ))),
            _ => Err(no_topic()),
        }
    }

    fn check_first_set_up(&self, set_up: &SetUp) -> Result<(), Error> {
        let new = TopicState::new(Seq::default());
        let checked = new.impact_of(&Event::SetUp(set_up.clone()), new.time());
        checked.map_err(|why| explained(&why, &MessageIds::default()))?;
        let limits = LeaderLimits::default();
        let of_node = self.cluster().started()?.channel_names().count();
        let room = limits
            .channels_max
            .min(limits.node_channels_max.saturating_sub(of_node));
        if set_up.channels.len() > room {
            return Err(unavailable(format!("too many channels: there is room for {room}")));
        }
        Ok(())
    }

    async fn create_with_set_up(
        &self,
        topic: &TopicName,
        change: &TopicChange,
        set_up: &SetUp,
        options: ChangeOptions,
    ) -> Result<Created, Error> {
        let cluster = self.cluster().started()?;
        let request = options.request.expect("every change has an id");
        let mut first = FirstSetUp::new(set_up, request, cluster.identity().node);
        first.is_whole = matches!(change, TopicChange::SetUp(_));
        let has_current_level = cluster.metadata().borrow().feature_level() >= FeatureLevel::CURRENT;
        first.is_audit = has_current_level && self.inner.audit_topic.get() == Some(topic);
        let creation = cluster.create_with_set_up(topic.clone(), first);
        creation.await.map_err(unavailable)?;
        if cluster.metadata().borrow().has_executed(request) {
            Ok(Created::WithSetUp)
        } else {
            Ok(Created::WithoutSetUp)
        }
    }
}
