//! Streams, batches and large steps in the test mode, which runs the code that a worker runs.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bessemer_client::latest::TaskState;
use bessemer_client::tasks::{
    BatchResult, BatchTask, Context, Eager, EventKind, Failure, Router, StreamError, StreamEvent,
    StreamOutput, Task,
};
use serde_json::{Value, json};

const HOUR: Duration = Duration::from_secs(3600);

/// The list that each call of a batch function got.
type Calls = Arc<Mutex<Vec<Vec<String>>>>;

fn summary(event: &StreamEvent<String>) -> String {
    match &event.kind {
        EventKind::Item { value, step: Some(step), .. } => format!("{value} in {step}"),
        EventKind::Item { value, .. } => value.clone(),
        EventKind::Progress { percent, message, .. } => format!("{percent}% {message}"),
        EventKind::Restart { keep_steps, .. } => format!("restart {keep_steps:?}"),
        other => format!("{other:?}"),
    }
}

fn assert_permanent<T>(result: &Result<T, Failure>, expected: &str) {
    let failure = result.as_ref().err().expect("the job must fail");
    assert!(failure.is_permanent() && failure.to_string().contains(expected), "{failure:?}");
}

#[tokio::test]
async fn a_retry_replaces_the_items_outside_of_saved_steps() {
    const WRITE: Task<(), Option<String>> = Task::new("write").retries(1);
    async fn write(cx: Context, (): ()) -> Result<Option<String>, Failure> {
        let thread = cx.clone();
        cx.step("title", cx.blocking(move || thread.emit("Title"))).await?;
        cx.emit(&cx.retry().to_string())?;
        cx.progress(50, cx.variable("STAGE").unwrap_or_default()).await;
        if cx.retry() == 0 {
            return cx.step("body", async { cx.emit("lost").and(Err("busy".into())) }).await;
        }
        cx.sleep("pause", HOUR).await?;
        assert_eq!(cx.wait_signal::<u8>("never", HOUR).await?, None);
        cx.wait_signal("approval", HOUR).await
    }
    let eager = Eager::new(Router::new().task(WRITE, write));
    let job = eager.signal("approval", "Ada").variable("STAGE", "half").run(WRITE, ()).await;
    let events = job.stream::<String>().unwrap();
    let expected = [
        "Title in title",
        "0",
        "50% half",
        "lost in body",
        r#"restart ["title"]"#,
        "1",
        "50% half",
        "End { state: Complete }",
    ];
    assert_eq!(events.iter().map(summary).collect::<Vec<_>>(), expected);
    assert_eq!(StreamOutput::from_iter(events).text(), "Title1");
    assert!(matches!(job.stream::<u8>(), Err(StreamError::Mismatch(_))));
    assert_eq!(job.result.unwrap().as_deref(), Some("Ada"));
}

#[tokio::test]
async fn an_invalid_item_fails_at_the_call_and_earlier_items_are_kept() {
    const EMIT: Task<usize> = Task::new("emit").retries(3);
    let router = Router::new().task(EMIT, async |cx, length| {
        cx.emit("first")?;
        match length {
            0 => cx.emit(&BTreeMap::from([((1, 2), 3)])),
            _ => cx.emit(&"x".repeat(length)),
        }
    });
    let eager = Eager::new(router);
    eager.run(EMIT, 65_534).await.result.unwrap();
    for (length, reason) in [(65_535, "StreamError: The item has 65537 bytes"), (0, "not JSON")] {
        let job = eager.run(EMIT, length).await;
        assert_permanent(&job.result, reason);
        let events: Vec<_> = job.stream().unwrap().iter().map(summary).collect();
        assert_eq!(events, ["first", "End { state: Error }"]);
    }
}

#[tokio::test]
async fn a_full_buffer_drops_its_oldest_items_and_marks_the_gap() {
    const BURST: Task<u64> = Task::new("burst");
    // On this runtime's only thread, nothing is sent before the function returns.
    let router = Router::new().task(BURST, async |cx, count| {
        (0..count).try_for_each(|number| cx.emit(&(number, "x".repeat(60_000))))
    });
    let events = Eager::new(router).run(BURST, 150).await.stream::<(u64, String)>().unwrap();
    let EventKind::Gap { count: Some(dropped), .. } = events[0].kind else { panic!("no gap") };
    let last = &events.last().unwrap().kind;
    assert!(matches!(last, EventKind::End { state: TaskState::Complete, .. }));
    let output = StreamOutput::from_iter(events);
    assert!(output.has_gap() && dropped < 20);
    assert!(output.values().map(|(number, _)| *number).eq(dropped..150));
}

