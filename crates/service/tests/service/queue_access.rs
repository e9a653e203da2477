//! The permissions and audit records of the use cases behind SQS and beanstalkd, and their lookups.

use std::future::ready;
use std::pin::pin;

use bessemer_harness::World;
use bessemer_model::{
    Action, DeadLetterPatch, MessageId, Millis, MoveId, NewMessage, OptionsPatch, ProjectId,
    QueueName, QueuePatch, Quota, Role, Rules,
};
use bessemer_service::Freshness::Current;
use bessemer_service::{Caller, ListQueues, NewMove, NewToken, Peek, Receive, ServiceError};

fn name(queue: &str) -> QueueName {
    QueueName::new(queue)
}

async fn token(world: &World, role: Role, allow: &[&str]) -> Caller {
    let allow = allow.iter().map(|one| one.parse().unwrap()).collect();
    let new = NewToken { name: "t".into(), role, expires_at: None, allow };
    let minted = world.service.create_token(Caller::admin(), &world.project, new, None).await;
    world.service.authenticate(Some(&minted.unwrap().token)).await.unwrap()
}

async fn scoped(world: &World, allow: &[&str]) -> Caller {
    token(world, Role::Reader, allow).await
}

/// Posts a message and returns its sequence number.
async fn post(world: &World, project: &ProjectId, queue: &str) -> u64 {
    let messages = vec![NewMessage::default()];
    let ids = world.service.post(Caller::admin(), project, name(queue), messages, None).await;
    ids.unwrap()[0].sequence().unwrap()
}

async fn put(world: &World, queue: &str, patch: QueuePatch) {
    world
        .service
        .put_queue(Caller::admin(), &world.project, name(queue), patch, None)
        .await
        .unwrap();
}

fn page(previous: &str, per_page: u32) -> ListQueues {
    ListQueues { previous: previous.into(), prefix: String::new(), per_page }
}

/// The use cases on the queue `q` that are not forbidden to the caller.
async fn allowed(world: &World, caller: &Caller) -> String {
    let (service, project, q) = (&world.service, &world.project, name("q"));
    let (id, one) = (MessageId(0), [q.clone()]);
    let ask = Receive { count: 1, timeout: None, attempt: None, wait: None };
    let results = [
        (
            "post",
            service.post_each(caller, project, q.clone(), vec![], Rules::Sqs, None).await.err(),
        ),
        ("receive", service.receive(caller, project, &q, ask).await.err()),
        ("any", service.reserve_any(caller, project, &one, pin!(ready(()))).await.err()),
        ("by_id", service.reserve_by_id(caller, project, q.clone(), id).await.err()),
        ("change", service.change(caller, project, q.clone(), id, Action::Kick, None).await.err()),
        ("kick", service.kick(caller, project, q.clone(), 1, None, None).await.err()),
        ("cancel", service.cancel_move(caller, project, q.clone(), MoveId(1), None).await.err()),
        (
            "pause",
            service.pause_queue(caller, project, q.clone(), Millis(0), true, None).await.err(),
        ),
        ("peek", service.peek_next(caller, project, &q, Peek::Ready, Current).await.err()),
        ("moves", service.move_tasks(caller, project, &q, Current).await.err()),
        ("buried", service.buried(caller, project, &q, 0, 1, Current).await.err()),
        ("tags", service.queue_annotations(caller, project, &q, Current).await.err()),
        ("describe", service.describe_queue(caller, project, &q, Current).await.err()),
        ("fully", service.describe_queue_fully(caller, project, &q, Current).await.err()),
        ("sources", service.is_dead_letter_queue(caller, project, &q).await.err()),
    ];
    let passed =
        results.iter().filter(|(_, error)| !matches!(error, Some(ServiceError::Forbidden(_))));
    passed.map(|(what, _)| *what).collect::<Vec<_>>().join(" ")
}

#[tokio::test]
async fn each_permission_allows_its_use_cases_on_its_queues() {
    let world = World::start();
    put(&world, "q", QueuePatch::default()).await;
    let read = "peek moves buried tags describe fully sources";
    for (allow, expected) in [
        (&["post:q"][..], "post describe fully sources"),
        (&["consume:q"], "receive any by_id change kick cancel peek moves describe fully sources"),
        (&["manage:q"], "pause tags describe fully sources"),
        (&["read:q"], read),
        (&["invoke:q", "deploy:q"], ""),
        (&["post:x", "consume:x", "manage:x", "read:x"], ""),
    ] {
        assert_eq!(allowed(&world, &scoped(&world, allow).await).await, expected, "{allow:?}");
    }
    assert_eq!(allowed(&world, &token(&world, Role::Reader, &[]).await).await, read);
    let member = token(&world, Role::Member, &[]).await;
    assert_eq!(allowed(&world, &member).await, allowed(&world, Caller::admin()).await);
    let project = world.node.create_project("other", Quota::default());
    assert_eq!(allowed(&World { project, ..world }, &member).await, "");
}

