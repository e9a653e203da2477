//! Workers in containers of a real engine: `BESSEMER_TEST_ENGINE` is its socket, and `BESSEMER_TEST_SHIM` the static
//! program of `crates/shim`. `tests/containers.py` provides both and runs these
//! tests, which are ignored otherwise.

mod api;
mod escape;
mod images;
mod left;
mod machine;
mod reuse;
mod troubles;

use std::thread::available_parallelism;

use bessemer_model::work::{End, Job, TaskLimits};
use bessemer_model::{Millis, TaskId};
use bessemer_runner::backend::{Backend, NoPlace};
use futures_util::future::join_all;

use machine::{Fault, Machine, SECOND, begin, count, has_written, job, run, until};

#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn a_worker_in_a_container_has_what_others_have_and_no_more() {
    let machine = Machine::new();
    let (processes, _) = machine.start(1).await;
    let (end, why, log) = run(&processes, job(1, "cat; pwd; id -u; echo $TASK_ID")).await;
    assert_eq!((end, &*why), (End::Complete, ""));
    assert_eq!(log, format!("payload/app\n65533\n{}\n", TaskId(1)));
    let (_, _, log) =
        run(&processes, job(2, "grep -c 'Cap.*0000000000000000' /proc/self/status")).await;
    assert_eq!(log, "5\n", "sets of capabilities, all empty");
    let (_, _, log) =
        run(&processes, job(5, "grep '^NoNewPrivs:\\|^Seccomp:' /proc/self/status")).await;
    assert_eq!(log, "NoNewPrivs:\t1\nSeccomp:\t2\n", "the second is a filter");
    let writes =
        "echo x > /mnt/task/a && echo x > /tmp/b && echo writes; echo x > /app/c || echo not there";
    let (_, _, log) = run(&processes, job(3, writes)).await;
    assert!(log.contains("writes\n") && log.ends_with("not there\n"), "{log}");
    // Clouds tell there what the machine may do; and the first process is not to be looked into.
    let (_, _, log) = run(
        &processes,
        job(4, "ip rule; ip route get 169.254.169.254 || echo no way; ls /proc/1/fd"),
    )
    .await;
    assert!(
        ["169.254.0.0/16", "100.100.100.200", "168.63.129.16"]
            .iter()
            .all(|closed| log.contains(&format!("to {closed} lookup unspec unreachable")))
            && log.contains("no way")
            && log.contains("Permission denied"),
        "{log}"
    );
    processes.end().await;
    assert_eq!(count(&machine.path("a/boxes")), 0);
}

#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn each_end_in_a_container_is_told_apart() {
    let machine = Machine::new();
    let (processes, _) = machine.start(1).await;
    // Moved to where no path is long enough, and written there.
    let deep = "cd /tmp; d=$(printf %0200d/ $(seq 15)); mkdir -p a/$d b/$d; exec 3> b/$d/big; mv b a/$d; \
                head -c 40000000 /dev/zero >&3; sleep 30";
    let deleted = "exec 3> /tmp/big; rm /tmp/big; head -c 40000000 /dev/zero >&3; sleep 30";
    // Within the limit, however many have it open.
    let shared = "exec 3> /tmp/big; rm /tmp/big; head -c 12000000 /dev/zero >&3; sleep 2 | sleep 2";
    for (task, (command, end, said)) in [
        ("exit 3", End::Error, "exit code 3"),
        ("kill -9 $$", End::Error, "not by its runner"),
        ("exec tail /dev/zero", End::Error, "task_memory_bytes_max"),
        ("for i in $(seq 99); do sleep 5 & done; wait", End::Error, "task_processes_max"),
        ("head -c 40000000 /dev/zero > /tmp/big; sleep 30", End::Error, "task_disk_bytes_max"),
        ("head -c 40000000 /dev/zero > /srv/big; sleep 30", End::Error, "task_disk_bytes_max"),
        (deep, End::Error, "task_disk_bytes_max"),
        (deleted, End::Error, "task_disk_bytes_max"),
        (shared, End::Complete, ""),
        ("cd /tmp; touch $(seq 6000); sleep 30", End::Error, "task_disk_bytes_max"),
        ("nothing-like-this", End::Error, "exit code 127"),
    ]
    .into_iter()
    .enumerate()
    {
        let (ended, why, log) = run(&processes, job(task as u64, command)).await;
        assert!(ended == end && why.contains(said), "{command}: {why}, {log}");
    }
    let late = Job { timeout: Millis(100), ..job(50, "sleep 30") };
    assert_eq!(run(&processes, late).await.0, End::TimedOut);
    let mut missing = job(51, "true");
    missing.program.image = "bessemer/none:1".into();
    match processes.prepare(1, missing, None).await {
        Err(NoPlace::Task(why) | NoPlace::Machine(why)) => {
            assert!(why.contains("bessemer/none:1"), "{why}")
        }
        Ok(_) => panic!("there is no such image"),
    }
    processes.end().await;
}

