//! The limits that are too large to reach with commands. The tests raise the counters instead.

use std::collections::BTreeMap;

use bessemer_engine::internals::apply::apply_request;
use bessemer_engine::internals::state::State;
use bessemer_engine::internals::state::core::Core;
use bessemer_engine::internals::state::overlay::Overlay;
use bessemer_engine::internals::tables::journal::{self, Waiter};
use bessemer_engine::internals::tables::task_group::GroupRow;
use bessemer_engine::internals::tables::task_group::{GroupUsage, usage_key};
use bessemer_engine::internals::task::life::finish;
use bessemer_engine::internals::task_group::lookup::named;
use bessemer_engine::internals::task_group::lookup::{member, usage_in};
use bessemer_engine::internals::task_group::open::OpenGroup;
use bessemer_engine::internals::task_group::retention;
use bessemer_engine::internals::task_group::*;
use bessemer_model::limits::{
    TASK_GROUP_BYTES_MAX, TASK_GROUP_MEMBERS_MAX, TASK_GROUPS_BYTES_MAX, TASK_GROUPS_MAX,
    TASK_GROUPS_MEMBERS_MAX, TASKS_MAX,
};
use bessemer_model::push::Destination;
use bessemer_model::rejection::{Counted, Quotum};
use bessemer_model::work::step::{JOURNALS_BYTES_MAX, StepAction, StepCommand};
use bessemer_model::work::task_group::{GroupState, TaskGroupCommand};
use bessemer_model::work::task_group::{NewGroup, NewMember};
use bessemer_model::work::{CodeSettings, End, NewTask, Ran, TaskResult, Took};
use bessemer_model::{CodeName, Command, GroupId, PoolName, Quota, Request, WorkCommand};
use bessemer_model::{Millis, ProjectId, Rejection};
use bessemer_seam::kv::Table;
use bessemer_seam::kv_memory::MemoryKv;

struct Fixture(State);

impl Fixture {
    fn new() -> Fixture {
        let rows = Overlay::new(Box::new(MemoryKv::new()));
        let mut it = Fixture(State::new(GroupId(0), rows, Core::default(), BTreeMap::new()));
        it.apply(Command::InitGroup { cluster_version: 3, secret: [7; 32] }).unwrap();
        it.apply(Command::CreateProject { name: "p".into(), quota: Quota::default() }).unwrap();
        let (name, settings) = (CodeName::new("job"), Box::<CodeSettings>::default());
        it.apply(Command::Work(WorkCommand::PutCode { name, settings, upload: Box::default() }))
            .unwrap();
        it
    }

    fn apply(&mut self, command: Command) -> Result<(), Rejection> {
        let request = Request { project: ProjectId::new("p"), retry: None, origin: None, command };
        apply_request(&mut self.0, request).unwrap().map(drop)
    }

    fn project(&self) -> u64 {
        self.0.find_project(&ProjectId::new("p")).unwrap().unwrap().row.number
    }

    /// Creates the group with `count` members, or adds those that it lacks.
    fn create(&mut self, name: &str, count: usize, seal: bool) -> Result<(), Rejection> {
        let (code, pool) = (CodeName::new("job"), PoolName::new("default"));
        let then = Some(Destination::code(code.clone(), pool.clone()));
        let second = Millis::from_secs(1);
        let group = NewGroup {
            callback_options: Default::default(),
            name: name.into(),
            then,
            payload: "x".into(),
            callback_on_success: false,
            seal_within: second,
            trace: None,
        };
        let task = NewTask {
            code,
            payload: Vec::new(),
            priority: None,
            timeout: second,
            delay: Millis::ZERO,
            pool,
            label: "".into(),
            trace: None,
            options: Default::default(),
        };
        let members = vec![NewMember { name: "".into(), task }; count];
        let command = TaskGroupCommand::Create { group, members, seal };
        self.apply(Command::Work(WorkCommand::TaskGroup(command.into())))
    }

    fn find(&self, name: &str) -> Option<GroupRow> {
        named(&self.0.rows, self.project(), name).unwrap()
    }

    fn edit(&mut self, name: &str, edit: impl FnOnce(&mut GroupRow)) {
        let mut group = OpenGroup::of(self.find(name).unwrap());
        edit(&mut group.row);
        group.save(&mut self.0).unwrap();
    }

    fn edit_usage(&mut self, edit: impl FnOnce(&mut GroupUsage)) {
        let project = self.project();
        let mut usage = usage_in(&self.0.rows, project).unwrap();
        edit(&mut usage);
        self.0.rows.put(Table::Row, usage_key(project), usage.encode());
    }

    /// Completes a member with a result of one byte. Returns whether that was dropped.
    fn complete(&mut self, name: &str, index: u32) -> bool {
        let (group, state) = (self.find(name).unwrap().id, &mut self.0);
        let id = member(&state.rows, group, index).unwrap().task;
        let row = state.find_task(id).unwrap().unwrap();
        let mut code = state.code_of(&row).unwrap();
        let result = Some(Box::new(TaskResult { body: vec![1], ..TaskResult::default() }));
        let took = Took::default();
        let ran =
            Ran { end: End::Complete, message: "".into(), took, result, retry: None, cause: None };
        finish(state, &mut code, id, row, ran).unwrap();
        state.save_code(&code).unwrap();
        member(&state.rows, group, index).unwrap().is_result_dropped
    }
}

