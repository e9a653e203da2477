//! The routes of codes whose request or response is not JSON: upload, download and webhook.

use bessemer_service::Keep;
use bessemer_wire_core::json::Side;
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::NewTask;
use bessemer_wire_core::v1::{InvokeCodeRequest, Priority, PutCodeRequest};
use serde_json::{Map, Value, json};

use super::routes::{reply, request};
use crate::call::Call;
use crate::form::{Form, Layout, Upload, is_form};
use crate::handlers::invocations;
use crate::handlers::new_task::new_task;
use crate::handlers::{codes, revisions};
use crate::reply::Reply;
use crate::respond::Refusal;
use crate::{json, webhook};

const FORM: Layout = Layout { settings: "settings", package: "package", is_lenient: false };

/// A form, or JSON alone.
pub(super) async fn put(call: Call, upload: Upload) -> Result<Reply, Refusal> {
    let (settings, package) = if is_form(&call) {
        let Form { settings, package } = upload.form(&call, &FORM).await?;
        let why = "The form lacks the required part settings";
        (settings.ok_or_else(|| Refusal::Bad(why.into()))?, package)
    } else {
        (upload.settings(&call).await?.to_vec(), None)
    };
    let mut put: PutCodeRequest = request(&call, &settings)?;
    if put.keep_settings {
        // A key that is given wins, even with a value such as 0.
        let given: Map<String, Value> = json::object(&settings)?;
        let is_given = |name: &&str| given.get(*name).is_some_and(|value| !value.is_null());
        put.drop_settings.extend(Keep::names().filter(is_given).map(str::to_owned));
    }
    Ok(reply::<PutCodeRequest>(&revisions::put(&call, put, package).await?))
}

pub(super) async fn package(call: Call) -> Result<Reply, Refusal> {
    let package = codes::package(&call, request(&call, b"")?).await?;
    Ok(codes::file(call.context.service, package))
}

/// Submits one task whose payload is the body.
pub(super) async fn webhook(call: Call) -> Result<Reply, Refusal> {
    let text = |name| call.query.get(name).unwrap_or_default().to_owned();
    let priority = call.query.get("priority").map(Priority::from_word).transpose();
    // Senders use `key` and `task` for parameters of their own.
    let options = call.query.get("task_options").map(|text| {
        let mut task = NewTask::default();
        let read = bessemer_wire_core::json::read(text, &mut task, Side::Request);
        read.map(|()| task).map_err(|error| Refusal::Bad(format!("Invalid task_options: {error}")))
    });
    let mut task = invocations::task_of(InvokeCodeRequest {
        code: call.name("code").to_owned(),
        payload: call.body.bytes(),
        priority: priority.map_err(Refusal::Bad)?.unwrap_or_default().into(),
        timeout_ms: call.query.whole("timeout_ms")?,
        pool: text("pool"),
        label: text("label"),
        key: text("task_key"),
        task: options.transpose()?,
        ..InvokeCodeRequest::default()
    })?;
    task.delay_ms = call.query.whole("delay_ms")?.unwrap_or(task.delay_ms);
    let (project, headers) = (&call.project, webhook::headers(&call));
    let task = new_task(task, &call.service.quota(project)?)?;
    let id = call.service.submit_webhook(&call.caller, project, task, headers, call.key()).await?;
    Ok(Reply::created(&json!({ "id": id.to_string() })))
}
