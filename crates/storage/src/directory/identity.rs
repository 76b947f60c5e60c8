//! The identity of a data directory.
//!
//! | format | difference |
//! |---|---|
//! | 1 | lacks `life`, `has_database`, `retired` and `unfinished`, also in its checksum; a start writes format 2 |
//! | 2 | the plain one |
//! | 3 | may have compressed entries; synced just before the first one is written, and never taken back |
//! | 4 | encrypted from its creation on, and has `data_key` |
//!
//! Format 1 is read with `life` 0. It has a database if it has a cluster, unless it is a member's that was started only
//! once. Outside the record, an incarnation is one `u64`, with the starts in its upper half and `life` in the lower.

use std::path::Path;

use nsquorum_environment::Random;
use nsquorum_ids::{ClusterId, NodeId, NodeIncarnation};
use parking_lot::ReentrantMutex;
use serde::{Deserialize, Serialize};

use super::durable;
use super::names::{IDENTITY_FILE, SPARE_IDENTITY_FILE};
use crate::encryption::WrappedKey;
use crate::error::StorageError;
use crate::json_version::{refuse_later_version, stated_version};

const PRODUCT: &str = "nsquorum";
const FORMAT: u32 = 2;
/// From the first compressed entry on, which earlier releases would take for damage.
const FORMAT_COMPRESSED: u32 = 3;
/// Allows compressed entries too.
const FORMAT_ENCRYPTED: u32 = 4;

/// The writer's thread raises the format while others may write the record.
static WRITING: ReentrantMutex<()> = ReentrantMutex::new(());
/// Numbers of nodes that found a cluster together: random, ten digits, and exact in any JSON reader.
const NODE_MIN: u64 = 1_000_000_000;
/// See [`NODE_MIN`].
const NODE_MAX: u64 = 10_000_000_000;

/// How a new directory gets its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Founding {
    /// It is a cluster of its own from the first moment.
    Alone,
    /// It waits for others: see [`NodeDirectory::found`](crate::NodeDirectory::found).
    Together,
}

/// A number for a new cluster.
pub fn new_cluster(random: &dyn Random) -> ClusterId {
    let mut cluster = [0; 16];
    cluster[..8].copy_from_slice(&random.next().to_be_bytes());
    cluster[8..].copy_from_slice(&random.next().to_be_bytes());
    ClusterId::new(cluster)
}

/// A directory's identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster it belongs to; `None` until it has found one.
    pub cluster: Option<ClusterId>,
    /// The node it is.
    pub node: NodeId,
    /// How often it was started, this time included, and what tells this start from those of copies of the directory.
    pub incarnation: NodeIncarnation,
    /// Whether a database was ever made in it. If so and there is none, everything that the node had promised to keep
    /// is gone.
    pub has_database: bool,
    /// Whether it may have compressed entries. On disk this is never taken back.
    pub is_compressed: bool,
    /// If it is encrypted, which it is from its first database on or never.
    pub data_key: Option<WrappedKey>,
    /// Why it may not be started any more, if a peer has found out that it is an older copy of the node's data.
    pub retired: Option<String>,
    /// The command that is making a new cluster in the directory and has not finished: no node may start in it.
    pub unfinished: Option<String>,
    /// The storage nodes that the cluster was formed from, this one included, by node. Empty for a cluster of one.
    pub members: Vec<Member>,
}

/// A storage node of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Member {
    /// The node's number.
    pub node: u64,
    /// `host:port` at which its peers reach it.
    pub address: String,
}

/// The record on disk. People may read it. They should not write it, hence the checksum.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Record {
    product: String,
    format: u32,
    /// 32 hex digits, random. `restore` and `recover` make it of 4 random bytes, their `ids_used` (big-endian), and
    /// `bac40f01`, or `bac4d111` for a drill. Empty before the node has a cluster.
    cluster: String,
    node: u64,
    /// Starts. Once the node has had a peer, only those count that another node may have seen.
    incarnation: u32,
    /// The random part of the incarnation.
    #[serde(rename = "life")]
    random: u32,
    has_database: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    retired: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    unfinished: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    data_key: Option<WrappedKey>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    members: Vec<Member>,
    /// CRC32C of the other fields, in this order, each followed by a newline; eight hex digits.
    crc32c: String,
}

