//! Workers as real processes, whose runner goes away and comes back; and what is left over, beside what is not
//! its own.

use std::fs;
use std::io::{ErrorKind, Write};
use std::net::TcpListener;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::available_parallelism;
use std::time::{Duration, Instant};

use bessemer_model::work::{Cause, End, Job, Program};
use bessemer_model::{CodeName, Millis, TaskId};
use bessemer_runner::backend::{Backend, Finish, NoPlace, Package, Place};
use bessemer_runner::process::{Limits, Processes, Settings, Stacks};
use bessemer_shim::boot_ms;
use futures_util::future::join_all;
use tempfile::TempDir;
use tokio::sync::Barrier;

const SECOND: Duration = Duration::from_secs(1);
const NO_CGROUPS: &str = "this user may not create cgroups";

/// A test cannot skip itself at run time, so `./dev test` reads skips from a file (see
/// `tests/testkit/skips.py`). Writes to stderr directly, which the test harness does not capture.
fn report_skip(check: &str, reason: &str) {
    std::io::stderr().write_all(format!("SKIPPED {check}: {reason}\n").as_bytes()).unwrap();
    if let Some(path) = std::env::var_os("TEST_SKIPS_FILE") {
        let mut file = fs::OpenOptions::new().create(true).append(true).open(path).unwrap();
        file.write_all(format!("{check}\t{reason}\n").as_bytes()).unwrap();
    }
}

fn settings() -> Settings {
    Settings {
        limits: LIMITS,
        stacks: Stacks::default(),
        containers: None,
        isolation: None,
        api: Default::default(),
        egress: None,
        warm: Default::default(),
        packages: Default::default(),
    }
}

const LIMITS: Limits = Limits {
    memory_bytes: 1 << 30,
    processes: 100,
    cpu_percent: 0,
    cpu_weight: 100,
    files: 2000,
    disk_bytes: 1 << 30,
    cgroup: String::new(),
};

/// A directory of runners.
struct Machine(TempDir);

impl Machine {
    fn new() -> Machine {
        Machine(tempfile::tempdir().unwrap())
    }

    fn dir(&self, runner: &str) -> PathBuf {
        self.0.path().join(runner)
    }

    /// A runner that begins, and what it finds: its number, and places by task.
    async fn start(&self, boot: u64) -> (Processes, u64, Vec<(TaskId, u32, Box<dyn Place>)>) {
        let program = env!("CARGO_BIN_EXE_shim").into();
        let processes = Processes::open(&self.dir("a"), program, settings()).await.unwrap();
        let found = processes.find(boot).await;
        (processes, found.boot, found.places)
    }

    fn left(&self, runner: &str, folder: &str) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.dir(runner).join(folder)).unwrap();
        entries.map(|entry| entry.unwrap().path()).collect()
    }
}

fn now() -> Duration {
    Duration::from_millis(boot_ms())
}

fn job(task: u64, command: &str) -> Job {
    let settings = Program { command: command.into(), ..Program::default() };
    Job::new(TaskId(task), CodeName::new("job"), settings, Millis::from_secs(60))
}

async fn begin(processes: &Processes, task: u64, command: &str, lease: Duration) -> Box<dyn Place> {
    let mut place = processes.prepare(1, job(task, command), None).await.unwrap();
    place.start(now() + lease).await;
    place
}

/// Waits until a file is there, with something in it.
async fn written(path: &Path) -> String {
    let deadline = Instant::now() + 20 * SECOND;
    loop {
        match fs::read_to_string(path) {
            Ok(text) if !text.is_empty() => return text,
            _ if Instant::now() > deadline => panic!("{path:?} is not written"),
            _ => tokio::time::sleep(SECOND / 100).await,
        }
    }
}

fn complete() -> Option<Finish> {
    Some(Finish { end: End::Complete, why: String::new(), cause: None })
}