#[test]
fn an_oversized_group_rejects_the_whole_request_and_stays_open() {
    let mut it = Fixture::new();
    it.create("g", 0, false).unwrap();
    it.edit("g", |row| row.counts.complete = TASK_GROUP_MEMBERS_MAX as u32 - 1);
    let before = it.find("g");
    let rejection = it.create("g", 2, true).unwrap_err();
    assert!(matches!(rejection, Rejection::CountOutOfRange { what: Counted::GroupMembers, .. }));
    assert_eq!(it.find("g"), before);
    it.create("g", 1, true).unwrap();
}

#[test]
fn a_full_project_rejects_new_groups_and_accepts_repeats() {
    for quota in [Quotum::TaskGroups, Quotum::TaskGroupMembers, Quotum::TaskGroupBytes] {
        let mut it = Fixture::new();
        it.create("g", 1, false).unwrap();
        it.edit_usage(|usage| match quota {
            Quotum::TaskGroups => usage.active.groups = TASK_GROUPS_MAX,
            Quotum::TaskGroupMembers => usage.active.members = TASK_GROUPS_MEMBERS_MAX,
            _ => usage.active.bytes = TASK_GROUPS_BYTES_MAX,
        });
        let rejection = it.create("h", 1, false).unwrap_err();
        assert!(matches!(rejection, Rejection::OverQuota { what, .. } if what == quota));
        assert_eq!(it.find("h"), None);
        it.create("g", 1, true).unwrap();
    }
}

#[test]
fn results_beyond_a_limit_are_dropped_and_counted() {
    let mut it = Fixture::new();
    it.create("g", 2, false).unwrap();
    it.create("h", 2, false).unwrap();
    it.edit("g", |row| row.bytes = TASK_GROUP_BYTES_MAX - 1);
    it.edit_usage(|usage| usage.active.bytes = TASK_GROUPS_BYTES_MAX - 2);
    for name in ["g", "h"] {
        assert_eq!([it.complete(name, 0), it.complete(name, 1)], [false, true]);
        let row = it.find(name).unwrap();
        assert_eq!((row.counts.complete, row.results_dropped), (2, 1));
    }
}

#[test]
fn a_callback_beyond_the_task_quota_fails_the_group() {
    let mut it = Fixture::new();
    let project = it.project();
    let mut usage = it.0.work_usage(project).unwrap();
    usage.tasks = TASKS_MAX;
    it.0.save_work_usage(project, usage);
    it.create("g", 0, true).unwrap();
    let row = it.find("g").unwrap();
    assert_eq!((row.state, row.callback), (GroupState::Failed, None));
    assert!(row.message.ends_with("over its quota"), "{}", row.message);
}

#[test]
fn eviction_takes_the_oldest_idle_groups_until_the_rest_fits() {
    let mut it = Fixture::new();
    it.create("with a pending callback", 0, true).unwrap();
    let mut ids = Vec::new();
    for (name, bytes) in [("a", 1), ("b", 1), ("c", 1), ("d", TASK_GROUPS_BYTES_MAX - 1)] {
        it.create(name, 0, false).unwrap();
        ids.push(it.find(name).unwrap().id);
        it.edit(name, |row| (row.state, row.bytes) = (GroupState::Cancelled, bytes));
    }
    let kept = |it: &Fixture| ["a", "b", "c", "d"].map(|name| it.find(name).is_some());
    assert_eq!(kept(&it), [false, true, true, true]);
    for id in &ids[..2] {
        come_due(&mut it.0, *id, 1).unwrap();
        assert_eq!(kept(&it), [false, false, true, true]);
    }
    assert!(it.find("with a pending callback").is_some());
}

#[test]
fn an_unfinished_run_keeps_its_group_and_counts_towards_the_limit_of_steps() {
    let mut it = Fixture::new();
    it.0.core.cluster.version = bessemer_model::ClusterVersion::V4;
    it.create("parents", 1, false).unwrap();
    let run = member(&it.0.rows, it.find("parents").unwrap().id, 0).unwrap().task;
    let signal = |name: &str| {
        let action = StepAction::Signal { value: "1".into() };
        Command::Work(WorkCommand::Step(
            StepCommand { task: run, name: name.into(), action }.into(),
        ))
    };
    it.apply(signal("first")).unwrap();
    let project = it.project();
    let mut usage = it.0.work_usage(project).unwrap();
    usage.step_bytes = JOURNALS_BYTES_MAX;
    it.0.save_work_usage(project, usage);
    it.apply(signal("first")).unwrap();
    let rejection = it.apply(signal("second")).unwrap_err();
    assert!(matches!(rejection, Rejection::OverQuota { what: Quotum::StepBytes, .. }));

    let number = journal::stored(&it.0.rows, run).unwrap().number;
    it.create("awaited", 0, false).unwrap();
    it.edit("awaited", |row| {
        row.waiter = Some(Waiter { run, number, index: 0 });
        (row.state, row.bytes) = (GroupState::Cancelled, TASK_GROUPS_BYTES_MAX + 1);
    });
    assert!(it.find("awaited").is_some());
    it.complete("parents", 0);
    retention::evict(&mut it.0, project).unwrap();
    assert_eq!(it.find("awaited"), None);
}
