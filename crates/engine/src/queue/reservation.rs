//! Reservation ids: minted when a message is reserved or touched, judged when they come back.
//!
//! Not here: when a reservation ends. Every touch number up to the current one of the current
//! generation is valid (lineage): old clients keep using the id from before a touch.
//! Source: design 3; ironmq-v3.md 4.7.

use bessemer_model::limits::PROJECT_ID_BYTES_MAX;
use bessemer_model::{MessageId, Millis, ProjectId, QueueSettings, ReservationId};
use bessemer_seam::mutants::{self, Mutant};

use crate::state::core::Core;
use crate::tables::message::{MessageRow, MessageState};

/// The id of `message` under `generation` and `touch`.
pub fn mint(
    core: &Core,
    project: &ProjectId,
    message: MessageId,
    generation: u64,
    touch: u16,
) -> ReservationId {
    ReservationId::new(generation, touch, mac(core, project, message, generation, touch))
}

/// Whether `id` names the reservation under which the message is held now.
pub fn holds(core: &Core, project: &ProjectId, row: &MessageRow, id: ReservationId) -> bool {
    match row.state {
        MessageState::Reserved { generation, .. }
            if id.generation() < generation && mutants::on(Mutant::EtcdLockWithoutFencing) =>
        {
            id.mac() == mac(core, project, row.id, id.generation(), id.touch())
        }
        MessageState::Reserved { generation, touch, .. } => {
            id.generation() == generation
                && id.touch() <= touch
                && id.mac() == mac(core, project, row.id, generation, id.touch())
        }
        MessageState::Ready
        | MessageState::Parked
        | MessageState::Delayed { .. }
        | MessageState::Buried { .. }
        | MessageState::Pushing { .. }
        | MessageState::Failed => false,
    }
}

/// Whether `id` was ever issued for this message.
pub(crate) fn is_genuine(
    core: &Core,
    project: &ProjectId,
    message: MessageId,
    id: ReservationId,
) -> bool {
    id.mac() == mac(core, project, message, id.generation(), id.touch())
}

/// How long a reservation lasts: as given, or the message's time to run, or the queue's timeout.
pub(crate) fn timeout_of(
    settings: &QueueSettings,
    row: &MessageRow,
    given: Option<Millis>,
) -> Millis {
    given.or(row.details.time_to_run).unwrap_or(settings.reservation_timeout())
}

fn mac(core: &Core, project: &ProjectId, message: MessageId, generation: u64, touch: u16) -> u64 {
    let project = project.as_str().as_bytes();
    let mut text = [0; 18 + PROJECT_ID_BYTES_MAX];
    text[..8].copy_from_slice(&message.0.to_be_bytes());
    text[8..16].copy_from_slice(&generation.to_be_bytes());
    text[16..18].copy_from_slice(&touch.to_be_bytes());
    // Last, for it alone has no fixed length.
    let end = 18 + project.len();
    text[18..end].copy_from_slice(project);
    let hash = blake3::keyed_hash(&core.secret, &text[..end]);
    let first = hash.as_bytes().first_chunk::<8>().expect("a hash has 32 bytes");
    u64::from_be_bytes(*first)
}
