//! Hooks and aliases in the test mode, which runs the code that a worker runs.

use std::sync::{Arc, Mutex};

use bessemer_client::latest::TaskState;
use bessemer_client::tasks::{BatchTask, Context, Eager, Failure, Router, Task, TaskFailed};

type Upload = (u32, String);
/// The error and the arguments of each call of a hook.
type Calls = Arc<Mutex<Vec<(TaskFailed, Upload)>>>;

const INGEST: Task<Upload> = Task::new("ingest").retries(1).aliases(&["import"]);

async fn ingest(cx: Context<Calls>, (_, text): Upload) -> Result<(), Failure> {
    match text.as_str() {
        "good" => Ok(()),
        "flaky" if cx.retry() > 0 => Ok(()),
        _ => Err(Failure::from(cx.task_id()).with_kind("Unreadable")),
    }
}

async fn record(cx: Context<Calls>, error: TaskFailed, upload: Upload) -> Result<(), Failure> {
    cx.state().lock().unwrap().push((error, upload));
    Ok(())
}

fn recording(router: Router<Calls>) -> (Eager, Calls) {
    let calls = Calls::default();
    (Eager::new(router.with_state(calls.clone())), calls)
}

#[tokio::test]
async fn on_failure_runs_once_after_the_last_try() {
    let (eager, calls) = recording(Router::new().task(INGEST, ingest).on_failure(INGEST, record));
    for text in ["good", "flaky"] {
        let job = eager.run(INGEST, (1, text.into())).await;
        assert!(job.result.is_ok() && job.on_failure.is_none());
    }
    let job = eager.run(INGEST, (2, "bad".into())).await;
    job.on_failure.unwrap().unwrap();
    let [(error, upload)] = &calls.lock().unwrap().clone()[..] else { panic!("{calls:?}") };
    assert_eq!(*upload, (2, "bad".into()));
    assert_eq!(
        (error.state, &*error.kind, error.superseded),
        (TaskState::Error, "Unreadable", false)
    );
    let id = &error.task_id;
    assert_eq!(error.to_string(), format!("Task {id} of ingest failed: Unreadable: {id}"));
}

#[tokio::test]
async fn a_hook_has_only_its_own_retries() {
    async fn fail(cx: Context<Calls>, _: TaskFailed, _: Upload) -> Result<(), Failure> {
        Err(format!("retry {}", cx.retry()).into())
    }
    let router = Router::new().task(INGEST, ingest).on_cancel(INGEST, fail);
    let (eager, _) = recording(router.on_failure_with(INGEST, |hook| hook.retries(3), fail));
    let job = eager.run(INGEST, Upload::default()).await;
    assert_eq!(job.on_failure.unwrap().unwrap_err().to_string(), "Error: retry 3");
    let cancelled = eager.cancel(INGEST, Upload::default()).await;
    assert_eq!(cancelled.unwrap_err().to_string(), "Error: retry 0");
}

#[tokio::test]
async fn on_cancel_learns_whether_the_job_was_superseded() {
    let (eager, calls) = recording(Router::new().task(INGEST, ingest).on_cancel(INGEST, record));
    assert!(eager.run(INGEST, (1, "bad".into())).await.on_failure.is_none());
    eager.cancel(INGEST, (2, "old".into())).await.unwrap();
    eager.supersede(INGEST, (3, "old".into())).await.unwrap();
    let calls = calls.lock().unwrap();
    let seen: Vec<_> = calls.iter().map(|(it, (id, _))| (*id, it.state, it.superseded)).collect();
    assert_eq!(seen, [(2, TaskState::Cancelled, false), (3, TaskState::Cancelled, true)]);
}

#[tokio::test]
async fn an_alias_reaches_the_function_and_its_hooks() {
    const IMPORT: Task<Upload> = Task::new("import");
    let (eager, calls) = recording(Router::new().task(INGEST, ingest).on_failure(INGEST, record));
    assert_eq!(eager.run(IMPORT, (1, "bad".into())).await.result.unwrap_err().kind(), "Unreadable");
    assert_eq!(calls.lock().unwrap()[0].0.function, "import");

    let own = Router::new().task(INGEST, ingest).task(IMPORT, async |_, _| Ok(()));
    recording(own).0.run(IMPORT, (1, "bad".into())).await.result.unwrap();
}

#[tokio::test]
async fn the_hook_of_a_batch_gets_each_failed_item() {
    const EMBED: BatchTask<Upload> = Task::new("embed").retries(1).batch(10);
    let router = Router::new().batch(EMBED, async |_, items| {
        let embed = |(id, _): &Upload| if *id == 2 { Ok(()) } else { Err("too long".into()) };
        Ok(items.iter().map(embed).collect())
    });
    let (eager, calls) = recording(router.on_failure(EMBED, record));
    eager.run_batch(EMBED, (1..=3).map(|id| (id, String::new()))).await;
    assert!(calls.lock().unwrap().iter().map(|(_, (id, _))| *id).eq([1, 3]));
}

#[tokio::test]
async fn a_hook_cannot_be_submitted() {
    let (eager, calls) = recording(Router::new().task(INGEST, ingest).on_failure(INGEST, record));
    let job = eager.run(Task::<Upload>::new("ingest.on_failure"), Upload::default()).await;
    assert!(job.result.unwrap_err().to_string().contains("runs only when a job of ingest ends"));
    assert!(calls.lock().unwrap().is_empty());
}

#[test]
#[should_panic(expected = "Add the task before its on_cancel")]
fn a_hook_needs_its_task() {
    let _ = Router::new().on_cancel(INGEST, record);
}

#[test]
#[should_panic(expected = r#"already has a task named "ingest.on_cancel""#)]
fn a_task_has_one_hook_of_each_kind() {
    let _ = Router::new().task(INGEST, ingest).on_cancel(INGEST, record).on_cancel(INGEST, record);
}
