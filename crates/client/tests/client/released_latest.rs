//! Uses each handwritten item that release 0.3.0 added, and one of each kind that prost derives for
//! `latest`. `latest_declarations.rs` covers all of that module's source.

use std::fmt::Debug;

use bessemer_client::{Client, Delivery, Envelope, Error, Queue, Responses, latest};
use bytes::Bytes;

fn succeeds<T>(_: impl Future<Output = Result<T, Error>> + Send) {}

fn is_message(_: impl bessemer_wire::Message + Default + Debug + Unpin + 'static) {}

const _: fn(&Delivery) -> latest::MessageMetadata = Delivery::metadata_latest;

const _: fn(Queue, latest::NewMessage) -> Envelope = |queue, message| {
    succeeds(queue.post([message.clone()]));
    Envelope::from(message)
};

const _: fn(Client, latest::PutCodeRequest) = |client, put| {
    succeeds::<latest::PutCodeResponse>(client.upload_code_latest(put, Bytes::new()));
    succeeds(client.upload_code_latest(Default::default(), "zip".into()));
    succeeds::<latest::TaskGroup>(client.call(latest::GetTaskGroupRequest::default()));
    succeeds::<Responses<latest::LogPiece>>(client.stream(latest::FollowLogRequest::default()));
};

const _: fn(latest::QueuePatch, i32) = |mut patch, number| {
    patch.set_type(latest::QueueType::try_from(number).unwrap_or_default());
    let _: (latest::QueueType, u64) = (patch.r#type(), patch.delay_ms());
    let _: i32 = latest::QueueType::Unicast.into();
    is_message(patch);
};