impl Record {
    fn checksum(&self) -> String {
        let Self {
            product,
            format,
            cluster,
            node,
            incarnation,
            random,
            has_database,
            retired,
            unfinished,
            members,
            ..
        } = self;
        let mut text = format!("{product}\n{format}\n{cluster}\n{node}\n{incarnation}\n{random}\n{has_database}\n");
        if let Some(retired) = retired {
            text.push_str(&format!("{retired}\n"));
        }
        if let Some(unfinished) = unfinished {
            text.push_str(&format!("unfinished {unfinished}\n"));
        }
        if let Some(WrappedKey { fingerprint, envelope }) = &self.data_key {
            text.push_str(&format!("key {fingerprint} {envelope}\n"));
        }
        checksum(text, members)
    }
}

/// The record of format 1. It is only read: the next start of the node writes the present format.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FirstRecord {
    product: String,
    format: u32,
    cluster: String,
    node: u64,
    incarnation: u32,
    #[serde(default)]
    members: Vec<Member>,
    crc32c: String,
}

impl FirstRecord {
    /// The same as a record of the present format; `None` if its checksum does not match.
    fn upgraded(self) -> Option<Record> {
        let Self {
            product,
            format,
            cluster,
            node,
            incarnation,
            members,
            crc32c,
        } = self;
        let text = format!("{product}\n{format}\n{cluster}\n{node}\n{incarnation}\n");
        // A member's first start only looked for its cluster. Every other start has made or opened the database.
        let has_database = !cluster.is_empty() && (members.is_empty() || incarnation > 1);
        (checksum(text, &members) == crc32c).then_some(Record {
            product,
            format,
            cluster,
            node,
            incarnation,
            random: 0,
            data_key: None,
            has_database,
            retired: None,
            unfinished: None,
            members,
            crc32c,
        })
    }
}

/// Of a record's other fields as text, followed by its members.
fn checksum(mut text: String, members: &[Member]) -> String {
    for Member { node, address } in members {
        text.push_str(&format!("{node} {address}\n"));
    }
    format!("{:08x}", crc32c::crc32c(text.as_bytes()))
}

/// The incarnation that begins with this start of a directory.
fn incarnation(start: u32, random: &dyn Random) -> NodeIncarnation {
    NodeIncarnation::of_start(start, u32::try_from(random.below(1 << 32)).expect("below 2^32"))
}

impl Identity {
    /// A node at its first start.
    pub(crate) fn new(founding: Founding, random: &dyn Random) -> Self {
        let (cluster, node) = match founding {
            Founding::Alone => (Some(new_cluster(random)), NodeId::new(1)),
            // Never a number that another directory may have had: what the cluster knows of a lost disk must not be
            // taken for this one.
            Founding::Together => (None, NodeId::new(NODE_MIN + random.below(NODE_MAX - NODE_MIN))),
        };
        Self {
            cluster,
            node,
            incarnation: incarnation(1, random),
            has_database: false,
            is_compressed: false,
            data_key: None,
            retired: None,
            unfinished: None,
            members: Vec::new(),
        }
    }

    /// Whether it has the address of no other node. That also holds for the first node of a cluster.
    pub fn lists_no_others(&self) -> bool {
        self.members.iter().all(|member| member.node == self.node.get())
    }

    /// The same, one start later.
    pub(crate) fn raised(self, random: &dyn Random) -> Self {
        let start = self.incarnation.start().saturating_add(1);
        Self {
            incarnation: incarnation(start, random),
            ..self
        }
    }

    /// Reads the record of a directory.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`] if it is damaged, [`StorageError::Unsupported`] if it is of a later format.
    pub fn read(directory: &Path) -> Result<Self, StorageError> {
        Self::read_as(directory, IDENTITY_FILE).map_err(|mut error| {
            if let StorageError::Corrupt { what, .. } = &mut error
                && Self::read_as(directory, SPARE_IDENTITY_FILE).is_ok_and(|spare| spare.data_key.is_some())
            {
                *what = format!("{what}. On a lone node or in a backup, copy {SPARE_IDENTITY_FILE} over it").into();
            }
            error
        })
    }

