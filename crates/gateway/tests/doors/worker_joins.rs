//! A project's workers on the runner protocol: what their tokens allow, and which tasks they get.

use bessemer_model::{ProjectId, Role};
use bessemer_service::{Caller, NewToken};
use bessemer_wire_core::v1::runner_service_client::RunnerServiceClient;
use bessemer_wire_core::v1::*;
use tonic::Request;

use crate::client::Server;
use crate::grpc::{bearing, reason};
use crate::runners::{TOKEN, open};

async fn token(server: &Server, project: &str, allow: &[&str]) -> String {
    let allow = allow.iter().map(|one| one.parse().expect("a permission")).collect();
    let (new, project) =
        (NewToken { allow, ..NewToken::new("", Role::Owner) }, ProjectId::new(project));
    let minted = server.world.service.create_token(Caller::admin(), &project, new, None).await;
    minted.expect("a token").token
}

fn with<T>(token: &str, body: T) -> Request<T> {
    bearing(&format!("Bearer {}", token.replace(' ', "-")), body)
}

fn start(runner: &str) -> Option<RunnerStart> {
    Some(RunnerStart { group: 0, runner: runner.into(), boot: 1 })
}

fn join(names: &[&str]) -> RunnerJoinRequest {
    let names = names.iter().map(ToString::to_string).collect();
    RunnerJoinRequest {
        start: start("node-1"),
        boot: 1,
        slots: 1,
        pools: vec!["default".into()],
        functions: Some(WorkerFunctions { digest: vec![1].into(), names, ..Default::default() }),
        // A worker's claims are ignored.
        capabilities: Some(RunnerCapabilities {
            containers: true,
            egress: Some(Default::default()),
            ..crate::runners::current_release().unwrap()
        }),
        ..Default::default()
    }
}

