//! Containers that have one worker after the other.

use std::time::Instant;

use bessemer_model::TaskId;
use bessemer_model::work::{End, Job, Program, TaskLimits};
use bessemer_runner::backend::Backend;

use crate::machine::{Machine, SECOND, count, job, run};

/// Names the container that a worker is in: numbers of name spaces come again, and times of starts do not.
const WHERE: &str = "echo $(readlink /proc/self/ns/pid) $(cut -d' ' -f22 /proc/1/stat)";

fn again(task: u64, command: &str) -> Job {
    let mut job = job(task, command);
    job.program.reuse = true;
    job
}

/// What the tasks of a code that uses containers again find, and what they leave.
#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn a_container_that_is_used_again_has_nothing_of_before() {
    let machine = Machine::new();
    let (processes, _) = machine.start(1).await;
    let leave = "for d in /mnt/task /tmp /dev/shm /srv /mnt; do echo x > $d/left; done; mkdir -p /tmp/a/b; \
                 chmod 0 /tmp/a; exec >&- 2>&-; (trap '' TERM; sleep 77) & setsid sleep 77 &";
    let look = "find /mnt /tmp /dev/shm /srv -name left; ls /tmp; ps | grep -c '[s]leep 77'";
    let (mut places, mut tasks) = (Vec::new(), 1000..);
    for round in 0..6 {
        let (end, why, log) = run(&processes, again(round, &format!("{WHERE}; {leave}"))).await;
        assert_eq!((end, &*why), (End::Complete, ""), "{log}");
        places.push(log.trim().to_owned());
        // Until one is where another has left something.
        let deadline = Instant::now() + 30 * SECOND;
        loop {
            let task = tasks.next().expect("it has no end");
            let (_, why, log) = run(&processes, again(task, &format!("{WHERE}; {look}"))).await;
            let (place, found) = log.split_once('\n').expect("it has said where it is");
            assert_eq!(found, "0\n", "{why}");
            if places.iter().any(|known| known == place) {
                break;
            }
            assert!(Instant::now() < deadline, "no container was used again");
        }
    }
    // Another revision, another project, and one that met a limit have their own.
    let of = |log: String| log.trim().to_owned();
    let newer = Job { revision: 2, ..again(20, WHERE) };
    let other = Job { project: 2, ..again(21, WHERE) };
    for job in [newer, other, job(22, WHERE)] {
        assert!(!places.contains(&of(run(&processes, job).await.2)));
    }
    let greedy = format!("{WHERE}; tail /dev/zero; true");
    let (_, _, log) = run(&processes, again(23, &greedy)).await;
    let met = log.lines().next().expect("its container").to_owned();
    for task in 30..34 {
        assert_ne!(of(run(&processes, again(task, WHERE)).await.2), met);
    }
    processes.end().await;
    assert_eq!(count(&machine.path("a/boxes")), 0);
}

/// Links to files of this machine, where a runner clears up after a worker. None of those containers is used again.
#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn what_a_worker_leaves_leads_nowhere() {
    let machine = Machine::new();
    let (processes, _) = machine.start(1).await;
    let files = machine.path("files");
    std::fs::create_dir(&files).unwrap();
    std::fs::write(files.join("precious"), "").unwrap();
    let tricks = [
        "rm -rf /mnt/tmp; ln -s FILES /mnt/tmp",
        "mv /mnt/volumes /mnt/x; ln -s FILES /mnt/volumes",
        "mv /mnt/volumes/0 /mnt/x; ln -s FILES /mnt/volumes/0",
        "ln -s FILES /mnt/volumes/1",
        "ln -s FILES /mnt/task/x; rm -r /mnt/task; ln -s FILES /mnt/task; rm /mnt/payload; ln -s FILES /mnt/payload",
    ];
    for (task, trick) in (1..).zip(tricks) {
        let command = trick.replace("FILES", files.to_str().unwrap());
        let mut job = job(task, &format!("{command} && echo done"));
        job.program.reuse = true;
        assert_eq!(run(&processes, job.clone()).await.2, "done\n");
        let (task, command) =
            (TaskId(100 + task), "echo x > /tmp/x && echo x > /srv/x && cat /tmp/x".into());
        let program = Program { command, ..job.program };
        assert_eq!(run(&processes, Job { task, program, ..job }).await.2, "x\n", "{trick}");
    }
    // All is cleared up when it has ended.
    processes.end().await;
    assert!(files.join("precious").exists());
}

/// Its first process can only lower the size that files may have.
#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn a_container_is_not_used_again_with_more_disk() {
    let machine = Machine::new();
    let (processes, _) = machine.start(1).await;
    let mut blocks = Vec::new();
    for (task, disk_mib) in [(1, 1), (2, 1), (3, 1), (4, 9), (5, 9), (6, 9)] {
        let limits = TaskLimits { memory_mib: None, disk_mib: Some(disk_mib) };
        let log = run(&processes, Job { limits, ..again(task, "ulimit -f") }).await.2;
        blocks.push(log.trim().parse::<u64>().expect("a size"));
    }
    assert!(blocks[3..].iter().all(|more| *more > blocks[0]), "{blocks:?}");
    processes.end().await;
}