#[tokio::test]
async fn a_command_needs_every_queue_that_it_names() {
    let world = World::start();
    let (service, project) = (&world.service, &world.project);
    for queue in ["dead", "work", "secret"] {
        put(&world, queue, QueuePatch::default()).await;
    }
    let is_forbidden = |error| matches!(error, Some(ServiceError::Forbidden(_)));
    let narrow = scoped(&world, &["consume:dead", "post:work"]).await;
    let queues = [name("dead"), name("secret")];
    assert!(is_forbidden(
        service.reserve_any(&narrow, project, &queues, pin!(ready(()))).await.err()
    ));

    let wide = scoped(&world, &["consume:dead", "post:*"]).await;
    for (caller, source, target, is_refused) in [
        (&narrow, "dead", Some("work"), false),
        (&narrow, "dead", Some("secret"), true),
        (&narrow, "dead", None, true),
        (&wide, "dead", None, false),
        (&wide, "secret", Some("work"), true),
    ] {
        let new = NewMove { target: target.map(name), ..NewMove::default() };
        let started = service.start_move(caller, project, name(source), new, None);
        assert_eq!(is_forbidden(started.await.err()), is_refused, "{source} {target:?}");
    }
}

#[tokio::test]
async fn a_lookup_finds_only_messages_of_the_callers_queues() {
    let world = World::start();
    let (service, project) = (&world.service, &world.project);
    let other = world.node.create_project("other", Quota::default());
    let own = post(&world, project, "own").await;
    let secret = post(&world, project, "secret").await;
    let foreign = post(&world, &other, "own").await;
    let consumer = scoped(&world, &["consume:own", "post:posted"]).await;
    for likely in [vec![], vec![name("secret"), name("own")]] {
        for (sequence, expected) in
            [(own, Some(name("own"))), (secret, None), (foreign, None), (u64::MAX, None)]
        {
            let status = service.find_message(&consumer, project, sequence, &likely).await.unwrap();
            assert_eq!(status.map(|(queue, _)| queue), expected);
            let content = service.find_message_content(&consumer, project, sequence, &likely).await;
            assert_eq!(content.unwrap().map(|(queue, _)| queue), expected);
        }
    }
    let posted = post(&world, project, "posted").await;
    assert!(service.find_message(&consumer, project, posted, &[]).await.unwrap().is_some());
    let content = service.find_message_content(&consumer, project, posted, &[]).await;
    assert!(content.unwrap().is_none(), "post does not allow reading bodies");
}

#[tokio::test(start_paused = true)]
async fn lists_totals_and_lookups_span_pages_and_hide_other_queues() {
    let world = World::start();
    let (service, project) = (&world.service, &world.project);
    let dead_letter = DeadLetterPatch::Set { queue: Some(name("q999")), max_reservations: None };
    for number in 0..300 {
        world.node.post(project, &format!("q{number:03}"), &["x"]);
    }
    let last = post(&world, project, "q999").await;
    for queue in ["q008", "q009", "q299"] {
        let dead_letter = Some(dead_letter.clone());
        put(&world, queue, QueuePatch { dead_letter, ..QueuePatch::default() }).await;
    }
    let caller = scoped(&world, &["consume:*9"]).await;
    let found = service.find_message(&caller, project, last, &[]).await.unwrap();
    assert_eq!(found.unwrap().0, name("q999"));

    let wanted = |queue: &str| queue != "q019";
    let all = service.list_usable_queues(&caller, project, &page("", 1000), wanted).await.unwrap();
    assert_eq!((all.len(), &all[1]), (30, &name("q029")));
    let some = service.list_usable_queues(&caller, project, &page("q009", 27), wanted).await;
    assert_eq!(some.unwrap(), all[1..28]);
    let totals = service.queue_totals(&caller, project, wanted).await.unwrap();
    assert_eq!((totals.queues, totals.ready, totals.total), (30, 30, 30));
    let sources =
        service.dead_letter_sources(&caller, project, &name("q999"), &page("", 9), wanted).await;
    assert_eq!(sources.unwrap(), [name("q009"), name("q299")]);
}

#[tokio::test]
async fn administration_is_audited_and_tag_values_stay_private() {
    let world = World::start();
    let (service, project, admin) = (&world.service, &world.project, Caller::admin());
    let consumer = scoped(&world, &["consume:q"]).await;
    let tags = vec![("team".into(), Some("private".into())), ("old".into(), None)];
    let options = OptionsPatch { tags, ..OptionsPatch::default() }.boxed();
    put(&world, "q", QueuePatch { options, ..QueuePatch::default() }).await;
    for (caller, count) in [(&consumer, 0), (admin, 1)] {
        let found = service.describe_queue_fully(caller, project, &name("q"), Current).await;
        assert_eq!(found.unwrap().1.tags.len(), count);
    }
    for (caller, length) in [(admin, 5000), (&consumer, 0), (admin, 0)] {
        let paused = service.pause_queue(caller, project, name("q"), Millis(length), true, None);
        assert_eq!(paused.await.is_ok(), caller == admin);
    }
    service.kick_up_to(admin, project, &name("q"), 5).await.unwrap();
    let new = NewMove { per_second: Some(7), ..NewMove::default() };
    service.start_move(admin, project, name("q"), new, None).await.unwrap();

    let (records, _) = service.audit_records(admin, Some(project), Vec::new(), 6).await.unwrap();
    let shown = records.iter().rev().map(|(_, record)| &record.event);
    let shown: Vec<_> =
        shown.map(|one| format!("{} {} {}", one.action, one.result, one.detail)).collect();
    let expected = [
        "put_queue ok tags=team remove_tags=old",
        "pause_queue ok length_ms=5000",
        "resume_queue Forbidden ",
        "resume_queue ok ",
        "kick ok count_max=5",
        "start_move ok per_second=7",
    ];
    assert_eq!(shown, expected);
}
