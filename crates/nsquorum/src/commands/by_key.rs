//! `--key`: the one message of a channel that a dedup key names, or a whole part of one.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use nsquorum_api::v1::{GetFound, GetMessages};
use nsquorum_api::{Id, Message, StateFilter};
use nsquorum_display::visible;
use nsquorum_keys::SearchText;
use nsquorum_node::process::complaint::complain;
use nsquorum_protocol::{ChannelName, TopicName};

use super::reaching::Nodes;

/// Messages that an error lists.
const LISTED_MAX: usize = 5;

/// Where the message is looked for.
pub(super) struct Among<'a> {
    pub(super) topic: &'a TopicName,
    pub(super) channel: &'a ChannelName,
    /// `None`: all unfinished messages.
    pub(super) state: Option<StateFilter>,
}

/// The dedup keys that fit a text, by the ids of their messages.
struct Matches {
    text: SearchText,
    keys: BTreeMap<Id, String>,
}

impl Matches {
    fn add(&mut self, message: Message) {
        if let Some(key) = message.dedup_key.filter(|key| self.text.is_part_of(key.as_bytes())) {
            self.keys.insert(message.id, key);
        }
    }

    async fn add_all(
        &mut self,
        mut query: GetMessages,
        counts: impl Fn(&Message) -> bool,
        nodes: &Nodes,
    ) -> anyhow::Result<()> {
        loop {
            let page = nodes.get(&query).await?;
            page.messages
                .into_iter()
                .filter(&counts)
                .for_each(|message| self.add(message));
            self.refuse_several()?;
            let Some(next) = page.next else { return Ok(()) };
            query.from = Some(next.to_string());
        }
    }

    fn refuse_several(&self) -> anyhow::Result<()> {
        let lines: String = self
            .keys
            .iter()
            .take(LISTED_MAX)
            .map(|(id, key)| format!("\n  {id}  {}", printed(key)))
            .collect();
        ensure!(
            self.keys.len() <= 1,
            "several messages have such a key; give more of the key, or --id:{lines}"
        );
        Ok(())
    }
}

fn printed(key: &str) -> String {
    visible(&key.replace('\n', "\\n")).into_owned()
}

/// Fails unless exactly one message is meant.
pub(super) async fn id_of(typed: &str, among: Among<'_>, nodes: &Nodes) -> anyhow::Result<Id> {
    let typed = typed.trim();
    ensure!(!typed.is_empty(), "--key is empty");
    let mut matches = Matches {
        text: SearchText::new(typed),
        keys: BTreeMap::new(),
    };
    let query = GetMessages {
        topic: among.topic.to_string(),
        channel: Some(among.channel.to_string()),
        state: among.state,
        contains: Some(typed.to_owned()),
        ..GetMessages::default()
    };
    matches.add_all(query, |_| true, nodes).await?;
    let state = among
        .state
        .map_or("unfinished".to_owned(), |state| state.to_string().replace('_', "-"));
    let missing = || {
        format!(
            "{} has no {state} message with the dedup key {}",
            among.channel,
            printed(typed)
        )
    };
    let (id, key) = matches.keys.clone().pop_first().with_context(missing)?;
    if !matches.text.is_key(key.as_bytes()) {
        refuse_other_keys(typed, &key, among.topic, matches, nodes).await?;
    }
    complain(&format!("{id} has the key {}", printed(&key)));
    Ok(id)
}

/// A command that releases a key must not hit the message's correction when it is repeated.
pub(super) async fn refuse_released(typed: &str, id: Id, topic: &TopicName, nodes: &Nodes) -> anyhow::Result<()> {
    let mut released = Matches {
        text: SearchText::new(typed.trim()),
        keys: BTreeMap::new(),
    };
    let query = GetMessages {
        topic: topic.to_string(),
        contains: Some(typed.trim().to_owned()),
        ..GetMessages::default()
    };
    released
        .add_all(query, |message| message.key_released && message.id != id, nodes)
        .await?;
    ensure!(
        released.keys.is_empty(),
        "this key was released before, so {id} may be the correction; name it with --id if you mean it"
    );
    Ok(())
}

/// Whoever types an invoice's number may mean another seller's invoice, which is finished already.
async fn refuse_other_keys(
    typed: &str,
    key: &str,
    topic: &TopicName,
    mut matches: Matches,
    nodes: &Nodes,
) -> anyhow::Result<()> {
    let mut query = GetFound {
        q: typed.to_owned(),
        topic: Some(topic.to_string()),
        after: None,
    };
    loop {
        let found = nodes.get(&query).await?;
        for hit in found.hits {
            if hit.message.dedup_key.as_deref() != Some(key) {
                matches.add(hit.message);
            }
        }
        matches.refuse_several()?;
        // A search reads bodies only after all keys.
        if found.next.is_none() || found.scanned > 0 {
            return Ok(());
        }
        query.after = found.next;
    }
}