/// Else they would run again as if their container were lost, and do the same.
#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn tasks_that_leave_nothing_to_the_first_process_of_their_container_fail() {
    let machine = Machine::new();
    let (processes, _) = machine.start(1).await;
    // No process has what is in a file, so the kernel may kill any: the second, once the first was in vain.
    let fills = "for i in 1 2 3; do cat /dev/zero > /dev/shm/$i & done; wait; exit 1";
    let forks = "exec >&- 2>&-; while :; do sleep 5 & done";
    let commands = [(fills, "task_memory_bytes_max"), (forks, "task_processes_max")];
    for (task, (command, said)) in (0..40).zip(commands.into_iter().cycle()) {
        let (ended, why, log) = run(&processes, job(task, command)).await;
        assert!(ended == End::Error && why.contains(said), "{command}: {why}, {log}");
    }
    processes.end().await;
}

#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn a_task_that_finds_a_container_asks_the_engine_for_nothing() {
    let machine = Machine::with_short_timeout();
    let (processes, _) = machine.start(1).await;
    assert_eq!(run(&processes, job(1, "true")).await.0, End::Complete);
    machine.has_made(3).await;
    until("the first is gone", || machine.calls("DELETE -task-") > 0).await;
    let before = machine.calls("");
    machine.goes_wrong("", Fault::Hangs);
    let mut place = begin(&processes, job(2, "echo here; sleep 30"), 60 * SECOND).await;
    has_written(&mut *place).await;
    until("the next is to be made", || machine.calls("") > before).await;
    tokio::time::sleep(SECOND / 2).await;
    assert_eq!(machine.calls("") - before, 1, "for the next alone");
    machine.is_well();
    place.remove().await;
    processes.end().await;
}

#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn two_containers_for_each_core_are_made_at_once() {
    let machine = Machine::with_short_timeout();
    let (processes, _) = machine.start(1).await;
    assert_eq!(run(&processes, job(0, "true")).await.0, End::Complete);
    let create = "/containers/create";
    let (before, most) = (machine.calls(create), 2 * available_parallelism().unwrap().get());
    machine.goes_wrong(create, Fault::Hangs);
    let tasks = (1..most as u64 + 9).map(|task| processes.prepare(1, job(task, "true"), None));
    let asked = async {
        until("they are asked for", || machine.calls(create) - before >= most).await;
        tokio::time::sleep(SECOND).await;
        machine.calls(create) - before
    };
    tokio::select! {
        _ = join_all(tasks) => panic!("nobody has made their containers"),
        asked = asked => assert_eq!(asked, most),
    }
    machine.is_well();
    processes.end().await;
}

