//! What holds for any request, as a function that panics when it does not: run by `tests/fuzz/` and by
//! `tests/doors/fuzz.rs`, over the same corpus.
//!
//! Input: a line `METHOD TARGET`, perhaps with an `Idempotency-Key` behind it, then the body. The
//! request takes the way of every request, from the router on.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use bessemer_service::Service;
use http::header::{CONTENT_TYPE, COOKIE};
use http::{Method, Request, Response, StatusCode, Uri};
use http_body_util::BodyExt;
use prometheus_client::registry::Registry;
use serde_json::Value;

pub use crate::beanstalkd::fuzz::commands as beanstalkd;
use crate::console::cookies;
pub use crate::grpc::fuzz::call;
pub use crate::grpc::rpcs::served_paths;
pub use crate::grpc::successor::fuzz::successor;
use crate::handlers::{redrive, stats};
use crate::limits::{BodyReader, HttpOptions};
use crate::listen::Doors;
use crate::metrics::DoorMetrics;
use crate::pipeline::Pipeline;
pub use crate::sqs::fuzz::request as sqs;

/// Messages of one post that are read back.
const READ_BACK_MAX: usize = 4;
const JSON: &str = "application/json";
/// What an upload calls itself; its input has this boundary.
const FORM: &str = "multipart/form-data; boundary=b";
/// How a form begins.
const FORM_BEGIN: &[u8] = b"--b\r\n";
/// What is waited for of an answer that goes on: nothing runs the task here.
const FOLLOWED: Duration = Duration::from_secs(60);
/// Asked for before each request of `/v1` and `/2`, which may name what it made: package 1, code 2, task 3
/// and schedule 4.
const WORK: [&str; 3] = [
    concat!(
        "POST /2/projects/p/codes\n",
        "--b\r\nContent-Disposition: form-data; name=\"data\"\r\n\r\n{\"name\":\"c\"}\r\n",
        "--b\r\nContent-Disposition: form-data; name=\"file\"\r\n\r\n",
        "PK\x05\x06\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\r\n--b--\r\n",
    ),
    "POST /2/projects/p/tasks\n{\"tasks\":[{\"code_name\":\"c\"}]}",
    "POST /2/projects/p/schedules\n{\"schedules\":[{\"code_name\":\"c\",\"run_every\":60}]}",
];

/// A request gets one answer of its door's shape: a result, or a 4xx that says why; and a message
/// that was posted reads back as it was in the body.
///
/// `start` makes a node and tells its service. Time passes by itself when all wait for it. Returns the
/// door (`Asked::door`) of a request that had a result.
pub fn request(start: impl FnOnce() -> Arc<Service>, token: &str, input: &[u8]) -> Option<u8> {
    // SQS has a target of its own.
    let asked = Asked::read(input).filter(|asked| !crate::sqs::serves(&asked.request(token)))?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .expect("a runtime without threads starts");
    runtime.block_on(async {
        let metrics = DoorMetrics::register(&mut Registry::default());
        let bodies = Arc::new(BodyReader::new(Arc::new(HttpOptions::default())));
        let doors = Doors::new(&Pipeline::new(start(), metrics, bodies));
        if matches!(asked.door(), 1 | 2) {
            make_work(&doors, token).await;
        }
        let response = answer(&doors, asked.request(token)).await;
        check_answer(&asked, &response);
        if response.status() == StatusCode::CREATED && asked.uri.path().ends_with("/messages") {
            check_posted(&doors, token, &asked, response.body()).await;
        }
        response.status().is_success().then_some(asked.door())
    })
}

async fn make_work(doors: &Doors, token: &str) {
    for input in WORK {
        let asked = Asked::read(input.as_bytes()).expect("it is a request");
        let response = answer(doors, asked.request(token)).await;
        assert!(response.status().is_success(), "{}", response.body().escape_ascii());
    }
}

struct Asked {
    method: Method,
    uri: Uri,
    key: Option<http::HeaderValue>,
    body: Vec<u8>,
}

impl Asked {
    /// `None` for what the HTTP library refuses before a door sees it.
    fn read(input: &[u8]) -> Option<Asked> {
        let end = input.iter().position(|byte| *byte == b'\n')?;
        let (line, body) = (&input[..end], &input[end + 1..]);
        let mut words = line.splitn(3, |byte| *byte == b' ');
        let method = Method::from_bytes(words.next()?).ok()?;
        let uri = Uri::try_from(words.next()?).ok()?;
        // Others come with an authority, which the server takes off.
        uri.path().starts_with('/').then_some(())?;
        let key = words.next().map(http::HeaderValue::from_bytes).transpose().ok()?;
        Some(Asked { method, uri, key, body: body.to_vec() })
    }

    fn request(&self, token: &str) -> Request<Body> {
        let mut request = Request::new(Body::from(self.body.clone()));
        *request.method_mut() = self.method.clone();
        *request.uri_mut() = self.uri.clone();
        let bearer = format!("Bearer {token}").parse().expect("the token is plain text");
        request.headers_mut().insert(http::header::AUTHORIZATION, bearer);
        let kind = http::HeaderValue::from_static(if self.is_upload() { FORM } else { JSON });
        request.headers_mut().insert(CONTENT_TYPE, kind);
        if let Some(key) = &self.key {
            request.headers_mut().insert("idempotency-key", key.clone());
        }
        request
    }

    fn is_upload(&self) -> bool {
        let upload = match self.door() {
            1 => self.method == Method::PUT && self.body.starts_with(FORM_BEGIN),
            2 => self.method == Method::POST,
            _ => false,
        };
        upload && self.uri.path().contains("/codes")
    }

