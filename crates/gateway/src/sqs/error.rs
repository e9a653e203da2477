//! SQS errors: AWS's codes and texts, and the response that carries one.
//!
//! Invariant: 503 means not applied, and 500 that the outcome is unknown. SDKs retry both.

use axum::response::Response;
use bessemer_model::message::shortened;
use bessemer_model::{NotDone, Rejection};
use bessemer_service::ServiceError;
use http::header::RETRY_AFTER;
use http::{HeaderName, HeaderValue, StatusCode};

use super::auth::AuthError;
use super::protocol::Protocol;
use super::writer::Writer;
use crate::reply::json_response;
use crate::respond::{self, DoorKind, Refusal};

/// Gives JSON clients the Query protocol's code, which applications match on.
const QUERY_ERROR: HeaderName = HeaderName::from_static("x-amzn-query-error");

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Code {
    /// The JSON protocol's `__type`, from which SDKs take the exception class.
    shape: &'static str,
    /// The Query protocol's `Code`.
    pub name: &'static str,
    status: StatusCode,
}

macro_rules! prefixed {
    ($shape:literal) => {
        Code::new($shape, concat!("AWS.SimpleQueueService.", $shape))
    };
}

impl Code {
    pub const QUEUE_MISSING: Code =
        Code::new("QueueDoesNotExist", "AWS.SimpleQueueService.NonExistentQueue");
    pub const QUEUE_EXISTS: Code = Code::new("QueueNameExists", "QueueAlreadyExists");
    pub const INVALID_VALUE: Code =
        Code::new("InvalidParameterValueException", "InvalidParameterValue");
    pub const MISSING_PARAMETER: Code =
        Code::new("MissingRequiredParameterException", "MissingParameter");
    pub const EMPTY_BATCH: Code = prefixed!("EmptyBatchRequest");
    pub const TOO_MANY_ENTRIES: Code = prefixed!("TooManyEntriesInBatchRequest");
    pub const IDS_NOT_DISTINCT: Code = prefixed!("BatchEntryIdsNotDistinct");
    pub const INVALID_ENTRY_ID: Code = prefixed!("InvalidBatchEntryId");
    pub const BATCH_TOO_LONG: Code = prefixed!("BatchRequestTooLong");
    pub const NOT_IN_FLIGHT: Code = prefixed!("MessageNotInflight");
    pub const UNSUPPORTED: Code = prefixed!("UnsupportedOperation");
    pub const ATTRIBUTE_NAME: Code = Code::plain("InvalidAttributeName");
    pub const ATTRIBUTE_VALUE: Code = Code::plain("InvalidAttributeValue");
    pub const MESSAGE_CONTENTS: Code = Code::plain("InvalidMessageContents");
    pub const RECEIPT_HANDLE: Code = Code::plain("ReceiptHandleIsInvalid");
    pub const INVALID_ACTION: Code = Code::plain("InvalidAction");
    pub const MISSING_ACTION: Code = Code::plain("MissingAction");
    pub const SERIALIZATION: Code = Code::plain("SerializationException");
    pub const MALFORMED_QUERY: Code = Code::plain("MalformedQueryString");
    pub const OVER_LIMIT: Code = Code::plain("OverLimit").with(StatusCode::FORBIDDEN);
    pub const NOT_FOUND: Code =
        Code::plain("ResourceNotFoundException").with(StatusCode::NOT_FOUND);
    const ACCESS_DENIED: Code =
        Code::new("AccessDeniedException", "AccessDenied").with(StatusCode::FORBIDDEN);
    const TIMEOUT: Code = Code::plain("RequestTimeout").with(StatusCode::REQUEST_TIMEOUT);
    const INTERNAL: Code = Code::plain("InternalFailure").with(StatusCode::INTERNAL_SERVER_ERROR);
    pub const UNAVAILABLE: Code =
        Code::plain("ServiceUnavailable").with(StatusCode::SERVICE_UNAVAILABLE);
    const THROTTLED: Code = Code::plain("RequestThrottled").with(StatusCode::SERVICE_UNAVAILABLE);

    const fn new(shape: &'static str, name: &'static str) -> Code {
        Code { shape, name, status: StatusCode::BAD_REQUEST }
    }

    const fn plain(name: &'static str) -> Code {
        Code::new(name, name)
    }

