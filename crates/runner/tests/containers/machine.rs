//! An engine that can be had to fail, and runners whose containers it makes.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bessemer_model::work::{End, Job, Program};
use bessemer_model::{CodeName, Millis, TaskId};
use bessemer_runner::backend::{Backend, Finish, Place};
use bessemer_runner::process::{Api, ContainerSettings, Limits, Processes, Settings, Stacks};
use bessemer_seam::mutants;
use bessemer_shim::boot_ms;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::spawn_blocking;

/// Has a shell and what that needs, and `/app` as its directory.
pub const IMAGE: &str = "bessemer/busybox:1";
/// The operator has named this one.
pub const NAMED: &str = "bessemer/named:1";
pub const SECOND: Duration = Duration::from_secs(1);
/// The timeout of a call to the engine. Beside other tests, the engine can take over ten seconds.
const ANSWERS_WITHIN: Duration = Duration::from_secs(120);
/// The same for the tests that wait for it to pass.
const SHORT_TIMEOUT: Duration = Duration::from_secs(10);
const LIMITS: Limits = Limits {
    memory_bytes: 64 << 20,
    processes: 30,
    cpu_percent: 0,
    cpu_weight: 100,
    files: 2000,
    disk_bytes: 20 << 20,
    cgroup: String::new(),
};

/// A runner's directory, and the way to its engine.
pub struct Machine {
    dir: TempDir,
    engine: PathBuf,
    way: Arc<Mutex<Way>>,
    answers_within: Duration,
    /// Containers that its runners have told the operator of.
    pub stuck: Arc<AtomicU64>,
    /// Of runners that begin from now on.
    pub limits: Limits,
    pub api: Arc<Api>,
}

/// Of an engine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// It does what it is asked for once more, and its answer is lost.
    Mute,
    /// The same, and it answers that it has failed.
    Denies,
    /// It does nothing and says nothing, until it is well again.
    Hangs,
    /// It does nothing and answers that it has failed, until it is well again.
    Refuses,
}

/// Between runners and their engine.
#[derive(Default)]
struct Way {
    /// The first line of each request.
    calls: Vec<String>,
    /// What the engine does wrong, with requests that have these words in that line.
    fault: Option<(&'static str, Fault)>,
}

const FAILED: &[u8] =
    b"HTTP/1.1 500 Internal Server Error\r\nContent-Type: application/json\r\nContent-Length: 17\r\n\r\n{\"message\":\"oh\"}";

fn has_all(line: &str, words: &str) -> bool {
    words.split_whitespace().all(|word| line.contains(word))
}

/// Passes on one request and its answer, unless something is wrong with that.
async fn pass(mut from: UnixStream, engine: String, way: Arc<Mutex<Way>>) {
    let mut head = vec![0; 1 << 16];
    let length = from.read(&mut head).await.unwrap_or(0);
    let path = String::from_utf8_lossy(&head[..length]).lines().next().unwrap_or("").to_owned();
    let fault = {
        let mut way = way.lock().unwrap();
        let fault = way.fault.filter(|(part, _)| has_all(&path, part)).map(|(_, fault)| fault);
        way.fault.take_if(|_| matches!(fault, Some(Fault::Mute | Fault::Denies)));
        way.calls.push(path);
        fault
    };
    if fault == Some(Fault::Refuses) {
        return from.write_all(FAILED).await.unwrap();
    }
    if fault == Some(Fault::Hangs) {
        // Until nobody waits any more.
        while from.read(&mut head).await.is_ok_and(|length| length > 0) {}
        return;
    }
    let mut to = UnixStream::connect(engine).await.unwrap();
    to.write_all(&head[..length]).await.unwrap();
    if fault.is_none() {
        let _ = copy_bidirectional(&mut from, &mut to).await;
        return;
    }
    // It has done what it was asked for when it answers.
    let _ = to.read(&mut head).await;
    if fault == Some(Fault::Denies) {
        from.write_all(FAILED).await.unwrap();
    }
}

impl Machine {
    /// Panics without an engine for tests.
    pub fn new() -> Machine {
        let engine = std::env::var("BESSEMER_TEST_ENGINE").expect("tests/containers.py sets it");
        // A planted bug, which a test must find.
        if let Ok(name) = std::env::var("BESSEMER_TEST_MUTANT") {
            mutants::choose(Some(name.parse().unwrap()));
        }
        let (dir, way) = (tempfile::tempdir().unwrap(), Arc::<Mutex<Way>>::default());
        let listener = UnixListener::bind(dir.path().join("engine")).unwrap();
        let passed = way.clone();
        // Each call has a connection of its own.
        tokio::spawn(async move {
            while let Ok((from, _)) = listener.accept().await {
                tokio::spawn(pass(from, engine.clone(), passed.clone()));
            }
        });
        let engine = dir.path().join("engine");
        let (stuck, api) = (Arc::default(), Arc::default());
        Machine { engine, dir, way, answers_within: ANSWERS_WITHIN, stuck, limits: LIMITS, api }
    }