    pub(super) fn read_as(directory: &Path, name: &str) -> Result<Self, StorageError> {
        let path = directory.join(name);
        let text = std::fs::read(&path).map_err(|error| StorageError::at("read", &path, &error))?;
        Self::parse(&text, &path)
    }

    /// Reads a record that is elsewhere; `path` is what errors name.
    ///
    /// # Errors
    /// As [`Identity::read`].
    pub fn parse(text: &[u8], path: &Path) -> Result<Self, StorageError> {
        let damaged = |what: String| StorageError::Corrupt {
            group: None,
            index: None,
            what: format!("{}: {what}", path.display()).into(),
        };
        refuse_later_version(text, FORMAT_ENCRYPTED, path.display())?;
        let intact = match stated_version(text) {
            Some(1) => serde_json::from_slice(text).map(FirstRecord::upgraded),
            _ => serde_json::from_slice(text)
                .map(|record: Record| (record.checksum() == record.crc32c).then_some(record)),
        };
        let intact = intact.map_err(|error| damaged(error.to_string()))?;
        let record = intact.ok_or_else(|| damaged("checksum does not match".into()))?;
        if record.product != PRODUCT {
            return Err(StorageError::Foreign {
                path: path.into(),
                what: format!("it names the product {:?}", record.product).into(),
            });
        }
        let cluster = match record.cluster.as_str() {
            "" => None,
            text => Some(ClusterId::parse(text).ok_or_else(|| damaged("odd cluster".into()))?),
        };
        Ok(Self {
            cluster,
            node: NodeId::new(record.node),
            incarnation: NodeIncarnation::of_start(record.incarnation, record.random),
            has_database: record.has_database,
            is_compressed: record.format >= FORMAT_COMPRESSED,
            data_key: record.data_key,
            retired: record.retired,
            unfinished: record.unfinished,
            members: record.members,
        })
    }

    /// To be called before a directory's first compressed entry is written.
    pub(crate) fn note_compression(directory: &Path) -> Result<(), StorageError> {
        let _writing = WRITING.lock();
        let raised = Self {
            is_compressed: true,
            ..Self::read(directory)?
        };
        raised.write(directory)?;
        if directory.join(SPARE_IDENTITY_FILE).exists() {
            raised.write_as(directory, SPARE_IDENTITY_FILE)?;
        }
        Ok(())
    }

    pub(crate) fn write(&self, directory: &Path) -> Result<(), StorageError> {
        self.write_as(directory, IDENTITY_FILE)?;
        // One flipped bit in the only copy of the data key would lose everything.
        self.data_key
            .iter()
            .try_for_each(|_| self.write_as(directory, SPARE_IDENTITY_FILE))
    }

    pub(super) fn write_as(&self, directory: &Path, name: &str) -> Result<(), StorageError> {
        let _writing = WRITING.lock();
        let is_compressed = self.is_compressed || Self::read(directory).is_ok_and(|stored| stored.is_compressed);
        let mut record = Record {
            product: PRODUCT.into(),
            data_key: self.data_key.clone(),
            format: if self.data_key.is_some() {
                FORMAT_ENCRYPTED
            } else if is_compressed {
                FORMAT_COMPRESSED
            } else {
                FORMAT
            },
            cluster: self.cluster.map_or_else(String::new, |cluster| cluster.to_string()),
            node: self.node.get(),
            incarnation: self.incarnation.start(),
            random: self.incarnation.random(),
            has_database: self.has_database,
            retired: self.retired.clone(),
            unfinished: self.unfinished.clone(),
            members: self.members.clone(),
            crc32c: String::new(),
        };
        record.crc32c = record.checksum();
        let mut text = serde_json::to_vec_pretty(&record).expect("a record of strings and numbers is valid JSON");
        text.push(b'\n');
        durable::replace_file(directory, name, &text)
    }
}
