//! The relay from a container to the API, with an echo server in place of the API.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bessemer_model::ProjectId;
use bessemer_model::work::{End, Job, Sensitive, TaskCredential};
use bessemer_runner::backend::Backend;
use bessemer_runner::process::{Api, Endpoint};
use bessemer_shim::Route;
use tokio::net::TcpListener;

use crate::machine::{Machine, SECOND, begin, has_written, job, now, run, until};

/// Starts the echo server. Returns the number of connections that it has accepted.
async fn serve(machine: &mut Machine) -> Arc<AtomicUsize> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let target = listener.local_addr().unwrap();
    let host = target.ip().to_string();
    let relayed = Some((host.clone(), Route { listen: target.ip(), target }));
    let endpoint =
        Endpoint { scheme: "http", host, port: target.port(), path: String::new(), relayed };
    machine.api = Arc::new(Api::new(vec![endpoint], Path::new("")));
    let accepted = Arc::<AtomicUsize>::default();
    let counter = accepted.clone();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            counter.fetch_add(1, Ordering::SeqCst);
            tokio::spawn(async move {
                let (mut from, mut to) = client.split();
                tokio::io::copy(&mut from, &mut to).await
            });
        }
    });
    accepted
}

fn job_with_token(task: u64, command: &str) -> Job {
    let token = Sensitive(format!("token-{task}").into());
    let credential = TaskCredential { project: ProjectId::new("p"), token, for_iron: true };
    Job { credential: Some(credential), ..job(task, command) }
}

#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn a_reused_container_has_the_relay_and_token_of_its_current_task() {
    let mut machine = Machine::new();
    serve(&mut machine).await;
    let (processes, _) = machine.start(1).await;
    let command = "echo $BESSEMER_TOKEN ${BESSEMER_TOKEN#token-} | nc $IRON_HOST $IRON_PORT
        netstat -ltn | grep -c 127.0.0.1:; readlink /proc/self/ns/pid >&2";
    let mut containers = Vec::new();
    for task in 1..=6 {
        let mut job = job_with_token(task, command);
        job.program.reuse = true;
        let (end, _, log) = run(&processes, job).await;
        let (answer, container) = log.split_once("pid:").unwrap();
        assert_eq!((end, answer), (End::Complete, &*format!("*** {task}\n1\n")));
        containers.push(container.to_owned());
    }
    containers.sort();
    containers.dedup();
    assert!(containers.len() < 6, "no container was reused");
    processes.end().await;
}

#[tokio::test]
#[ignore = "needs a container engine: tests/containers.py runs it"]
async fn the_relay_outlives_its_runner_and_bounds_its_connections() {
    let mut machine = Machine::new();
    machine.limits.processes = 200;
    let accepted = serve(&mut machine).await;
    let (processes, _) = machine.start(1).await;
    let command = "echo started; until [ -e /mnt/go ]; do sleep 0.05; done
        for i in $(seq 70); do nc $IRON_HOST $IRON_PORT -e sleep 50 & clients=\"$clients $!\"; done
        until [ $(netstat -tn | grep -c ESTABLISHED) = 140 ]; do sleep 0.05; done; echo full
        until [ -e /mnt/close ]; do sleep 0.05; done; kill $clients
        echo $BESSEMER_TOKEN | nc $IRON_HOST $IRON_PORT
        until [ -e /mnt/end ]; do sleep 0.05; done";
    let mut place = begin(&processes, job_with_token(1, command), 60 * SECOND).await;
    has_written(&mut *place).await;
    machine.has_made(3).await;
    drop((processes, place));

    let (processes, mut places) = machine.start(2).await;
    let (task, attempt, mut place) = places.remove(0);
    place.prolong(now() + 60 * SECOND).await;
    let dir = machine.path(&format!("a/attempts/{task}-{attempt}"));
    std::fs::write(dir.join("mnt/go"), "").unwrap();
    let is_full = || std::fs::read_to_string(dir.join("log")).unwrap().contains("full");
    until("all connect", || is_full() && accepted.load(Ordering::SeqCst) >= 64).await;
    assert_eq!(accepted.load(Ordering::SeqCst), 64);
    std::fs::write(dir.join("mnt/close"), "").unwrap();
    // The relay ends with the task, and its threads connect in any order.
    until("the waiting ones connect", || accepted.load(Ordering::SeqCst) >= 71).await;
    std::fs::write(dir.join("mnt/end"), "").unwrap();
    assert_eq!(place.ended().await.unwrap().end, End::Complete);
    assert!(place.log().await.tail.ends_with(b"\n***\n"));
    assert_eq!(accepted.load(Ordering::SeqCst), 71);
    place.remove().await;
    // `end` would wait for the warm containers of the first runner, whose process still lives.
    processes.clear().await;
}