    const fn with(self, status: StatusCode) -> Code {
        Code { status, ..self }
    }
}

/// Why a request or an entry of a batch failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Error {
    pub code: Code,
    pub message: String,
}

impl Error {
    pub fn new(code: Code, message: impl Into<String>) -> Error {
        Error { code, message: message.into() }
    }

    pub fn invalid(message: impl Into<String>) -> Error {
        Error::new(Code::INVALID_VALUE, message)
    }

    /// `InvalidParameterValue` in the form that AWS uses most.
    pub fn value(value: &str, parameter: &str, reason: &str) -> Error {
        let value = shortened(value);
        Error::invalid(format!(
            "Value {value} for parameter {parameter} is invalid. Reason: {reason}."
        ))
    }

    pub fn missing(parameter: &str) -> Error {
        let message = format!("The request must contain the parameter {parameter}.");
        Error::new(Code::MISSING_PARAMETER, message)
    }

    pub fn queue_missing() -> Error {
        Error::new(Code::QUEUE_MISSING, "The specified queue does not exist.")
    }

    pub fn status(&self) -> StatusCode {
        self.code.status
    }

    pub fn is_access_denied(&self) -> bool {
        self.code == Code::ACCESS_DENIED
    }

    pub fn is_unavailable(&self) -> bool {
        self.code == Code::UNAVAILABLE
    }

    pub fn into_response(self, protocol: Protocol, request_id: &str) -> Response {
        let Code { shape, name, status } = self.code;
        let fault = if status.is_server_error() { "Receiver" } else { "Sender" };
        let mut out = Writer::document(protocol, "Error");
        if protocol == Protocol::Json {
            out.token("__type", &format_args!("com.amazonaws.sqs#{shape}"));
            out.text("message", &self.message);
        } else {
            out.open(&["Error"]);
            out.text("Type", fault);
            out.text("Code", name);
            out.text("Message", &self.message);
            out.close(&["Error"]);
            out.text("RequestId", request_id);
        }
        let mut response = json_response(status, protocol.content_type(), out.finish("Error"));
        let code = HeaderValue::try_from(format!("{name};{fault}")).expect("codes are ASCII");
        response.headers_mut().insert(QUERY_ERROR, code);
        if status == StatusCode::SERVICE_UNAVAILABLE {
            response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }
}

impl From<AuthError> for Error {
    fn from(error: AuthError) -> Error {
        match error.code() {
            Ok((status, name)) => Error::new(Code::plain(name).with(status), error.to_string()),
            Err(refusal) => of_refusal(refusal),
        }
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Error {
        of_refusal(&refusal)
    }
}

impl From<ServiceError> for Error {
    fn from(error: ServiceError) -> Error {
        of_refusal(&Refusal::Service(error))
    }
}

/// Also logs what an operator should know.
fn of_refusal(refusal: &Refusal) -> Error {
    respond::log(super::PROTOCOL, refusal);
    let code = match refusal {
        Refusal::Service(error) => match error {
            ServiceError::Unauthorized => return AuthError::UnknownKey.into(),
            ServiceError::Forbidden(denial) => {
                return Error::new(Code::ACCESS_DENIED, format!("{}.", denial.for_access_key()));
            }
            ServiceError::Rejected(rejection) => match rejection {
                Rejection::QueueMissing { .. } | Rejection::ProjectMissing { .. } => {
                    return Error::queue_missing();
                }
                Rejection::OverQuota { .. } => Code::OVER_LIMIT,
                Rejection::UpgradeRequired { .. } => Code::UNSUPPORTED,
                _ => Code::INVALID_VALUE,
            },
            ServiceError::TooManyWaiters { .. } => Code::OVER_LIMIT,
            ServiceError::NotDone(NotDone::RateLimited) => Code::THROTTLED,
            // Another node may have the key.
            ServiceError::KeyMissing(_) => Code::UNAVAILABLE,
            _ => match refusal.status(DoorKind::Native) {
                StatusCode::SERVICE_UNAVAILABLE => Code::UNAVAILABLE,
                status if status.is_server_error() => Code::INTERNAL,
                _ => Code::INVALID_VALUE,
            },
        },
        Refusal::TooSlow => Code::TIMEOUT,
        _ => Code::INVALID_VALUE,
    };
    Error::new(code, format!("{refusal}."))
}
