//! Unit tests of `src/queue/reservation.rs`.

use bessemer_engine::internals::queue::reservation::*;
use bessemer_engine::internals::state::core::Core;
use bessemer_engine::internals::tables::message::{MessageRow, MessageState};
use bessemer_model::{GroupId, Position};
use bessemer_model::{MessageId, Millis, ProjectId, ReservationId};

#[test]
fn an_id_holds_for_its_lineage_and_nothing_else() {
    let core = Core { secret: [7; 32], ..Core::default() };
    let project = ProjectId::new("p");
    let row = MessageRow {
        id: MessageId::new(GroupId(0), 5),
        body_bytes: 0,
        state: MessageState::Reserved { until: Some(Millis(9)), generation: 3, touch: 2 },
        reserved_count: 3,
        expires_at: Millis(1000),
        run: Position(5),
        ordering_key: None,
        moved_from: None,
        details: Default::default(),
    };
    let minted = |generation, touch| mint(&core, &project, row.id, generation, touch);
    let held = |id| holds(&core, &project, &row, id);
    assert!(held(minted(3, 0)) && held(minted(3, 1)) && held(minted(3, 2)));
    assert!(!held(minted(3, 3)), "a touch that never was");
    assert!(!held(minted(2, 0)), "an older generation");
    assert!(!held(ReservationId(minted(3, 0).0 ^ 1)), "a forged MAC");
    assert!(!holds(&core, &ProjectId::new("q"), &row, minted(3, 0)), "another project");
    let other = mint(&core, &project, MessageId::new(GroupId(0), 6), 3, 0);
    assert!(!held(other), "another message");
    let free = MessageRow { state: MessageState::Ready, ..row.clone() };
    assert!(!holds(&core, &project, &free, minted(3, 0)), "a free message");
}
