//! Burying messages, listing buried ones, and kicking them.

use bessemer_model::{Action, KickFrom, Priority, QueueName};
use bessemer_wire_core::v1::{
    BuryMessageRequest, BuryMessageResponse, KickMessageRequest, KickMessageResponse,
    KickMessagesRequest, KickMessagesResponse, ListBuriedRequest, ListBuriedResponse,
};

use super::shapes::described;
use super::{Handled, Handler};
use crate::names::{per_page, reservation_id};
use crate::pipeline::Context;
use crate::respond::Refusal;

impl Handler for BuryMessageRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let reservation = reservation_id(&self.reservation_id);
        let action = Action::Bury { reservation, priority: self.priority.map(Priority) };
        change(cx, self.queue, &self.message, action).await?;
        Ok(BuryMessageResponse {})
    }
}

impl Handler for KickMessageRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        change(cx, self.queue, &self.message, Action::Kick).await?;
        Ok(KickMessageResponse {})
    }
}

async fn change(cx: &Context, queue: String, id: &str, action: Action) -> Result<(), Refusal> {
    let (queue, id) = (QueueName::new(queue), cx.message_id(id)?);
    let changed = cx.service.change(&cx.caller, &cx.project, queue, id, action, cx.key()).await?;
    Ok(changed.into_result(id)?)
}

impl Handler for KickMessagesRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let from = Some(if self.delayed { KickFrom::Delayed } else { KickFrom::Buried });
        let (queue, count) = (QueueName::new(self.queue), self.count.unwrap_or(1));
        let (kicked, _) =
            cx.service.kick(&cx.caller, &cx.project, queue, count, from, cx.key()).await?;
        Ok(KickMessagesResponse { kicked })
    }
}

impl Handler for ListBuriedRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let from: u64 = match self.previous.as_str() {
            "" => 0,
            text => text.parse().map_err(|_| {
                Refusal::Bad("previous is invalid. Use `next` of the page before".to_owned())
            })?,
        };
        let (queue, count) = (QueueName::new(self.queue), per_page(self.per_page)?);
        let page =
            cx.service.buried(&cx.caller, &cx.project, &queue, from, count, cx.freshness).await?;
        Ok(ListBuriedResponse {
            messages: page.messages.into_iter().map(described).collect(),
            next: page.next.map(|next| next.to_string()),
        })
    }
}
