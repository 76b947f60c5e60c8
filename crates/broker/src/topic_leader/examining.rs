//! Finding the keys of publishes and looking them up, away from the topic's task.

use bytes::Bytes;
use nsquorum_consensus::TopicLog;
use nsquorum_protocol::GivenKeys;
use nsquorum_storage::{KeyRow, StorageError};
use nsquorum_topic::{KeyError, Keys, Settings};

/// Reading more bytes of bodies takes too long for an async worker.
const INLINE_BYTES_MAX: usize = 32 << 10;

/// The keys of a message, and what the index has under its dedup key.
#[derive(Debug)]
pub(crate) struct Examined {
    pub(super) keys: Keys,
    pub(super) row: Option<KeyRow>,
}

/// The messages of one publish, or why one of them has no key.
pub(super) type ExaminedPublish = Result<Vec<Examined>, KeyError>;

/// Publishes, in their order, and the settings under which they will be stored.
#[derive(Clone, Debug)]
pub(crate) struct Examination {
    pub(super) settings: Settings,
    pub(super) publishes: Vec<(GivenKeys, Vec<Bytes>)>,
}

impl Examination {
    /// Whether it needs neither the disk nor much time.
    pub(super) fn is_quick(&self) -> bool {
        let bytes = self.publishes.iter().flat_map(|(_, bodies)| bodies).map(Bytes::len);
        !self.settings.has_key_rule() || self.settings.dedup_key().is_none() && bytes.sum::<usize>() <= INLINE_BYTES_MAX
    }

    /// A lookup that fails ends it: its key must never be taken for new. An error is about the first publish; a later
    /// one is left to the next examination.
    pub(super) fn run(&self, log: &dyn TopicLog) -> Result<Vec<ExaminedPublish>, StorageError> {
        let look_up = |keys: Keys| {
            let row = keys
                .dedup
                .as_ref()
                .map(|key| log.key(key.bytes()))
                .transpose()?
                .flatten();
            Ok(Examined { keys, row })
        };
        let examine = |(given, bodies): &(GivenKeys, Vec<Bytes>)| {
            let keys = bodies.iter().map(|body| self.settings.keys_of(body, given));
            match keys.collect::<Result<Vec<Keys>, KeyError>>() {
                Ok(keys) => keys.into_iter().map(look_up).collect::<Result<_, _>>().map(Ok),
                Err(why) => Ok(Err(why)),
            }
        };
        let mut examined = Vec::with_capacity(self.publishes.len());
        for publish in &self.publishes {
            match examine(publish) {
                Ok(found) => examined.push(found),
                Err(error) if examined.is_empty() => return Err(error),
                Err(_) => break,
            }
        }
        Ok(examined)
    }
}