const MEASURE: BatchTask<String, usize> = Task::new("measure").retries(1).batch(3);

async fn measure(cx: Context<Calls>, texts: Vec<String>) -> BatchResult<usize> {
    cx.state().lock().unwrap().push(texts.clone());
    match texts[0].as_str() {
        "short" => return Ok(Vec::new()),
        "down" => return Err("the service is down".into()),
        "step" => cx.step("one", async { Ok(()) }).await?,
        "sleep" => cx.sleep("one", HOUR).await?,
        "emit" => cx.emit("one")?,
        _ => {}
    }
    let results = texts.iter().zip(cx.items()).map(|(text, item)| match text.as_str() {
        "" => Err(Failure::permanent("the text is empty")),
        "flaky" if item.retry == 0 => Err("try again".into()),
        _ => Ok(text.len()),
    });
    Ok(results.collect())
}

fn measuring() -> (Eager, Calls) {
    let calls = Calls::default();
    (Eager::new(Router::new().batch(MEASURE, measure).with_state(calls.clone())), calls)
}

#[tokio::test]
async fn only_the_failed_items_of_a_batch_are_retried() {
    let (eager, calls) = measuring();
    let results = eager.run_batch(MEASURE, ["a", "flaky", "", "bb"].map(String::from)).await;
    assert_permanent(&results[2], "the text is empty");
    let lengths: Vec<_> = results.into_iter().map(Result::ok).collect();
    assert_eq!(lengths, [Some(1), Some(5), None, Some(2)]);
    assert_eq!(eager.run(MEASURE, "alone".into()).await.result.unwrap(), 5);
    assert_eq!(*calls.lock().unwrap(), [&["a", "flaky", ""][..], &["bb", "flaky"], &["alone"]]);
}

#[tokio::test]
async fn a_misused_batch_fails_all_its_items_without_a_retry() {
    for (first, reason) in [
        ("short", "InvalidResult: measure got a list of 2 and returned a list of 0"),
        ("step", "StepError: step cannot be used in measure"),
        ("sleep", "StepError: sleep cannot be used in measure"),
        ("emit", "StreamError: emit cannot be used in measure"),
    ] {
        let (eager, calls) = measuring();
        let results = eager.run_batch(MEASURE, [first, "other"].map(String::from)).await;
        assert_permanent(&results[0], reason);
        assert_permanent(&results[1], reason);
        assert_eq!(calls.lock().unwrap().len(), 1);
    }
}

#[tokio::test]
async fn an_item_of_another_type_fails_alone_even_if_the_call_fails() {
    const UNTYPED: BatchTask<Value, usize> = Task::new("measure").retries(1).batch(3);
    let (eager, calls) = measuring();
    let results = eager.run_batch(UNTYPED, [json!(7), json!("down")]).await;
    assert_permanent(&results[0], "InvalidArguments: measure: invalid type: integer `7`");
    assert!(!results[1].as_ref().unwrap_err().is_permanent());
    let two_arguments = Task::<(String, String)>::new("measure");
    let job = eager.run(two_arguments, Default::default()).await;
    assert_permanent(&job.result, "expected 1 argument, but got 2");
    assert_eq!(*calls.lock().unwrap(), [["down"], ["down"]]);
}

#[tokio::test]
async fn a_tuple_is_one_item_and_a_large_result_fails_alone() {
    const REPEAT: BatchTask<(char, usize), String> = Task::new("repeat").batch(10);
    let router = Router::new().batch(REPEAT, async |_, items| {
        Ok(items.into_iter().map(|(text, count)| Ok(text.to_string().repeat(count))).collect())
    });
    let results = Eager::new(router).run_batch(REPEAT, [('a', 1 << 20), ('b', 2)]).await;
    assert_permanent(&results[0], "the limit is 1048576");
    assert_eq!(results[1].as_ref().unwrap(), "bb");
}

#[tokio::test]
async fn a_step_may_have_one_mebibyte() {
    const FETCH: Task<usize, usize> = Task::new("fetch").retries(1);
    let router = Router::new().task(FETCH, async |cx, length| {
        let page = async { Ok(if cx.retry() == 0 { "x".repeat(length) } else { String::new() }) };
        let page = cx.step("page", page).await?;
        if cx.retry() == 0 { Err("the first try fails".into()) } else { Ok(page.len()) }
    });
    let (eager, length_max) = (Eager::new(router), (1 << 20) - 2);
    assert_eq!(eager.run(FETCH, length_max).await.result.unwrap(), length_max);
    assert_permanent(&eager.run(FETCH, length_max + 1).await.result, "the limit is 1048576");
}