#[tokio::test]
async fn a_worker_outlives_its_runner_and_is_found() {
    let machine = Machine::new();
    let (go, said) = (machine.dir("go"), machine.dir("said"));
    let command =
        format!("echo $$ > {said:?}; until [ -e {go:?} ]; do sleep 0.01; done; echo done");
    let (processes, boot, places) = machine.start(1).await;
    assert!(boot == 1 && places.is_empty());
    let place = begin(&processes, 7, &command, 10 * SECOND).await;
    written(&said).await;
    drop((processes, place));

    let (processes, boot, mut places) = machine.start(2).await;
    assert_eq!((boot, places.len()), (1, 1), "under the number that the cluster knows");
    let (task, attempt, mut place) = places.remove(0);
    assert_eq!((task, attempt), (TaskId(7), 1));
    place.prolong(now() + 10 * SECOND).await;
    fs::write(go, "").unwrap();
    assert_eq!(place.ended().await, complete());
    assert_eq!(place.log().await.tail, b"done\n");
    place.remove().await;
    processes.end().await;
    drop(processes);
    assert!(machine.left("a", "attempts").is_empty() && machine.left("a", "removed").is_empty());
    assert_eq!(machine.start(3).await.1, 3, "nothing was left");
}

#[tokio::test]
async fn an_end_that_nobody_heard_is_told_later() {
    let machine = Machine::new();
    let (processes, ..) = machine.start(1).await;
    let place = begin(&processes, 7, "sleep 0.2; echo bad; exit 3", 10 * SECOND).await;
    drop((processes, place));
    written(&machine.dir("a/attempts").join(format!("{}-1", TaskId(7))).join("exit")).await;

    let (_processes, boot, mut places) = machine.start(2).await;
    assert_eq!((boot, places.len()), (1, 1));
    let mut place = places.remove(0).2;
    let why = "exit code 3".into();
    assert_eq!(
        place.ended().await,
        Some(Finish { end: End::Error, why, cause: Some(Cause::Crashed) })
    );
    assert_eq!(place.log().await.tail, b"bad\n");
    place.remove().await;
}

#[tokio::test]
async fn a_worker_ends_with_its_lease_and_is_not_found() {
    let machine = Machine::new();
    let beats = machine.dir("beats");
    let command = format!("while :; do echo >> {beats:?}; sleep 0.01; done");
    let (processes, ..) = machine.start(1).await;
    let mut place = begin(&processes, 7, &command, 60 * SECOND).await;
    written(&beats).await;
    // Shortened only now, because a start can take longer.
    place.prolong(now() + SECOND / 2).await;
    drop((processes, place));
    tokio::time::sleep(2 * SECOND).await;
    let before = fs::metadata(&beats).unwrap().len();

    let (processes, boot, places) = machine.start(2).await;
    assert!(boot == 2 && places.is_empty());
    processes.tidy().await;
    assert!(machine.left("a", "attempts").is_empty());
    assert_eq!(fs::metadata(&beats).unwrap().len(), before, "it runs no more");
}

#[tokio::test]
async fn buffered_data_is_discarded_only_if_the_worker_is_fenced() {
    let machine = Machine::new();
    let (processes, ..) = machine.start(1).await;
    for (task, end) in [(71, "exit(0)"), (72, "exit(1)"), (73, "lease"), (74, "removed")] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (port, sent) = (listener.local_addr().unwrap().port(), machine.dir(&task.to_string()));
        let is_fenced = !end.starts_with("exit");
        let last = if is_fenced { "time.sleep(60)" } else { end };
        // Nobody reads yet, so most of it stays in the sender's buffer.
        let command = format!(
            "python3 -c 'import pathlib, socket, time; \
             s = socket.create_connection((\"127.0.0.1\", {port})); s.setblocking(False); \
             pathlib.Path({sent:?}).write_text(str(s.send(bytes(32 << 20)))); {last}'"
        );
        let mut place = begin(&processes, task, &command, 60 * SECOND).await;
        let sent: u64 = written(&sent).await.parse().unwrap();
        if end == "lease" {
            place.prolong(now()).await;
        }
        if end != "removed" {
            assert_eq!(place.ended().await.is_none(), is_fenced);
        }
        place.remove().await;
        let received = std::io::copy(&mut listener.accept().unwrap().0, &mut std::io::sink());
        let expected = if is_fenced { Err(ErrorKind::ConnectionReset) } else { Ok(sent) };
        assert_eq!(received.map_err(|error| error.kind()), expected, "{end}");
    }
    processes.end().await;
}

/// The worker of a task, its parent, that one's, and so on.
fn line_of(task: TaskId) -> Vec<i32> {
    let numbers = fs::read_dir("/proc").unwrap().flatten();
    let numbers = numbers.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
    let is_its = |id: &i32| {
        let environment = fs::read(format!("/proc/{id}/environ")).unwrap_or_default();
        String::from_utf8_lossy(&environment).contains(&format!("TASK_ID={task}"))
    };
    let first = numbers.filter(is_its).min();
    std::iter::successors(first, |id| {
        let about = fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
        about.rsplit_once(") ")?.1.split(' ').nth(1)?.parse().ok()
    })
    .collect()
}

