//! Operations with a stream of responses: packages, backups, and logs as they are written.

use std::sync::Arc;

use bessemer_wire_core::v1::{
    BackupPart, CreateBackupRequest, FollowLogRequest, GetPackageRequest, LogPiece, PackagePart,
};
use futures_util::{TryStreamExt, stream};
use tonic::Status;

use super::entered::Entered;
use super::serve::{Frames, StreamHandler};
use crate::handlers::codes;
use crate::handlers::following::Following;
use crate::pipeline::Context;
use crate::respond::Refusal;

impl StreamHandler for GetPackageRequest {
    async fn open(
        self,
        cx: Context,
        entered: Arc<Entered>,
    ) -> Result<Frames<PackagePart>, Refusal> {
        let package = codes::package(&cx, self).await?;
        let parts = codes::parts(cx.service, package).map(move |part| match part {
            Ok(bytes) => Ok(PackagePart { bytes: bytes.into() }),
            Err(refusal) => Err(entered.status(&refusal)),
        });
        Ok(Box::pin(stream::iter(parts)))
    }
}

impl StreamHandler for CreateBackupRequest {
    async fn open(self, cx: Context, _: Arc<Entered>) -> Result<Frames<BackupPart>, Refusal> {
        let parts = bessemer_backup::stream(cx.service.begin_backup(&cx.caller).await?);
        let failed = |error| Status::unavailable(format!("The backup is incomplete: {error}"));
        Ok(Box::pin(parts.map_ok(|bytes| BackupPart { bytes }).map_err(failed)))
    }
}

impl StreamHandler for FollowLogRequest {
    async fn open(self, cx: Context, entered: Arc<Entered>) -> Result<Frames<LogPiece>, Refusal> {
        let task = cx.task_id(&self.task).await?;
        let following = Following {
            service: cx.service,
            token: entered.identity.token().to_owned(),
            project: cx.project,
            task,
            from: self.from,
            ended: false,
        };
        let ending = entered.clone();
        let pieces = stream::try_unfold(following, move |mut following| {
            let entered = entered.clone();
            async move {
                loop {
                    let next = following.next();
                    let piece = match entered.deadline {
                        None => next.await?,
                        Some(deadline) => tokio::time::timeout_at(deadline, next)
                            .await
                            .unwrap_or_else(|_| Err(entered.deadline_over()))?,
                    };
                    match piece {
                        None => return Ok(None),
                        Some(last) if last.bytes.is_empty() && last.ended => {}
                        // An empty piece is a keep-alive.
                        Some(piece) => {
                            let (attempt, from) = (piece.attempt, piece.from);
                            let shown = LogPiece { attempt, from, bytes: piece.bytes.into() };
                            return Ok(Some((shown, following)));
                        }
                    }
                }
            }
        });
        Ok(Box::pin(pieces.map_err(move |refusal: Refusal| ending.status(&refusal))))
    }
}
