//! What the placer reads does not depend on the number of functions whose tasks wait.

use std::sync::Arc;

use bessemer_engine::read_workers::function_id;
use bessemer_model::work::worker::WorkerOffer;
use bessemer_model::work::{Capabilities, CodeSettings, NewTask, Program, TaskOptions};
use bessemer_model::{
    ClusterVersion, CodeName, Command, Millis, PoolName, Quota, RunnerId, WorkCommand,
};

use super::node::{Mode, Node, Work};

fn name(number: usize) -> CodeName {
    CodeName::new(format!("f{number}"))
}

fn submit(node: &Node, function: usize, key: &str) {
    let task = NewTask {
        code: name(function),
        payload: Vec::new(),
        priority: None,
        timeout: Millis::from_secs(60),
        delay: Millis::ZERO,
        pool: PoolName::new("default"),
        label: "".into(),
        trace: None,
        options: TaskOptions { key: key.into(), ..TaskOptions::default() },
    };
    node.apply("p", Command::Work(WorkCommand::SubmitTasks { tasks: vec![task] })).unwrap();
}

/// Each of the `functions` has one task of the key `a`. A worker has those from `first_served` on.
fn cluster(functions: usize, first_served: usize, slots: u32) -> Arc<Node> {
    let node = Node::new(ClusterVersion::NEWEST);
    node.apply("p", Command::CreateProject { name: "p".into(), quota: Quota::default() }).unwrap();
    for number in 0..functions {
        let program = Program { on_workers: true, warm: true, ..Program::default() };
        let settings = Box::new(CodeSettings { program, ..CodeSettings::default() });
        let put = WorkCommand::PutCode { name: name(number), settings, upload: Box::default() };
        node.apply("p", Command::Work(put)).unwrap();
        submit(&node, number, "a");
    }
    let mut functions = Vec::from_iter((first_served..functions).map(|it| function_id(&name(it))));
    functions.sort_unstable();
    let worker = Some(Box::new(WorkerOffer { project: 1, functions, ..WorkerOffer::default() }));
    let capabilities = Some(Capabilities { handlers: true, worker, ..Capabilities::default() });
    let (runner, pools) = (RunnerId::of_worker(1, "w"), vec![PoolName::new("default")]);
    let join = WorkCommand::JoinRunner { runner, boot: 1, seen: 1, slots, pools, capabilities };
    node.apply("", Command::Work(join)).unwrap();
    node
}

#[test]
fn the_placer_does_not_read_what_refill_has_passed_over() {
    let [few, many] = [20, 300].map(|count| {
        let node = cluster(count, count - 1, 2);
        let (starts, wakes_placer) = node.refill();
        assert_eq!((starts.len(), wakes_placer), (1, false));
        assert!(node.place(Mode::Batch).is_empty());
        node.rows_looked_at()
    });
    assert_eq!(few, many);
}

#[test]
fn the_placer_reads_only_the_front_of_a_backlog() {
    let [few, many] = [40, 300].map(|count| {
        let node = cluster(count, 0, 2);
        assert_eq!(node.place(Mode::Batch).len(), 2);
        node.rows_looked_at()
    });
    assert_eq!(few, many);
}

#[test]
fn the_placer_searches_behind_a_front_that_cannot_start() {
    assert_eq!(cluster(300, 299, 1).place(Mode::Batch).len(), 1);
}

#[test]
fn the_placer_lets_keys_take_turns_across_functions() {
    let node = cluster(2, 0, 3);
    (0..20).for_each(|_| submit(&node, 0, "a"));
    submit(&node, 1, "b");
    let starts = Vec::from_iter(node.place(Mode::Batch).into_iter().map(|start| start.work));
    let [Work::Task(first), Work::Task(second), Work::Task(third)] = starts[..] else { panic!() };
    assert!(first < third && third.0 + 20 < second.0, "the newest task must be the second");
}
