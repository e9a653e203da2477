//! Images: where they come from, when they go, and what they lack.

use bessemer_model::TaskId;
use bessemer_model::work::{End, Job};
use bessemer_runner::backend::{Backend, NoPlace};

use crate::machine::{Fault, IMAGE, Machine, NAMED, SECOND, begin, job, run};

fn of(image: &str, task: u64, command: &str) -> Job {
    let mut job = job(task, command);
    job.program.image = image.into();
    job
}

/// Images that cannot run what they are to, and one with an entry point.
#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn what_an_image_lacks_is_told() {
    let machine = Machine::new();
    let (processes, _) = machine.start(1).await;
    let root = machine.path("root");
    std::fs::create_dir_all(root.join("bin")).unwrap();
    // A program for a processor that this machine has not.
    let header =
        [b"\x7fELF\x02\x01\x01".as_slice(), &[0; 9], &[2, 0, 183, 0, 1, 0, 0, 0], &[0; 40]]
            .concat();
    std::fs::write(root.join("bin/foreign"), header).unwrap();
    let script = format!(
        "chmod 755 {root}/bin/foreign; \
         tar -C {root} -c . | docker import --change 'ENTRYPOINT [\"/bin/foreign\"]' - bessemer/foreign:1; \
         made=$(docker create {IMAGE} x); \
         docker export $made | docker import --change 'ENTRYPOINT [\"/bin/echo\", \"says\"]' \
         --change 'ENV PATH=/bin' - bessemer/echo:1; docker rm $made",
        root = root.display(),
    );
    machine.by_hand(script).await;
    let (end, why, _) = run(&processes, of("bessemer/foreign:1", 1, "")).await;
    assert!(end == End::Error && why.contains("another CPU architecture"), "{why}");
    let mut shell = of("bessemer/foreign:1", 2, "");
    (shell.program.runtime, shell.program.file_name) = ("sh".into(), "a.sh".into());
    let (end, why, _) = run(&processes, shell).await;
    assert!(end == End::Error && why.contains("sh was not found in the image"), "{why}");
    let (end, why, log) = run(&processes, of("bessemer/echo:1", 3, "'one word' two")).await;
    assert_eq!((end, &*why, &*log), (End::Complete, "", "says one word two\n"));
    processes.end().await;
}

#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn an_image_comes_from_its_file_and_goes_when_the_disk_is_full() {
    let machine = Machine::new();
    let (name, archives) = ("bessemer/kept:1", machine.path("images"));
    std::fs::create_dir(&archives).unwrap();
    let is_there = async |name| {
        let list = format!("docker images --quiet {name}");
        !machine.by_hand(list).await.is_empty()
    };
    for name in [name, NAMED] {
        // One of its own: a second name of another could go at any time.
        let save = format!(
            "made=$(docker create {IMAGE} x); docker export $made | docker import --change 'ENV PATH=/bin' \
             --change 'LABEL name={name}' - {name}; docker rm $made; \
             docker save --output {}/{}.tar {name}; docker rmi {name}",
            archives.display(),
            name.replace(['/', ':'], "_"),
        );
        machine.by_hand(save).await;
        assert!(!is_there(name).await);
    }
    let (processes, _) = machine.start(1).await;
    let job = of(name, 1, "true");
    let mut uses = begin(&processes, of(name, 2, "sleep 60"), 60 * SECOND).await;
    assert_eq!(run(&processes, of(NAMED, 3, "true")).await.0, End::Complete);
    processes.tidy().await;
    assert!(is_there(name).await, "a worker has it");
    uses.stop().await;
    uses.ended().await;
    uses.remove().await;
    processes.end().await;
    drop(processes);
    assert!(!is_there(name).await, "nobody uses it any more");
    assert!(is_there(NAMED).await, "it was named by the operator");
    std::fs::remove_file(archives.join("bessemer_kept_1.tar")).unwrap();
    let (processes, _) = machine.start(2).await;
    match processes.prepare(1, job, None).await {
        Err(NoPlace::Machine(why)) => {
            assert!(why.contains("bessemer/kept:1 is not on this runner"), "{why}")
        }
        Err(NoPlace::Task(why)) => panic!("another machine may have it: {why}"),
        Ok(_) => panic!("there is no such image any more"),
    }
    processes.end().await;
}

#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn an_image_may_have_a_hundred_thousand_files() {
    let machine = Machine::new();
    let (processes, _) = machine.start(1).await;
    let script = format!(
        "mkdir -p {root}/bin {root}/many; cp $(which busybox) {root}/bin; ln -s busybox {root}/bin/sh; \
         cd {root}/many; seq 100000 | xargs touch; \
         tar -C {root} -c . | docker import --change 'ENV PATH=/bin' - bessemer/many:1",
        root = machine.path("root").display(),
    );
    machine.by_hand(script).await;
    let (_, why, log) =
        run(&processes, of("bessemer/many:1", 1, "busybox ls /many | busybox wc -l")).await;
    assert_eq!((&*why, &*log), ("", "100000\n"));
    processes.end().await;
}

#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn who_waits_for_an_image_reads_so() {
    let machine = Machine::with_short_timeout();
    let (processes, _) = machine.start(1).await;
    machine.goes_wrong("/images/create", Fault::Hangs);
    let task = TaskId(1);
    let mut preparing = processes.prepare(1, of("localhost:1/far:1", task.0, "true"), None);
    let told = async {
        while processes.awaits(task).is_none() {
            tokio::time::sleep(SECOND / 50).await;
        }
        processes.awaits(task)
    };
    tokio::select! {
        _ = &mut preparing => panic!("nobody has fetched it"),
        told = told => assert_eq!(told.unwrap(), "Fetching image localhost:1/far:1"),
    }
    drop(preparing);
    assert_eq!(processes.awaits(task), None, "nobody waits any more");
    processes.end().await;
}

#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn a_volume_is_within_the_limit_whatever_it_is_called() {
    let machine = Machine::new();
    let (processes, _) = machine.start(1).await;
    let import = format!(
        "made=$(docker create {IMAGE} x); docker export $made | docker import --change 'ENV PATH=/bin' \
         --change 'VOLUME /x:rw' - bessemer/colon:1; docker rm $made"
    );
    machine.by_hand(import).await;
    let fill = "head -c 40000000 /dev/zero > /x:rw/big && sleep 30";
    let (_, why, log) = run(&processes, of("bessemer/colon:1", 1, fill)).await;
    assert!(why.contains("task_disk_bytes_max"), "{why}: {log}");
    processes.end().await;
}

#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn the_health_check_of_an_image_does_not_run() {
    let machine = Machine::new();
    let (processes, _) = machine.start(1).await;
    let worker = begin(&processes, job(1, "sleep 60"), 60 * SECOND).await;
    // A spare container may have its directory before the engine knows it.
    let inspect = format!(
        "docker inspect --format '{{{{json .Config.Healthcheck.Test}}}}' $(ls {}) || true",
        machine.path("a/boxes").display()
    );
    let checks = machine.by_hand(inspect).await;
    assert!(checks.contains("NONE") && !checks.contains("CMD"), "{checks}");
    worker.remove().await;
    processes.end().await;
}
