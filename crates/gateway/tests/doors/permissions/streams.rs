//! Streams of jobs: what each reader sees, and what a stream's URL grants.

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::fixture::Fixture;
use crate::client::Answer;

/// A running task, with the path of its stream and its token.
struct Job {
    id: bessemer_model::TaskId,
    path: String,
    token: String,
}

impl Job {
    async fn of(fixture: &Fixture, id: bessemer_model::TaskId) -> Job {
        let path = format!("/v1/projects/p/tasks/{id}/stream");
        Job { id, path, token: fixture.task_token(id).await }
    }

    async fn start(fixture: &Fixture, code: &str) -> Job {
        fixture.code(code, &["invoke:*"]).await;
        Job::of(fixture, fixture.running(code).await).await
    }

    async fn start_child(&self, fixture: &Fixture, code: &str) -> Job {
        fixture.code(code, &[]).await;
        let body = json!({"tasks": [{"code": code}]}).to_string();
        let answer = fixture.allows(&self.token, "POST", "/v1/projects/p/tasks", &body).await;
        let id = answer.json()["ids"][0].as_str().unwrap().parse().unwrap();
        Job::of(fixture, fixture.assign(id)).await
    }

    async fn emit(&self, fixture: &Fixture, offset: u64, value: &str) -> Answer {
        let body = json!({"offset": offset, "items": [{"value": value}]}).to_string();
        fixture.call(&self.token, "POST", &self.path, &body).await
    }

    async fn url(&self, fixture: &Fixture, body: Value) -> String {
        let (path, body) = (format!("{}/urls", self.path), body.to_string());
        let answer = fixture.server.call("POST", &path, &body);
        answer.await.json()["path"].as_str().unwrap().to_owned()
    }
}

/// A request without a token. In HTTP/1.0, the body has no chunks and ends with the connection.
async fn get(fixture: &Fixture, path: &str, headers: &[(&str, &str)]) -> Answer {
    let headers: String =
        headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
    let (mut stream, mut text) = (fixture.server.connect().await, String::new());
    stream.write_all(format!("GET {path} HTTP/1.0\r\n{headers}\r\n").as_bytes()).await.unwrap();
    stream.read_to_string(&mut text).await.unwrap();
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    let status = head.split(' ').nth(1).unwrap().parse().unwrap();
    Answer { status, head: head.into(), body: body.into() }
}

/// The data of each event of a response that has ended.
fn events(answer: &Answer) -> Vec<Value> {
    let lines = str::from_utf8(&answer.body).unwrap().lines();
    lines.filter_map(|line| serde_json::from_str(line.strip_prefix("data: ")?).ok()).collect()
}

fn values(events: &[Value]) -> Vec<&Value> {
    events.iter().filter_map(|event| event.get("value")).collect()
}