/// Whoever kills one of the processes around a worker has killed that, and it is said.
#[tokio::test]
async fn a_worker_ends_with_what_stands_around_it() {
    let machine = Machine::new();
    let (processes, ..) = machine.start(1).await;
    // Its parent is init, and that one's the guard.
    for (task, above) in [(0x6b69_0001, 1), (0x6b69_0002, 2)] {
        let said = machine.dir(&format!("said-{task}"));
        let command = format!("echo > {said:?}; sleep 60");
        let mut place = begin(&processes, task, &command, 60 * SECOND).await;
        written(&said).await;
        let line = line_of(TaskId(task));
        let killed = Command::new("kill").args(["-9", &line[above].to_string()]).status();
        assert!(killed.unwrap().success());
        let finish = place.ended().await.expect("it was not its lease");
        assert!(finish.why.contains("not by its runner"), "{finish:?}");
        assert!(line_of(TaskId(task)).is_empty());
        place.remove().await;
    }
    processes.end().await;
}

#[tokio::test]
async fn what_was_not_begun_never_begins() {
    let machine = Machine::new();
    let ran = machine.dir("ran");
    let (processes, ..) = machine.start(1).await;
    let mut place = processes.prepare(1, job(7, &format!("echo > {ran:?}")), None).await.unwrap();
    // Its runner stands still before the order, and another one comes: so far only one that has no lock.
    let home = machine.dir("a/attempts").join(format!("{}-1", TaskId(7)));
    assert!(bessemer_shim::files::claim(&home).unwrap());
    place.start(now() + 10 * SECOND).await;
    assert_eq!(place.ended().await, None);
    drop((processes, place));
    let (_, boot, places) = machine.start(2).await;
    assert!(boot == 2 && places.is_empty() && !ran.exists());
}

#[tokio::test]
async fn nothing_is_found_after_the_machine_has_started_anew() {
    let machine = Machine::new();
    let (processes, ..) = machine.start(1).await;
    let place = begin(&processes, 7, "true", 10 * SECOND).await;
    drop((processes, place));
    written(&machine.dir("a/attempts").join(format!("{}-1", TaskId(7))).join("exit")).await;
    fs::write(machine.dir("a/boot"), "1 another-start-of-the-machine").unwrap();
    let (processes, boot, places) = machine.start(2).await;
    assert!(boot == 2 && places.is_empty());
    processes.tidy().await;
    assert!(machine.left("a", "attempts").is_empty());
}

/// A process that says that its files are in `dir`.
fn stray(dir: &Path) -> Child {
    let mut command = Command::new("sleep");
    command.arg("60").env("TASK_DIR", dir).stdin(Stdio::null()).spawn().unwrap()
}

/// The control groups of a runner; none where they cannot be made.
fn groups(runner: &Path) -> Vec<PathBuf> {
    let made = fs::read_to_string(runner.join("groups")).unwrap_or_default();
    made.lines().map(PathBuf::from).collect()
}

#[tokio::test]
async fn leftovers_are_removed_and_nothing_of_others() {
    let machine = Machine::new();
    let (processes, ..) = machine.start(1).await;
    let program = env!("CARGO_BIN_EXE_shim").into();
    let other = Processes::open(&machine.dir("a/b"), program, settings()).await.unwrap();
    let said = machine.dir("said");
    let mut neighbor = begin(&other, 7, &format!("echo > {said:?}; sleep 1"), 10 * SECOND).await;
    let mut own = begin(&processes, 7, "sleep 1", 10 * SECOND).await;
    written(&said).await;

    let attempts = machine.dir("a/attempts");
    let planted = attempts.join("left-1");
    fs::create_dir_all(planted.join("mnt/task")).unwrap();
    fs::write(machine.dir("a/removed").join("half"), "").unwrap();
    let mut strays = vec![stray(&planted.join("mnt/task"))];
    let mut others =
        vec![stray(&machine.dir("a/b/attempts/left-1/mnt/task")), stray(Path::new("/"))];
    if groups(&machine.dir("a")).is_empty() {
        report_skip("leftover cgroups", NO_CGROUPS);
    }
    for parent in groups(&machine.dir("a")) {
        let group = parent.join("left-1");
        fs::create_dir(&group).unwrap();
        let inside = stray(Path::new("/"));
        fs::write(group.join("cgroup.procs"), inside.id().to_string()).unwrap();
        strays.push(inside);
    }
    for parent in groups(&machine.dir("a/b")) {
        fs::create_dir(parent.join("left-1")).unwrap();
    }
    processes.tidy().await;

    assert_eq!(machine.left("a", "attempts").len(), 1, "its own is there");
    assert!(machine.left("a", "removed").is_empty());
    for parent in groups(&machine.dir("a")) {
        assert!(!parent.join("left-1").exists());
    }
    for parent in groups(&machine.dir("a/b")) {
        fs::remove_dir(parent.join("left-1")).expect("it is another's");
    }
    for stray in &mut strays {
        assert!(!stray.wait().unwrap().success());
    }
    for other in &mut others {
        assert!(other.try_wait().unwrap().is_none(), "it is another's");
        other.kill().unwrap();
        other.wait().unwrap();
    }
    assert_eq!((own.ended().await, neighbor.ended().await), (complete(), complete()));
    own.remove().await;
    neighbor.remove().await;
    processes.end().await;
    other.end().await;
    let left = [groups(&machine.dir("a")), groups(&machine.dir("a/b"))].concat();
    assert!(left.iter().all(|group| !group.exists()), "{left:?}");
}

