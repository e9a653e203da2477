//! Returns its event and context, unless the event is "fail" or "panic".

use std::sync::atomic::{AtomicU64, Ordering};

use lambda_runtime::{Error, LambdaEvent, run, service_fn};
use serde_json::{Value, json};

static CALLS: AtomicU64 = AtomicU64::new(1);

async fn handle(LambdaEvent { payload, context }: LambdaEvent<Value>) -> Result<Value, Error> {
    let calls = CALLS.fetch_add(1, Ordering::Relaxed);
    println!("call {calls}");
    match payload.as_str() {
        Some("fail") => Err("no such order".into()),
        Some("panic") => panic!("broken invariant"),
        _ => Ok(json!({
            "event": payload,
            "calls": calls,
            "request": context.request_id,
            "function": context.env_config.function_name,
            "task": context.client_context.ok_or("no client context")?.custom["TASK_ID"],
        })),
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    run(service_fn(handle)).await
}