#[tokio::test]
async fn only_the_task_appends_and_only_json() {
    let fixture = Fixture::start().await;
    let (job, other) = (Job::start(&fixture, "a").await, Job::start(&fixture, "b").await);
    fixture.forbids(&other.token, "POST", &job.path, r#"{"items":[{"value":"1"}]}"#).await;
    for value in ["", "text", "1\n\nevent: end", &format!("\"{}\"", "x".repeat(65_535))] {
        let answer = job.emit(&fixture, 0, value).await;
        assert_eq!((answer.status, &answer.json()["code"]), (400, &json!("StreamInvalid")));
    }
    assert_eq!(job.emit(&fixture, 0, "1").await.json(), json!({"closed": false}));
    let page = fixture.server.call("GET", &job.path, "").await.json();
    assert_eq!(values(page["events"].as_array().unwrap()), ["1"]);
    fixture.server.refuses(400, "GET", &format!("{}?after=x", job.path), "").await;
}

#[tokio::test]
async fn a_reader_sees_only_the_children_that_it_may_read() {
    let fixture = Fixture::start().await;
    let parent = Job::start(&fixture, "mine-parent").await;
    parent.start_child(&fixture, "mine-child").await.emit(&fixture, 0, "1").await;
    parent.start_child(&fixture, "hidden").await.emit(&fixture, 0, "2").await;
    let (family, urls) =
        (format!("{}?children=true", parent.path), format!("{}/urls", parent.path));
    let narrow = fixture.scoped(&["read:mine-*"]).await.token;
    let broad = fixture.scoped(&["read:*"]).await.token;
    for (token, expected) in [(&narrow, &["1"][..]), (&broad, &["1", "2"])] {
        let page = fixture.allows(token, "GET", &family, "").await.json();
        assert_eq!(values(page["events"].as_array().unwrap()), expected);
    }
    // A URL would show every child.
    fixture.forbids(&narrow, "POST", &urls, r#"{"children":true}"#).await;
    fixture.allows(&narrow, "POST", &urls, "{}").await;
    fixture.allows(&broad, "POST", &urls, r#"{"children":true}"#).await;
}

#[tokio::test]
async fn a_url_serves_its_own_stream_to_any_origin_until_the_end() {
    let fixture = Fixture::start().await;
    let job = Job::start(&fixture, "a").await;
    job.emit(&fixture, 0, "{\r\n\"text\": \"a\\n\\nb\"\n}").await;
    job.start_child(&fixture, "b").await.emit(&fixture, 0, "2").await;
    job.emit(&fixture, 1, "3").await;
    fixture.end(job.id);
    let url = job.url(&fixture, json!({})).await;

    let answer = get(&fixture, &format!("{url}?children=true"), &[]).await;
    assert_eq!(answer.header("content-type"), Some("text/event-stream"));
    assert_eq!(answer.header("access-control-allow-origin"), Some("*"));
    let all = events(&answer);
    assert_eq!(values(&all), [&json!({"text": "a\n\nb"}), &json!(3)]);
    assert_eq!((&all[2]["kind"], &all[2]["state"]), (&json!("end"), &json!("complete")));
    let cursor = |index: usize| all[index]["cursor"].as_str().unwrap();
    let text = String::from_utf8_lossy(&answer.body);
    assert!(text.contains(&format!("\n\nid: {}\nevent: end\ndata: {{", cursor(2))), "{text}");

    let first = format!("{url}?after={}", cursor(0));
    assert_eq!(events(&get(&fixture, &first, &[]).await), all[1..]);
    assert_eq!(events(&get(&fixture, &first, &[("Last-Event-ID", cursor(1))]).await), all[2..]);
    assert_eq!(get(&fixture, &first, &[("Last-Event-ID", cursor(2))]).await.status, 204);

    let family = job.url(&fixture, json!({"children": true})).await;
    assert_eq!(values(&events(&get(&fixture, &family, &[]).await)).len(), 3);
    let grant = format!("Bearer {}", url.strip_prefix("/streams/").unwrap());
    assert_eq!(get(&fixture, &job.path, &[("Authorization", &grant)]).await.status, 401);
}

#[tokio::test]
async fn a_url_that_was_changed_is_refused() {
    let fixture = Fixture::start().await;
    let job = Job::start(&fixture, "a").await;
    fixture.end(job.id);
    for ttl in [999, 86_400_001, u64::MAX] {
        let body = json!({"ttl_ms": ttl}).to_string();
        fixture.server.refuses(400, "POST", &format!("{}/urls", job.path), &body).await;
    }
    let url = job.url(&fixture, json!({"ttl_ms": 600_000})).await;
    assert_eq!(get(&fixture, &url, &[]).await.status, 200);
    let mut changed = url.clone().into_bytes();
    changed[12] = if changed[12] == b'A' { b'B' } else { b'A' };
    for path in [str::from_utf8(&changed).unwrap(), "/streams/", "/streams/%ff"] {
        let answer = get(&fixture, path, &[]).await;
        assert_eq!((answer.status, answer.header("access-control-allow-origin")), (401, Some("*")));
        assert!(!String::from_utf8_lossy(&answer.body).contains(&url[20..]), "{path}");
    }
}
