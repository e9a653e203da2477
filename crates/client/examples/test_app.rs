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

use bessemer_client::latest::{self, TaskState};
use bessemer_client::tasks::{
    BatchResult, BatchTask, Context, EventKind, Failure, Priority, Project, ResultError, Router,
    StreamError, StreamOutput, Task, TaskFailed, TaskHandle, log_layer, serve,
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
const WRITE: Task<PathBuf> = Task::new("write").retries(1).retry_delay(Duration::ZERO);
const COUNT: Task<u32> = Task::new("count");
const DELEGATE: Task<(), String> = Task::new("delegate");
const ARCHIVE: Task<u8, u32> = Task::new("archive");
const MEASURE: BatchTask<String, (usize, usize)> = Task::new("measure")
    .retries(1)
    .retry_delay(Duration::ZERO)
    .batch(4)
    .batch_wait(Duration::from_secs(3600));
const INGEST: Task<(u64, String), u64> = Task::new("ingest")
    .aliases(&["import"])
    .limits(&["requests", "tokens"])
    .allow(&["post:results"]);
const HALVE: BatchTask<f64, f64> = Task::new("halve").batch(2).batch_wait(Duration::ZERO);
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
        "large" => cx.step("large", async { Ok("x".repeat(1 << 20)) }).await.map(drop),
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

/// Its final text is `Title: one two`, after a retry and a wait that each replace some of it.
async fn write(cx: Context<Runs>, gate: PathBuf) -> Result<(), Failure> {
    cx.step("title", async { ["Title", ": "].iter().try_for_each(|part| cx.emit(part)) }).await?;
    if cx.retry() == 0 {
        cx.emit("draft")?;
        appears(&gate).await;
        cx.emit(" to discard")?;
        return Err("the first try fails".into());
    }
    cx.emit("one")?;
    cx.sleep("pause", POLL).await?;
    cx.progress(90, "nearly").await;
    cx.emit(" two")
}

async fn delegate(cx: Context<Runs>, (): ()) -> Result<String, Failure> {
    let child = COUNT.submit(cx.project()?, 3).await?;
    child.result().await?;
    cx.emit(&7)?;
    Ok(child.id().to_owned())
}

/// It saves `count` steps of 1 MB, reads them in another order after a wait, and returns how many
/// steps have run in this process.
async fn archive(cx: Context<Runs>, count: u8) -> Result<u32, Failure> {
    let is_resumed = cx.attempt() > 1;
    for position in 0..count {
        let number = if is_resumed { position * 3 % count } else { position };
        let expected = (number, "x".repeat(1_000_000));
        let work = async {
            cx.state().fetch_add(1, Ordering::Relaxed);
            Ok(expected.clone())
        };
        assert!(cx.step(&format!("page {number}"), work).await? == expected);
        assert_eq!(cx.step(&format!("note {number}"), async { Ok(number) }).await?, number);
    }
    let signal: Option<String> = cx.wait_signal("large", HOUR).await?;
    assert_eq!(signal.map(|text| text.len()), Some(1_000_000));
    cx.sleep("pause", POLL).await?;
    Ok(cx.state().load(Ordering::Relaxed))
}

/// Each result has the length of the item, and that of its batch.
async fn measure(cx: Context<Runs>, texts: Vec<String>) -> BatchResult<(usize, usize)> {
    cx.log(format_args!("got {texts:?}"));
    let results = texts.iter().zip(cx.items()).map(|(text, item)| match text.as_str() {
        "" => Err(Failure::permanent("the text is empty").with_kind("Empty")),
        "flaky" if item.retry == 0 => Err("try again".into()),
        _ => Ok((text.len(), texts.len())),
    });
    Ok(results.collect())
}

async fn serve_tasks() -> Outcome {
    tracing_subscriber::registry().with(log_layer().with_filter(LevelFilter::INFO)).init();
    let plain = Router::new()
        .task(NOTHING, async |_, ()| Ok(std::process::id()))
        .task(PAIR, async |_, (a, b)| Ok(a + b.unwrap_or(100)))
        .task(LIST, async |_, items| Ok(items.len()))
        .task(RENAME, async |_, user| Ok(User { name: user.name.to_uppercase(), ..user }))
        .task(ECHO, async |_, value| Ok(value))
        .task(COUNT, async |cx, count| (0..count).try_for_each(|number| cx.emit(&number)))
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
        .task(WRITE, write)
        .task(DELEGATE, delegate)
        .task(ARCHIVE, archive)
        .batch(MEASURE, measure)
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

/// The jobs of `tests/sdk_python/test_rust_long_jobs.py`. Each call of a hook writes a file.
async fn serve_long_jobs() -> Outcome {
    async fn ingest(cx: Context, (upload, how): (u64, String)) -> Result<u64, Failure> {
        match how.as_str() {
            "fail" => return Err(Failure::permanent("no text").with_kind("Unreadable")),
            "wait" => cx.sleep("review", HOUR).await?,
            "changed" if cx.attempt() == 1 => {
                cx.step("pages", async { Ok("many".to_owned()) }).await?;
                return Err(cx.back_off(Duration::ZERO).await);
            }
            "changed" => return cx.step("pages", async { Ok(0) }).await,
            _ => {}
        }
        Ok(upload)
    }
    async fn note(_: Context, error: TaskFailed, job: (u64, String)) -> Result<(), Failure> {
        let seen = json!([job.1, error.kind, error.superseded, error.to_string()]);
        let partial = format!("partial-{}", job.0);
        std::fs::write(&partial, seen.to_string())?;
        Ok(std::fs::rename(partial, format!("hook-{}", job.0))?)
    }
    let router = Router::new()
        .task(INGEST, ingest)
        .on_failure_with(INGEST, |hook| hook.retries(5), note)
        .on_cancel(INGEST, note)
        .batch(HALVE, async |_, numbers| Ok(numbers.iter().map(|it| Ok(it / 2.0)).collect()));
    Ok(serve(router).concurrency(4).await?)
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

async fn check_streams(project: &Project) -> Outcome {
    let counter = COUNT.submit(project, 2500).await?;
    let (mut stream, mut events) = (counter.stream::<u32>(), Vec::new());
    while let Some(event) = stream.next().await? {
        events.push(event);
    }
    assert!(events.iter().filter_map(|event| event.value().copied()).eq(0..2500));
    assert!(matches!(events[2500].kind, EventKind::End { state: TaskState::Complete, .. }));
    let mut resumed = counter.stream::<String>().after(&events[2498].cursor);
    assert!(matches!(resumed.next().await, Err(StreamError::Mismatch(_))));
    assert_eq!(resumed.next().await?.map(|end| end.cursor).as_ref(), Some(&events[2500].cursor));
    assert_eq!(resumed.next().await?, None);

    let parent = DELEGATE.submit(project, ()).await?;
    let (mut stream, mut output) = (parent.stream::<u32>().children(), StreamOutput::new());
    while let Some(event) = stream.next().await? {
        output.apply(event);
    }
    let child = output.child(&parent.result().await?).ok_or("the child has no output")?;
    assert!(output.values().eq(&[7]) && child.values().eq(&[0, 1, 2]), "{output:?}");

    let missing = COUNT.handle(project, "0".repeat(24)).stream::<u32>().next().await;
    assert!(matches!(&missing, Err(StreamError::Request(it)) if it.code == "TaskMissing"));
    let public = parent.stream_url().base_url("https://jobs.example/").await?;
    assert!(public.starts_with("https://jobs.example/streams/"), "{public}");
    println!("{}", parent.stream_url().ttl(HOUR).children().await?);
    Ok(())
}

/// Prints each event as it arrives, and then the final text.
async fn follow_writer(project: &Project, gate: &str) -> Outcome {
    let writer = WRITE.submit(project, gate.into()).await?;
    let (mut stream, mut output) = (writer.stream::<String>(), StreamOutput::new());
    while let Some(event) = stream.next().await? {
        println!("{:?}", event.kind);
        output.apply(event);
    }
    println!("{}", output.text());
    Ok(())
}

/// A batch of `measure` starts only when it is full, so the retry waits for three more items.
async fn check_batches(project: &Project) -> Outcome {
    let calls = ["a", "", "flaky", "bb"].map(|text| MEASURE.call(text.into()));
    let handles = project.submit_all(calls).await?;
    assert_eq!((handles[0].result().await?, handles[3].result().await?), ((1, 4), (2, 4)));
    assert_eq!(failure(&handles[1]).await, (TaskState::Error, "Empty".into()));
    let number = Task::<u8>::remote("measure").submit(project, 7).await?;
    let pair = Task::<(u8, u8)>::remote("measure").submit(project, (1, 2)).await?;
    assert_eq!(MEASURE.submit(project, "ccc".into()).await?.result().await?, (3, 2));
    assert_eq!(handles[2].result().await?, (5, 2));
    for refused in [number, pair] {
        assert_eq!(failure(&refused).await, (TaskState::Error, "InvalidArguments".into()));
    }
    Ok(())
}

async fn reaches<R>(handle: &TaskHandle<R>, is_it: fn(&latest::Task) -> bool) -> Outcome {
    loop {
        let task = handle.status().await?;
        if is_it(&task) {
            return Ok(());
        }
        assert!(task.ended_at_ms.is_none(), "{task:?}");
        tokio::time::sleep(POLL).await;
    }
}

/// Upload 1 has the function's former name, and is superseded while it is suspended.
async fn check_supersede(project: &Project) -> Outcome {
    let former = Task::<(u64, String), u64>::new("import");
    let older = former.call((1, "wait".into())).unique("report").supersede(1);
    let older = older.submit(project).await?;
    reaches(&older, |task| task.wait.is_some()).await?;
    let upload = |id| INGEST.call((id, String::new())).unique("report").supersede(id);
    let newest = upload(3).submit(project).await?;
    assert!(older.result().await.is_err_and(|error| error.is_superseded()));
    assert_eq!(newest.result().await?, 3);
    let late = upload(2).submit(project).await?;
    assert!(late.result().await.is_err_and(|error| error.is_superseded()));
    let again = upload(3).submit(project).await?;
    assert_eq!((again.id(), again.existed()), (newest.id(), true));
    Ok(())
}

async fn check_costs(project: &Project) -> Outcome {
    let call = || INGEST.call((0, String::new()));
    let plain = call().cost(1800).submit(project).await?;
    let named = call().limit_cost("tokens", 400).limit_cost("requests", 2).submit(project).await?;
    assert_eq!((plain.result().await?, named.result().await?), (0, 0));
    assert_eq!(plain.status().await?.cost, Some(1800));
    let expected = BTreeMap::from([("requests".to_owned(), 2), ("tokens".to_owned(), 400)]);
    assert_eq!(named.status().await?.limit_costs, expected);
    // The manifest can give a function limits that its definition does not name.
    let other = call().limit_cost("credits", 1).submit(project).await?;
    assert_eq!(other.status().await?.limit_costs, BTreeMap::from([("credits".to_owned(), 1)]));
    Ok(())
}

/// The definitions with other types stand for the submitters of another release.
async fn check_unfit(project: &Project) -> Outcome {
    let job = Task::<String, u64>::new("ingest").submit(project, "seven".into()).await?;
    let item = Task::<String, f64>::new("halve").submit(project, "seven".into()).await?;
    let step = INGEST.submit(project, (8, "changed".into())).await?;
    reaches(&job, |task| task.unfit && task.message.contains("expected 2 arguments")).await?;
    reaches(&item, |task| task.unfit && task.message.contains("expected f64")).await?;
    reaches(&step, |task| task.unfit && task.message.contains("has another type")).await?;
    let edit = latest::RetryTaskRequest::default().with_project(project.id()).with_task(job.id());
    let edit = edit.with_payload(r#"{"args": [7, ""]}"#);
    while let Err(error) = project.client().call(edit.clone()).await {
        // The job is being offered to the worker again.
        assert_eq!(error.code, "RunBusy", "{error}");
        tokio::time::sleep(POLL).await;
    }
    assert_eq!(job.result().await?, 7);

    // No release can accept these, so they fail at once.
    let remote = Task::<String, f64>::remote("halve").submit(project, "seven".into()).await?;
    for refused in [remote, HALVE.submit(project, f64::NAN).await?] {
        assert_eq!(failure(&refused).await, (TaskState::Error, "InvalidArguments".into()));
    }

    let unchecked = Task::<f64, f64>::remote("halve").call(4.0).idempotency_key("half");
    let first = unchecked.submit(project).await?;
    let repeated = HALVE.call(4.0).idempotency_key("half").submit(project).await?;
    assert_eq!((repeated.id(), repeated.result().await?), (first.id(), 2.0));
    Ok(())
}

/// The Python function `arguments` returns the list of its positional arguments.
async fn check_python(project: &Project) -> Outcome {
    async fn seen<A: Serialize + for<'a> Deserialize<'a>>(to: &Project, args: A) -> Outcome<Value> {
        Ok(Task::<A, Value>::remote("arguments").submit(to, args).await?.result().await?)
    }
    assert_eq!(seen(project, ()).await?, json!([]));
    assert_eq!(seen(project, (1, "b".to_owned())).await?, json!([1, "b"]));
    assert_eq!(seen(project, vec![1, 2]).await?, json!([[1, 2]]));
    assert_eq!(seen(project, None::<u8>).await?, json!([null]));
    let user = User { id: u64::MAX, name: "Zoë".into() };
    assert_eq!(seen(project, user).await?, json!([{"id": u64::MAX, "name": "Zoë"}]));
    Task::<()>::remote("silent").submit(project, ()).await?.result().await?;
    let broken = Task::<()>::remote("broken").submit(project, ()).await?;
    assert_eq!(failure(&broken).await, (TaskState::Error, "ZeroDivisionError".into()));
    Ok(())
}

#[tokio::main]
async fn main() -> Outcome {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => serve_tasks().await,
        ["neighbors"] => serve_neighbors().await,
        ["long-jobs"] => serve_long_jobs().await,
        ["supersede"] => check_supersede(&Project::from_env()?).await,
        ["costs"] => check_costs(&Project::from_env()?).await,
        ["unfit"] => check_unfit(&Project::from_env()?).await,
        ["handles"] => check_handles(&Project::from_env()?).await,
        ["python"] => check_python(&Project::from_env()?).await,
        ["streams"] => check_streams(&Project::from_env()?).await,
        ["write", gate] => follow_writer(&Project::from_env()?, gate).await,
        ["batches"] => check_batches(&Project::from_env()?).await,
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