#[tokio::test]
async fn a_worker_gets_what_its_token_covers_until_that_is_revoked() {
    let server = Server::start().await;
    open(&server.world);
    let mut calls = RunnerServiceClient::new(server.channel());
    let ok = async |method: &str, path: &str, body: &str| {
        let admin = format!("Bearer {}", bessemer_harness::ADMIN);
        let answer = server.call_with(method, path, &[("Authorization", &admin)], body).await;
        assert!(answer.status < 300, "{path}: {answer:?}");
        answer.json()
    };
    ok("POST", "/v1/projects", r#"{"id":"other","name":"other"}"#).await;
    for code in ["payroll", "mail"] {
        ok("PUT", &format!("/v1/projects/p/codes/{code}"), r#"{"on_workers":true}"#).await;
        ok("POST", "/v1/projects/p/tasks", &format!(r#"{{"tasks":[{{"code":"{code}"}}]}}"#)).await;
    }
    for allow in [&[][..], &["deploy:*", "manage:*"], &["work:else"]] {
        let refused = calls.join(with(&token(&server, "p", allow).await, join(&["mail"]))).await;
        assert_eq!(reason(&refused.expect_err("no permission")).1, "Forbidden", "{allow:?}");
    }
    let (own, foreign) =
        (token(&server, "p", &["work:m*"]).await, token(&server, "other", &["work:*"]).await);
    let as_runner = RunnerJoinRequest { functions: None, ..join(&[]) };
    calls.join(with(&own, as_runner.clone())).await.expect_err("it is no runner token");
    let reserved = RunnerJoinRequest { start: start("worker/1/a"), ..as_runner };
    calls.join(with(TOKEN, reserved)).await.expect_err("the name is a worker's");

    calls.join(with(&foreign, join(&["mail", "payroll"]))).await.expect("joined");
    assert!(calls.join(with(&own, join(&[]))).await.expect("asked").get_ref().needs_functions);
    let joined =
        calls.join(with(&own, join(&["mail", "payroll"]))).await.expect("joined").into_inner();
    assert_eq!(joined.uncovered_functions, ["payroll"]);
    assert!(joined.egress.is_some_and(|plan| plan.holds.is_empty() && plan.projects.is_empty()));
    assert_eq!(calls.join(with(&own, join(&[]))).await.expect("renewed").get_ref().incarnation, 1);
    let narrower = with(&token(&server, "p", &["work:else"]).await, join(&[]));
    assert!(calls.join(narrower).await.expect("asked").get_ref().needs_functions);

    let held = with(
        &own,
        RunnerHeldRequest { start: start("node-1"), with_jobs: false, allow_partial: false },
    );
    let mut lists = calls.held(held).await.expect("a stream").into_inner();
    let mut task = None;
    for _ in 0..60 {
        task = lists.message().await.expect("a list").expect("no end").tasks.pop();
        if task.is_some() {
            break;
        }
    }
    let job =
        GetJobRequest { start: start("node-1"), task: task.expect("a task").task, attempt: 1 };
    let found = calls.get_job(with(&own, job.clone())).await.expect("read").into_inner().job;
    assert_eq!(found.expect("its job").code, "mail");
    assert_eq!(calls.get_job(with(&foreign, job)).await.expect("read").into_inner().job, None);

    assert_eq!(ok("GET", "/v1/runners", "").await["runners"], serde_json::json!([]));
    for (project, used, demand) in [("p", 1, 2), ("other", 0, 0)] {
        let listed = ok("GET", &format!("/v1/projects/{project}/workers"), "").await;
        assert_eq!(listed["workers"].as_array().map(Vec::len), Some(1));
        assert_eq!(listed["workers"][0]["used"], used);
        assert_eq!(listed["pools"][0]["demand_slots"], demand);
    }
    let id = own.split('_').nth(1).expect("an id");
    ok("DELETE", &format!("/v1/projects/p/tokens/{id}"), "").await;
    let revoked = calls.join(with(&own, join(&[]))).await.expect_err("revoked");
    assert_eq!(reason(&revoked).1, "Unauthorized");
}

#[tokio::test]
async fn a_successor_in_a_result_needs_the_token_and_the_permission_of_its_attempt() {
    let server = Server::start().await;
    open(&server.world);
    let mut calls = RunnerServiceClient::new(server.channel());
    let admin = format!("Bearer {}", bessemer_harness::ADMIN);
    let call = async |method: &str, path: &str, body: &str| {
        let path = format!("/v1/projects/p/{path}");
        server.call_with(method, &path, &[("Authorization", &admin)], body).await.json()
    };
    for code in ["hook", "next", "payroll"] {
        call("PUT", &format!("codes/{code}"), r#"{"on_workers":true}"#).await;
    }
    let mail = r#"{"on_workers":true,"on_abort":"hook","allow":["invoke:next"]}"#;
    call("PUT", "codes/mail", mail).await;
    let own = token(&server, "p", &["work:*"]).await;
    calls.join(with(&own, join(&["mail"]))).await.expect("joined");
    let held = RunnerHeldRequest { start: start("node-1"), with_jobs: false, allow_partial: false };
    let mut lists = calls.held(with(&own, held)).await.expect("a stream").into_inner();
    let mut earlier = (0, String::new());
    for (is_own_token, code, refusal) in [
        (true, "next", None),
        (false, "next", Some("Unauthorized")),
        (true, "payroll", Some("invoke:payroll")),
    ] {
        let submitted = call("POST", "tasks", r#"{"tasks":[{"code":"mail"}]}"#).await;
        let HeldTask { task, incarnation, .. } = loop {
            let mut list = lists.message().await.expect("a list").expect("no end");
            if let Some(held) = list.tasks.pop().filter(|held| held.task != earlier.0) {
                break held;
            }
        };
        let request = GetJobRequest { start: start("node-1"), task, attempt: 1 };
        let job = calls.get_job(with(&own, request)).await.expect("read").into_inner().job;
        let token = job.and_then(|job| job.credential).expect("a credential").token;
        let given = if is_own_token { &token } else { &earlier.1 };
        let body =
            format!("\0bessemer-successor\n{given}\n{{\"tasks\":[{{\"code\":\"{code}\"}}]}}\n7");
        let result = Some(AttemptResult { body: body.into(), ..Default::default() });
        let ended = AttemptEnded { end: AttemptEnd::Complete.into(), result, ..Default::default() };
        let event = Some(attempt_report::Event::Ended(ended));
        let reports = vec![AttemptReport { task, attempt: 1, incarnation, event }];
        // The second report is a repetition, as after a lost response.
        for is_first in [true, false] {
            let report = RunnerReportRequest { start: start("node-1"), reports: reports.clone() };
            let response = calls.report(with(&own, report)).await.expect("reported");
            assert_eq!(response.into_inner().accepted, [is_first]);
        }
        let id = submitted["ids"][0].as_str().expect("an id");
        let shown = call("GET", &format!("tasks/{id}"), "").await;
        match refusal {
            None => assert_eq!(call("GET", &format!("tasks/{id}/result"), "").await, 7),
            Some(why) => {
                assert!(shown["message"].as_str().is_some_and(|it| it.contains(why)), "{shown}");
                assert_eq!((&shown["state"], shown.get("result_bytes")), (&"error".into(), None));
            }
        }
        earlier = (task, token);
    }
    for (code, count) in [("next", 1), ("payroll", 0)] {
        let listed = call("GET", &format!("tasks?code={code}"), "").await;
        assert_eq!(listed["tasks"].as_array().map(Vec::len), Some(count), "{code}");
    }
}
