//! Messages, one call at a time: post, reserve, ack, touch, release, look, clear.

use bessemer_model::limits::{POST_COUNT_MAX, RESERVE_COUNT_MAX};
use bessemer_model::rejection::Counted;
use bessemer_model::{Millis, NewMessage, ProjectId, QueueName, Rejection};
use bessemer_service::{Release, Reserve, Touch};
use bessemer_wire::v1::{
    self, AckMessagesRequest, AckMessagesResponse, ClearQueueRequest, ClearQueueResponse,
    ExtendMessageRequest, ExtendMessageResponse, GetMessageRequest, Message, Messages,
    PeekMessagesRequest, PostMessagesRequest, PostMessagesResponse, ReleaseMessageRequest,
    ReleaseMessageResponse, ReserveMessagesRequest, TouchMessageRequest, TouchMessageResponse,
};

use super::services::Call;
use super::shapes::{handle, key, new_message, number, reserved, seen};
use crate::names::{message_id, reservation_id};
use crate::respond::Refusal;

/// Messages of a post, at least one; the log refuses too many.
pub(super) fn new_messages(messages: Vec<v1::NewMessage>) -> Result<Vec<NewMessage>, Refusal> {
    if messages.is_empty() {
        let (what, count_max) = (Counted::Messages, POST_COUNT_MAX as u64);
        return Err(Rejection::CountOutOfRange { what, count: 0, count_max }.into());
    }
    Ok(messages.into_iter().map(new_message).collect())
}

pub(super) async fn post(call: Call<PostMessagesRequest>) -> Result<PostMessagesResponse, Refusal> {
    let Call { service, entered, body } = call;
    let messages = new_messages(body.messages)?;
    let (project, queue) = (ProjectId::new(body.project), QueueName::new(body.queue));
    let key = key(&body.idempotency_key);
    let ids = service.post(&entered.caller, &project, queue, messages, key).await?;
    Ok(PostMessagesResponse { ids: ids.iter().map(ToString::to_string).collect() })
}

pub(super) async fn reserve(call: Call<ReserveMessagesRequest>) -> Result<Messages, Refusal> {
    let Call { service, entered, body } = call;
    let ask = Reserve {
        count: body.count.unwrap_or(1),
        timeout: body.timeout_ms.map(Millis),
        delete: body.delete,
        wait: Millis(body.wait_ms),
    };
    let (project, queue) = (ProjectId::new(body.project), QueueName::new(body.queue));
    let key = key(&body.idempotency_key);
    if key.is_none() && !body.delete {
        entered.undoes_itself();
    }
    // What may wait for long holds no bytes of its request.
    entered.bytes.free(usize::MAX);
    let got = service.reserve(&entered.caller, &project, &queue, ask, key).await?;
    entered.guard(got.undo);
    Ok(Messages { messages: got.messages.into_iter().map(reserved).collect() })
}

pub(super) async fn ack(call: Call<AckMessagesRequest>) -> Result<AckMessagesResponse, Refusal> {
    let Call { service, entered, body } = call;
    let handles = body.messages.iter().map(handle).collect();
    let (project, queue) = (ProjectId::new(body.project), QueueName::new(body.queue));
    let key = key(&body.idempotency_key);
    let deleted = service.ack_all(&entered.caller, &project, queue, handles, key).await?;
    Ok(AckMessagesResponse { deleted })
}

pub(super) async fn touch(
    call: Call<TouchMessageRequest>,
) -> Result<TouchMessageResponse, Refusal> {
    let Call { service, entered, body } = call;
    let ask = Touch {
        message: message_id(&body.message),
        reservation: reservation_id(&body.reservation_id),
        timeout: body.timeout_ms.map(Millis),
    };
    let (project, queue) = (ProjectId::new(body.project), QueueName::new(body.queue));
    let key = key(&body.idempotency_key);
    let id = service.touch(&entered.caller, &project, queue, ask, key).await?;
    Ok(TouchMessageResponse { reservation_id: id.to_string() })
}

pub(super) async fn extend(
    call: Call<ExtendMessageRequest>,
) -> Result<ExtendMessageResponse, Refusal> {
    let Call { service, entered, body } = call;
    let (message, reservation) = (message_id(&body.message), reservation_id(&body.reservation_id));
    let ask = Touch { message, reservation, timeout: body.timeout_ms.map(Millis) };
    let (project, queue) = (ProjectId::new(body.project), QueueName::new(body.queue));
    service.extend(&entered.caller, &project, queue, ask, key(&body.idempotency_key)).await?;
    Ok(ExtendMessageResponse {})
}

pub(super) async fn release(
    call: Call<ReleaseMessageRequest>,
) -> Result<ReleaseMessageResponse, Refusal> {
    let Call { service, entered, body } = call;
    let ask = Release {
        message: message_id(&body.message),
        reservation: reservation_id(&body.reservation_id),
        delay: Millis(body.delay_ms),
    };
    let (project, queue) = (ProjectId::new(body.project), QueueName::new(body.queue));
    let key = key(&body.idempotency_key);
    service.release(&entered.caller, &project, queue, ask, key).await?;
    Ok(ReleaseMessageResponse {})
}

pub(super) async fn clear(call: Call<ClearQueueRequest>) -> Result<ClearQueueResponse, Refusal> {
    let Call { service, entered, body } = call;
    let (project, queue) = (ProjectId::new(body.project), QueueName::new(body.queue));
    service.clear(&entered.caller, &project, queue, key(&body.idempotency_key)).await?;
    Ok(ClearQueueResponse {})
}

pub(super) async fn peek(call: Call<PeekMessagesRequest>) -> Result<Messages, Refusal> {
    let Call { service, entered, body } = call;
    let count = number("count", body.count, 1, RESERVE_COUNT_MAX)?;
    let (project, queue) = (ProjectId::new(body.project), QueueName::new(body.queue));
    let freshness = entered.freshness(body.stale);
    let found = service.peek(&entered.caller, &project, &queue, count, freshness).await?;
    Ok(Messages { messages: found.into_iter().map(seen).collect() })
}

pub(super) async fn get(call: Call<GetMessageRequest>) -> Result<Message, Refusal> {
    let Call { service, entered, body } = call;
    let (project, queue) = (ProjectId::new(body.project), QueueName::new(body.queue));
    let (id, freshness) = (message_id(&body.message), entered.freshness(body.stale));
    Ok(seen(service.message(&entered.caller, &project, &queue, id, freshness).await?))
}
