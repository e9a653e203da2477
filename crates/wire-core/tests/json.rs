//! The JSON and the URLs of `/v1`, in both directions.

use bessemer_wire_core::http::{body, path_and_query, read_parameters};
use bessemer_wire_core::json::{Json, Side, read};
use bessemer_wire_core::operation::Routed;
use bessemer_wire_core::v1::*;

fn request<O: Routed>(text: &str) -> Result<O, String> {
    let mut request = O::default();
    read(text, request.body(), Side::Request).map_err(|error| error.to_string())?;
    Ok(request)
}

fn round_trip<O: Routed>(text: &str) -> O {
    let mut read: O = request(text).expect(text);
    assert_eq!(String::from_utf8(body(&mut read).expect("a body")).unwrap(), text);
    read
}

#[test]
fn a_request_is_written_as_it_was_read() {
    let post: PostMessagesRequest =
        round_trip(r#"{"messages":[{"body":""},{"body_base64":"/w==","expiration_ms":0}]}"#);
    assert_eq!(post.messages[1].body, [255][..]);
    let put: PutQueueRequest = round_trip(r#"{"dead_letter":null,"worker":{"code":"c"}}"#);
    let removed = queue_patch::DeadLetterChange::DeadLetterRemoved(true);
    assert_eq!(put.settings.unwrap().dead_letter_change, Some(removed));
    round_trip::<PutCodeRequest>(r#"{"env":{"A":"b"},"priority":"high","keep_settings":true}"#);
    round_trip::<TransactRequest>(
        r#"{"commands":[{"touch":{"queue":"q","id":"1","reservation_id":"r"}},{"put_queue":{"queue":"q","settings":{}}}]}"#,
    );
}

#[test]
fn a_request_is_read_strictly() {
    let post =
        |message| request::<PostMessagesRequest>(&format!(r#"{{"messages":[{message}]}}"#)).err();
    let transact =
        |command| request::<TransactRequest>(&format!(r#"{{"commands":[{command}]}}"#)).err();
    let many = vec![r#"{"body":""}"#; 1001].join(",");
    for (error, expected) in [
        (post(r#"{"body":"a","delay":1}"#), "unknown field `delay`"),
        (post(r#"{"body":null}"#), "either body or body_base64"),
        (post(r#"{"body":"a","body_base64":"YQ=="}"#), "either body or body_base64"),
        (post(r#"{"body_base64":"?"}"#), "not base64"),
        (post(r#"{"body":"a","delay_ms":1,"delay_ms":2}"#), "duplicate field"),
        (post(&many), "more than 1000"),
        (transact(r#"{"clear":{}}"#), "missing field `queue`"),
        (transact(r#"{"clear":{"queue":"q","project":"other"}}"#), "unknown field `project`"),
        (transact(r#"{"clear":{"queue":"q"},"reserve":{"queue":"q"}}"#), "either clear or reserve"),
        (request::<ReserveMessagesRequest>(r#"{"queue":"other"}"#).err(), "unknown field `queue`"),
        (
            request::<CreateTokenRequest>(r#"{"role":"boss"}"#).err(),
            "not one of reader, member, owner",
        ),
    ] {
        assert!(
            error.as_ref().is_some_and(|error| error.contains(expected)),
            "{expected}: {error:?}"
        );
    }
}

#[test]
fn a_response_of_a_newer_server_is_read() {
    let mut task = Task::default();
    read(r#"{"id":"t","new":[{}],"state":"new","payload":"p"}"#, &mut task, Side::Response)
        .unwrap();
    assert_eq!(task, Task { id: "t".into(), payload: Some("p".into()), ..Task::default() });
}

#[test]
fn a_response_omits_only_what_its_options_say() {
    let json = |object| serde_json::to_value(Json::new(object, Side::Response)).unwrap();
    let (share, listed) = (Share::default(), Task::default());
    let whole = Task { payload: Some("".into()), ..Task::default() };
    assert_eq!(json(&share).to_string(), r#"{"running_max":null,"weight":0}"#);
    assert_eq!((json(&listed).get("attempts"), &json(&listed)["label"]), (None, &"".into()));
    assert_eq!(json(&whole)["attempts"].to_string(), "[]");
}

#[test]
fn a_url_carries_any_text() {
    let states = vec![TaskState::Running.into(), TaskState::TimedOut.into()];
    let (project, label) = ("a/b {c}".to_owned(), "ü&=+".to_owned());
    let list = ListTasksRequest { project, label, states, from_ms: Some(0), ..Default::default() };
    assert_eq!(
        path_and_query(&list),
        "/v1/projects/a%2Fb%20%7Bc%7D/tasks?label=%C3%BC%26%3D%2B&state=running%2Ctimed_out&from_ms=0"
    );
    let given = [("label", "ü&=+"), ("state", "running,timed_out"), ("from_ms", "0.0")];
    let query = |name: &str| given.iter().find(|(key, _)| *key == name).map(|(_, value)| *value);
    let mut read = ListTasksRequest::default();
    read_parameters(&mut read, |_| Some("a/b {c}"), query).unwrap();
    assert_eq!(read, list);
}
