//! Push queues: from a posted message to its deliveries, their attempts and their end.
//!
//! A post is the same as on a pull queue. `dispatch` then fans the message out into one delivery per
//! subscriber (one in all, for unicast), each with its own state and its own line per ordering key.
//! Not here: HTTP. Nodes lease deliveries and report what happened; all decisions are made here.

pub(crate) mod ack;
pub(crate) mod attempt;
pub(crate) mod channels;
pub(crate) mod delivery;
pub(crate) mod dispatch;
pub(crate) mod finish;
pub(crate) mod retention;
pub(crate) mod settings;
pub(crate) mod status;
pub(crate) mod sweep;
pub(crate) mod unique_id;

use std::sync::Arc;

use bessemer_model::push::PushSettings;

use crate::state::OpenQueue;

fn settings_of(queue: &OpenQueue) -> Arc<PushSettings> {
    queue.row.settings.push.clone().expect("only a push queue has deliveries")
}
