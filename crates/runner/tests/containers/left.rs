//! What a runner leaves behind, and what the next one finds.

use std::fs;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use bessemer_model::TaskId;
use bessemer_model::work::End;
use bessemer_runner::backend::Backend;

use crate::machine::{
    Fault, IMAGE, Machine, SECOND, begin, count, has_written, job, now, run, until,
};

#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn a_worker_in_a_container_outlives_its_runner() {
    let machine = Machine::new();
    let (processes, _) = machine.start(1).await;
    let command = "echo one; sleep 4; ls /mnt/task; ip link show dev eth0 > /dev/null && echo two";
    let mut found = begin(&processes, job(1, command), 30 * SECOND).await;
    has_written(&mut *found).await;
    let lost = begin(&processes, job(2, "sleep 60"), SECOND).await;
    // As when its process is killed: containers that waited end with it.
    drop((processes, found, lost));
    tokio::time::sleep(SECOND * 3 / 2).await;
    let (processes, mut places) = machine.start(2).await;
    assert_eq!(places.len(), 1, "the other had its time");
    let (task, _, mut place) = places.remove(0);
    place.prolong(now() + 30 * SECOND).await;
    // It takes away what nobody has, and not the network under a worker.
    processes.tidy().await;
    assert_eq!((task, place.ended().await.unwrap().end), (TaskId(1), End::Complete));
    assert_eq!(place.log().await.tail, b"one\ntwo\n");
    place.remove().await;
    processes.tidy().await;
    assert_eq!(count(&machine.path("a/attempts")), 0);
    processes.end().await;
}

/// Containers of a runner that was killed, and of others.
#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn what_a_runner_left_is_removed_and_nothing_of_others() {
    let machine = Machine::new();
    let (other, _) = machine.start_in("b", 1).await;
    let mut neighbor = begin(&other, job(1, "sleep 6; echo whole"), 60 * SECOND).await;
    let (processes, _) = machine.start(1).await;
    assert_eq!(run(&processes, job(1, "true")).await.0, End::Complete);
    machine.has_made(6).await;
    drop(processes);
    let (processes, _) = machine.start(2).await;
    processes.tidy().await;
    assert_eq!(count(&machine.path("a/boxes")), 0);
    assert_eq!(neighbor.ended().await.unwrap().end, End::Complete);
    neighbor.remove().await;
    processes.end().await;
    other.end().await;
}

/// Runs `command` in the engine's own network.
fn outside(command: &str) -> String {
    format!("docker run --rm --network host --user 0 --cap-add NET_ADMIN {IMAGE} sh -c '{command}'")
}

/// What tells a machine from those of other tests, which share the engine and its links.
fn mark(machine: &Machine) -> String {
    let runner = machine.path("a");
    let name = runner.parent().unwrap().file_name().unwrap();
    name.to_str().unwrap().trim_start_matches('.').to_owned()
}

/// The link on which the networks of runner `a` hang.
async fn bridge(machine: &Machine) -> String {
    // Its network has the runner's directory in a label.
    let all = "docker network ls --format '{{.ID}} {{.Labels}}'";
    let network = format!("$({all} | grep {} | cut -d' ' -f1)", mark(machine));
    let name = r#"{{index .Options "com.docker.network.bridge.name"}}"#;
    let said = machine.by_hand(format!("docker network inspect --format '{name}' {network}")).await;
    said.trim().to_owned()
}

/// Leaves a link there, as an engine does that is killed while it makes a container. Gives its name, and a command that
/// shows all.
async fn lose_link(machine: &Machine) -> (String, String) {
    let (link, bridge) = (format!("veth{}", mark(machine)), bridge(machine).await);
    let make = format!("ip link add {link} type veth; ip link set {link} master {bridge}");
    machine.by_hand(outside(&make)).await;
    let look = outside("ls /sys/class/net");
    assert!(machine.by_hand(look.clone()).await.contains(&link));
    (link, look)
}

#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn a_bridge_that_the_engine_has_half_made_goes() {
    let machine = Machine::with_short_timeout();
    // So it is after an engine was killed: there is a note, a bridge, and no network.
    let bridge = format!("br-{}", mark(&machine));
    machine.by_hand(outside(&format!("ip link add {bridge} type bridge"))).await;
    fs::create_dir_all(machine.path("a/started")).unwrap();
    fs::write(machine.path("a/started/bridge"), &bridge).unwrap();
    let look = outside("ls /sys/class/net");
    assert!(machine.by_hand(look.clone()).await.contains(&bridge));
    let (processes, _) = machine.start(1).await;
    processes.tidy().await;
    assert!(!machine.by_hand(look).await.contains(&bridge));
    // The note is there before the engine has made anything.
    machine.goes_wrong("networks/create", Fault::Hangs);
    let noted = until("it is noted", || machine.path("a/started/bridge").exists());
    tokio::select! {
        _ = processes.prepare(1, job(1, "true"), None) => panic!("there is no network"),
        () = noted => machine.is_well(),
    }
    processes.end().await;
}

