//! What a runner and a guard exchange about a warm instance.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use crate::grace::Grace;
use crate::protocol::How;

/// Makes a worker an instance: it stays alive, and gets attempts through the Runtime API.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Warm {
    /// The word of `Spec::program` that names a file in `Spec::home`.
    pub loader: Option<String>,
    /// Variables that the image and `Spec::env` take precedence over.
    pub default_env: Vec<(String, String)>,
    /// Until its first request for an event.
    pub start_ms_max: u64,
    pub result_bytes_max: usize,
    /// Above 1, as `AWS_LAMBDA_MAX_CONCURRENCY`: several requests may wait for an event.
    pub concurrency: u32,
    /// It is a command that `bessemer worker` supervises, which owns its process. It announces its
    /// functions, and all its attempts are shared ones, so that frames can interrupt them.
    pub is_command: bool,
}

impl Warm {
    /// The largest answer that is kept, which is the response to a batch.
    pub fn answer_bytes_max(&self) -> usize {
        self.result_bytes_max * super::batch::RESULTS_PER_RESPONSE
    }
}

/// What a command sent as its `hello`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Announcement {
    /// The process that is connected, which may be behind a wrapper.
    pub process: Option<u32>,
    pub hello: Body,
}

/// An attempt that an instance was given.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Assigned {
    pub task: String,
    pub attempt: u32,
    /// From when the handler gets the event.
    pub timeout_ms: u64,
}

impl Assigned {
    /// Its request id in the Runtime API.
    pub fn id(&self) -> String {
        format!("{}-{}", self.task, self.attempt)
    }
}

/// One call of a handler. It is never written to disk, and `Debug` hides its content.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invocation {
    pub assigned: Assigned,
    /// As `Order::Until`.
    pub until_ms: u64,
    pub grace: Grace,
    /// Text is JSON.
    pub event: Body,
    /// Visible ASCII.
    pub function_arn: String,
    /// The `custom` map of the client context.
    pub context: BTreeMap<String, String>,
    /// The names in `context` that belong to the function, not to the attempt.
    pub exported: Vec<String>,
    /// Masked in the log; empty for none.
    pub token: String,
    /// Other values of `context` that are masked.
    pub secrets: Vec<String>,
    /// Above 1, the attempt is shared: others may run beside it, all with the same `secrets`.
    pub concurrency: u32,
    /// Its task fails if the instance ends between its event and its answer.
    pub at_most_once: bool,
}

/// What a guard reports about a shared attempt.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Progress {
    /// The next part of its log, masked.
    Logged(Body),
    /// From now on, its whole log is in `files::shared_log`.
    Spilled,
    /// It no longer runs, and its log is complete.
    Ended { how: How, run_us: u64 },
}

/// A shared attempt, for a runner that adopts its instance.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Record {
    pub assigned: Assigned,
    /// `Progress::Ended`, if it has.
    pub end: Option<Progress>,
}

impl fmt::Debug for Invocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.assigned.fmt(f)
    }
}

/// Bytes, as a string where possible: JSON has no compact form for others.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Body {
    Text(String),
    Binary(Vec<u8>),
}

impl Body {
    pub fn new(bytes: Vec<u8>) -> Body {
        String::from_utf8(bytes).map_or_else(|error| Body::Binary(error.into_bytes()), Body::Text)
    }

    pub fn into_bytes(self) -> Vec<u8> {
        match self {
            Body::Text(text) => text.into_bytes(),
            Body::Binary(bytes) => bytes,
        }
    }
}

/// What a handler responded.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Answer {
    /// As `Assigned::id`.
    pub id: String,
    /// An error is masked, and has the form `Type: message`.
    pub result: Result<Body, String>,
    /// The retry hint of an error, as a worker would write it to `$BESSEMER_RETRY_FILE`.
    pub retry: Option<String>,
    /// The field `bessemerCause` of an error. It is not masked, so it must never be shown.
    pub cause: Option<Box<str>>,
    /// A posted error as JSON, with `type`, `message` and `traceback`, each masked and bounded.
    pub error_document: Option<Box<str>>,
}

/// Whether the bytes are one JSON value. It is not built in memory.
pub fn is_json(bytes: &[u8]) -> bool {
    str::from_utf8(bytes).is_ok_and(|text| serde_json::from_str::<IgnoredAny>(text).is_ok())
}
