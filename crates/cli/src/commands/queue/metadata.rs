//! Message attributes and push headers on the command line, and metadata in tables.

use std::collections::BTreeMap;

use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::text::whole_number;
use bessemer_model::limits::PRIORITY_DEFAULT;
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{Message, NewMessage};

use super::body;
use crate::commands::ms;
use crate::commands::output::{dash_if_empty, moment, or_dash, row, table};
use crate::commands::trace::TraceArgs;
use crate::syntax::attribute;

/// What `queue post` and `queue feed` attach to each message.
#[derive(Debug, clap::Args)]
pub struct ExtrasArgs {
    /// Deliver messages with the same key one at a time, in order. Required in a FIFO queue.
    #[arg(long, value_name = "KEY")]
    ordering_key: Option<String>,
    /// Priority, 0 to 4294967295. Lower numbers are delivered first. Default: 1024.
    #[arg(long, value_name = "N")]
    priority: Option<u32>,
    /// Duration of each message's reservations in seconds. Default: the queue's message timeout.
    #[arg(long, value_name = "SECS", value_parser = whole_number)]
    message_timeout_secs: Option<u64>,
    /// Keep the messages until they are acknowledged or deleted.
    #[arg(long)]
    never_expire: bool,
    /// Attribute of each message. TYPE is String (default), Number, or Binary with a base64 value.
    /// Repeatable.
    #[arg(long, value_name = "NAME[:TYPE]=VALUE")]
    attribute: Vec<String>,
    /// Header of each message's requests to HTTP subscribers. Repeatable, up to 5.
    #[arg(long, value_name = "NAME: VALUE")]
    push_header: Vec<String>,
    #[command(flatten)]
    pub trace: TraceArgs,
}

impl ExtrasArgs {
    /// A message without a body.
    pub fn template(&self) -> anyhow::Result<NewMessage> {
        let attributes = self.attribute.iter().map(|text| attribute::parse(text));
        Ok(NewMessage {
            ordering_key: self.ordering_key.clone(),
            priority: self.priority,
            timeout_ms: ms(self.message_timeout_secs),
            never_expire: self.never_expire,
            attributes: by_name("--attribute", attributes)?,
            push_headers: headers("--push-header", &self.push_header)?,
            ..NewMessage::default()
        })
    }
}

/// Headers written as for curl, or as `NAME=VALUE`. Errors quote no value: it may be a credential.
pub(super) fn headers(flag: &str, given: &[String]) -> anyhow::Result<BTreeMap<String, String>> {
    let header = |text: &String| {
        let (name, value) = text.split_once([':', '=']).ok_or("use 'NAME: VALUE'")?;
        Ok((name.trim().to_owned(), value.trim().to_owned()))
    };
    by_name(flag, given.iter().map(header))
}

pub(super) fn by_name<T>(
    flag: &str,
    entries: impl Iterator<Item = Result<(String, T), &'static str>>,
) -> anyhow::Result<BTreeMap<String, T>> {
    let mut all = BTreeMap::new();
    for entry in entries {
        let (name, value) =
            entry.map_err(|why| ended(Exit::Usage, format!("invalid {flag}: {why}")))?;
        if all.contains_key(&name) {
            return Err(ended(Exit::Usage, format!("{flag} {name:?} is given twice")));
        }
        all.insert(name, value);
    }
    Ok(all)
}

/// The table of `--long`.
pub(super) fn long_table(messages: &[Message]) -> String {
    let rows = messages.iter().map(|message| {
        let metadata = message.metadata.clone().unwrap_or_default();
        let origin = metadata.dead_letter.as_ref();
        let attributes: Vec<String> = metadata.attributes.iter().map(attribute::shown).collect();
        let (text, base64) = body(message);
        row![
            message.id,
            or_dash(message.reservation_id.as_ref()),
            message.reserved_count,
            dash_if_empty(metadata.state().word()),
            metadata.priority.unwrap_or(PRIORITY_DEFAULT),
            moment(metadata.posted_at_ms),
            moment(metadata.first_delivered_at_ms),
            or_dash(origin.map(|origin| &origin.queue)),
            or_dash(origin.map(|origin| origin.reason().word())),
            dash_if_empty(&attributes.join(",")),
            or_dash(metadata.traceparent.as_ref()),
            or_dash(text),
            or_dash(base64),
        ]
    });
    let columns = [
        "id",
        "reservation_id",
        "reserved_count",
        "state",
        "priority",
        "posted",
        "first_delivered",
        "source",
        "reason",
        "attributes",
        "traceparent",
        "body",
        "body_base64",
    ];
    table(columns, rows)
}
