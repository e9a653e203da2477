//! `bessemer queue bury`, `buried` and `kick`.

use anyhow::Context;
use bessemer_connection::pages::{Page, Paging};
use bessemer_connection::session::Session;
use bessemer_model::limits::KICK_COUNT_MAX;
use bessemer_wire_core::v1::{
    BuryMessageRequest, GetQueueRequest, KickMessageRequest, KickMessagesRequest,
    KickMessagesResponse, ListBuriedRequest, ListBuriedResponse,
};

use super::Reserved;
use super::metadata::long_table;
use crate::commands::output::{hint_more, show};

#[derive(Debug, clap::Args)]
pub struct BuryArgs {
    #[command(flatten)]
    reserved: Reserved,
    /// Priority of the message from now on. Default: unchanged.
    #[arg(long, value_name = "N")]
    priority: Option<u32>,
}

#[derive(Debug, clap::Args)]
pub struct ListArgs {
    /// Queue name.
    queue: String,
    #[command(flatten)]
    paging: Paging,
}

#[derive(Debug, clap::Args)]
pub struct KickArgs {
    /// Queue name.
    queue: String,
    /// Maximum number of messages, in the order of their burial.
    #[arg(short = 'n', long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    count: u32,
    /// Kick as many messages as are buried now.
    #[arg(long, conflicts_with = "count")]
    all: bool,
    /// Kick delayed messages instead, in the order in which they are due.
    #[arg(long)]
    delayed: bool,
    /// Kick only this buried or delayed message.
    #[arg(long, value_name = "MESSAGE", conflicts_with_all = ["count", "all", "delayed"])]
    id: Option<String>,
}

pub async fn bury(session: &mut Session, args: BuryArgs, json: bool) -> anyhow::Result<()> {
    let BuryArgs { reserved: Reserved { queue, message, reservation_id }, priority } = args;
    let request =
        BuryMessageRequest { queue, message, reservation_id, priority, ..Default::default() };
    show(json, &session.call(request).await?, "buried");
    Ok(())
}

pub async fn list(session: &mut Session, args: ListArgs, json: bool) -> anyhow::Result<()> {
    let page = args.paging.fetch(async |previous, per_page| {
        let queue = args.queue.clone();
        let request = ListBuriedRequest { queue, previous, per_page, ..Default::default() };
        let page = session.call(request).await?;
        Ok(Page { entries: page.messages, next: page.next })
    });
    let Page { entries: messages, next } = page.await?;
    let text = long_table(&messages);
    show(json, &ListBuriedResponse { messages, next: next.clone() }, text);
    hint_more("buried messages", next.as_deref());
    Ok(())
}

pub async fn kick(session: &mut Session, args: KickArgs, json: bool) -> anyhow::Result<()> {
    let KickArgs { queue, count, all, delayed, id } = args;
    let kicked = if let Some(message) = id {
        session.call(KickMessageRequest { queue, message, ..Default::default() }).await?;
        1
    } else if all {
        // Bounded by the present count: consumers may bury each message again at once.
        let get = GetQueueRequest { queue: queue.clone(), ..Default::default() };
        let found = session.call(get).await?;
        let count = if delayed { found.delayed() } else { found.buried() };
        kick_up_to(session, &queue, u32::try_from(count).unwrap_or(u32::MAX), delayed).await?
    } else {
        kick_up_to(session, &queue, count, delayed).await?
    };
    show(json, &KickMessagesResponse { kicked }, kicked.to_string());
    Ok(())
}

/// Sends as many requests as `count` needs.
async fn kick_up_to(
    session: &mut Session,
    queue: &str,
    count: u32,
    delayed: bool,
) -> anyhow::Result<u32> {
    let mut kicked = 0;
    while kicked < count {
        let (queue, step) = (queue.to_owned(), (count - kicked).min(KICK_COUNT_MAX));
        let request =
            KickMessagesRequest { queue, count: Some(step), delayed, ..Default::default() };
        let result = session.call(request).await;
        let progress = format!("{kicked} messages were kicked before");
        let done = if kicked == 0 { result } else { result.context(progress) }?.kicked;
        kicked += done;
        if done < step {
            break;
        }
    }
    Ok(kicked)
}
