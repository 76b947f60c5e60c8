//! `/api/v1/restore`: one topic from a backup. Only an operator of the whole cluster may upload a log.

use bytes::Bytes;
use nsquorum_access::Need;
use nsquorum_api::v1::{
    self, BeginRestore, FinishRestore, RESTORE_PART_BYTES_MAX, RestoreBegun, RestorePart, RestoreSource, Restored,
    Route,
};
use nsquorum_api::{Error, ErrorCode};
use nsquorum_broker::UploadSource;
use nsquorum_display::bytes;
use nsquorum_http::{AuditEntry, BodyError, Permit, Recording, Request, StatusCode, read_body};
use nsquorum_ids::GroupId;
use nsquorum_topic::{MessageIds, Seq};

use super::messages::topic_name;
use super::{BODY_BYTES_MAX, answer, body, invalid, refused};
use crate::admin::Admin;
use crate::change::status_of;

fn audit_entry(request: &Request, route: Route, topic: &str, what: String) -> AuditEntry {
    let mut entry = AuditEntry::on_behalf_of(request, route.path(), "", Need::Cluster);
    entry.about.topic = Some(topic.to_owned());
    entry.what = Some(what);
    entry
}

fn described(restore: &BeginRestore) -> String {
    let name = &restore.topic;
    let Some(source) = &restore.source else {
        return format!("check the restore of {name}");
    };
    let RestoreSource {
        cluster, topic, as_of, ..
    } = source;
    format!("begin the restore of {name} from {topic} of cluster {cluster} as of {as_of}")
}

/// `dry_run` in the query must not be ignored: that would turn a preview into its change.
pub(super) fn refuse_query(request: &Request) -> Result<(), Error> {
    if request.uri().query().is_some_and(|query| !query.is_empty()) {
        return Err(invalid("all parameters of this route belong in the body"));
    }
    Ok(())
}

async fn record<T>(permit: Permit, result: &Result<T, Error>) {
    let status = match result {
        Ok(_) => StatusCode::OK,
        Err(error) => status_of(error.code),
    };
    permit.answered(status, None).await;
}

impl Admin {
    async fn permit_restore(
        &self,
        request: &Request,
        entry: AuditEntry,
        recording: Recording,
    ) -> Result<Permit, Error> {
        let permit = self.access.permit(request, Need::Cluster, recording, || entry);
        permit.await.map_err(refused)
    }

    pub(super) async fn begin_restore(&self, request: &mut Request) -> Result<Bytes, Error> {
        refuse_query(request)?;
        let restore: BeginRestore = body(request, BODY_BYTES_MAX).await?;
        let entry = AuditEntry {
            reason: restore.reason.clone(),
            unaudited: restore.unaudited,
            ..audit_entry(request, Route::BeginRestore, &restore.topic, described(&restore))
        };
        let recording = Recording::of_change(restore.dry_run);
        let permit = self.permit_restore(request, entry, recording).await?;
        let begun = self.begin_upload(&restore).await;
        record(permit, &begun).await;
        begun
    }

    async fn begin_upload(&self, restore: &BeginRestore) -> Result<Bytes, Error> {
        let topic = topic_name(&restore.topic)?;
        let source = restore.source.as_ref().map(|source| {
            let steps = source.id_steps.iter();
            let is_same_topic = source.topic == restore.topic && source.cluster == self.cluster.to_string();
            UploadSource {
                is_same_topic,
                resends: is_same_topic && !restore.no_resend,
                seq_base: Seq::new(source.seq_base),
                ids: MessageIds::with_steps(steps.map(|step| (Seq::new(step.seq), step.id)))
                    .with_offset(source.id_offset.unwrap_or(0)),
                replicas: source.replicas,
                bytes: source.bytes,
            }
        });
        let hosts_resend = source.as_ref().is_some_and(|source| source.resends);
        let snapshot = self.monitor.snapshot().await?;
        if let Some(source) = &source
            && let Some(node) = snapshot.node_without_room_for(source.bytes)
        {
            let why = format!(
                "the topic needs {}, and {} has less room",
                bytes(source.bytes),
                node.name
            );
            return Err(ErrorCode::DiskFull.because(why));
        }
        let upload = if restore.dry_run {
            self.broker.check_restore(&topic, source.as_ref()).await?;
            None
        } else {
            let source = source.clone().ok_or_else(|| invalid("a restore needs source"))?;
            Some(self.broker.begin_restore(&topic, source).await?.get())
        };
        let gives_new_ids = match &source {
            Some(source) => self.broker.restore_gives_new_ids(source)?,
            None => false,
        };
        Ok(answer(
            snapshot.origin(),
            RestoreBegun {
                upload,
                gives_new_ids,
                hosts_resend,
            },
        ))
    }

    pub(super) async fn take_restore_part(&self, request: &mut Request) -> Result<Bytes, Error> {
        let entry = AuditEntry::of(request, Need::Cluster);
        let _unrecorded = self.permit_restore(request, entry, Recording::OnlyRefusal).await?;
        let RestorePart { upload, offset } = v1::parse(request.uri().query().unwrap_or_default())?;
        let part = match read_body(request, RESTORE_PART_BYTES_MAX).await {
            Ok(part) => part,
            Err(BodyError::TooLong) => {
                return Err(ErrorCode::BodyTooBig.because(format!("a part has at most {RESTORE_PART_BYTES_MAX} bytes")));
            }
            Err(error) => return Err(invalid(error)),
        };
        self.broker.upload(GroupId::new(upload), offset, part).await?;
        Ok(Bytes::from_static(b"{}"))
    }

    pub(super) async fn finish_restore(&self, request: &mut Request) -> Result<Bytes, Error> {
        refuse_query(request)?;
        let finish: FinishRestore = body(request, BODY_BYTES_MAX).await?;
        let group = GroupId::new(finish.upload);
        let topic = topic_name(&finish.topic);
        // The command repeats this step while it waits for the replicas.
        let is_repeated = topic
            .as_ref()
            .is_ok_and(|topic| self.broker.cluster().group_of(topic) == Some(group));
        let recording = if is_repeated {
            Recording::OnlyRefusal
        } else {
            Recording::Usual
        };
        let what = format!("add the restored topic {}", finish.topic);
        let entry = AuditEntry {
            reason: finish.reason,
            unaudited: finish.unaudited,
            ..audit_entry(request, Route::FinishRestore, &finish.topic, what)
        };
        let permit = self.permit_restore(request, entry, recording).await?;
        let finished = async { self.broker.finish_restore(&topic?, group).await }.await;
        record(permit, &finished).await;
        let takes_publishes = finished?;
        let origin = self.monitor.snapshot().await?.origin();
        if takes_publishes {
            self.monitor.refresh(&finish.topic).await;
            self.monitor.note_change();
        }
        Ok(answer(origin, Restored { takes_publishes }))
    }
}
