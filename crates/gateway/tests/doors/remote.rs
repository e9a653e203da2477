//! A runner without a replica against real doors: lines that are cut or silent, nodes that go.

use std::fs;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bessemer_client_core::Client;
use bessemer_gateway::{DoorMetrics, HttpOptions, serve_http};
use bessemer_harness::{TestRuntime, World};
use bessemer_model::work::{End, Job, Offer, TaskState};
use bessemer_model::{PoolName, RunnerId};
use bessemer_remote::{Packages, Remote};
use bessemer_runner::Leaving;
use bessemer_runner::backend::{
    Backend, Finish, Found, Log, LogPart, NoPlace, Package, Place, Times,
};
use bessemer_seam::BoxFuture;
use bessemer_service::Freshness;
use prometheus_client::registry::Registry;
use tempfile::TempDir;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

use crate::client::{Server, until};
use crate::runners::{TOKEN, open, submit, task};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Open,
    /// It takes connections, and nothing passes.
    Silent,
    Cut,
}

/// A way to a door.
struct Line {
    address: SocketAddr,
    state: watch::Sender<State>,
}

impl Line {
    async fn to(door: SocketAddr) -> Line {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("it listens");
        let (state, seen) = watch::channel(State::Open);
        tokio::spawn(async move {
            while let Ok((outside, _)) = listener.accept().await {
                tokio::spawn(carry(outside, door, seen.clone()));
            }
        });
        Line { address, state }
    }
}

async fn carry(mut outside: TcpStream, door: SocketAddr, mut state: watch::Receiver<State>) {
    if *state.borrow() == State::Open {
        let mut inside = TcpStream::connect(door).await.expect("the door is open");
        tokio::select! {
            _ = copy_bidirectional(&mut outside, &mut inside) => return,
            _ = state.wait_for(|state| *state != State::Open) => {}
        }
    }
    let _ = state.wait_for(|state| *state == State::Cut).await;
}

/// Workers that end when they are told to.
#[derive(Clone)]
struct Workers {
    begun: Arc<AtomicU32>,
    done: watch::Receiver<bool>,
    /// Of the newest package.
    package_bytes: Arc<AtomicU32>,
}

impl Backend for Workers {
    fn find(&self, boot: u64) -> BoxFuture<'_, Found> {
        Box::pin(async move { Found { boot, places: Vec::new() } })
    }

    fn prepare<'a>(
        &'a self,
        _attempt: u32,
        _job: Job,
        package: Option<Package<'a>>,
    ) -> BoxFuture<'a, Result<Box<dyn Place>, NoPlace>> {
        Box::pin(async {
            let bytes = match package {
                Some(package) => std::io::copy(&mut package.file.await?, &mut std::io::sink())
                    .expect("readable") as u32,
                None => 0,
            };
            self.package_bytes.store(bytes, Ordering::SeqCst);
            Ok(Box::new(self.clone()) as Box<dyn Place>)
        })
    }

    fn tidy(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}

impl Place for Workers {
    fn start(&mut self, _until: Duration) -> BoxFuture<'_, ()> {
        self.begun.fetch_add(1, Ordering::SeqCst);
        Box::pin(async {})
    }

    fn prolong(&mut self, _until: Duration) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    fn stop(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    fn ended(&mut self) -> BoxFuture<'_, Option<Finish>> {
        Box::pin(async {
            self.done.wait_for(|done| *done).await.expect("the test goes on");
            Some(Finish { end: End::Complete, why: String::new(), cause: None })
        })
    }

    fn log(&mut self) -> BoxFuture<'_, Log> {
        Box::pin(async { Log { tail: b"done".into(), bytes: 4 } })
    }

    fn log_from(&mut self, from: u64, _bytes_max: usize) -> BoxFuture<'_, LogPart> {
        Box::pin(async move { LogPart { from, bytes: Vec::new() } })
    }

    fn times(&self) -> Times {
        Times::default()
    }

    fn remove(self: Box<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async {})
    }
}

/// Two doors to one node, as two nodes that know the same, and a runner with a way to each.
struct Scene {
    server: Server,
    lines: [Line; 2],
    workers: Workers,
    done: watch::Sender<bool>,
    stop: Option<oneshot::Sender<()>>,
    ended: JoinHandle<()>,
    packages: TempDir,
}

