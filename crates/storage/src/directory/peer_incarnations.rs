//! Which incarnations of other nodes this one has been linked with, as its directory keeps them.

use std::collections::BTreeMap;
use std::path::Path;

use nsquorum_ids::{NodeId, NodeIncarnation};
use serde::{Deserialize, Serialize};

use super::durable;
use super::names::PEER_INCARNATIONS_FILE;
use crate::error::StorageError;
use crate::json_version::refuse_later_version;

const FORMAT: u32 = 1;

/// The last incarnation of each other node. A node that comes with an earlier one has gone back in time.
pub type PeerIncarnations = BTreeMap<NodeId, NodeIncarnation>;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Peer {
    node: u64,
    /// Starts.
    incarnation: u32,
    #[serde(rename = "life")]
    random: u32,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Record {
    format: u32,
    /// By node.
    peers: Vec<Peer>,
    /// CRC32C of the numbers above, each followed by a newline; eight hex digits.
    crc32c: String,
}

impl Record {
    fn checksum(&self) -> String {
        let mut text = format!("{}\n", self.format);
        for peer in &self.peers {
            text.push_str(&format!("{}\n{}\n{}\n", peer.node, peer.incarnation, peer.random));
        }
        format!("{:08x}", crc32c::crc32c(text.as_bytes()))
    }
}

/// Reads what a directory knows of other nodes; nothing if it never met one.
///
/// # Errors
/// [`StorageError::Corrupt`] if the record is damaged, [`StorageError::Unsupported`] if it is of a later format.
pub fn read_peer_incarnations(directory: &Path) -> Result<PeerIncarnations, StorageError> {
    let path = directory.join(PEER_INCARNATIONS_FILE);
    let text = match std::fs::read(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(PeerIncarnations::new()),
        Err(error) => return Err(StorageError::at("read", &path, &error)),
    };
    refuse_later_version(&text, FORMAT, path.display())?;
    let record: Option<Record> = serde_json::from_slice(&text).ok();
    match record {
        Some(record) if record.format == FORMAT && record.checksum() == record.crc32c => {
            let incarnation = |peer: &Peer| NodeIncarnation::of_start(peer.incarnation, peer.random);
            Ok(record
                .peers
                .iter()
                .map(|peer| (NodeId::new(peer.node), incarnation(peer)))
                .collect())
        }
        _ => Err(StorageError::Corrupt {
            group: None,
            index: None,
            what: format!("{} is damaged", path.display()).into(),
        }),
    }
}

/// Writes it, durably.
///
/// # Errors
/// If that is not possible; the old record is there then.
pub fn write_peer_incarnations(directory: &Path, last: &PeerIncarnations) -> Result<(), StorageError> {
    let peer = |(node, last): (&NodeId, &NodeIncarnation)| Peer {
        node: node.get(),
        incarnation: last.start(),
        random: last.random(),
    };
    let mut record = Record {
        format: FORMAT,
        peers: last.iter().map(peer).collect(),
        crc32c: String::new(),
    };
    record.crc32c = record.checksum();
    let mut text = serde_json::to_vec_pretty(&record).expect("a record of strings and numbers is valid JSON");
    text.push(b'\n');
    durable::replace_file(directory, PEER_INCARNATIONS_FILE, &text)
}
