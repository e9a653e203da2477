//! Caches and commits change nothing: the same entries give the same rows and the same answers,
//! whatever was forgotten between them and however they were grouped into commits.

use bessemer_engine::{Engine, PartResult, Told, encode_batch, encode_part};
use bessemer_model::{
    BootCount, Command, GroupId, Handle, LaneSeq, LogIndex, MessageOptions, Millis, NewMessage,
    NodeId, Outcome, Priority, ProjectId, QueueName, Quota, Request, ReservedMessage,
};
use bessemer_seam::kv::Table;
use bessemer_seam::kv_memory::MemoryKv;

use crate::mixed_operations::MixedOperations;
use crate::model::{advance, upgrade};
use crate::operations::{Chance, PROJECTS, quota};
use crate::world::{BOOT, ME, SECRET, World};

/// One node applying entries.
struct Node {
    engine: Engine<MemoryKv>,
    kv: MemoryKv,
}

impl Node {
    /// A node that has applied the first entry.
    fn new(me: NodeId) -> Node {
        let kv = MemoryKv::new();
        let mut engine = Engine::open(kv.clone(), GroupId(0), me, BOOT).unwrap();
        let command = Command::InitGroup { cluster_version: 1, secret: SECRET };
        let request = Request { project: ProjectId::new(""), retry: None, origin: None, command };
        let first = encode_batch(Millis(0), &[encode_part(None, &[request])]);
        engine.apply(LogIndex(1), &first).unwrap();
        Node { engine, kv }
    }

    /// Applies one of the entries after the first; `number` is 1 for the next.
    fn apply(&mut self, number: u64, entry: &[u8]) -> Told {
        self.engine.apply(LogIndex(1 + number), entry).unwrap()
    }
}

/// Entries of one to `requests_max` random requests each. They learn from a node of their own.
/// The first quarter is at cluster version 1.
fn entries(seed: u64, count: u64, requests_max: u64) -> Vec<Vec<u8>> {
    let mut operations = MixedOperations::new(seed, 0);
    let mut node = Node::new(ME);
    let mut entries = Vec::new();
    for index in 1..=count {
        let mut requests = Vec::new();
        if index == 1 {
            for id in PROJECTS {
                let command = Command::CreateProject { name: "first".into(), quota: quota() };
                requests.push(Request {
                    project: ProjectId::new(id),
                    retry: None,
                    origin: None,
                    command,
                });
            }
        } else if index == count / 4 {
            requests.push(upgrade());
            operations.percent = 70;
        } else {
            // What one hears, one may name from the next entry on.
            for _ in 0..=operations.basic.chance.below(requests_max) {
                requests.push(operations.next().1);
            }
        }
        let lane = LaneSeq { node: ME, boot: BootCount(1), seq: index };
        let batch = encode_batch(operations.basic.now, &[encode_part(Some(lane), &requests)]);
        let told = node.apply(index, &batch);
        let PartResult::Fresh(results) = &told.parts[0].result else { panic!("{told:?}") };
        for (request, result) in requests.iter().zip(results) {
            result.iter().for_each(|outcome| operations.hear(request, outcome));
        }
        entries.push(batch);
    }
    entries
}

