//! Codes, tasks and schedules by gRPC.

use bessemer_model::work::End;
use bessemer_wire_core::v1::code_service_client::CodeServiceClient;
use bessemer_wire_core::v1::schedule_service_client::ScheduleServiceClient;
use bessemer_wire_core::v1::task_service_client::TaskServiceClient;
use bessemer_wire_core::v1::*;
use tonic::Code as Status;

use crate::client::Server;
use crate::grpc::{admin, reason};

fn p() -> String {
    "p".to_owned()
}

fn put(package: Option<&[u8]>) -> PutCodeRequest {
    let settings = CodeSettings { command: "sh hello.sh".into(), ..CodeSettings::default() };
    PutCodeRequest {
        project: p(),
        code: "hello".into(),
        settings: Some(settings),
        package: package.map(|bytes| bytes.to_vec().into()),
        ..PutCodeRequest::default()
    }
}

fn get_code() -> GetCodeRequest {
    GetCodeRequest { project: p(), code: "hello".into(), stale: false }
}

#[tokio::test]
async fn a_code_from_upload_to_deletion() {
    let server = Server::start().await;
    let mut codes = CodeServiceClient::new(server.channel());
    // Larger than any other request may be.
    let zip = crate::uploads::zip_of(5 << 20);
    let made = codes.put_code(admin(put(Some(&zip)))).await.expect("made").into_inner();
    assert_eq!((made.name.as_str(), made.revision), ("hello", 1));
    let kept = codes.put_code(admin(put(None))).await.expect("made").into_inner();
    assert_eq!(kept.revision, 2);
    let found = codes.get_code(admin(get_code())).await.expect("there").into_inner();
    assert_eq!((found.revision, found.package_bytes), (2, Some(zip.len() as u64)));
    assert_eq!(found.settings.expect("told").priority(), Priority::Low);
    let get = GetPackageRequest { project: p(), code: "hello".into(), revision: 0 };
    let mut parts = codes.get_package(admin(get.clone())).await.expect("there").into_inner();
    let mut whole = Vec::new();
    while let Some(part) = parts.message().await.expect("whole") {
        whole.extend(part.bytes);
    }
    assert!(whole == zip);
    let list = ListCodesRequest { project: p(), ..ListCodesRequest::default() };
    let listed = codes.list_codes(admin(list)).await.expect("listed").into_inner();
    assert_eq!(listed.codes.len(), 1);
    let list = ListRevisionsRequest { project: p(), code: "hello".into(), ..Default::default() };
    let listed = codes.list_revisions(admin(list)).await.expect("listed").into_inner();
    assert_eq!(listed.revisions.iter().map(|one| one.revision).collect::<Vec<_>>(), [2, 1]);
    let pause = PauseCodeRequest { project: p(), code: "hello".into(), ..Default::default() };
    assert!(codes.pause_code(admin(pause)).await.expect("paused").into_inner().changed);
    let resume = ResumeCodeRequest { project: p(), code: "hello".into(), ..Default::default() };
    assert!(codes.resume_code(admin(resume)).await.expect("resumed").into_inner().changed);
    let delete = DeleteCodeRequest { project: p(), code: "hello".into(), ..Default::default() };
    codes.delete_code(admin(delete)).await.expect("deleted");

    let gone = codes.get_code(admin(get_code())).await.expect_err("gone");
    let refused = |code, name: &str| (code, name.to_owned(), "refused".to_owned());
    assert_eq!(reason(&gone), refused(Status::NotFound, "CodeMissing"));
    let gone = codes.get_package(admin(get)).await.expect_err("gone");
    assert_eq!(reason(&gone), refused(Status::NotFound, "CodeMissing"));
    let wrong = codes.put_code(admin(put(Some(b"no zip")))).await.expect_err("refused");
    assert_eq!(reason(&wrong), refused(Status::InvalidArgument, "RequestMalformed"));
}

