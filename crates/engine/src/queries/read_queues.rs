//! Reads of queues with a worker: the environment variables that describe a task's message.
//!
//! Not here: who gets a slot. As in `read.rs`: a read never writes.

use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
pub use crate::queue::lookup::{ReadyQueue, ready_queues};
use crate::queue::reservation;
use crate::state::core::{self, Core};
use crate::state::find_message;
use crate::tables::message::MessageState;
use crate::tables::queue::{self, StoreOwner};
use crate::tables::read;
use crate::tables::source::Source;

/// Names and values.
type Variables = Vec<(Box<str>, Box<str>)>;

/// What a worker finds of its message: whatever a consumer knows, for as long as the task has it.
pub(crate) fn environment(view: &dyn KvRead, source: &Source) -> Result<Variables, Fault> {
    let Source { store, message, generation } = *source;
    let mut env = vec![("MESSAGE_ID".into(), message.to_string().into())];
    let owner = read(view, Table::Row, &queue::store_key(store), StoreOwner::decode)?;
    let held = find_message(view, store, message)?.map(|(_, row)| row).filter(|row| {
        matches!(row.state, MessageState::Reserved { generation: now, .. } if now == generation)
    });
    if let (Some(owner), Some(row)) = (owner, held) {
        let core = read(view, Table::Meta, core::KEY.as_bytes(), Core::decode)?.unwrap_or_default();
        let reservation = reservation::mint(&core, &owner.project, message, generation, 0);
        env.push(("QUEUE_NAME".into(), owner.queue.as_str().into()));
        env.push(("RESERVATION_ID".into(), reservation.to_string().into()));
        env.push(("RESERVED_COUNT".into(), row.reserved_count.to_string().into()));
    }
    Ok(env)
}
