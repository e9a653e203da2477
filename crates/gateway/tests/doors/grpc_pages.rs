//! Lists of large entries, read by a client with the default limit of 4 MiB per message.

use bessemer_wire_core::v1::code_service_client::CodeServiceClient;
use bessemer_wire_core::v1::pool_service_client::PoolServiceClient;
use bessemer_wire_core::v1::queue_service_client::QueueServiceClient;
use bessemer_wire_core::v1::schedule_service_client::ScheduleServiceClient;
use bessemer_wire_core::v1::task_service_client::TaskServiceClient;
use bessemer_wire_core::v1::*;

use crate::client::Server;
use crate::grpc::admin;

const TEXT_BYTES: usize = 64 << 10;

/// Puts a revision with 192 KiB of settings.
async fn put_large(server: &Server, code: &str) {
    let settings = CodeSettings {
        command: "c".repeat(TEXT_BYTES - 100),
        config: "c".repeat(TEXT_BYTES),
        env: [("E".to_owned(), "e".repeat(TEXT_BYTES - 100))].into(),
        revision_policy: RevisionPolicy::Pinned.into(),
        ..CodeSettings::default()
    };
    let (project, code, settings) = ("p".into(), code.into(), Some(settings));
    let put = PutCodeRequest { project, code, settings, ..PutCodeRequest::default() };
    CodeServiceClient::new(server.channel()).put_code(admin(put)).await.unwrap();
}

/// Follows `next` to the end. Returns the keys of all entries, and the number of pages.
async fn read_all<K: Default>(
    mut page: impl AsyncFnMut(K) -> (Vec<K>, Option<K>),
) -> (Vec<K>, usize) {
    let (mut all, mut pages, mut next) = (Vec::new(), 0, Some(K::default()));
    while let Some(previous) = next {
        let keys;
        (keys, next) = page(previous).await;
        all.extend(keys);
        pages += 1;
        assert!(pages < 10, "paging makes no progress");
    }
    (all, pages)
}

#[tokio::test]
async fn codes_are_paged_by_count_and_by_size() {
    let server = Server::start().await;
    let names: Vec<String> = (0..30).map(|number| format!("code-{number:02}")).collect();
    for name in &names {
        put_large(&server, name).await;
    }
    let mut client = CodeServiceClient::new(server.channel());
    for (per_page, pages) in [(100, 2), (8, 4)] {
        let found = read_all(async |previous| {
            let list = ListCodesRequest { project: "p".into(), previous, per_page, stale: false };
            let page = client.list_codes(admin(list)).await.unwrap().into_inner();
            (page.codes.into_iter().map(|code| code.name).collect(), page.next)
        });
        assert_eq!(found.await, (names.clone(), pages));
    }
    // Released HTTP clients take a short page for the last one.
    let whole = server.v1("GET", "/codes?per_page=100", "").await.json();
    assert_eq!((whole["codes"].as_array().unwrap().len(), whole.get("next")), (30, None));
    assert_eq!(server.v1("GET", "/codes?per_page=2", "").await.json()["next"], "code-01");
}

#[tokio::test]
async fn revisions_are_paged_by_size() {
    let server = Server::start().await;
    for _ in 0..25 {
        put_large(&server, "c").await;
        // A waiting task keeps its revision.
        let tasks = vec![NewTask { code: "c".into(), ..NewTask::default() }];
        let submit = SubmitTasksRequest { project: "p".into(), tasks, ..Default::default() };
        TaskServiceClient::new(server.channel()).submit_tasks(admin(submit)).await.unwrap();
    }
    let mut client = CodeServiceClient::new(server.channel());
    let found = read_all(async |previous| {
        let (project, code) = ("p".into(), "c".into());
        let list = ListRevisionsRequest { project, code, previous, per_page: 100, stale: false };
        let page = client.list_revisions(admin(list)).await.unwrap().into_inner();
        (page.revisions.into_iter().map(|one| one.revision).collect(), page.next)
    });
    assert_eq!(found.await, ((1..=25).rev().collect(), 2));
}

#[tokio::test]
async fn schedules_are_paged_by_size() {
    let server = Server::start().await;
    put_large(&server, "c").await;
    let mut client = ScheduleServiceClient::new(server.channel());
    let payload = vec![7; TEXT_BYTES].into();
    let task = Some(NewTask { code: "c".into(), payload, ..NewTask::default() });
    let schedules = vec![NewSchedule { task, every_ms: Some(60_000), ..NewSchedule::default() }];
    let create = CreateSchedulesRequest { project: "p".into(), schedules, ..Default::default() };
    let mut ids = Vec::new();
    for _ in 0..70 {
        ids.extend(client.create_schedules(admin(create.clone())).await.unwrap().into_inner().ids);
    }
    let found = read_all(async |previous| {
        let project = "p".into();
        let list = ListSchedulesRequest { project, previous, per_page: 100, ..Default::default() };
        let page = client.list_schedules(admin(list)).await.unwrap().into_inner();
        (page.schedules.into_iter().map(|schedule| schedule.id).collect(), page.next)
    });
    assert_eq!(found.await, (ids, 2));
}

#[tokio::test]
async fn pools_continue_after_previous() {
    let server = Server::start().await;
    for name in ["a", "b", "c"] {
        assert_eq!(server.call("PUT", &format!("/v1/pools/{name}"), "{}").await.status, 200);
    }
    let list = ListPoolsRequest { previous: "a".into(), stale: false };
    let page = PoolServiceClient::new(server.channel()).list_pools(admin(list)).await.unwrap();
    let names: Vec<&str> = page.get_ref().pools.iter().map(|pool| pool.name.as_str()).collect();
    assert_eq!(names, ["b", "c"]);
    let rest = server.call("GET", "/v1/pools?previous=b", "").await.json();
    assert_eq!(rest["pools"][0]["name"], "c");
}

#[tokio::test]
async fn peek_reserve_and_task_lists_fit_without_being_cut() {
    let server = Server::start().await;
    let body = "x".repeat(1 << 20);
    for _ in 0..5 {
        server.world.node.post(&server.world.project, "q", &[body.as_str()]);
    }
    let mut queues = QueueServiceClient::new(server.channel());
    let (project, queue) = ("p".to_owned(), "q".to_owned());
    let peek = PeekMessagesRequest {
        project: project.clone(),
        queue: queue.clone(),
        count: 100,
        stale: false,
    };
    assert_eq!(queues.peek_messages(admin(peek)).await.unwrap().get_ref().messages.len(), 1);
    let reserve = ReserveMessagesRequest { project, queue, count: Some(100), ..Default::default() };
    assert_eq!(queues.reserve_messages(admin(reserve)).await.unwrap().get_ref().messages.len(), 1);

    put_large(&server, "c").await;
    let mut tasks = TaskServiceClient::new(server.channel());
    let task =
        NewTask { code: "c".into(), payload: vec![7; TEXT_BYTES].into(), ..Default::default() };
    let submit =
        SubmitTasksRequest { project: "p".into(), tasks: vec![task], ..Default::default() };
    for _ in 0..70 {
        tasks.submit_tasks(admin(submit.clone())).await.unwrap();
    }
    let list = ListTasksRequest { project: "p".into(), per_page: 100, ..Default::default() };
    assert_eq!(tasks.list_tasks(admin(list)).await.unwrap().get_ref().tasks.len(), 70);
}