#[tokio::test]
async fn a_task_is_followed_to_its_end() {
    let server = Server::start().await;
    let mut codes = CodeServiceClient::new(server.channel());
    let mut tasks = TaskServiceClient::new(server.channel());
    codes.put_code(admin(put(None))).await.expect("made");
    let new = |payload: &'static [u8]| NewTask {
        code: "hello".into(),
        payload: payload.into(),
        ..NewTask::default()
    };
    let submit = SubmitTasksRequest {
        outbox: None,
        project: p(),
        tasks: vec![new(b"\xff"), new(b"b")],
        idempotency_key: "k".into(),
    };
    let ids = tasks.submit_tasks(admin(submit.clone())).await.expect("submitted").into_inner().ids;
    let again = tasks.submit_tasks(admin(submit)).await.expect("the same").into_inner().ids;
    assert_eq!((ids.len(), &ids), (2, &again));
    let id = ids[0].clone();
    server.begin(&id);
    server.logged(&id, 0, "one");

    let follow = FollowLogRequest { project: p(), task: id.clone(), from: 1 };
    let mut log = tasks.follow_log(admin(follow)).await.expect("followed").into_inner();
    let piece = log.message().await.expect("more").expect("more");
    assert_eq!((piece.attempt, piece.from, &piece.bytes[..]), (1, 1, &b"ne"[..]));
    let get = |wait_ms| GetTaskRequest { project: p(), task: id.clone(), wait_ms, stale: false };
    let now = tasks.get_task(admin(get(0))).await.expect("there").into_inner();
    assert_eq!((now.state(), now.payload.as_deref()), (TaskState::Running, Some(&b"\xff"[..])));
    server.logged(&id, 3, "two");
    server.end(&id, End::TimedOut, "late");
    let piece = log.message().await.expect("more").expect("more");
    assert_eq!((piece.from, &piece.bytes[..]), (3, &b"two"[..]));
    assert_eq!(log.message().await.expect("a whole end"), None);
    let ended = tasks.get_task(admin(get(30_000))).await.expect("at once").into_inner();
    assert_eq!((ended.state(), ended.attempts.len()), (TaskState::TimedOut, 1));

    let list = ListTasksRequest {
        project: p(),
        states: vec![TaskState::Waiting.into()],
        ..ListTasksRequest::default()
    };
    let listed = tasks.list_tasks(admin(list.clone())).await.expect("listed").into_inner();
    assert_eq!((listed.tasks.len(), &listed.tasks[0].id), (1, &ids[1]));
    let list = ListTasksRequest { states: vec![99], ..list };
    let wrong = tasks.list_tasks(admin(list)).await.expect_err("no such state");
    assert_eq!(reason(&wrong).1, "RequestMalformed");
    let cancel =
        CancelTaskRequest { project: p(), task: ids[1].clone(), idempotency_key: String::new() };
    tasks.cancel_task(admin(cancel)).await.expect("cancelled");
    let retry = RetryTaskRequest { project: p(), task: id.clone(), ..RetryTaskRequest::default() };
    let again = tasks.retry_task(admin(retry)).await.expect("made").into_inner().id;
    let progress =
        SetProgressRequest { project: p(), task: again, percent: 5, ..Default::default() };
    tasks.set_progress(admin(progress)).await.expect("noted");
    let explain = ExplainTaskRequest { project: p(), task: id, stale: true };
    let explained = tasks.explain_task(admin(explain)).await.expect("told");
    assert_eq!(explained.metadata().get("bessemer-stale").expect("marked"), "true");
    let cancel = CancelTasksRequest { project: p(), code: "hello".into() };
    assert_eq!(codes.cancel_tasks(admin(cancel)).await.expect("done").into_inner().cancelled, 1);
    let none = FollowLogRequest { project: p(), task: "x".into(), from: 0 };
    let mut none = tasks.follow_log(admin(none)).await.expect("a stream").into_inner();
    assert_eq!(reason(&none.message().await.expect_err("missing")).1, "TaskMissing");
}

#[tokio::test]
async fn schedules_are_made_shown_and_cancelled() {
    let server = Server::start().await;
    let mut codes = CodeServiceClient::new(server.channel());
    let mut schedules = ScheduleServiceClient::new(server.channel());
    codes.put_code(admin(put(None))).await.expect("made");
    let task = Some(NewTask { code: "hello".into(), ..NewTask::default() });
    let new = NewSchedule { task, every_ms: Some(60_000), ..NewSchedule::default() };
    let create = |schedules| CreateSchedulesRequest {
        project: p(),
        schedules,
        idempotency_key: String::new(),
    };
    let made = schedules.create_schedules(admin(create(vec![new]))).await.expect("made");
    let id = made.into_inner().ids.remove(0);
    let get = GetScheduleRequest { project: p(), schedule: id.clone(), stale: false };
    let found = schedules.get_schedule(admin(get.clone())).await.expect("there").into_inner();
    let asked = found.asked.clone().expect("told");
    assert_eq!((found.state(), asked.overlap()), (ScheduleState::Active, Overlap::Allow));
    let update = UpdateScheduleRequest {
        project: p(),
        schedule: id.clone(),
        asked: Some(NewSchedule { runs_max: Some(3), ..asked }),
        idempotency_key: String::new(),
    };
    schedules.update_schedule(admin(update)).await.expect("updated");
    let found = schedules.get_schedule(admin(get.clone())).await.expect("there").into_inner();
    assert_eq!(found.asked.expect("told").runs_max, Some(3));
    let cancel =
        CancelScheduleRequest { project: p(), schedule: id, idempotency_key: String::new() };
    schedules.cancel_schedule(admin(cancel)).await.expect("cancelled");
    let found = schedules.get_schedule(admin(get)).await.expect("there").into_inner();
    assert_eq!(found.state(), ScheduleState::Cancelled);
    let list = ListSchedulesRequest { project: p(), ..ListSchedulesRequest::default() };
    let listed = schedules.list_schedules(admin(list)).await.expect("listed").into_inner();
    assert_eq!(listed.schedules.len(), 1);
    let without = schedules.create_schedules(admin(create(vec![NewSchedule::default()]))).await;
    assert_eq!(reason(&without.expect_err("no task")).1, "RequestMalformed");
}