/// Entries over two queues that are deeper than any window, with thousands held at once.
fn deep_entries(seed: u64, count: u64, priorities: &[u32]) -> Vec<Vec<u8>> {
    let mut chance = Chance(seed);
    let mut node = Node::new(ME);
    let mut held: Vec<(QueueName, ReservedMessage)> = Vec::new();
    let (mut entries, mut now) = (Vec::new(), Millis(0));
    for index in 1..=count {
        now.0 += chance.below(40);
        let queue = QueueName::new(chance.pick(&["deep", "deeper"]));
        let command = match (index, chance.below(10)) {
            (1, _) => {
                let quota = Quota::default();
                Command::CreateProject { name: "deep".into(), quota }
            }
            (2..=21, _) | (_, 0) => {
                let priority = Priority(chance.pick(priorities));
                let message = NewMessage {
                    body: vec![b'x'],
                    delay: Millis(chance.pick(&[0, 0, 0, 900])),
                    expiration: None,
                    ordering_key: None,
                    extras: Default::default(),
                    options: MessageOptions { priority, ..MessageOptions::default() },
                };
                Command::PostMessages { queue, messages: vec![message; 500] }
            }
            (_, 1..=5) => Command::ReserveMessages {
                queue,
                count: 100,
                timeout: Some(Millis(1000 + chance.below(8000))),
                delete: chance.one_in(9),
            },
            (_, choice) if !held.is_empty() => {
                let place = chance.below(held.len() as u64) as usize;
                let (queue, message) = held.swap_remove(place);
                let (id, reservation) = (message.id, message.reservation);
                if choice < 8 {
                    let delay = Millis(chance.pick(&[0, 700]));
                    Command::ReleaseMessage { queue, message: id, reservation, delay }
                } else {
                    let handle = Handle { message: id, reservation: Some(reservation) };
                    Command::AckMessage { queue, handle }
                }
            }
            _ => Command::Tick,
        };
        let queue = match &command {
            Command::ReserveMessages { queue, .. } => Some(queue.clone()),
            _ => None,
        };
        let request = Request { project: ProjectId::new("p"), retry: None, origin: None, command };
        let lane = LaneSeq { node: ME, boot: BootCount(1), seq: index };
        let mut requests = vec![request];
        requests.extend((index == 1 && priorities.len() > 1).then(upgrade));
        let batch = encode_batch(now, &[encode_part(Some(lane), &requests)]);
        let told = node.apply(index, &batch);
        let PartResult::Fresh(results) = &told.parts[0].result else { panic!("{told:?}") };
        if let Ok(Outcome::Reserved { messages }) = &results[0]
            && let Some(queue) = queue
        {
            held.extend(messages.iter().map(|message| (queue.clone(), message.clone())));
        }
        entries.push(batch);
    }
    entries
}

fn count() -> u64 {
    crate::rounds(2_000, 50_000)
}

/// Applies the entries, with `between` called before each.
fn replay(
    entries: &[Vec<u8>],
    me: NodeId,
    mut between: impl FnMut(&mut Node, u64),
) -> (Node, Vec<Told>) {
    let mut node = Node::new(me);
    let mut told = Vec::new();
    for (entry, index) in entries.iter().zip(1..) {
        between(&mut node, index);
        told.push(node.apply(index, entry));
    }
    node.engine.commit(&[]).unwrap();
    (node, told)
}

fn same(one: &(Node, Vec<Told>), other: &(Node, Vec<Told>)) {
    for (place, (one, other)) in one.1.iter().zip(&other.1).enumerate() {
        assert_eq!(one, other, "entry {}", place + 1);
    }
    assert_eq!(one.0.engine.applied(), other.0.engine.applied());
    let (one, other) = (one.0.kv.dump(), other.0.kv.dump());
    assert_eq!(one.len(), other.len());
    for (one, other) in one.iter().zip(&other) {
        assert_eq!(one, other);
    }
}

/// Entries hold one request each: what one command leaves in a cache, the next must not need.
#[test]
fn forgetting_everything_before_each_command_changes_nothing() {
    let entries = entries(7, count(), 1);
    let warm = replay(&entries, ME, |node, _| node.engine.commit(&[]).unwrap());
    let cold = replay(&entries, ME, |node, _| {
        node.engine.clear_caches();
        node.engine.commit(&[]).unwrap();
    });
    same(&warm, &cold);
    let lazy = replay(&entries, ME, |node, index| {
        if index % 3 == 0 {
            node.engine.clear_caches();
        }
    });
    same(&warm, &lazy);
}

