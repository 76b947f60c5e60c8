//! Why a node did not start, or ended.

use nsquorum_consensus::ConsensusError;
use nsquorum_storage::StorageError;

use super::exit::Exit;

/// Why a node did not start, and the code for it.
pub struct Stopped {
    pub exit: Exit,
    pub cause: anyhow::Error,
}

impl Stopped {
    /// The settings cannot be obeyed.
    pub(crate) fn usage(complaint: String) -> Self {
        Self {
            exit: Exit::Usage,
            cause: anyhow::Error::msg(complaint),
        }
    }
}

impl From<anyhow::Error> for Stopped {
    fn from(cause: anyhow::Error) -> Self {
        Self {
            exit: Exit::Failed,
            cause,
        }
    }
}

impl From<StorageError> for Stopped {
    fn from(error: StorageError) -> Self {
        Self {
            exit: Exit::of_storage(&error),
            cause: error.into(),
        }
    }
}

impl From<ConsensusError> for Stopped {
    fn from(error: ConsensusError) -> Self {
        let exit = match &error {
            ConsensusError::Storage(error) => Exit::of_storage(error),
            ConsensusError::Quarantined { .. } | ConsensusError::OldRelease { .. } => Exit::ImpossibleData,
            ConsensusError::Stopped | ConsensusError::NoLeader => Exit::Failed,
        };
        Self {
            exit,
            cause: error.into(),
        }
    }
}