#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn projects_do_not_reach_each_other() {
    let machine = Machine::new();
    let (processes, _) = machine.start(1).await;
    let listen =
        "ip -4 addr show dev eth0 | grep -o 'inet [0-9.]*'; exec nc -ll -p 7777 -e echo hello";
    let mut server = begin(&processes, job(1, listen), 60 * SECOND).await;
    let address = loop {
        let log = String::from_utf8(server.log_from(0, 99).await.bytes).unwrap();
        if let Some(address) = log.strip_prefix("inet ").and_then(|rest| rest.strip_suffix('\n')) {
            break address.to_owned();
        }
        tokio::time::sleep(SECOND / 50).await;
    };
    let ask = format!("nc -w 3 {address} 7777 </dev/null || echo nobody");
    let own = format!("until nc -w 1 127.0.0.1 7777 </dev/null; do sleep 0.1; done; {ask}");
    assert_eq!(
        run(&processes, job(2, &own)).await.2,
        "hello\nhello\n",
        "tasks of one project share it"
    );
    let other = Job { project: 2, ..job(3, &ask) };
    assert!(run(&processes, other).await.2.ends_with("nobody\n"));
    server.remove().await;
    processes.end().await;
}

/// In place of the runner's, which are 64 and 20 MiB; also where containers with other limits wait.
#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn a_task_has_the_memory_and_disk_of_its_pool() {
    let machine = Machine::new();
    let (processes, _) = machine.start(1).await;
    let (memory, disk) = (
        "dd if=/dev/zero of=/dev/null bs=100M count=1",
        "head -c 9000000 /dev/zero > /tmp/big; sleep 30",
    );
    let of = |memory_mib, disk_mib| TaskLimits { memory_mib, disk_mib };
    for (task, (command, limits, end, said)) in (1..).zip([
        (memory, of(None, None), End::Error, "memory limit of 64 MiB"),
        (memory, of(Some(200), None), End::Complete, ""),
        (memory, of(Some(32), None), End::Error, "memory limit of 32 MiB"),
        (memory, of(None, None), End::Error, "memory limit of 64 MiB"),
        (disk, of(None, Some(2)), End::Error, "disk limit of 2 MiB"),
    ]) {
        let (ended, why, log) = run(&processes, Job { limits, ..job(task, command) }).await;
        assert!(ended == end && why.contains(said), "{limits:?}: {why}, {log}");
    }
    processes.end().await;
}

#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn a_container_has_no_more_of_processors_files_and_swap_than_is_set() {
    let mut machine = Machine::new();
    (machine.limits.cpu_percent, machine.limits.cpu_weight) = (70, 50);
    let (processes, _) = machine.start(1).await;
    // Of 100,000 microseconds, in either version of control groups.
    let quota = "cd /sys/fs/cgroup; cat cpu.max cpu/cpu.cfs_quota_us 2> /dev/null";
    let log = run(&processes, job(1, quota)).await.2;
    assert_eq!(log.split_whitespace().next(), Some("70000"));
    // Engines turn shares into weights, each release in its own way.
    let weight = "cd /sys/fs/cgroup; cat cpu/cpu.shares 2> /dev/null || test $(cat cpu.weight) -lt 100 && echo less";
    let log = run(&processes, job(4, weight)).await.2;
    assert!(log == "512\nless\n" || log == "less\n", "{log}");
    let others = "ulimit -Hn; grep ' /dev/shm ' /proc/mounts | grep -o 'size=[0-9k]*'";
    assert_eq!(run(&processes, job(2, others)).await.2, "2000\nsize=65536k\n");
    // Not each kernel counts swap: then the engine drops what it is told of it.
    let waiting = begin(&processes, job(3, "sleep 30"), 60 * SECOND).await;
    let inspect = format!(
        "docker info --format '{{{{.SwapLimit}}}}'; \
         docker inspect --format '{{{{.HostConfig.MemorySwap}}}}' $(ls {}) || true",
        machine.path("a/boxes").display()
    );
    let said = machine.by_hand(inspect).await;
    assert!(said.starts_with("false") || said.contains(&format!("\n{}\n", 64 << 20)), "{said}");
    waiting.remove().await;
    processes.end().await;
}

#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn a_worker_that_hears_no_request_to_end_is_ended_in_its_container() {
    let machine = Machine::new();
    let (processes, _) = machine.start(1).await;
    let deaf = job(1, "trap 'echo asked' TERM; while :; do sleep 1; done");
    let (end, why, log) = run(&processes, Job { timeout: Millis(3000), ..deaf }).await;
    assert!(end == End::TimedOut && log.contains("asked"), "{why}: {log}");
    processes.end().await;
}
