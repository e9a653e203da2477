//! The error of a task's function, with its effect on retries.

use std::any::{Any, type_name};
use std::error::Error;
use std::fmt;
use std::iter::successors;
use std::panic::Location;
use std::time::Duration;

use serde_json::{Value, json};

use super::truncated;

/// The cluster keeps less than this of a message, and the bound keeps the frame small.
const TEXT_BYTES_MAX: usize = 16 << 10;

/// The reason why a task failed. The task is retried if it has retries left, unless the cluster has
/// refused one of its requests as `Forbidden`.
///
/// The operator `?` converts any error into it, including `anyhow::Error` and strings. It keeps the
/// error's type name, its message with all its sources, and the place of the conversion. To allow
/// that conversion, it does not implement [`Error`] itself.
#[derive(Clone, Debug)]
pub struct Failure {
    kind: String,
    message: String,
    location: Option<&'static Location<'static>>,
    retry: Retry,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Retry {
    AsConfigured,
    Never,
    /// The cluster decides whether the task fails, or waits for another worker.
    Unfit,
    After(Duration),
    Throttled(Duration),
}

impl Failure {
    /// Fails the task without a retry.
    #[track_caller]
    pub fn permanent(error: impl Into<Failure>) -> Failure {
        Failure { retry: Retry::Never, ..error.into() }
    }

    /// Fails the task, and sets the delay before its retry. That uses one of the task's `retries`.
    /// If the task sets none, it can ask for up to 100 retries in this way.
    #[track_caller]
    pub fn retry_after(delay: Duration, error: impl Into<Failure>) -> Failure {
        Failure { retry: Retry::After(delay), ..error.into() }
    }

    /// Replaces the type name that the submitter sees, such as `CardDeclined`.
    #[must_use]
    pub fn with_kind(self, kind: impl Into<String>) -> Failure {
        Failure { kind: kind.into(), ..self }
    }

    /// Returns the type name that the submitter sees.
    pub fn kind(&self) -> &str {
        &self.kind
    }

    /// Returns whether the task fails without a retry.
    pub fn is_permanent(&self) -> bool {
        matches!(self.retry, Retry::Never | Retry::Unfit)
    }

    pub(super) fn retry(&self) -> Retry {
        self.retry
    }

    /// Returns a failure that this crate has detected, and that a retry would repeat.
    pub(super) fn fatal(kind: &str, message: impl Into<String>) -> Failure {
        Failure { retry: Retry::Never, ..Failure::plain(kind, message) }
    }

    /// Returns the failure for stored data that another release of the function may accept.
    pub(super) fn unfit(kind: &str, message: impl Into<String>) -> Failure {
        Failure { retry: Retry::Unfit, ..Failure::plain(kind, message) }
    }

    pub(super) fn throttled(delay: Duration) -> Failure {
        Failure { retry: Retry::Throttled(delay), ..Failure::plain("Retry", "rate limited") }
    }

    pub(super) fn plain(kind: &str, message: impl Into<String>) -> Failure {
        let (kind, message) = (kind.to_owned(), message.into());
        Failure { kind, message, location: None, retry: Retry::AsConfigured }
    }

    pub(super) fn from_panic(payload: &(dyn Any + Send)) -> Failure {
        let formatted = payload.downcast_ref::<String>().map(String::as_str);
        let message = formatted.or_else(|| payload.downcast_ref::<&str>().copied());
        Failure::plain("Panic", message.unwrap_or("the function panicked"))
    }

    /// Adds the fields `bessemerRetry` and `bessemerCause` to a JSON object, where they apply.
    pub(super) fn with_hints(&self, mut fields: Value) -> Value {
        fields["bessemerRetry"] = match self.retry {
            Retry::AsConfigured => return fields,
            Retry::Never | Retry::Unfit => false.into(),
            Retry::After(delay) | Retry::Throttled(delay) => delay.as_secs_f64().into(),
        };
        fields["bessemerCause"] = match self.retry {
            Retry::Throttled(_) => "throttled".into(),
            Retry::Unfit => "unfit".into(),
            _ => return fields,
        };
        fields
    }

    /// Returns the body of an `error` frame.
    pub(super) fn to_json(&self) -> Value {
        let trace: Vec<String> = self.location.iter().map(|place| format!("at {place}")).collect();
        self.with_hints(json!({
            "errorType": truncated(&self.kind, TEXT_BYTES_MAX),
            "errorMessage": truncated(&self.message, TEXT_BYTES_MAX),
            "stackTrace": trace,
        }))
    }
}

impl<E: Into<Box<dyn Error + Send + Sync>>> From<E> for Failure {
    #[track_caller]
    fn from(error: E) -> Failure {
        let error: Box<dyn Error + Send + Sync> = error.into();
        let mut message = error.to_string();
        for source in successors(error.source(), |&error| error.source()) {
            // Many errors already include their source in their own message.
            let source = source.to_string();
            if !message.contains(&source) {
                message = format!("{message}: {source}");
            }
        }
        // Another try would lack the same permission.
        let is_forbidden = successors(Some(&*error as &dyn Error), |&error| error.source())
            .filter_map(|error| error.downcast_ref::<crate::Error>())
            .any(|error| error.code == "Forbidden");
        Failure {
            location: Some(Location::caller()),
            retry: if is_forbidden { Retry::Never } else { Retry::AsConfigured },
            ..Failure::plain(kind_of::<E>(), message)
        }
    }
}

/// Returns the name of a type without its path and parameters.
fn kind_of<E>() -> &'static str {
    let path = type_name::<E>().split('<').next().unwrap_or_default();
    match path.rsplit("::").next() {
        None | Some("&str" | "String" | "Cow" | "Box") => "Error",
        Some(name) => name,
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.kind, self.message)
    }
}
