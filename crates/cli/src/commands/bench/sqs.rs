//! A benchmark client of the SQS API: SendMessage, ReceiveMessage and DeleteMessage in JSON.
//!
//! The client shares the CPU with the nodes, so it signs the two requests that never change only
//! once in a while. The server verifies every request all the same.

use std::time::{Duration, Instant, SystemTime};

use aws_credential_types::Credentials;
use aws_sigv4::http_request::{SignableBody, SignableRequest, SigningSettings, sign};
use aws_sigv4::sign::v4::SigningParams;
use bessemer_connection::exit::{Exit, ended};
use serde::Deserialize;
use serde_json::json;

use super::client::{Work, random_body, whole};
use super::cycle::{BAD_RESPONSE, Cycle, StepError, record};
use super::exchange::Exchange;
use super::report::{Step, Tally};

/// Well within the 15 minutes for which a signature is valid.
const SIGNATURE_AGE_MAX: Duration = Duration::from_secs(60);

/// The access key in the variables that AWS's SDKs read.
pub fn credentials() -> anyhow::Result<Credentials> {
    let variable = |name: &str| {
        let why = format!("--sqs needs {name}; create a key with `bessemer access-key create`");
        std::env::var(name).map_err(|_| ended(Exit::Usage, why))
    };
    let (id, secret) = (variable("AWS_ACCESS_KEY_ID")?, variable("AWS_SECRET_ACCESS_KEY")?);
    Ok(Credentials::new(id, secret, None, None, "environment"))
}

pub struct SqsClient {
    nodes: Vec<String>,
    /// Index of the node in use.
    at: usize,
    exchange: Exchange,
    credentials: Credentials,
    queue: String,
    body: String,
    /// The send and receive requests for the node in use, and when they were signed.
    signed: Option<(Vec<u8>, Vec<u8>, Instant)>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Received {
    #[serde(default)]
    messages: Vec<Message>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Message {
    receipt_handle: String,
}

impl SqsClient {
    pub fn new(
        nodes: &[String],
        number: usize,
        queue: &str,
        work: &Work,
        credentials: Credentials,
    ) -> SqsClient {
        let at = number % nodes.len();
        SqsClient {
            nodes: nodes.to_vec(),
            at,
            exchange: Exchange::new(&nodes[at], work.patience, &work.trust),
            credentials,
            queue: queue.to_owned(),
            body: random_body(work.body_bytes),
            signed: None,
        }
    }

    fn request(&self, action: &str, body: &serde_json::Value) -> Result<Vec<u8>, StepError> {
        let not_signed = StepError { class: "not signed", move_on: false };
        self.sign(action, &body.to_string()).ok_or(not_signed)
    }

    fn sign(&self, action: &str, body: &str) -> Option<Vec<u8>> {
        let identity = self.credentials.clone().into();
        let params = SigningParams::builder()
            .identity(&identity)
            .region("us-east-1")
            .name("sqs")
            .time(SystemTime::now())
            .settings(SigningSettings::default());
        let target = format!("AmazonSQS.{action}");
        let headers = [
            ("host", self.nodes[self.at].trim_start_matches("https://")),
            ("content-type", "application/x-amz-json-1.0"),
            ("x-amz-target", target.as_str()),
        ];
        let bytes = SignableBody::Bytes(body.as_bytes());
        let signable = SignableRequest::new("POST", "/", headers.into_iter(), bytes).ok()?;
        let (added, _) = sign(signable, &params.build().ok()?.into()).ok()?.into_parts();
        let mut head = String::from("POST / HTTP/1.1\r\n");
        for (name, value) in headers.into_iter().chain(added.headers()) {
            head.extend([name, ": ", value, "\r\n"]);
        }
        Some(whole(&head, body))
    }
}

impl Cycle for SqsClient {
    async fn cycle(&mut self, tally: &Tally, begun: Instant) -> Result<usize, StepError> {
        let signed = match self.signed.take() {
            Some(signed) if signed.2.elapsed() < SIGNATURE_AGE_MAX => signed,
            _ => {
                let send = json!({"QueueUrl": self.queue, "MessageBody": self.body});
                let receive = json!({"QueueUrl": self.queue, "VisibilityTimeout": 60});
                let send = self.request("SendMessage", &send)?;
                (send, self.request("ReceiveMessage", &receive)?, begun)
            }
        };
        let (send, receive, _) = self.signed.insert(signed);
        record(tally, Step::Post, self.exchange.call(send).await, begun)?;
        let begun = Instant::now();
        let response = record(tally, Step::Reserve, self.exchange.call(receive).await, begun)?;
        let received: Received = serde_json::from_slice(&response).map_err(|_| BAD_RESPONSE)?;
        let Some(message) = received.messages.first() else { return Ok(0) };
        let delete = json!({"QueueUrl": self.queue, "ReceiptHandle": message.receipt_handle});
        let delete = self.request("DeleteMessage", &delete)?;
        let begun = Instant::now();
        record(tally, Step::Delete, self.exchange.call(&delete).await, begun)?;
        Ok(1)
    }

    fn use_next_node(&mut self) {
        self.at = (self.at + 1) % self.nodes.len();
        self.exchange.move_to(&self.nodes[self.at]);
        self.signed = None;
    }
}
