//! Uses `bessemer-wire` beside the client, as a program for release 0.2.0 could.

use bessemer_wire::http::{body, path_and_query};
use bessemer_wire::json::{Side, read};
use bessemer_wire::operation::{Operation, Routed, SPECS};
use bessemer_wire::reflect::Word;
use bessemer_wire::v1::*;

#[test]
fn the_types_of_the_client_have_json_and_routes() {
    let mut post: bessemer_client::v1::PostMessagesRequest =
        PostMessagesRequest { project: "p".into(), queue: "q".into(), ..Default::default() };
    let text = r#"{"messages":[{"body_base64":"/w=="}]}"#;
    read(text, post.body(), Side::Request).unwrap();
    assert_eq!(post.messages[0].body, [255][..]);
    assert_eq!(body(&mut post).unwrap(), text.as_bytes());
    assert_eq!(path_and_query(&post), "/v1/projects/p/queues/q/messages");
    assert_eq!(bessemer_client::v1::Priority::from_word("high"), Ok(Priority::High));
}

#[test]
fn every_released_operation_is_listed() {
    macro_rules! rpcs {
        ($([$($request:ident,)*])*) => { [$($($request::SPEC.rpc,)*)*] };
    }
    let rpcs: [&str; 124] = bessemer_wire::with_operations!(rpcs);
    assert!(rpcs.iter().all(|rpc| SPECS.iter().any(|spec| spec.rpc == *rpc)));
}
