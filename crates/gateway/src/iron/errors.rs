//! Errors of `/3` and `/2`: a JSON object with `msg`. Source: ironmq-v3.md section 2.

use axum::response::Response;
use bessemer_model::{Millis, Rejection};
use bessemer_service::ServiceError;
use http::StatusCode;
use serde::Serialize;

use crate::reply::json_response;
use crate::respond::Refusal;

/// An answer that only says something.
#[derive(Serialize)]
pub(crate) struct Msg {
    pub msg: &'static str,
}

#[derive(Serialize)]
struct Error {
    msg: String,
}

pub(crate) fn response(status: StatusCode, refusal: &Refusal) -> Response {
    let body = serde_json::to_vec(&Error { msg: text(refusal) }).expect("a string is JSON");
    json_response(status, "application/json", body)
}

/// The refusal in words; times in seconds, as this API counts them.
fn text(refusal: &Refusal) -> String {
    match refusal {
        Refusal::Service(ServiceError::Rejected(
            rejection @ Rejection::TimeOutOfRange { what, given, min, max },
        )) => {
            let (given, min) = (seconds(*given), seconds(*min));
            let allowed = match max {
                Millis(u64::MAX) => format!("at least {min}"),
                max => format!("{min} to {}", seconds(*max)),
            };
            let hint = rejection.quota_hint().map_or(String::new(), |hint| format!(". {hint}"));
            format!("{what} is {given} seconds; it must be {allowed}{hint}")
        }
        Refusal::Service(ServiceError::Rejected(Rejection::OrderingKeyRequired { queue })) => {
            format!(
                "Queue {queue} is a FIFO queue, and this API cannot set an ordering key. Post \
                 through /v1, gRPC or SQS"
            )
        }
        other => other.to_string(),
    }
}

/// Whole seconds, rounded up: a part of a second is never shown as none.
pub(crate) fn seconds(time: Millis) -> u64 {
    time.0.div_ceil(1000)
}
