//! The Rust client's part in `./dev bench features`. With the argument `serve`, it runs jobs.
//! Otherwise it runs the loads that `tests/bench/features_lab/clients/base.py` describes.

use std::time::Duration;

use bessemer_client::Queue;
use bessemer_client::tasks::{
    BatchResult, BatchTask, Context, Failure, Project, Router, Task, TaskHandle, serve,
};
use serde::Deserialize;
use serde_json::Value;

type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

const ECHO: Task<Value, Value> = Task::new("echo");
const PARKED: Task<Value, Value> = Task::new("parked");
const SIGNALLED: Task<(), Value> = Task::new("signalled");
const STEPS: Task<Vec<String>, Vec<String>> = Task::new("steps");
const EMITS: Task<Vec<String>> = Task::new("emits");
const BATCHED: BatchTask<String, String> =
    Task::new("batched").batch(50).batch_wait(Duration::ZERO);

const TASKS_MAX: usize = 1000;
const MESSAGES_MAX: u32 = 100;

async fn signalled(cx: Context, (): ()) -> Result<Value, Failure> {
    Ok(cx.wait_signal::<Value>("go", Duration::from_secs(3600)).await?.unwrap_or_default())
}

async fn steps(cx: Context, texts: Vec<String>) -> Result<Vec<String>, Failure> {
    let mut saved = Vec::new();
    for (index, text) in texts.into_iter().enumerate() {
        saved.push(cx.step(&format!("step-{index}"), async { Ok(text) }).await?);
    }
    Ok(saved)
}

async fn emits(cx: Context, texts: Vec<String>) -> Result<(), Failure> {
    texts.iter().try_for_each(|text| cx.emit(text))
}

async fn batched(_: Context, texts: Vec<String>) -> BatchResult<String> {
    Ok(texts.into_iter().map(Ok).collect())
}

#[derive(Default, Deserialize)]
struct Request {
    load: String,
    name: String,
    inputs: Vec<Value>,
}

async fn round_trip(queue: &Queue, inputs: &[Value], outputs: &mut Vec<Value>) -> Outcome<()> {
    for some in inputs.chunks(MESSAGES_MAX as usize) {
        queue.post(some.iter().map(Value::to_string)).await?;
    }
    let goal = outputs.len() + inputs.len();
    while outputs.len() < goal {
        let messages = queue.reserve(MESSAGES_MAX, Duration::from_secs(20)).await?;
        queue.ack(&messages).await?;
        for message in messages {
            outputs.push(serde_json::from_slice(&message.body)?);
        }
    }
    Ok(())
}

/// `waiting` has the jobs that the load `signal` continues.
async fn run(
    project: &Project,
    request: Request,
    waiting: &[TaskHandle<Value>],
) -> Outcome<Vec<Value>> {
    let Request { load, name, inputs } = request;
    let queue = project.queue(name.clone());
    let task: Task<Value, Value> = Task::new(name.leak());
    let mut outputs = Vec::new();
    match load.as_str() {
        "one_by_one" => {
            for input in inputs {
                outputs.push(task.submit(project, input).await?.result().await?);
            }
        }
        "together" | "submit" => {
            let mut jobs = Vec::new();
            for some in inputs.chunks(TASKS_MAX) {
                let calls = some.iter().map(|input| task.call(input.clone()));
                jobs.extend(project.submit_all(calls).await?);
            }
            for job in jobs.iter().filter(|_| load == "together") {
                outputs.push(job.result().await?);
            }
        }
        "signal" => {
            for (job, input) in waiting.iter().zip(inputs) {
                job.signal("go", input).await?;
                outputs.push(job.result().await?);
            }
        }
        "stream" => {
            for input in inputs {
                let job = task.submit(project, input).await?;
                let (mut stream, mut items) = (job.stream::<Value>(), Vec::new());
                while let Some(event) = stream.next().await? {
                    items.extend(event.value().cloned());
                }
                outputs.push(Value::Array(items));
            }
        }
        "messages" => {
            for one in inputs.chunks(1) {
                round_trip(&queue, one, &mut outputs).await?;
            }
        }
        "message_batches" => round_trip(&queue, &inputs, &mut outputs).await?,
        _ => return Err(format!("The load {load} is unknown").into()),
    }
    Ok(outputs)
}

async fn respond() -> Outcome<()> {
    let project = Project::from_env()?;
    let (mut request, mut waiting, mut outputs) = (Request::default(), Vec::new(), Vec::new());
    for line in std::io::stdin().lines() {
        let mut response = Value::Null;
        match line?.as_str() {
            r#""run""# => outputs = run(&project, std::mem::take(&mut request), &waiting).await?,
            r#""outputs""# => response = Value::Array(std::mem::take(&mut outputs)),
            line => {
                request = serde_json::from_str(line)?;
                if request.load == "signal" {
                    let calls = request.inputs.iter().map(|_| SIGNALLED.call(()));
                    waiting = project.submit_all(calls).await?;
                }
            }
        }
        println!("{response}");
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Outcome<()> {
    if std::env::args().nth(1).as_deref() != Some("serve") {
        return respond().await;
    }
    let router = Router::new()
        .task(ECHO, async |_, value| Ok(value))
        .task(PARKED, async |_, value| Ok(value))
        .task(SIGNALLED, signalled)
        .task(STEPS, steps)
        .task(EMITS, emits)
        .batch(BATCHED, batched);
    Ok(serve(router).await?)
}
