//! Listing and searching a queue's messages.

use bessemer_model::{OrderingKey, QueueName};
use bessemer_service::{
    Excerpt, FoundMessage, MessageFilter, MessageSearch, Stage, StageKind, TextMatcher,
};
use bessemer_wire_core::v1::{self, MessageState, SearchMessagesRequest, SearchMessagesResponse};

use super::shapes::described;
use super::{Handled, Handler, listed};
use crate::names::{key, per_page};
use crate::pipeline::Context;
use crate::respond::Refusal;

impl Handler for SearchMessagesRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let filter = MessageFilter {
            stage: listed("state", self.state)?.and_then(stage),
            source: key(&self.source).map(QueueName::new),
            ordering_key: key(&self.ordering_key).map(OrderingKey::new),
        };
        let search =
            MessageSearch { queue: QueueName::new(self.queue), filter, text: matcher(&self.text)? };
        let invalid = "previous is invalid. Use `next` of the page before, with the same filters";
        let from = key(&self.previous)
            .map(|text| search.cursor(text).ok_or_else(|| Refusal::Bad(invalid.to_owned())))
            .transpose()?;
        let count = per_page(self.per_page)?;
        let page =
            cx.service.search_messages(&cx.caller, &cx.project, &search, from, count, cx.freshness);
        let page = page.await?;
        Ok(SearchMessagesResponse {
            messages: page.messages.into_iter().map(shown).collect(),
            next: page.next,
            examined: page.examined,
            total: page.total,
        })
    }
}

/// `None` for empty text.
pub(super) fn matcher(text: &str) -> Result<Option<TextMatcher>, Refusal> {
    key(text).map(TextMatcher::new).transpose().map_err(Refusal::Bad)
}

fn stage(state: MessageState) -> Option<StageKind> {
    match state {
        MessageState::Unspecified => None,
        MessageState::Ready => Some(StageKind::Ready),
        MessageState::Delayed => Some(StageKind::Delayed),
        MessageState::Reserved => Some(StageKind::Reserved),
        MessageState::Buried => Some(StageKind::Buried),
        MessageState::Failed => Some(StageKind::Failed),
        MessageState::Blocked => Some(StageKind::Blocked),
    }
}

fn shown(FoundMessage { message, excerpt }: FoundMessage) -> v1::FoundMessage {
    let stage = message.status.stage;
    let mut message = described(message);
    if stage == Stage::Blocked {
        message.metadata.get_or_insert_default().set_state(MessageState::Blocked);
    }
    let until_ms = match stage {
        Stage::Delayed { until } | Stage::Reserved { until: Some(until) } => Some(until.0),
        _ => None,
    };
    v1::FoundMessage { message: Some(message), until_ms, excerpt: excerpt.map(shown_excerpt) }
}

pub(super) fn shown_excerpt(Excerpt { field, before, text, after }: Excerpt) -> v1::Excerpt {
    v1::Excerpt { field, before, text, after }
}
