//! Lists show a scoped token only what it may read, in pages that are full until the last.

use bessemer_harness::ADMIN;
use bessemer_model::work::{End, Event, Ran};
use bessemer_wire_core::Message as _;
use bessemer_wire_core::operation::Operation;
use bessemer_wire_core::v1::*;
use serde_json::Value;

use super::fixture::Fixture;
use super::transport;

const PER_PAGE: usize = 2;

/// A queue, a code, a task and a schedule for each of many names. Returns a token and the names
/// that it may read, between which lie more hidden ones than the service reads at once.
async fn populated() -> (Fixture, String, Vec<String>) {
    let fixture = Fixture::start().await;
    fixture.allows(ADMIN, "PATCH", "/v1/projects/p", r#"{"quota":{"schedules_max":200}}"#).await;
    let mut visible = Vec::new();
    for number in 0..120 {
        let is_visible = [1, 2, 3, 110, 118].contains(&number);
        let name = format!("{number:03}-{}", if is_visible { "mine" } else { "theirs" });
        fixture.server.world.node.post(fixture.project(), &name, &["a"]);
        fixture.code(&name, &[]).await;
        fixture.submit(&name).await;
        fixture.schedule(&name).await;
        visible.extend(is_visible.then_some(name));
    }
    let token = fixture.scoped(&["read:*-mine", "manage:*", "deploy:*", "post:*"]).await.token;
    (fixture, token, visible)
}

/// Reads pages until a short one. `page` gets the page's number and the last cursor, and returns
/// names and the next cursor.
async fn walk(page: impl AsyncFn(usize, String) -> (Vec<String>, String)) -> Vec<String> {
    let (mut all, mut cursor) = (Vec::new(), String::new());
    for number in 0..10 {
        let (names, next) = page(number, cursor).await;
        assert!(names.len() <= PER_PAGE, "{names:?}");
        let is_last = names.len() < PER_PAGE;
        all.extend(names);
        if is_last {
            all.sort();
            return all;
        }
        cursor = next;
    }
    panic!("the list does not end: {all:?}");
}

#[tokio::test]
async fn on_every_api() {
    let (fixture, token, visible) = populated().await;
    for (api, list, name) in [
        ("/v1", "queues", "/name"),
        ("/v1", "codes", "/name"),
        ("/v1", "tasks", "/code"),
        ("/v1", "schedules", "/task/code"),
        ("/3", "queues", "/name"),
        ("/2", "codes", "/name"),
        ("/2", "tasks", "/code_name"),
        ("/2", "schedules", "/code_name"),
    ] {
        let names = walk(async |number, cursor| {
            let place =
                if api == "/2" { format!("page={number}") } else { format!("previous={cursor}") };
            let path = format!("{api}/projects/p/{list}?per_page={PER_PAGE}&{place}");
            let page = fixture.allows(&token, "GET", &path, "").await.json();
            assert!(!page.to_string().contains("theirs"), "{path}: {page}");
            let text =
                |entry: &Value| entry.pointer(name).and_then(Value::as_str).map(str::to_owned);
            let entries = page[list].as_array().expect("a list").iter();
            let names: Vec<String> = entries.map(|entry| text(entry).expect(name)).collect();
            let next = page["next"].as_str().map(str::to_owned).or(names.last().cloned());
            (names, next.unwrap_or_default())
        });
        assert_eq!(names.await, visible, "{api} {list}");
    }

    macro_rules! check {
        ($request:ident, |$page:ident| $names:expr, $next:expr) => {
            let names = walk(async |_, previous| {
                let (project, per_page) = ("p".into(), PER_PAGE as u32);
                let request = $request { project, previous, per_page, ..Default::default() };
                let (channel, message) = (fixture.server.channel(), request.encode_to_vec());
                let call =
                    transport::grpc(channel, Some(&token), $request::SPEC.rpc, message, false);
                let bytes = call.await.unwrap();
                let $page = <$request as Operation>::Response::decode(&bytes[..]).unwrap();
                let next: Option<String> = $next;
                ($names.collect(), next.unwrap_or_default())
            });
            assert_eq!(names.await, visible, "{}", $request::SPEC.rpc);
        };
    }
    check!(
        ListQueuesRequest,
        |page| page.queues.into_iter().map(|one| one.name),
        page.queues.last().map(|one| one.name.clone())
    );
    check!(ListCodesRequest, |page| page.codes.into_iter().map(|one| one.name), page.next);
    check!(ListTasksRequest, |page| page.tasks.into_iter().map(|one| one.code), page.next);
    check!(
        ListSchedulesRequest,
        |page| page.schedules.into_iter().map(|one| one.asked.unwrap().task.unwrap().code),
        page.next
    );

    let counted = fixture.allows(&token, "GET", "/queues?prefix=11&counts=true", "").await.json();
    let counted = counted["queues"].as_array().expect("a list").iter();
    let sizes: Vec<_> = counted.map(|one| (one["name"].as_str(), one["size"].as_u64())).collect();
    assert_eq!(sizes, [(Some("110-mine"), Some(1)), (Some("118-mine"), Some(1))]);
    fixture.forbids(&token, "GET", "/tasks?code=000-theirs", "").await;
    fixture.forbids(&token, "GET", "/2/projects/p/tasks?code_name=000-theirs", "").await;
}

#[tokio::test]
async fn failures_and_running_tasks_of_other_codes_stay_hidden() {
    let fixture = Fixture::start().await;
    for code in ["mine", "theirs"] {
        fixture.code(code, &[]).await;
        fixture.running(code).await;
        let (end, message, took) = (End::Error, code.into(), Default::default());
        let failed =
            Event::Ended(Ran { end, message, took, result: None, retry: None, cause: None });
        fixture.report(fixture.running(code).await, failed);
    }
    let token = fixture.scoped(&["read:mine"]).await.token;
    for path in ["/task-failures", "/tasks?state=running"] {
        let page = fixture.allows(&token, "GET", path, "").await.json().to_string();
        assert!(page.contains("mine") && !page.contains("theirs"), "{page}");
    }
    assert_eq!(fixture.allows(&token, "GET", "/task-failures", "").await.json()["examined"], 2);
    fixture.forbids(&token, "GET", "/task-failures?code=theirs", "").await;
}

#[tokio::test]
async fn a_token_learns_of_its_own_project_only() {
    let fixture = Fixture::start().await;
    fixture.server.world.node.create_project("other", Default::default());
    let token = fixture.scoped(&["post:q"]).await.token;
    let listed = fixture.allows(&token, "GET", "/2/projects", "").await.json();
    assert_eq!(listed, serde_json::json!({"projects": [{"id": "p", "name": "test"}]}));
}
