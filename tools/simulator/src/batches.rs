//! What a worker does with an SQS event: the errand of its first message, and a partial batch
//! response that lists those which fail.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bessemer_history::event::Uid;
use bessemer_model::work::TaskResult;
use serde_json::{Value, json};

use crate::tasks::Errand;

pub struct Batch {
    pub errand: Errand,
    pub result: TaskResult,
    /// The messages that `result` does not list.
    pub done: Vec<Uid>,
}

impl Batch {
    /// `None` unless `payload` is an event, or what a reader sees of one.
    pub fn decode(payload: &[u8]) -> Option<Batch> {
        let event: Value = serde_json::from_slice(payload).ok()?;
        let records = event["Records"].as_array()?;
        let (mut first, mut done, mut failures) = (None, Vec::new(), Vec::new());
        for record in records {
            let errand = Errand::decode(&STANDARD.decode(record["body"].as_str()?).ok()?)?;
            // A third fail only in company, so that their retries succeed.
            if errand.fails || (records.len() > 1 && errand.uid.is_multiple_of(3)) {
                failures.push(json!({"itemIdentifier": record["messageId"]}));
            } else {
                done.push(errand.uid);
            }
            first.get_or_insert(errand);
        }
        let body = json!({"batchItemFailures": failures}).to_string().into_bytes();
        Some(Batch { errand: first?, result: TaskResult { body, ..TaskResult::default() }, done })
    }
}