#[tokio::test]
async fn all_workers_together_have_one_small_claim_to_the_processors() {
    let machine = Machine::new();
    let (dir, program) = (machine.dir("a"), env!("CARGO_BIN_EXE_shim").into());
    let limits = Limits { cpu_weight: 25, ..LIMITS };
    let processes =
        Processes::open(&dir, program, Settings { limits, ..settings() }).await.unwrap();
    let said = machine.dir("said");
    let mut worker = begin(&processes, 7, &format!("echo > {said:?}; sleep 60"), 60 * SECOND).await;
    written(&said).await;
    let mut weighed = groups(&dir);
    weighed.retain(|group| group.join("cpu.weight").exists() || group.join("cpu.shares").exists());
    if let [group] = &weighed[..] {
        let read = |path: PathBuf| fs::read_to_string(path).unwrap_or_default();
        let claim = [read(group.join("cpu.weight")), read(group.join("cpu.shares"))];
        assert!(claim == ["25\n", ""] || claim == ["", "256\n"], "{claim:?}");
        let inner = fs::read_dir(group).unwrap().map(|one| one.unwrap().path());
        let inside: String = inner.map(|one| read(one.join("cgroup.procs"))).collect();
        let is_worker = |id| read(format!("/proc/{id}/cmdline").into()).contains("60");
        assert!(inside.lines().any(is_worker), "{inside}");
    } else {
        let may = rustix::process::geteuid().is_root()
            && rustix::fs::access("/sys/fs/cgroup/cpu", rustix::fs::Access::WRITE_OK).is_ok();
        assert!(!may || groups(&dir).is_empty(), "{weighed:?}");
        report_skip("CPU weight of workers", NO_CGROUPS);
    }
    worker.stop().await;
    assert_eq!(worker.ended().await.map(|finish| finish.end), Some(End::Cancelled));
    worker.remove().await;
    processes.end().await;
}

#[tokio::test]
async fn files_and_time_are_bounded() {
    let machine = Machine::new();
    let (dir, program) = (machine.dir("a"), env!("CARGO_BIN_EXE_shim").into());
    let limits = Limits { cpu_percent: 10, ..LIMITS };
    let processes =
        Processes::open(&dir, program, Settings { limits, ..settings() }).await.unwrap();
    let said = machine.dir("said");
    let command = format!("echo $(ulimit -Sn) $(ulimit -Hn) > {said:?}; while :; do :; done");
    let mut busy = begin(&processes, 7, &command, 60 * SECOND).await;
    assert_eq!(written(&said).await, "1024 2000\n");
    let counts = || {
        let groups = groups(&dir).into_iter().flat_map(|parent| fs::read_dir(parent).unwrap());
        let counts = groups.map(|group| fs::read_to_string(group.unwrap().path().join("cpu.stat")));
        counts.filter_map(Result::ok).collect::<Vec<String>>()
    };
    if counts().is_empty() {
        report_skip("CPU limit of a worker", NO_CGROUPS);
    } else {
        // The kernel counts the periods in which it held them back.
        let deadline = Instant::now() + 20 * SECOND;
        while counts().iter().all(|counts| counts.contains("nr_throttled 0\n")) {
            assert!(Instant::now() < deadline, "it takes what it likes");
            tokio::time::sleep(SECOND / 100).await;
        }
    }
    busy.stop().await;
    assert_eq!(busy.ended().await.map(|finish| finish.end), Some(End::Cancelled));
    busy.remove().await;
    processes.end().await;
}

