//! The status of scheduled backups, and the stream of a backup over HTTP.

use axum::body::Body;
use bessemer_service::BackupStatus;
use bessemer_wire_core::v1::{
    self, BackupFailure, CreateBackupRequest, GetBackupStatusRequest, ScheduledBackup,
};

use super::{Handled, Handler};
use crate::call::Call;
use crate::json;
use crate::pipeline::Context;
use crate::reply::Reply;
use crate::respond::Refusal;

impl Handler for GetBackupStatusRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let BackupStatus { node, schedule, running, recipients } =
            cx.service.backup_status(&cx.caller)?;
        Ok(v1::BackupStatus {
            node: node.0,
            target: schedule.target,
            interval_ms: u64::try_from(schedule.interval.as_millis()).unwrap_or(u64::MAX),
            keep: schedule.keep,
            keep_hourly: schedule.keep_hourly,
            last_success: schedule.last_success.map(|last| ScheduledBackup {
                location: last.location,
                created_at_ms: last.created_at_ms,
                bytes: last.bytes,
            }),
            last_error: schedule
                .last_error
                .map(|(at_ms, message)| BackupFailure { at_ms, message }),
            running,
            recipients,
        })
    }
}

/// A failure after the response has begun closes the connection without the last chunk.
pub(crate) async fn create(call: Call) -> Result<Reply, Refusal> {
    let CreateBackupRequest {} = json::request(&call.body)?;
    if call.query.names().next().is_some() {
        let why = "A backup takes no query parameters. The response is the backup: save it";
        return Err(Refusal::Bad(why.into()));
    }
    let snapshot = call.service.begin_backup(&call.caller).await?;
    // The client does not read while it uploads a part.
    call.allow_stall(bessemer_backup::STALL_MAX);
    let body = Body::from_stream(bessemer_backup::stream(snapshot));
    Ok(Reply::stream("application/octet-stream", body))
}