#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn a_link_that_the_engine_has_lost_goes_with_its_network() {
    let machine = Machine::new();
    let (processes, _) = machine.start(1).await;
    assert_eq!(run(&processes, job(1, "true")).await.0, End::Complete);
    let (link, look) = lose_link(&machine).await;
    processes.end().await;
    assert!(!machine.by_hand(look).await.contains(&link));
}

#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn a_link_that_the_engine_has_lost_goes_from_beside_those_in_use() {
    let machine = Machine::new();
    let (processes, _) = machine.start(1).await;
    let command = "sleep 5; ip link show dev eth0 > /dev/null";
    let mut worker = begin(&processes, job(1, command), 30 * SECOND).await;
    let (link, look) = lose_link(&machine).await;
    processes.tidy().await;
    assert!(!machine.by_hand(look).await.contains(&link));
    assert_eq!(worker.ended().await.unwrap().end, End::Complete);
    worker.remove().await;
    processes.end().await;
}

/// Leaves a control group below `parent` with a process in it, and a parent for that, as an engine does that is killed
/// while it starts the container `id`.
fn lose_start(parent: &Path, id: &str) -> [Child; 2] {
    let waiting = |name| {
        let mut shell = Command::new("sh");
        shell.arg0(name).args(["-c", "read line", "-id", id]).stdin(Stdio::piped()).spawn().unwrap()
    };
    let processes = ["runc", "/usr/bin/containerd-shim-runc-v2"].map(waiting);
    fs::create_dir_all(parent.join(id)).unwrap();
    fs::write(parent.join(id).join("cgroup.procs"), processes[0].id().to_string()).unwrap();
    processes
}

#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn what_an_engine_forgot_of_a_container_goes_and_nothing_of_others() {
    let machine = Machine::new();
    let (processes, _) = machine.start(1).await;
    let short = run(&processes, job(1, "hostname")).await.2;
    let id = machine.by_hand(format!("docker inspect --format '{{{{.Id}}}}' {short}")).await;
    machine.has_made(3).await;
    drop(processes);
    let trees = ["/sys/fs/cgroup/pids", "/sys/fs/cgroup"].map(Path::new);
    let tree = trees.into_iter().find(|tree| tree.exists()).unwrap();
    let parent = tree.join(format!("lost-{}", std::process::id()));
    let (id, other_id) = (id.trim(), "0".repeat(64));
    let (own, others) = (lose_start(&parent, id), lose_start(&parent, &other_id));
    let (processes, _) = machine.start(2).await;
    let mut worker = begin(&processes, job(2, "sleep 4"), 60 * SECOND).await;
    processes.tidy().await;
    // Who is waited for has no more to read, and ends by itself.
    let signal = |mut process: Child| process.wait().unwrap().signal();
    assert_eq!((own.map(signal), others.map(signal)), ([Some(9); 2], [None; 2]));
    assert!(!parent.join(id).exists());
    assert_eq!(worker.ended().await.unwrap().end, End::Complete);
    worker.remove().await;
    processes.end().await;
    assert_eq!(count(&machine.path("a/started")), 0);
    fs::remove_dir(parent.join(other_id)).unwrap();
    fs::remove_dir(parent).unwrap();
}

#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn first_files_that_an_engine_forgot_are_unmounted_and_no_others() {
    let machine = Machine::new();
    let (processes, _) = machine.start(1).await;
    let there = "root=$(docker info --format '{{.DockerRootDir}}'); mkdir -p $root/overlay2; cd $root/overlay2";
    let each = "for one in old-init young-init old";
    let mount = "mkdir -p $one/merged; mount -t tmpfs layer $one/merged";
    let age = "touch -d '1 minute ago' old-init old";
    machine.by_hand(format!("{there}; {each}; do {mount}; done; {age}")).await;
    processes.tidy().await;
    let remove = "umount $one/merged && echo $one; rm -r $one";
    let stayed = machine.by_hand(format!("{there}; {each}; do {remove}; done")).await;
    assert_eq!(stayed, "young-init\nold\n");
    processes.end().await;
}