#[tokio::test]
async fn few_packages_are_fetched_at_once() {
    let machine = Machine::new();
    let (processes, ..) = machine.start(1).await;
    let at_once = available_parallelism().map_or(1, usize::from).max(2);
    let (here, most) = (AtomicUsize::new(0), AtomicUsize::new(0));
    // Each waits until as many are there as may be.
    let all = Barrier::new(at_once);
    let fetch = || async {
        most.fetch_max(here.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
        all.wait().await;
        here.fetch_sub(1, Ordering::SeqCst);
        Err(NoPlace::Task("it is gone".into()))
    };
    let package = || Package { file: Box::pin(fetch()), start: Default::default() };
    let prepare = |task| processes.prepare(1, job(task, "true"), Some(package()));
    let prepared = join_all((1..=10 * at_once as u64).map(prepare)).await;
    assert!(prepared.iter().all(Result::is_err));
    assert_eq!(most.load(Ordering::SeqCst), at_once);
    assert!(machine.left("a", "attempts").is_empty());
    processes.end().await;
}

/// What is mounted in an attempt's directory is somebody else's: it goes, its files stay.
#[tokio::test]
async fn what_is_mounted_in_a_leftover_keeps_its_files() {
    let machine = Machine::new();
    let (processes, ..) = machine.start(1).await;
    let (theirs, place) = (machine.dir("theirs"), machine.dir("a/attempts/left 1/mnt"));
    fs::create_dir_all(&place).unwrap();
    fs::create_dir(&theirs).unwrap();
    fs::write(theirs.join("file"), "kept").unwrap();
    let mounted = Command::new("mount").arg("--bind").args([&theirs, &place]).output();
    if !mounted.is_ok_and(|mounted| mounted.status.success()) {
        report_skip("mounts in leftover attempts", "this user may not mount");
        return;
    }
    processes.tidy().await;
    assert!(machine.left("a", "attempts").is_empty() && machine.left("a", "removed").is_empty());
    assert_eq!(fs::read_to_string(theirs.join("file")).unwrap(), "kept");
}

/// A root with a shell, what that needs, and nothing else.
fn make_root(root: &Path) {
    for dir in ["dev", "mnt", "proc", "tmp"] {
        fs::create_dir_all(root.join(dir)).unwrap();
    }
    let needs = Command::new("ldd").arg("/bin/sh").output().unwrap().stdout;
    let needs = String::from_utf8(needs).unwrap();
    for file in needs.split_whitespace().filter(|word| word.starts_with('/')).chain(["/bin/sh"]) {
        let copy = root.join(file.trim_start_matches('/'));
        fs::create_dir_all(copy.parent().unwrap()).unwrap();
        fs::copy(file, copy).unwrap();
    }
}

#[tokio::test]
async fn a_stack_may_be_a_root_of_its_own() {
    let machine = Machine::new();
    let root = machine.dir("root");
    make_root(&root);
    let stacks = Stacks::parse([&*format!("small={}/ sh", root.display())]).unwrap();
    let program = env!("CARGO_BIN_EXE_shim").into();
    let settings = Settings { stacks, ..settings() };
    let processes = Processes::open(&machine.dir("a"), program, settings).await.unwrap();
    processes.find(1).await;
    let command = "for dir in /home /mnt/task; do [ -d $dir ] && echo has $dir; done
        echo x > /tmp/x && echo x > x && echo writes
        true 2>/dev/null > /bin/x || echo not there";
    let mut job = job(1, command);
    job.program.runtime = "small".into();
    let mut place = processes.prepare(1, job, None).await.unwrap();
    place.start(now() + 60 * SECOND).await;
    let finish = place.ended().await.unwrap();
    let log = String::from_utf8(place.log().await.tail).unwrap();
    if fs::metadata("/proc/self").unwrap().uid() == 0 {
        assert_eq!((finish.end, &*log), (End::Complete, "has /mnt/task\nwrites\nnot there\n"));
        assert!(!root.join("tmp/x").exists(), "what a task writes is its own");
    } else {
        assert!(finish.why.contains("runner_stacks"), "{}", finish.why);
        report_skip("a stack with its own root directory", "needs root");
    }
    place.remove().await;
    processes.end().await;
}
