//! Unit tests of `src/apply/retry.rs`.

use std::collections::BTreeMap;

use bessemer_engine::internals::apply::retry::*;
use bessemer_engine::internals::fault::Refusal;
use bessemer_engine::internals::state::OpenProject;
use bessemer_engine::internals::state::State;
use bessemer_engine::internals::state::core::Core;
use bessemer_engine::internals::state::overlay::Overlay;
use bessemer_engine::internals::tables::project::ProjectRow;
use bessemer_engine::internals::tables::retry::{self};
use bessemer_model::limits::GENERATED_KEY_PREFIX;
use bessemer_model::limits::{PROJECT_RETRY_KEYS_MAX, SHORT_KEYS_MAX};
use bessemer_model::rejection::Quotum;
use bessemer_model::work::outbox;
use bessemer_model::{ClusterState, GroupId, Quota, Usage};
use bessemer_model::{ClusterVersion, ProjectId, Rejection, RetryKey};
use bessemer_seam::kv_memory::MemoryKv;

fn state(version: ClusterVersion, retry_keys: u64) -> State {
    let rows = Overlay::new(Box::new(MemoryKv::new()));
    let cluster = ClusterState { version, ..ClusterState::default() };
    let core = Core { retry_keys, cluster, ..Core::default() };
    State::new(GroupId(0), rows, core, BTreeMap::new())
}

fn decide(state: &State, keeper: Keeper, key: &str, adds: bool) -> Result<Key, Rejection> {
    let retry = RetryKey { key: key.into(), request_hash: [1; 16] };
    check(state, keeper, &ProjectId::new("p"), &retry, adds).map_err(|refusal| match refusal {
        Refusal::Rejected(rejection) => rejection,
        Refusal::Fault(fault) => panic!("{fault}"),
    })
}

#[test]
fn the_group_keeps_a_bounded_number() {
    let answer = |version, kept| decide(&state(version, kept), Keeper::Group, "k", false);
    let limit = PROJECT_RETRY_KEYS_MAX;
    assert_eq!(answer(ClusterVersion::V1, limit - 1), Ok(Key::New(Retention::Long)));
    let over = Rejection::OverQuota { what: Quotum::RetryKeys, limit };
    assert_eq!(answer(ClusterVersion::V1, limit), Err(over));
    assert_eq!(answer(ClusterVersion::V2, limit), Ok(Key::New(Retention::None)));
}

#[test]
fn short_lived_keys_are_bounded_and_never_block_an_ack() {
    let mut state = state(ClusterVersion::V2, 0);
    let quota = Quota { retry_keys_max: 0, ..Quota::default() };
    let usage = Usage { short_keys: SHORT_KEYS_MAX, ..Usage::default() };
    let row =
        ProjectRow { number: 1, name: "p".into(), quota, usage, counters: Default::default() };
    state.save_project(&OpenProject { id: ProjectId::new("p"), row: Box::new(row) });
    let generated = format!("{GENERATED_KEY_PREFIX}1");
    for key in ["k", &generated] {
        assert_eq!(decide(&state, Keeper::Project, key, false), Ok(Key::New(Retention::None)));
    }
    let over = Rejection::OverQuota { what: Quotum::ShortKeys, limit: SHORT_KEYS_MAX };
    assert_eq!(decide(&state, Keeper::Project, &generated, true), Err(over));
}

#[test]
fn outbox_keys_have_their_own_quota_from_version_5() {
    let answer = |version, outbox_keys| {
        let mut state = state(version, 0);
        let quota = Quota { retry_keys_max: 0, ..Quota::default() };
        let (usage, counters) = (Usage { outbox_keys, ..Usage::default() }, Default::default());
        let row = Box::new(ProjectRow { number: 1, name: "p".into(), quota, usage, counters });
        state.save_project(&OpenProject { id: ProjectId::new("p"), row });
        decide(&state, Keeper::Project, &format!("{}1", outbox::KEY_PREFIX), true)
    };
    let over = |what, limit| Err(Rejection::OverQuota { what, limit });
    let limit = outbox::KEYS_MAX;
    assert_eq!(answer(ClusterVersion::V4, 0), over(Quotum::RetryKeys, 0));
    assert_eq!(answer(ClusterVersion::V5, limit - 1), Ok(Key::New(Retention::Outbox)));
    assert_eq!(answer(ClusterVersion::V5, limit), over(Quotum::OutboxKeys, limit));
}

#[test]
fn keys_of_two_projects_never_meet_in_the_group() {
    let key = |project: &str, key: &str| retry::group_key(&ProjectId::new(project), key);
    assert_ne!(key("a", "bc"), key("ab", "c"));
    assert_ne!(key("1", "1k"), key("11", "k"));
    assert_ne!(key("", "01k"), key("1", "k"));
}
