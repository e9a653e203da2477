//! The program that `tests/sdk_python/test_rust_serve.py` runs.
//!
//! Without arguments, it serves the tasks below. With the name of a scenario, it submits tasks and
//! asserts their outcomes.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bessemer_client::latest::TaskState;
use bessemer_client::tasks::{
    Context, Failure, Priority, Project, ResultError, Router, Task, TaskHandle, log_layer, serve,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::prelude::*;

type Outcome<T = ()> = Result<T, Box<dyn Error>>;
/// The number of times that the step of `durable` has run in this process.
type Runs = Arc<AtomicU32>;

const HOUR: Duration = Duration::from_secs(3600);
const POLL: Duration = Duration::from_millis(10);

#[derive(Serialize, Deserialize, PartialEq, Debug)]
struct User {
    id: u64,
    name: String,
}

const NOTHING: Task<(), u32> = Task::new("nothing");
const PAIR: Task<(i64, Option<i64>), i64> = Task::new("pair").retries(2);
const LIST: Task<Vec<u8>, usize> = Task::new("list");
const RENAME: Task<User, User> = Task::new("rename");
const ECHO: Task<Value, Value> = Task::new("echo");
const FLAKY: Task<(), (u32, Option<u32>)> = Task::new("flaky").retries(2).retry_delay(HOUR);
const PATIENT: Task<(), (u32, u32)> = Task::new("patient");
const FAIL: Task<String, String> = Task::new("fail").retries(1).retry_delay(Duration::ZERO);
const HOLD: Task<PathBuf, u32> = Task::new("hold");
const GRIND: Task<PathBuf> = Task::new("grind");
const DURABLE: Task<(), Value> = Task::new("durable").retries(1).retry_delay(Duration::ZERO);
const MISUSE: Task<String> = Task::new("misuse").retries(1);
const PARENT: Task<i64, i64> = Task::new("parent");
const CONSUME: Task<u32> = Task::new("consume");
const TUNED: Task<()> = Task::new("tuned")
    .retries(7)
    .retry_delay(Duration::from_millis(1500))
    .retry_delay_max(Duration::from_secs(60))
    .timeout(Duration::from_secs(90))
    .priority(Priority::High)
    .pool("tuned")
    .max_concurrency(9)
    .key_concurrency(2)
    .rate(100, Duration::from_secs(1))
    .burst(11)
    .key_rate(20, Duration::from_secs(900))
    .key_burst(3)
    .limit("shared")
    .max_unfinished(500)
    .keep_successes(Duration::from_secs(600))
    .keep_failures(Duration::from_secs(7200))
    .instance_concurrency(5)
    .secrets(&[])
    .allow(&["post:results"])
    .on_abort("echo")
    .at_most_once(true)
    .disconnect_grace(Duration::from_secs(40));

async fn flaky(cx: Context<Runs>, (): ()) -> Result<(u32, Option<u32>), Failure> {
    if cx.retry() == 0 {
        return Err(Failure::retry_after(Duration::from_millis(1), "the service is busy"));
    }
    Ok((cx.retry(), cx.retries_left()))
}

async fn patient(cx: Context<Runs>, (): ()) -> Result<(u32, u32), Failure> {
    match (cx.retry(), cx.attempt()) {
        (0, _) => Err(Failure::retry_after(Duration::ZERO, "the service is busy")),
        (1, 1) => Err(cx.back_off(Duration::ZERO).await),
        counts => Ok(counts),
    }
}

async fn fail(cx: Context<Runs>, how: String) -> Result<String, Failure> {
    match how.as_str() {
        "panic" => panic!("the index is {}", cx.retry()),
        "thread" => cx.blocking(|| panic!("the thread gave up")).await,
        "permanent" => Err(Failure::permanent("no such card").with_kind("CardDeclined")),
        "large" => Ok("x".repeat(1 << 20)),
        _ => Ok(how.parse::<u8>()?.to_string()),
    }
}

struct LogsItsDrop;

impl Drop for LogsItsDrop {
    fn drop(&mut self) {
        tracing::info!("the future was dropped");
    }
}

async fn appears(path: &Path) {
    while !path.exists() {
        tokio::time::sleep(POLL).await;
    }
}

async fn hold(cx: Context<Runs>, gate: PathBuf) -> Result<u32, Failure> {
    let _guard = LogsItsDrop;
    tracing::info!(gate = %gate.display(), "holding");
    cx.progress(250, "holding").await;
    appears(&gate).await;
    Ok(std::process::id())
}

/// Its thread outlives the future until `gate` exists, and its last line must still reach the log.
async fn grind(cx: Context<Runs>, gate: PathBuf) -> Result<(), Failure> {
    let watcher = cx.clone();
    cx.progress(1, "holding").await;
    let work = move || {
        while !watcher.is_stopping() {
            std::thread::sleep(POLL);
        }
        std::fs::write(gate.with_extension("stopping"), "")?;
        while !gate.exists() {
            std::thread::sleep(POLL);
        }
        tracing::info!("the thread has stopped");
        Ok(())
    };
    cx.blocking(work).await
}

async fn durable(cx: Context<Runs>, (): ()) -> Result<Value, Failure> {
    let count = async { Ok(cx.state().fetch_add(1, Ordering::Relaxed) + 1) };
    let (nap, count) = tokio::join!(cx.sleep("nap", POLL), cx.step("count", count));
    let (count, ()) = (count?, nap?);
    // A step that has failed is not saved, so its name is free for another call.
    let odd = match cx.step("odd", async { Err("not yet".into()) }).await {
        Ok(saved) => saved,
        Err(_) => cx.step("odd", async { Ok(json!({"$bessemer": "typed", "value": 1})) }).await?,
    };
    let never: Option<u32> = cx.wait_signal("never", POLL).await?;
    let approver: Option<String> = cx.wait_signal("approval", HOUR).await?;
    if cx.retry() == 0 {
        return Err("the first try fails".into());
    }
    let (key, runs) = (cx.step_key("count").await?, cx.state().load(Ordering::Relaxed));
    Ok(json!({
        "count": count, "runs": runs, "odd": odd, "never": never, "approver": approver, "key": key,
    }))
}

async fn misuse(cx: Context<Runs>, how: String) -> Result<(), Failure> {
    cx.step("first", async { Ok(()) }).await?;
    match how.as_str() {
        "twice" => cx.step("first", async { Ok(()) }).await,
        "nested" => cx.step("outer", cx.sleep("inner", HOUR)).await,
        "large" => cx.step("large", async { Ok("x".repeat(1 << 16)) }).await.map(drop),
        "long" => cx.sleep("long", 9000 * HOUR).await,
        _ => cx.sleep("", HOUR).await,
    }
}

async fn parent(cx: Context<Runs>, number: i64) -> Result<i64, Failure> {
    let child = PAIR.submit(cx.project()?, (number, Some(1))).await?;
    cx.log(child.id());
    cx.progress(50, cx.key().unwrap_or_default()).await;
    Ok(child.result().await?)
}

async fn consume(cx: Context<Runs>, number: u32) -> Result<(), Failure> {
    assert_ne!(number, 13);
    Ok(std::fs::write(format!("consumed-{number}"), cx.original_id())?)
}

async fn serve_tasks() -> Outcome {
    tracing_subscriber::registry().with(log_layer().with_filter(LevelFilter::INFO)).init();
    let plain = Router::new()
        .task(NOTHING, async |_, ()| Ok(std::process::id()))
        .task(PAIR, async |_, (a, b)| Ok(a + b.unwrap_or(100)))
        .task(LIST, async |_, items| Ok(items.len()))
        .task(RENAME, async |_, user| Ok(User { name: user.name.to_uppercase(), ..user }))
        .task(ECHO, async |_, value| Ok(value))
        .task(TUNED, async |_, ()| Ok(()));
    let router = Router::new()
        .task(FLAKY, flaky)
        .task(PATIENT, patient)
        .task(FAIL, fail)
        .task(HOLD, hold)
        .task(GRIND, grind)
        .task(DURABLE, durable)
        .task(MISUSE, misuse)
        .task(PARENT, parent)
        .task(CONSUME, consume)
        .with_state(Runs::default())
        .merge(plain);
    let shutdown = async {
        appears(Path::new("drain")).await;
        std::fs::remove_file("drain").expect("only this process removes the file");
    };
    serve(router).concurrency(20).with_graceful_shutdown(shutdown).await?;
    Ok(std::fs::write(format!("returned-{}", std::process::id()), "")?)
}

/// The jobs of `tests/sdk_python/neighbors_app`.
async fn serve_neighbors() -> Outcome {
    async fn once(cx: Context, (file, name): (PathBuf, String)) -> Result<(), Failure> {
        if name == "crash" {
            std::process::exit(1);
        }
        if name.starts_with("kill") {
            return Ok(run(&cx, name).await?);
        }
        let mut marks = std::fs::File::options().append(true).open(file)?;
        Ok(marks.write_all(format!("{name}\n").as_bytes())?)
    }
    async fn run(cx: &Context, script: String) -> std::io::Result<()> {
        cx.blocking(move || Command::new("sh").args(["-c", &script]).status()).await.map(drop)
    }
    async fn shared(cx: Context, script: String) -> Result<(), Failure> {
        cx.log("first");
        run(&cx, script).await?;
        cx.log("last");
        Ok(())
    }
    async fn alone(cx: Context, script: String) -> Result<(), Failure> {
        println!("first");
        run(&cx, script).await?;
        eprintln!("last");
        Ok(())
    }
    let router = Router::new()
        .task(Task::new("once").at_most_once(true).instance_concurrency(50), once)
        .task(Task::new("shared").instance_concurrency(50), shared)
        .task(Task::new("alone"), alone);
    Ok(serve(router).await?)
}

async fn failure<R: for<'a> Deserialize<'a>>(handle: &TaskHandle<R>) -> (TaskState, String) {
    match handle.result().await {
        Err(ResultError::Failed(task)) => (task.state(), task.error.unwrap_or_default().kind),
        other => panic!("expected a failed task, but got {:?}", other.err()),
    }
}

async fn check_handles(project: &Project) -> Outcome {
    let flaky = FLAKY.submit(project, ()).await?;
    assert_eq!(flaky.result().await?, (1, Some(1)));
    assert_ne!(flaky.status().await?.id, flaky.id());
    assert!(!FLAKY.handle(project, flaky.id()).cancel().await?);
    assert_eq!(PATIENT.submit(project, ()).await?.result().await?, (1, 2));
    let declined = FAIL.submit(project, "permanent".into()).await?;
    assert_eq!(failure(&declined).await, (TaskState::Error, "CardDeclined".into()));
    let mismatch = NOTHING.handle(project, flaky.id()).result().await;
    assert!(matches!(mismatch, Err(ResultError::Mismatch(_))), "{mismatch:?}");

    let later = || NOTHING.call(()).delay(HOUR).key(7).unique("one").priority(Priority::High);
    let (first, second) = (later().submit(project).await?, later().submit(project).await?);
    assert_eq!((first.id(), first.existed(), second.existed()), (second.id(), false, true));
    let status = first.status().await?;
    assert_eq!((status.state(), status.key.as_str()), (TaskState::Delayed, "7"));
    assert!(first.cancel().await?);
    assert_eq!(failure(&second).await.0, TaskState::Cancelled);

    let batch = || [PAIR.call((1, None)).idempotency_key("batch"), PAIR.call((2, Some(3)))];
    let (first, second) = (project.submit_all(batch()).await?, project.submit_all(batch()).await?);
    assert_eq!(first[1].id(), second[1].id());
    assert_eq!((first[0].result().await?, first[1].result().await?), (101, 5));
    let misplaced = project.submit_all(batch().into_iter().rev()).await;
    assert_eq!(misplaced.expect_err("the second call has a key").code, "RequestMalformed");

    let absent = Task::<BTreeMap<(u8, u8), u8>>::new("absent");
    absent.submit(project, BTreeMap::new()).await?.cancel().await?;
    let invalid = absent.submit(project, BTreeMap::from([((1, 2), 3)])).await;
    assert_eq!(invalid.expect_err("a key of JSON is a string").code, "RequestMalformed");
    Ok(())
}

/// The Python function `arguments` returns the list of its positional arguments.
async fn check_python(project: &Project) -> Outcome {
    async fn seen<A: Serialize + for<'a> Deserialize<'a>>(to: &Project, args: A) -> Outcome<Value> {
        Ok(Task::<A, Value>::new("arguments").submit(to, args).await?.result().await?)
    }
    assert_eq!(seen(project, ()).await?, json!([]));
    assert_eq!(seen(project, (1, "b".to_owned())).await?, json!([1, "b"]));
    assert_eq!(seen(project, vec![1, 2]).await?, json!([[1, 2]]));
    assert_eq!(seen(project, None::<u8>).await?, json!([null]));
    let user = User { id: u64::MAX, name: "Zoë".into() };
    assert_eq!(seen(project, user).await?, json!([{"id": u64::MAX, "name": "Zoë"}]));
    Task::<()>::new("silent").submit(project, ()).await?.result().await?;
    let broken = Task::<()>::new("broken").submit(project, ()).await?;
    assert_eq!(failure(&broken).await, (TaskState::Error, "ZeroDivisionError".into()));
    Ok(())
}

#[tokio::main]
async fn main() -> Outcome {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => serve_tasks().await,
        ["neighbors"] => serve_neighbors().await,
        ["handles"] => check_handles(&Project::from_env()?).await,
        ["python"] => check_python(&Project::from_env()?).await,
        ["keyed"] => {
            let call = PARENT.call(41).key("acme").idempotency_key("k");
            println!("{}", call.submit(&Project::from_env()?).await?.id());
            Ok(())
        }
        ["approve", id] => {
            Ok(DURABLE.handle(&Project::from_env()?, id).signal("approval", "Ada").await?)
        }
        ["hold", gate, count] => {
            let calls = (0..count.parse::<u32>()?).map(|_| HOLD.call(gate.into()));
            let handles = Project::from_env()?.submit_all(calls).await?;
            handles.iter().for_each(|handle| println!("{}", handle.id()));
            for handle in handles {
                handle.result().await?;
            }
            Ok(())
        }
        _ => Err("unknown scenario".into()),
    }
}
