//! Answers in many frames about work: packages, and logs as they are written.
//!
//! Not here: the calls with one answer (`services.rs` has their table).

use std::sync::Arc;

use bessemer_model::ProjectId;
use bessemer_service::Service;
use bessemer_wire::v1::{FollowLogRequest, GetPackageRequest, LogPiece, PackagePart};
use futures_util::TryStreamExt;
use futures_util::stream::{self, BoxStream};
use tonic::Status;

use super::entered::Entered;
use super::status::status;
use crate::names::task_id;
use crate::respond::{Refusal, log};
use crate::work::codes;
use crate::work::following::Following;

/// Frames of an answer.
pub(super) type Frames<T> = BoxStream<'static, Result<T, Status>>;

fn told(entered: &Entered, refusal: &Refusal) -> Status {
    log(entered.rpc.verb, refusal);
    status(refusal)
}

pub(super) async fn package(
    service: Arc<Service>,
    entered: Arc<Entered>,
    body: GetPackageRequest,
) -> Result<Frames<PackagePart>, Status> {
    let found = codes::package(&service, &entered.caller, body).await;
    let package = found.map_err(|refusal| told(&entered, &refusal))?;
    let parts = codes::parts(service, package).map(move |part| match part {
        Ok(bytes) => Ok(PackagePart { bytes: bytes.into() }),
        Err(refusal) => Err(told(&entered, &refusal)),
    });
    Ok(Box::pin(stream::iter(parts)))
}

pub(super) fn follow(
    service: Arc<Service>,
    entered: Arc<Entered>,
    body: FollowLogRequest,
) -> Frames<LogPiece> {
    // What was asked is read, and the answer may take an hour.
    entered.bytes.free(usize::MAX);
    let following = Following {
        service,
        token: entered.token.clone(),
        project: ProjectId::new(body.project),
        task: task_id(&body.task),
        from: body.from,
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
    Box::pin(pieces.map_err(move |refusal: Refusal| told(&ending, &refusal)))
}
