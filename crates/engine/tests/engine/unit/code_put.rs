//! Unit tests of `src/code/put.rs`.

use std::collections::BTreeMap;

use bessemer_engine::internals::code::put::*;
use bessemer_engine::internals::state::State;
use bessemer_engine::internals::state::core::Core;
use bessemer_engine::internals::state::overlay::Overlay;
use bessemer_engine::internals::tables::code::RevisionRow;
use bessemer_model::work::{CodeSettings, Upload};
use bessemer_model::{CodeName, Quota};
use bessemer_model::{GroupId, Millis};
use bessemer_seam::kv_memory::MemoryKv;

#[test]
fn large_packages_leave_room_for_the_next() {
    let rows = Overlay::new(Box::new(MemoryKv::new()));
    let mut state = State::new(GroupId(0), rows, Core::default(), BTreeMap::new());
    let mut put = |package_bytes| {
        let usage = state.work_usage(1).unwrap();
        state.save_work_usage(
            1,
            bessemer_engine::internals::tables::usage::WorkUsage { package_bytes, ..usage },
        );
        let name = CodeName::new("hello");
        let known = state.named_code(1, &name).unwrap();
        let code = change(
            &mut state,
            1,
            &Quota::default(),
            known,
            name,
            RevisionRow {
                created_at: Millis::ZERO,
                settings: CodeSettings::default(),
                project: None,
            },
            &Upload::default(),
        )
        .unwrap();
        code.row.revision + 1 - code.row.oldest
    };
    let kept: Vec<u32> = (0..22).map(|_| put(512 << 20)).collect();
    assert_eq!((kept[0], kept[18], kept[21]), (1, 19, 20));
    let kept: Vec<u32> = (0..20).map(|_| put((512 << 20) + 1)).collect();
    assert_eq!((kept[0], kept[1], kept[19]), (19, 18, 1));
}
