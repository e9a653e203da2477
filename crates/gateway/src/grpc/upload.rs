//! `UploadCode`: a package as a stream of parts, in bounded memory.

use bessemer_model::NotDone;
use bessemer_service::ServiceError;
use bessemer_wire_core::v1::{PutCodeResponse, UploadCodeRequest};
use tokio::time::timeout;
use tonic::{Code, Status, Streaming};

use super::entered::{Entered, Head};
use super::status::status;
use crate::handlers::revisions;
use crate::respond::Refusal;

pub(super) async fn upload(
    entered: &Entered,
    mut messages: Streaming<UploadCodeRequest>,
) -> Result<PutCodeResponse, Refusal> {
    let bad = |why: &str| Refusal::Bad(why.to_owned());
    let first = next(entered, &mut messages).await?.unwrap_or_default();
    let UploadCodeRequest { put, package_bytes, mut part } = first;
    let put = put.filter(|put| put.package.is_none());
    let mut put = put.ok_or_else(|| bad("The first message must have put, without a package"))?;
    let cx = entered.start(Head::of(&mut put)).await?;
    let mut spool = revisions::spool(&cx, package_bytes).await?;
    let receiving = async {
        loop {
            spool.write(&part).await?;
            match next(entered, &mut messages).await? {
                None => return Ok(()),
                Some(message) if message.put.is_none() => part = message.part,
                Some(_) => return Err(bad("Only the first message may have put")),
            }
        }
    };
    let within = cx.bodies.patience(package_bytes as usize);
    timeout(within, receiving).await.unwrap_or(Err(Refusal::TooSlow))?;
    // A cancelled stream ends like a complete one.
    if spool.len() != package_bytes {
        let why = format!("The parts have {} bytes; package_bytes is {package_bytes}", spool.len());
        return Err(Refusal::Bad(why));
    }
    entered.begins_change();
    revisions::put(&cx, put, Some(spool)).await
}

async fn next(
    entered: &Entered,
    messages: &mut Streaming<UploadCodeRequest>,
) -> Result<Option<UploadCodeRequest>, Refusal> {
    let options = entered.pipeline.bodies.options();
    let message = timeout(options.body_timeout, messages.message()).await;
    let held = &entered.bytes;
    held.free(held.of_next());
    message.map_err(|_| Refusal::TooSlow)?.map_err(|status| match status.code() {
        Code::OutOfRange | Code::ResourceExhausted => {
            Refusal::OverRequestLimit { bytes_max: options.request_bytes_max }
        }
        Code::Unavailable => ServiceError::NotDone(NotDone::Overloaded).into(),
        Code::DeadlineExceeded => Refusal::TooSlow,
        _ => Refusal::Bad(format!("Cannot decode the request: {}", status.message())),
    })
}

/// The status of a `PutCode` message that is too large to be read.
pub(super) fn message_too_large() -> Status {
    let told = status(&Refusal::TooLarge { bytes_max: 0 });
    let why = "A PutCode message holds a package of at most 64 MiB. Send a larger one with \
        StreamService.UploadCode, once `bessemer project quota` allows its size";
    Status::with_details(told.code(), why, told.details().to_vec().into())
}