    /// 1 for `/v1`, 2 for `/2`, 3 for `/3`, 0 where there is none.
    fn door(&self) -> u8 {
        match self.uri.path().split('/').nth(1) {
            Some("v1") => 1,
            Some("2") => 2,
            Some("3") => 3,
            Some(_) | None => 0,
        }
    }
}

async fn answer(doors: &Doors, request: Request<Body>) -> Response<Vec<u8>> {
    let (head, body) = doors.serve(request).await.into_parts();
    let body = match tokio::time::timeout(FOLLOWED, body.collect()).await {
        Ok(body) => body.expect("an answer in memory is whole").to_bytes().to_vec(),
        Err(_) => Vec::new(),
    };
    Response::from_parts(head, body)
}

fn check_answer(asked: &Asked, response: &Response<Vec<u8>>) {
    let (status, body) = (response.status(), response.body());
    let shown = body.escape_ascii();
    assert!(status.is_success() || status.is_client_error(), "{status}: {shown}");
    // The answer to a HEAD has no body; packages and logs come as they are.
    let is_json = response.headers().get(CONTENT_TYPE).is_some_and(|kind| kind == JSON);
    let is_native = asked.door() == 1 || asked.uri.path().starts_with("/r/");
    let is_file = status.is_success() && (is_native || asked.door() == 2) && !is_json;
    if asked.method == Method::HEAD || is_file {
        return;
    }
    let body: Value = serde_json::from_slice(body).expect("an answer is JSON");
    assert!(body.is_object(), "{body}");
    let says = |name: &str| body[name].as_str().is_some_and(|text| !text.is_empty());
    if status.is_success() {
        return;
    }
    if is_native {
        assert_eq!(body["status"], status.as_u16(), "{body}");
        assert!(says("code") && says("detail") && says("title"), "{body}");
    } else {
        assert!(says("msg"), "{body}");
    }
}

/// Reads back what a post was answered with, against the body as plain JSON.
async fn check_posted(doors: &Doors, token: &str, asked: &Asked, told: &[u8]) {
    let body: Value = serde_json::from_slice(&asked.body).expect("it was read before");
    let told: Value = serde_json::from_slice(told).expect("it was checked before");
    let ids = told["ids"].as_array().expect("a post is answered with ids");
    let messages = body["messages"].as_array().expect("it was read before");
    assert_eq!(ids.len(), messages.len(), "each message gets an id");
    for (id, message) in ids.iter().zip(messages).take(READ_BACK_MAX) {
        let id = id.as_str().expect("ids are text");
        let uri = format!("{}/{id}", asked.uri.path());
        let uri = uri.parse().expect("a path and an id are a path");
        let get = Asked { method: Method::GET, uri, key: None, body: Vec::new() };
        let response = answer(doors, get.request(token)).await;
        assert_eq!(response.status(), StatusCode::OK, "what was posted is there");
        let found: Value = serde_json::from_slice(response.body()).expect("an answer is JSON");
        let found = if asked.door() == 1 { &found } else { &found["message"] };
        match &message["body"] {
            Value::String(text) => assert_eq!(found["body"], text.as_str(), "{message}"),
            _ => check_coded(found, &message["body_base64"]),
        }
    }
}

/// Bytes that are text come back as text, others as they were coded.
fn check_coded(found: &Value, posted: &Value) {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;
    let posted = STANDARD.decode(posted.as_str().expect("it was read before"));
    let posted = posted.expect("it was read before");
    match std::str::from_utf8(&posted) {
        Ok(text) => assert_eq!(found["body"], text),
        Err(_) => assert_eq!(found["body_base64"], STANDARD.encode(posted)),
    }
}

/// Returns 0 for a `Cookie` header with `session`, 1 for a redrive cursor and 2 for a usage cursor.
pub fn text_field(bytes: &[u8]) -> Option<u8> {
    let text = String::from_utf8_lossy(bytes);
    let read = [cookie(bytes), redrive_cursor(&text), usage_cursor(&text)];
    (0..).zip(read).find_map(|(kind, read)| read.map(|()| kind))
}

/// A cookie reads back as it was set, whatever other cookies precede it.
fn cookie(bytes: &[u8]) -> Option<()> {
    let mut head = Request::new(()).into_parts().0;
    // Too long to occur in the input.
    let name = "n".repeat(bytes.len() + 1);
    let own = cookies::set(&head, &name, bytes, 1);
    let all = [bytes, b"; ".as_slice(), own.as_bytes()].concat();
    head.headers.insert(COOKIE, http::HeaderValue::from_bytes(&all).ok()?);
    assert_eq!(cookies::get(&head, &name).as_deref(), Some(bytes));
    cookies::get(&head, "session").map(drop)
}

fn redrive_cursor(text: &str) -> Option<()> {
    let cursor = redrive::cursor(text).ok()?;
    assert_eq!(redrive::cursor(&format!("{}-{}", cursor.from, cursor.until)).ok(), Some(cursor));
    Some(())
}

fn usage_cursor(text: &str) -> Option<()> {
    let cursor = stats::cursor(text).ok()??;
    let code = cursor.code.as_ref().map(|code| format!(".{code}")).unwrap_or_default();
    assert!(text.ends_with(&code));
    assert_eq!(stats::cursor(&format!("{}{code}", cursor.day)).ok(), Some(Some(cursor)));
    Some(())
}
