//! Redrive of a dead-letter or error queue, one page per request.

use bessemer_model::{MessageId, Position, QueueName, Redriven};
use bessemer_service::{Redrive, RedriveCursor, RedriveEntry, RedriveMessages};
use bessemer_wire_core::v1::redrive_response::Entry;
use bessemer_wire_core::v1::{RedriveRequest, RedriveResponse, RedriveResult};

use super::{Handled, Handler};
use crate::pipeline::Context;
use crate::respond::Refusal;

impl Handler for RedriveRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        if self.only.is_some() && self.source.is_some() {
            return Err(Refusal::Bad("Set either ids or source".into()));
        }
        if self.source.as_deref() == Some("") {
            return Err(Refusal::Bad("source is empty. Name a queue, or omit it".into()));
        }
        // Nodes of 0.6.0 return the cursor of a redrive by source with this prefix.
        let given = self.cursor.strip_prefix('s').filter(|_| self.source.is_some());
        let given = given.unwrap_or(&self.cursor);
        let messages = match (self.only, given) {
            (None, "") => RedriveMessages::All(None),
            (None, text) => RedriveMessages::All(Some(cursor(text)?)),
            (Some(only), "") => RedriveMessages::Ids(
                only.ids.iter().map(|text| id(cx, text)).collect::<Result<_, _>>()?,
            ),
            (Some(_), _) => return Err(Refusal::Bad("Set either ids or cursor".into())),
        };
        let (source, to) = (self.source.map(QueueName::new), self.to.map(QueueName::new));
        let ask = Redrive { messages, source, to, dry_run: self.dry_run };
        let queue = QueueName::new(self.queue);
        let page = cx.service.redrive(&cx.caller, &cx.project, queue, ask).await?;
        Ok(RedriveResponse {
            messages: page.messages.into_iter().map(shown).collect(),
            next: page.next.map(|next| format!("{}-{}", next.from, next.until)),
            size: page.size,
            other_sources: page.others,
        })
    }
}

/// Any other number is reported as a missing message, and does not fail the request.
fn id(cx: &Context, text: &str) -> Result<MessageId, Refusal> {
    cx.message_id(text).or_else(|why| text.parse().map_err(|()| Refusal::Bad(why.to_string())))
}

pub(crate) fn cursor(text: &str) -> Result<RedriveCursor, Refusal> {
    let position = |text: &str| text.parse().ok().map(Position);
    let parsed = text.split_once('-').and_then(|(from, until)| position(from).zip(position(until)));
    let (from, until) = parsed.ok_or_else(|| {
        Refusal::Bad("cursor is invalid. Use `next` of the previous response".into())
    })?;
    Ok(RedriveCursor { from, until })
}

fn shown(entry: RedriveEntry) -> Entry {
    let result = match entry.result {
        Some(Redriven::Moved) => RedriveResult::Moved,
        Some(Redriven::Missing) => RedriveResult::Missing,
        Some(Redriven::Reserved) => RedriveResult::Reserved,
        Some(Redriven::TargetMissing) if entry.target.is_none() => RedriveResult::NoSource,
        Some(Redriven::TargetMissing) => RedriveResult::TargetMissing,
        Some(Redriven::SubscribersMissing) => RedriveResult::SubscribersMissing,
        None => RedriveResult::Forbidden,
    };
    let to = entry.target.map(|target| target.to_string());
    Entry { id: entry.id.to_string(), result: result.into(), to }
}
