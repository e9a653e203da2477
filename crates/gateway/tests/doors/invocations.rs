//! Invocations while they wait, over HTTP and gRPC.

use bessemer_gateway::HttpOptions;
use bessemer_model::Quota;
use bessemer_model::work::End;
use bessemer_wire_core::v1::task_service_client::TaskServiceClient;
use bessemer_wire_core::v1::{GetInvocationRequest, InvokeCodeRequest, TaskState};
use tokio::io::AsyncWriteExt;

use crate::client::{Server, read_answer, request, until};
use crate::grpc::admin;

/// Two such payloads fit in the memory for bodies, and `COUNT` do not.
const PAYLOAD_BYTES: usize = 40 << 10;
const COUNT: usize = 6;

async fn start() -> Server {
    let options = HttpOptions {
        request_bytes_max: 64 << 10,
        bodies_bytes_max: 128 << 10,
        ..Default::default()
    };
    let server = Server::with(options, Quota::default()).await;
    assert_eq!(server.v1("PUT", "/codes/c", r#"{"command":"true"}"#).await.status, 200);
    server
}

/// Waits until there are `count` tasks, and returns the id of the newest.
async fn newest_of(server: &Server, count: usize) -> String {
    let tasks = async || server.v1("GET", "/tasks", "").await.json()["tasks"].take();
    until(async || tasks().await.as_array().unwrap().len() == count).await;
    tasks().await[0]["id"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn waiting_over_http_holds_no_memory() {
    let (server, mut waiting) = (start().await, Vec::new());
    let invoke = request("POST", "/v1/projects/p/codes/c/invoke", &[], &"a".repeat(PAYLOAD_BYTES));
    for count in 1..=COUNT {
        let mut stream = server.connect().await;
        stream.write_all(&invoke).await.unwrap();
        waiting.push((stream, newest_of(&server, count).await));
    }
    let (stream, task) = &mut waiting[0];
    server.begin(task);
    server.end(task, End::Complete, "");
    let answer = read_answer(stream).await.unwrap();
    assert_eq!((answer.status, answer.header("bessemer-task-id")), (200, Some(task.as_str())));
    drop(waiting);
    until(async || server.world.service.waiting() == 0).await;
}

#[tokio::test]
async fn waiting_over_grpc_holds_no_memory_and_a_failure_is_a_state() {
    let (server, mut waiting) = (start().await, Vec::new());
    let mut client = TaskServiceClient::new(server.channel());
    let (project, code) = ("p".to_owned(), "c".to_owned());
    let invoke = InvokeCodeRequest {
        project: project.clone(),
        code: code.clone(),
        payload: vec![0; PAYLOAD_BYTES].into(),
        ..Default::default()
    };
    for count in 1..=COUNT {
        let (mut client, invoke) = (client.clone(), admin(invoke.clone()));
        let call = tokio::spawn(async move { client.invoke_code(invoke).await });
        waiting.push((call, newest_of(&server, count).await));
    }
    let (call, task) = waiting.remove(0);
    server.begin(&task);
    server.end(&task, End::Error, "exit code 3");
    let failed = call.await.unwrap().unwrap().into_inner();
    assert_eq!((failed.state(), &*failed.message), (TaskState::Error, "exit code 3"));
    assert_eq!((&failed.task, &failed.result), (&task, &None));
    let get = GetInvocationRequest { project, code, invocation: failed.id.clone(), wait_ms: 0 };
    assert_eq!(client.get_invocation(admin(get)).await.unwrap().into_inner(), failed);
    server.world.service.drain();
    for (call, _) in waiting {
        assert_eq!(call.await.unwrap().unwrap().into_inner().state(), TaskState::Waiting);
    }
}
