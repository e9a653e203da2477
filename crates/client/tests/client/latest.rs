//! How the types of `latest` are built, and how they read the messages of a newer release.

use bessemer_client::{Envelope, Operation, latest};
use bessemer_wire_core::v1 as wire;
use prost::Message;

/// A field or oneof case of a later release.
#[derive(Message)]
struct Newer {
    #[prost(string, tag = "1000")]
    added: String,
}

fn received<T: Message + Default>(known: &impl Message) -> T {
    let encoded = [known.encode_to_vec(), Newer { added: "new".into() }.encode_to_vec()].concat();
    T::decode(&*encoded).unwrap()
}

#[test]
fn an_unknown_field_is_dropped_and_an_unknown_case_is_none() {
    let queue = latest::Queue::default().with_name("q");
    assert_eq!(received::<latest::Queue>(&queue).encode_to_vec(), queue.encode_to_vec());
    assert_eq!(received::<latest::TransactOutcome>(&()).outcome, None);
}

#[test]
fn an_unknown_enum_value_is_kept_and_reads_as_unspecified() {
    let schedule: latest::Schedule =
        received(&wire::Schedule { state: 1000, ..Default::default() });
    assert_eq!((schedule.state, schedule.state()), (1000, latest::ScheduleState::Unspecified));
    assert!(latest::ScheduleState::try_from(schedule.state).is_err());
}

#[test]
fn setters_fill_each_kind_of_field() {
    let built = latest::QueuePatch::default()
        .with_delay_ms(5)
        .with_type(latest::QueueType::Unicast)
        .with_push(latest::PushPatch::default())
        .with_tags([("team", "shop")])
        .with_remove_tags(["old"])
        .with_worker_removed(true);
    let expected = wire::QueuePatch {
        delay_ms: Some(5),
        r#type: wire::QueueType::Unicast.into(),
        push: Some(wire::PushPatch::default()),
        tags: [("team".into(), "shop".into())].into(),
        remove_tags: vec!["old".into()],
        worker_change: Some(wire::queue_patch::WorkerChange::WorkerRemoved(true)),
        ..Default::default()
    };
    assert_eq!(received::<wire::QueuePatch>(&built), expected);
    let message = latest::NewMessage::default().with_body("a").with_priority(3);
    assert_eq!(Envelope::from(message), Envelope::new("a").priority(3));
}

#[test]
fn a_request_names_its_target_and_its_key() {
    let mut get =
        latest::GetQueueRequest::default().with_project("p").with_queue("q").with_stale(true);
    assert_eq!((get.target().project, get.target().name, get.is_stale()), ("p", "q", true));
    assert_eq!(get.idempotency_key(), None);
    let mut put = latest::PutQueueRequest::default().with_idempotency_key("key");
    assert_eq!(put.idempotency_key().unwrap(), "key");
}

#[test]
fn no_type_of_latest_promises_what_an_addition_would_break() {
    let code = include_str!(concat!(env!("OUT_DIR"), "/latest.rs"));
    let count = |text: &str| code.matches(text).count();
    let types = count("pub struct ") + count("pub enum ");
    assert!(types > 300);
    assert_eq!(count("#[non_exhaustive]"), types);
    assert_eq!(count("#[derive(Clone, PartialEq, ::prost") + count("::prost::Enumeration"), types);
}
