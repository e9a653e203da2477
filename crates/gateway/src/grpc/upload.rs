//! Uploads of code over gRPC: in one message, or as a stream of parts in bounded memory.

use std::sync::Arc;

use bessemer_model::{NotDone, ProjectId};
use bessemer_service::ServiceError;
use bessemer_wire::v1::{PutCodeRequest, PutCodeResponse, UploadCodeRequest};
use tokio::time::timeout;
use tonic::{Code, Status, Streaming};

use super::services::Call;
use super::status::status;
use crate::limits::BodyReader;
use crate::respond::Refusal;
use crate::spool::{Spool, package_bytes_max};
use crate::work::revisions;

/// A spool for a package of `bytes`. Refuses at once one that is over the quota.
async fn spool<T>(
    call: &Call<T>,
    bodies: &BodyReader,
    project: &str,
    bytes: u64,
) -> Result<Spool, Refusal> {
    let project = ProjectId::new(project);
    let bytes_max = package_bytes_max(&call.service, call.caller(), &project).await?;
    if bytes > bytes_max {
        return Err(Refusal::PackageTooLarge { bytes_max });
    }
    bodies.spools.open(&call.service, &project, bytes_max).await
}

pub(super) async fn put(
    mut call: Call<PutCodeRequest>,
    bodies: Arc<BodyReader>,
) -> Result<PutCodeResponse, Refusal> {
    let mut package = None;
    if let Some(zip) = call.body.package.take() {
        let spool = spool(&call, &bodies, &call.body.project, zip.len() as u64).await?;
        package.insert(spool).write(&zip).await?;
    }
    revisions::put(&call.service, &call.entered.caller, call.body, package).await
}

pub(super) async fn upload(
    call: Call<Streaming<UploadCodeRequest>>,
    bodies: Arc<BodyReader>,
) -> Result<PutCodeResponse, Refusal> {
    let Call { service, entered, body: mut messages } = call;
    let call = Call { service, entered, body: () };
    let bad = |why: &str| Refusal::Bad(why.to_owned());
    let first = next(&call, &bodies, &mut messages).await?.unwrap_or_default();
    let UploadCodeRequest { put, package_bytes, mut part } = first;
    let put = put.filter(|put| put.package.is_none());
    let put = put.ok_or_else(|| bad("The first message must have put, without a package"))?;
    let mut spool = spool(&call, &bodies, &put.project, package_bytes).await?;
    let receiving = async {
        loop {
            spool.write(&part).await?;
            match next(&call, &bodies, &mut messages).await? {
                None => return Ok(()),
                Some(message) if message.put.is_none() => part = message.part,
                Some(_) => return Err(bad("Only the first message may have put")),
            }
        }
    };
    let within = bodies.patience(package_bytes as usize);
    timeout(within, receiving).await.unwrap_or(Err(Refusal::TooSlow))?;
    // A cancelled stream ends like a complete one.
    if spool.len() != package_bytes {
        let why = format!("The parts have {} bytes; package_bytes is {package_bytes}", spool.len());
        return Err(Refusal::Bad(why));
    }
    call.entered.begins_change();
    revisions::put(&call.service, call.caller(), put, Some(spool)).await
}

async fn next(
    call: &Call<()>,
    bodies: &BodyReader,
    messages: &mut Streaming<UploadCodeRequest>,
) -> Result<Option<UploadCodeRequest>, Refusal> {
    let options = bodies.options();
    let message = timeout(options.body_timeout, messages.message()).await;
    let held = &call.entered.bytes;
    held.free(held.of_next());
    message.map_err(|_| Refusal::TooSlow)?.map_err(|status| match status.code() {
        Code::OutOfRange | Code::ResourceExhausted => {
            Refusal::TooLarge { bytes_max: options.request_bytes_max }
        }
        Code::Unavailable => ServiceError::NotDone(NotDone::Overloaded).into(),
        Code::DeadlineExceeded => Refusal::TooSlow,
        _ => Refusal::Bad(format!("The request cannot be read: {}", status.message())),
    })
}

/// The status of a `PutCode` message that is too large to be read.
pub(super) fn message_too_large() -> Status {
    let told = status(&Refusal::TooLarge { bytes_max: 0 });
    let why = "A PutCode message holds a package of at most 64 MiB. Send a larger one with \
        StreamService.UploadCode, once `bessemer project quota` allows its size";
    Status::with_details(told.code(), why, told.details().to_vec().into())
}
