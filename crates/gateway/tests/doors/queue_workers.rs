//! The worker of a queue, at every door.

use bessemer_model::work::MessageSlot;
use bessemer_model::{Command, PoolName, ProjectId, QueueName, Request, RunnerId, WorkCommand};
use bessemer_wire_core::v1::queue_service_client::QueueServiceClient;
use bessemer_wire_core::v1::*;
use serde_json::json;

use crate::client::Server;
use crate::grpc::{admin, reason};

impl Server {
    /// As the leader asks by itself.
    fn lead(&self, command: WorkCommand) {
        let (project, command) = (ProjectId::new(""), Command::Work(command));
        self.world
            .node
            .apply(Request { project, retry: None, origin: None, command })
            .expect("accepted");
    }
}

#[tokio::test]
async fn it_is_set_shown_kept_and_removed() {
    let server = Server::start().await;
    let worker = r#"{"worker":{"code":"hello"}}"#;
    let refused = server.v1("PUT", "/queues/q", worker).await;
    assert_eq!((refused.status, &refused.json()["code"]), (404, &json!("CodeMissing")));
    server.hello().await;
    let shown = json!({"code": "hello", "pool": "default", "timeout_ms": 3_600_000});
    let put = server.v1("PUT", "/queues/q", worker).await;
    assert_eq!((put.status, &put.json()["worker"]), (200, &shown));
    // The old API neither shows nor changes it.
    let old = server.iron("PUT", "/q", r#"{"queue":{"message_timeout":90}}"#).await;
    assert!(old.status == 200 && old.json()["queue"].get("worker").is_none(), "{old:?}");
    assert_eq!(server.v1("GET", "/queues/q", "").await.json()["worker"], shown);
    let removed = server.v1("PUT", "/queues/q", r#"{"worker":null}"#).await;
    assert!(removed.status == 200 && removed.json().get("worker").is_none(), "{removed:?}");
    for (body, status) in [
        (r#"{"worker":{}}"#, 400),
        (r#"{"worker":{"code":"hello","slots":3}}"#, 400),
        (r#"{"worker":{"code":"hello","timeout_ms":999}}"#, 400),
    ] {
        assert_eq!(server.v1("PUT", "/queues/q", body).await.status, status, "{body}");
    }
}

#[tokio::test]
async fn grpc_has_the_same() {
    let server = Server::start().await;
    server.hello().await;
    let mut queues = QueueServiceClient::new(server.channel());
    let mut put = async |change| {
        let settings = QueuePatch { worker_change: Some(change), ..QueuePatch::default() };
        let (project, queue, settings) = ("p".into(), "q".into(), Some(settings));
        let put = PutQueueRequest { project, queue, settings, ..PutQueueRequest::default() };
        queues.put_queue(admin(put)).await.map(|put| put.into_inner().worker)
    };
    let (code, pool) = ("hello".to_owned(), "gpu".to_owned());
    let worker = QueueWorker { code, pool, timeout_ms: Some(5_000), batch: Some(10), task: None };
    let set = queue_patch::WorkerChange::Worker(worker.clone());
    assert_eq!(put(set).await.expect("set"), Some(worker));
    let kept = put(queue_patch::WorkerChange::WorkerRemoved(false)).await.expect_err("senseless");
    assert_eq!(reason(&kept).1, "RequestMalformed");
    assert_eq!(put(queue_patch::WorkerChange::WorkerRemoved(true)).await.expect("removed"), None);
}

#[tokio::test]
async fn a_task_shows_its_message() {
    let server = Server::start().await;
    server.hello().await;
    server.v1("PUT", "/queues/q", r#"{"worker":{"code":"hello"}}"#).await;
    let message = server.post("q", "a body").await;
    let (runner, pools) = (RunnerId::new("a"), vec![PoolName::new("default")]);
    server.lead(WorkCommand::JoinRunner {
        capabilities: None,
        runner: runner.clone(),
        boot: 1,
        seen: 0,
        slots: 1,
        pools,
    });
    let (project, queue) = (ProjectId::new("p"), QueueName::new("q"));
    let slots = vec![MessageSlot { project, queue, runner, incarnation: 1, slot: None }];
    server.lead(WorkCommand::AssignMessages { slots });
    let tasks = server.call("GET", "/2/projects/p/tasks?label=q", "").await.json();
    let id = tasks["tasks"][0]["id"].as_str().expect("a task").to_owned();
    let task = server.call("GET", &format!("/2/projects/p/tasks/{id}"), "").await.json();
    assert_eq!((&task["message_id"], &task["payload"]), (&json!(message), &json!("a body")));
}
