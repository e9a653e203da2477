//! The routes of invocations and results, whose bodies are raw.

use bessemer_wire_core::v1::{GetTaskResultRequest, InvokeCodeRequest};

use super::routes::request;
use crate::call::Call;
use crate::handlers::invocations;
use crate::reply::Reply;
use crate::respond::Refusal;
use crate::{results, webhook};

pub(super) async fn invoke(mut call: Call) -> Result<Reply, Refusal> {
    let invoke = InvokeCodeRequest { payload: call.body.bytes(), ..request(&call, b"")? };
    let pending = invocations::start(&call, invoke, webhook::headers(&call)).await?;
    drop(std::mem::take(&mut call.body));
    let invocation = call.service.await_invocation(Some(&call.caller), pending).await?;
    Ok(Reply::from_response(results::invocation(&call.project, invocation)))
}

pub(super) async fn invocation(mut call: Call) -> Result<Reply, Refusal> {
    drop(std::mem::take(&mut call.body));
    let invocation = invocations::resume(&call, request(&call, b"")?).await?;
    Ok(Reply::from_response(results::invocation(&call.project, invocation)))
}

pub(super) async fn result(mut call: Call) -> Result<Reply, Refusal> {
    drop(std::mem::take(&mut call.body));
    let request: GetTaskResultRequest = request(&call, b"")?;
    call.context.set_stale(request.stale);
    let (source, result) = invocations::result(&call, &request).await?;
    Ok(Reply::from_response(results::of_task(&source, result)).stale(request.stale))
}