impl Scene {
    async fn start() -> Scene {
        let server = Server::start().await;
        open(&server.world);
        let other = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let lines =
            [Line::to(server.http).await, Line::to(other.local_addr().expect("it listens")).await];
        let metrics = DoorMetrics::register(&mut Registry::default());
        let (service, options) = (server.world.service.clone(), HttpOptions::default());
        tokio::spawn(serve_http(other, service, metrics, options, std::future::pending()));
        let offer = Offer {
            capabilities: None,
            runner: RunnerId::new("a"),
            boot: 1,
            slots: 2,
            pools: vec![PoolName::new("default")],
        };
        let nodes = lines.each_ref().map(|line| format!("http://{}", line.address));
        let client = Client::new(nodes, &TOKEN.replace(' ', "-")).expect("a client");
        let packages = tempfile::tempdir().expect("a directory");
        let kept = Packages::new(packages.path().to_owned());
        let remote = Arc::new(Remote::new(client.runner(), 0, offer.runner.clone(), kept));
        let (done, seen) = watch::channel(false);
        let workers = Workers { begun: Arc::default(), done: seen, package_bytes: Arc::default() };
        let (stop, stopped) = oneshot::channel::<()>();
        let stopped = async {
            let _ = stopped.await;
            Leaving::HandOver
        };
        let (runtime, backend) = (TestRuntime::shared(), Arc::new(workers.clone()));
        let ended = tokio::spawn(bessemer_runner::run(
            offer,
            runtime,
            backend,
            remote,
            Arc::default(),
            stopped,
        ));
        Scene { server, lines, workers, done, stop: Some(stop), ended, packages }
    }

    fn world(&self) -> &World {
        &self.server.world
    }

    /// How often the runner was heard.
    async fn joins(&self) -> u64 {
        let runners = self.world().service.runners(Freshness::Stale).await.expect("readable");
        runners.first().map_or(0, |runner| runner.joins)
    }

    /// A task goes on, though its runner loses the node it speaks to; and so does the next one.
    async fn survives(&self, state: State) {
        let first = submit(self.world(), "first", None).await;
        until(async || self.workers.begun.load(Ordering::SeqCst) == 1).await;
        self.lines[0].state.send_replace(state);
        let joins = self.joins().await;
        until(async || self.joins().await > joins).await;
        let second = submit(self.world(), "second", None).await;
        until(async || self.workers.begun.load(Ordering::SeqCst) == 2).await;
        self.done.send_replace(true);
        for id in [first, second] {
            until(async || task(self.world(), id).await.state == TaskState::Ended(End::Complete))
                .await;
            assert_eq!(task(self.world(), id).await.attempts.len(), 1);
        }
        assert_eq!(self.workers.begun.load(Ordering::SeqCst), 2, "none began twice");
    }
}

#[tokio::test]
async fn a_task_goes_on_when_the_line_to_the_node_is_cut() {
    Scene::start().await.survives(State::Cut).await;
}

#[tokio::test]
async fn a_task_goes_on_when_the_node_falls_silent() {
    Scene::start().await.survives(State::Silent).await;
}

#[tokio::test]
async fn a_package_comes_whole_over_lines_that_break() {
    let scene = Scene::start().await;
    let package: Vec<u8> = (0..5_000_000_u32).map(|number| (number / 7) as u8).collect();
    submit(scene.world(), "large", Some(&package)).await;
    let mut line = 0;
    until(async || {
        // The other one is whole by then.
        scene.lines[line].state.send_replace(State::Cut);
        line = 1 - line;
        scene.lines[line].state.send_replace(State::Open);
        tokio::time::sleep(Duration::from_millis(100)).await;
        scene.workers.begun.load(Ordering::SeqCst) == 1
    })
    .await;
    assert_eq!(scene.workers.package_bytes.load(Ordering::SeqCst), package.len() as u32);
}

#[tokio::test]
async fn a_package_is_kept_and_fetched_anew_when_it_is_damaged() {
    let scene = Scene::start().await;
    scene.done.send_replace(true);
    let package = vec![7; 1_000_000];
    let file = || {
        let mut files = fs::read_dir(scene.packages.path()).expect("a directory");
        files.next().map(|file| file.expect("readable").path())
    };
    for begun in 1..=3 {
        scene.workers.package_bytes.store(0, Ordering::SeqCst);
        submit(scene.world(), "kept", Some(&package)).await;
        until(async || scene.workers.begun.load(Ordering::SeqCst) == begun).await;
        assert_eq!(scene.workers.package_bytes.load(Ordering::SeqCst), 1_000_000);
        let file = file().expect("it is kept");
        assert_eq!(fs::read(&file).expect("readable"), package);
        if begun == 2 {
            fs::write(&file, "damaged").expect("written");
        }
    }
}

#[tokio::test]
async fn a_runner_that_leaves_gives_its_tasks_back_at_once() {
    let mut scene = Scene::start().await;
    let id = submit(scene.world(), "long", None).await;
    until(async || scene.workers.begun.load(Ordering::SeqCst) == 1).await;
    scene.stop.take().expect("it runs").send(()).expect("it listens");
    (&mut scene.ended).await.expect("well");
    assert_eq!(task(scene.world(), id).await.state, TaskState::Waiting);
}