#[test]
fn grouping_entries_into_commits_changes_nothing() {
    let entries = entries(8, count(), 5);
    let each = replay(&entries, ME, |node, _| node.engine.commit(&[]).unwrap());
    let every_50 = replay(&entries, ME, |node, index| {
        if index % 50 == 0 {
            node.engine.commit(&[]).unwrap();
        }
    });
    same(&each, &every_50);
}

/// What the requests of an entry change is written at its end: none of them may notice.
#[test]
fn requests_in_one_entry_leave_what_they_leave_one_by_one() {
    let (mut alone, mut together) = (World::empty(), World::empty());
    alone.say("init");
    together.say("init");
    let mut operations = MixedOperations::new(12, 60);
    let mut chance = Chance(12);
    for project in PROJECTS {
        let command = Command::CreateProject { name: "first".into(), quota: quota() };
        let request =
            Request { project: ProjectId::new(project), retry: None, origin: None, command };
        assert_eq!(alone.request(request.clone()), together.request(request));
    }
    for _ in 0..crate::rounds(500, 20_000) {
        let (now, first) = operations.next();
        let (mut requests, mut answers) = (vec![first], Vec::new());
        let others = (0..chance.below(20)).map(|_| operations.next().1);
        requests.extend(others);
        advance(&mut alone, now);
        for request in &requests {
            let (answer, _) = alone.request(request.clone());
            if let Ok(outcome) = &answer {
                operations.hear(request, outcome);
            }
            answers.push(answer);
        }
        advance(&mut together, now);
        let seq = together.engine.lane(ME).map_or(0, |(_, last)| last) + 1;
        let lane = LaneSeq { node: ME, boot: BOOT, seq };
        let told = together.entry(Some(lane), &requests);
        assert_eq!(told.parts[0].result, PartResult::Fresh(answers));
        assert_eq!(rows_of_queues(&alone), rows_of_queues(&together));
    }
}

/// All rows but those that count entries and parts.
fn rows_of_queues(world: &World) -> Vec<(Table, Vec<u8>, Vec<u8>)> {
    let mut rows = world.engine.kv().dump();
    rows.retain(|(table, key, _)| *table != Table::Meta && !key.starts_with(b"L"));
    rows
}

#[test]
fn a_restart_at_any_commit_changes_nothing() {
    let entries = entries(9, count(), 5);
    let through = replay(&entries, ME, |node, _| node.engine.commit(&[]).unwrap());
    let restarted = replay(&entries, ME, |node, index| {
        node.engine.commit(&[]).unwrap();
        if index % 17 == 0 {
            node.engine = Engine::open(node.kv.clone(), GroupId(0), ME, BOOT).unwrap();
        }
    });
    same(&through, &restarted);
}

#[test]
fn who_i_am_changes_no_row() {
    let entries = entries(10, count(), 5);
    let mine = replay(&entries, ME, |_, _| {});
    let theirs = replay(&entries, NodeId(9), |_, _| {});
    assert_eq!(mine.0.kv.dump(), theirs.0.kv.dump());
    assert_ne!(mine.1, theirs.1, "bodies go to the node that asked");
}

#[test]
fn windows_over_deep_queues_change_nothing() {
    same_warm_and_cold(&deep_entries(11, crate::rounds(600, 10_000), &[Priority::DEFAULT.0]));
}

#[test]
fn windows_over_deep_queues_with_priorities_change_nothing() {
    let priorities = [0, 5, Priority::DEFAULT.0, 1 << 16, 1 << 16];
    same_warm_and_cold(&deep_entries(13, crate::rounds(300, 10_000), &priorities));
}

fn same_warm_and_cold(entries: &[Vec<u8>]) {
    let warm = replay(entries, ME, |node, index| {
        if index % 3 == 0 {
            node.engine.commit(&[]).unwrap();
        }
    });
    let cold = replay(entries, ME, |node, _| {
        node.engine.clear_caches();
        node.engine.commit(&[]).unwrap();
    });
    same(&warm, &cold);
}
