//! Messages, one call at a time: post, reserve, ack, touch, release, look, clear.

use bessemer_model::limits::{POST_COUNT_MAX, RESERVE_COUNT_MAX};
use bessemer_model::rejection::Counted;
use bessemer_model::{Millis, NewMessage, QueueName, Rejection};
use bessemer_service::{Release, Reserve, Touch};
use bessemer_wire_core::v1::{
    self, AckMessagesRequest, AckMessagesResponse, ClearQueueRequest, ClearQueueResponse,
    ExtendMessageRequest, ExtendMessageResponse, GetMessageRequest, Messages, PeekMessagesRequest,
    PostMessagesRequest, PostMessagesResponse, ReleaseMessageRequest, ReleaseMessageResponse,
    ReserveMessagesRequest, TouchMessageRequest, TouchMessageResponse,
};

use super::shapes::{all_messages, described, handles, reserved, seen};
use super::{Handled, Handler};
use crate::names::{number, reservation_id};
use crate::pipeline::Context;
use crate::respond::Refusal;

/// Messages of a post, at least one; the log refuses too many.
pub(super) fn new_messages(messages: Vec<v1::NewMessage>) -> Result<Vec<NewMessage>, Refusal> {
    if messages.is_empty() {
        let (what, count_max) = (Counted::Messages, POST_COUNT_MAX as u64);
        return Err(Rejection::CountOutOfRange { what, count: 0, count_max }.into());
    }
    all_messages(messages)
}

impl Handler for PostMessagesRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let messages = new_messages(self.messages)?;
        let queue = QueueName::new(self.queue);
        let ids = cx.service.post(&cx.caller, &cx.project, queue, messages, cx.key()).await?;
        Ok(PostMessagesResponse { ids: ids.iter().map(ToString::to_string).collect() })
    }
}

impl Handler for ReserveMessagesRequest {
    fn undoes_itself(&self) -> bool {
        self.idempotency_key.is_empty() && !self.delete
    }

    async fn handle(self, cx: &Context) -> Handled<Self> {
        let ask = Reserve {
            count: self.count.unwrap_or(1),
            timeout: self.timeout_ms.map(Millis),
            delete: self.delete,
            wait: Millis(self.wait_ms),
        };
        let queue = QueueName::new(self.queue);
        let got = cx.service.reserve(&cx.caller, &cx.project, &queue, ask, cx.key()).await?;
        cx.set_undo(got.undo);
        Ok(Messages { messages: got.messages.into_iter().map(reserved).collect() })
    }
}

impl Handler for AckMessagesRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let handles = handles(cx, &self.messages)?;
        let queue = QueueName::new(self.queue);
        let deleted = cx.service.ack_all(&cx.caller, &cx.project, queue, handles, cx.key()).await?;
        Ok(AckMessagesResponse { deleted })
    }
}

impl Handler for TouchMessageRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let ask = Touch {
            message: cx.message_id(&self.message)?,
            reservation: reservation_id(&self.reservation_id),
            timeout: self.timeout_ms.map(Millis),
        };
        let queue = QueueName::new(self.queue);
        let id = cx.service.touch(&cx.caller, &cx.project, queue, ask, cx.key()).await?;
        Ok(TouchMessageResponse { reservation_id: id.to_string() })
    }
}

impl Handler for ExtendMessageRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let (message, reservation) =
            (cx.message_id(&self.message)?, reservation_id(&self.reservation_id));
        let ask = Touch { message, reservation, timeout: self.timeout_ms.map(Millis) };
        let queue = QueueName::new(self.queue);
        cx.service.extend(&cx.caller, &cx.project, queue, ask, cx.key()).await?;
        Ok(ExtendMessageResponse {})
    }
}

impl Handler for ReleaseMessageRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let ask = Release {
            message: cx.message_id(&self.message)?,
            reservation: reservation_id(&self.reservation_id),
            delay: Millis(self.delay_ms),
        };
        let queue = QueueName::new(self.queue);
        cx.service.release(&cx.caller, &cx.project, queue, ask, cx.key()).await?;
        Ok(ReleaseMessageResponse {})
    }
}

impl Handler for ClearQueueRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let queue = QueueName::new(self.queue);
        cx.service.clear(&cx.caller, &cx.project, queue, cx.key()).await?;
        Ok(ClearQueueResponse {})
    }
}

impl Handler for PeekMessagesRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let count = number("count", self.count, 1, RESERVE_COUNT_MAX)?;
        let queue = QueueName::new(self.queue);
        let found = cx.service.peek(&cx.caller, &cx.project, &queue, count, cx.freshness).await?;
        Ok(Messages { messages: found.into_iter().map(seen).collect() })
    }
}

impl Handler for GetMessageRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let queue = QueueName::new(self.queue);
        let id = cx.message_id(&self.message)?;
        Ok(described(cx.service.message(&cx.caller, &cx.project, &queue, id, cx.freshness).await?))
    }
}
