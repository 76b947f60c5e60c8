//! Adds one topic from a backup. [`Uploads`](nsquorum_consensus::Uploads) does the work.

use bytes::Bytes;
use nsquorum_api::{Error, ErrorCode};
use nsquorum_consensus::{UploadError, UploadSource, Uploads};
use nsquorum_ids::GroupId;
use nsquorum_protocol::TopicName;

use super::Broker;
use super::leaders::ADMIN_TIMEOUT;
use crate::administration::refusals::unavailable;

fn refusal(error: UploadError) -> Error {
    let code = match error {
        UploadError::NameTaken | UploadError::NameOfAnother | UploadError::BeingRestored => ErrorCode::TopicExists,
        UploadError::IdsInUse => ErrorCode::IdsInUse,
        UploadError::NoSpace => ErrorCode::DiskFull,
        UploadError::NotFound => ErrorCode::UploadNotFound,
        UploadError::Invalid(_) => ErrorCode::InvalidUpload,
        UploadError::TooFewNodes { .. } | UploadError::TooMany | UploadError::Failed(_) => ErrorCode::Unavailable,
    };
    code.because(error)
}

impl Broker {
    /// This node's uploads, if a restored topic may have the name.
    fn uploads_for(&self, topic: &TopicName) -> Result<&Uploads, Error> {
        self.refuse_if_forwarding()?;
        if topic.is_ephemeral() {
            return Err(ErrorCode::Ephemeral.because("an ephemeral topic cannot be restored"));
        }
        if self.inner.audit_topic.get() == Some(topic) {
            return Err(
                ErrorCode::AuditTopic.because("only nodes write the audit topic; restore it under another name")
            );
        }
        Ok(self.cluster().started()?.uploads())
    }

    /// The dry run of [`begin_restore`](Self::begin_restore). Without `source` it checks the name and the nodes alone.
    pub async fn check_restore(&self, topic: &TopicName, source: Option<&UploadSource>) -> Result<(), Error> {
        let uploads = self.uploads_for(topic)?;
        uploads.check(topic, source).await.map_err(refusal)
    }

    /// Begins the upload of a log that is to become the topic. Returns the topic's future group.
    pub async fn begin_restore(&self, topic: &TopicName, source: UploadSource) -> Result<GroupId, Error> {
        let uploads = self.uploads_for(topic)?;
        uploads.begin(topic.clone(), source).await.map_err(refusal)
    }

    /// Whether the restored messages would get new ids, because the cluster has forgotten which the name has used.
    pub fn restore_gives_new_ids(&self, source: &UploadSource) -> Result<bool, Error> {
        Ok(self.cluster().started()?.uploads().gives_new_ids(source))
    }

    /// Stores the next part of an upload.
    pub async fn upload(&self, group: GroupId, offset: u64, part: Bytes) -> Result<(), Error> {
        let uploads = self.cluster().started()?.uploads();
        uploads.write(group, offset, part).await.map_err(refusal)
    }

    /// Makes a complete upload the topic, unless it is that already. Returns whether the topic takes publishes: it has
    /// its replicas, and its leader answers.
    pub async fn finish_restore(&self, topic: &TopicName, group: GroupId) -> Result<bool, Error> {
        let cluster = self.cluster().started()?;
        let finished = tokio::time::timeout(ADMIN_TIMEOUT, cluster.uploads().finish(topic, group)).await;
        let finished = finished.map_err(|_| unavailable("timed out; the topic may still be added"))?;
        finished.map_err(refusal)?;
        if cluster.is_restoring(group) {
            return Ok(false);
        }
        let has_leader = self.leaders().settings(topic).await.is_ok();
        Ok(has_leader && self.cluster().group_of(topic) == Some(group))
    }
}
