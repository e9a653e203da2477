//! What posts, reserves and acknowledgements cost the engine, without a log or a disk: the part of a
//! cycle that every node of the cluster does.
//!
//! `cargo run --release -p bessemer-engine --example cycles [requests per entry] [messages per request]
//! [messages]`

use std::time::{Duration, Instant};

use bessemer_engine::{Engine, PartResult, encode_batch, encode_part};
use bessemer_model::{
    BootCount, Command, GroupId, Handle, LaneSeq, LogIndex, Millis, NewMessage, NodeId, Outcome,
    ProjectId, QueueName, Quota, Request,
};
use bessemer_seam::kv_memory::MemoryKv;

const BODY_BYTES: usize = 1024;
const QUEUES: usize = 8;

struct Bench {
    engine: Engine<MemoryKv>,
    /// The node whose requests these are: another than the engine's, as for two nodes of three.
    from: NodeId,
    seq: u64,
    spent: Duration,
}

impl Bench {
    fn entry(&mut self, commands: Vec<Command>) -> Vec<Outcome> {
        self.seq += 1;
        let lane = LaneSeq { node: self.from, boot: BootCount(1), seq: self.seq };
        let project = ProjectId::new("0123456789abcdef01234567");
        let request =
            |command| Request { project: project.clone(), retry: None, origin: None, command };
        let requests: Vec<Request> = commands.into_iter().map(request).collect();
        let batch = encode_batch(Millis(self.seq), &[encode_part(Some(lane), &requests)]);
        let began = Instant::now();
        let told = self.engine.apply(LogIndex(self.seq), &batch).expect("an entry applies");
        self.spent += began.elapsed();
        let PartResult::Fresh(results) = told.parts.into_iter().next().expect("one part").result
        else {
            panic!("parts follow each other");
        };
        results.into_iter().map(|result| result.expect("a request is done")).collect()
    }
}

fn queue(number: usize) -> QueueName {
    QueueName::new(format!("queue-{}", number % QUEUES))
}

fn main() {
    let mut arguments = std::env::args().skip(1).map(|text| text.parse().expect("a number"));
    let requests: usize = arguments.next().unwrap_or(32);
    let count: usize = arguments.next().unwrap_or(1);
    let messages: usize = arguments.next().unwrap_or(400_000);
    let engine = Engine::open(MemoryKv::new(), GroupId(0), NodeId(1), BootCount(1));
    let engine = engine.expect("an empty map opens");
    let mut bench = Bench { engine, from: NodeId(2), seq: 0, spent: Duration::ZERO };
    bench.entry(vec![Command::InitGroup { cluster_version: 1, secret: [7; 32] }]);
    bench.entry(vec![Command::CreateProject { name: "bench".into(), quota: Quota::default() }]);
    let mut spent = [Duration::ZERO; 3];
    let rounds = messages / requests / count;
    for _ in 0..rounds {
        let message = || NewMessage {
            body: vec![b'x'; BODY_BYTES],
            delay: Millis::ZERO,
            expiration: None,
            ordering_key: None,
            extras: Default::default(),
            options: Default::default(),
        };
        let post = |number| Command::PostMessages {
            queue: queue(number),
            messages: (0..count).map(|_| message()).collect(),
        };
        let reserve = |number| Command::ReserveMessages {
            queue: queue(number),
            count: count as u32,
            timeout: None,
            delete: false,
        };
        bench.spent = Duration::ZERO;
        bench.entry((0..requests).map(post).collect());
        spent[0] += std::mem::take(&mut bench.spent);
        let reserved = bench.entry((0..requests).map(reserve).collect());
        spent[1] += std::mem::take(&mut bench.spent);
        let acks = reserved.into_iter().enumerate().map(|(number, outcome)| {
            let Outcome::Reserved { messages } = outcome else { panic!("a reserve reserves") };
            let handle = |message: bessemer_model::ReservedMessage| Handle {
                message: message.id,
                reservation: Some(message.reservation),
            };
            let handles = messages.into_iter().map(handle).collect();
            Command::AckMessages { queue: queue(number), handles }
        });
        bench.entry(acks.collect());
        spent[2] += std::mem::take(&mut bench.spent);
    }
    let messages = (rounds * requests * count) as f64;
    for (name, spent) in ["post", "reserve", "acknowledge"].into_iter().zip(spent) {
        println!("{name}: {:.2} µs a message", spent.as_secs_f64() * 1e6 / messages);
    }
}