    /// A machine for tests in which the engine hangs, so that its runners give up soon.
    pub fn with_short_timeout() -> Machine {
        Machine { answers_within: SHORT_TIMEOUT, ..Machine::new() }
    }

    pub fn goes_wrong(&self, part: &'static str, fault: Fault) {
        self.way.lock().unwrap().fault = Some((part, fault));
    }

    pub fn is_well(&self) {
        self.way.lock().unwrap().fault = None;
    }

    /// Requests so far that have all these words in their first line.
    pub fn calls(&self, words: &str) -> usize {
        self.way.lock().unwrap().calls.iter().filter(|line| has_all(line, words)).count()
    }

    /// Waits until its runners have made so many containers for tasks: each makes two ahead of need, also when it is dropped.
    pub async fn has_made(&self, containers: usize) {
        // The last that is asked about one is which process it has.
        until("they are made", || self.calls("GET -task-") >= containers).await;
    }

    /// Has a client of the engine run, in a shell that knows it as `$DOCKER_HOST`. Gives what it writes; fails where it
    /// fails.
    pub async fn by_hand(&self, script: String) -> String {
        let mut shell = Command::new("sh");
        shell
            .args(["-ec", &script])
            .env("DOCKER_HOST", format!("unix://{}", self.engine.display()));
        let done = spawn_blocking(move || shell.output()).await.unwrap().unwrap();
        let said = |bytes| String::from_utf8_lossy(bytes).into_owned();
        assert!(done.status.success(), "{}", said(&done.stderr));
        said(&done.stdout)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// A runner that begins, and the places that it finds.
    pub async fn start(&self, boot: u64) -> (Processes, Vec<(TaskId, u32, Box<dyn Place>)>) {
        self.start_in("a", boot).await
    }

    pub async fn start_in(
        &self,
        dir: &str,
        boot: u64,
    ) -> (Processes, Vec<(TaskId, u32, Box<dyn Place>)>) {
        let program = std::env::var("BESSEMER_TEST_SHIM").expect("it comes with the engine");
        let engine = self.engine.to_str().unwrap();
        let archives = self.path("images");
        let mut containers =
            ContainerSettings::parse(engine, [&*format!("named={NAMED}")], &archives).unwrap();
        // It removes each image that it has brought and nobody uses.
        containers.disk_percent_max = 0;
        containers.answers_within = self.answers_within;
        containers.stuck = self.stuck.clone();
        let settings = Settings {
            egress: None,
            limits: self.limits.clone(),
            stacks: Stacks::default(),
            containers: Some(containers),
            isolation: None,
            api: self.api.clone(),
            warm: Default::default(),
            packages: Default::default(),
        };
        let processes = Processes::open(&self.path(dir), program.into(), settings).await.unwrap();
        let found = processes.find(boot).await;
        (processes, found.places)
    }
}

pub fn job(task: u64, command: &str) -> Job {
    let (image, command) = (IMAGE.into(), command.into());
    let settings = Program { image, command, ..Program::default() };
    let job = Job::new(TaskId(task), CodeName::new("job"), settings, Millis::from_secs(60));
    Job { payload: b"payload".to_vec(), ..job }
}

pub fn now() -> Duration {
    Duration::from_millis(boot_ms())
}

pub async fn begin(processes: &Processes, job: Job, lease: Duration) -> Box<dyn Place> {
    let mut place = processes.prepare(1, job, None).await.unwrap();
    place.start(now() + lease).await;
    place
}

/// Waits for the first that a worker writes. `begin` only orders it: a runner that comes before the guard has obeyed
/// has it never begin.
pub async fn has_written(place: &mut dyn Place) {
    let deadline = Instant::now() + 30 * SECOND;
    while place.log_from(0, 99).await.bytes.is_empty() {
        assert!(Instant::now() < deadline, "the worker writes nothing");
        tokio::time::sleep(SECOND / 50).await;
    }
}

/// How it ended, and what it wrote.
pub async fn run(processes: &Processes, job: Job) -> (End, String, String) {
    let command = job.program.command.clone();
    let mut place = begin(processes, job, 60 * SECOND).await;
    let finish = place.ended().await;
    let log = String::from_utf8(place.log().await.tail).unwrap();
    let Some(Finish { end, why, .. }) = finish else { panic!("`{command}` was given up: {log}") };
    place.remove().await;
    (end, why, log)
}

pub async fn until(what: &str, holds: impl Fn() -> bool) {
    let deadline = Instant::now() + 30 * SECOND;
    while !holds() {
        assert!(Instant::now() < deadline, "{what}");
        tokio::time::sleep(SECOND / 50).await;
    }
}

pub fn count(dir: &Path) -> usize {
    std::fs::read_dir(dir).unwrap().count()
}
