//! Error responses as errors of the program: exit code, error code and message.

use bessemer_wire_core::reflect::{Object, Place, View};
use hyper::StatusCode;
use serde::Deserialize;

use super::http::Reply;
use crate::exit::{Ended, Exit};
use crate::terminal::escaped;

/// A problem document of `/v1`, or an error of the Iron APIs.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Problem {
    code: String,
    detail: Option<String>,
    msg: Option<String>,
    title: Option<String>,
}

/// The error that a response with a status other than 2xx stands for.
pub fn refusal(reply: &Reply) -> Ended {
    let exit = match reply.status() {
        StatusCode::BAD_REQUEST | StatusCode::PAYLOAD_TOO_LARGE => Exit::Usage,
        StatusCode::UNAUTHORIZED => Exit::Unauthorized,
        StatusCode::FORBIDDEN => Exit::Forbidden,
        StatusCode::NOT_FOUND => Exit::NotFound,
        StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS => Exit::NotDone,
        StatusCode::INTERNAL_SERVER_ERROR | StatusCode::GATEWAY_TIMEOUT => Exit::Unknown,
        _ => Exit::Failure,
    };
    let Problem { code, detail, msg, title } =
        serde_json::from_slice(reply.body()).unwrap_or_default();
    let unexplained = || format!("the server responded with {} and no reason", reply.status());
    let mut message = escaped(&detail.or(msg).or(title).unwrap_or_else(unexplained));
    if message == "Unauthorized" {
        message += ": the token is unknown, expired or revoked";
    }
    Ended { exit, code, message }
}

/// Names the id as `request` has it. The server names none, or id 0 for text that is not an id.
pub fn with_typed_id(mut error: Ended, request: &dyn Object) -> Ended {
    let (noun, fields): (_, &[&str]) = match &*error.code {
        "QueueMissing" => ("Queue", &["queue"]),
        "MessageMissing" if error.message.contains("is not a message id") => return error,
        "MessageMissing" => ("Message", &["message", "id"]),
        "TaskMissing" => ("Task", &["task"]),
        "ScheduleMissing" => ("Schedule", &["schedule"]),
        "ReservationStale" => ("", &["reservation_id"]),
        "RouteMissing" | "MethodNotAllowed" => return without_route(error, request),
        _ => return error,
    };
    match text_of(request, fields) {
        Some(id) if noun.is_empty() => error.message += &format!(" (reservation {id:?})"),
        Some(id) if error.message != format!("{noun} {id} not found") => {
            error.message = format!("{noun} not found: {id:?}");
        }
        Some(_) | None => {}
    }
    error
}

/// The node has no such route: a name in the path is empty, or the node predates the operation.
fn without_route(error: Ended, request: &dyn Object) -> Ended {
    let mut fields = request.fields().iter().enumerate();
    match fields.find(|(index, field)| field.place == Place::Path && request.get(*index).is_unset())
    {
        Some((_, field)) => {
            Ended { message: format!("the {} must not be empty", field.name), ..error }
        }
        None => {
            let message = "the node that responded is too old for this command; install the new \
                           program on every node, restart it, and run `bessemer cluster upgrade`";
            Ended { exit: Exit::Failure, message: message.to_owned(), ..error }
        }
    }
}

/// The first text field with one of `names`, in `object` or in the first entry of a list in it.
fn text_of<'a>(object: &'a dyn Object, names: &[&str]) -> Option<&'a String> {
    object.fields().iter().enumerate().find_map(|(index, field)| match object.get(index).view() {
        View::Text(text) if names.contains(&field.name) => Some(text),
        View::List(list) => match list.item(0)?.view() {
            View::Object(entry) => text_of(entry, names),
            _ => None,
        },
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_carry_the_reason_and_a_code() {
        for (status, body, exit, text) in [
            (404, r#"{"msg":"Queue not found"}"#, Exit::NotFound, "Queue not found"),
            (403, r#"{"title":"x","detail":"Timed out"}"#, Exit::Forbidden, "Timed out"),
            (503, "", Exit::NotDone, "503 Service Unavailable and no reason"),
            (500, r#"{"msg":"unknown"}"#, Exit::Unknown, "unknown"),
        ] {
            let reply = hyper::Response::builder().status(status).body(body.into()).unwrap();
            let error = refusal(&reply);
            assert_eq!(error.exit, exit);
            assert!(error.message.ends_with(text), "{error}");
        }
    }
}
