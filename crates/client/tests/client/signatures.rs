//! Uses each handwritten item of the crate's root with its exact types, and one of each kind that
//! prost derives for `latest`. The compiler is the test.
//!
//! A change that stops this file from compiling also breaks users' programs, so it needs an upgrade
//! step in the changelog.

use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::path::Path;
use std::time::Duration;

use bessemer_client::*;
use bytes::Bytes;

macro_rules! implements {
    ($($type:ty: $($bound:path),*;)*) => {
        $(const _: () = {
            const fn check<T: Send + Sync + Unpin + 'static $(+ $bound)*>() {}
            check::<$type>();
        };)*
    };
}

implements! {
    Client: Clone;
    ClientBuilder:;
    Consumer:;
    Delivery:;
    Envelope: Clone, PartialEq, Debug, From<Message>, From<String>, From<latest::NewMessage>;
    Error: Clone, Eq, std::error::Error, From<tonic::Status>, From<latest::Problem>;
    Message: Clone, Eq, Debug, Default, From<Bytes>, From<Vec<u8>>, From<&'static str>;
    MessageId: Copy, Ord, Hash, Debug, Display;
    Outcome: Copy, Eq, Debug;
    Producer: Clone;
    Queue: Clone;
    Receipt: Future<Output = Result<MessageId, Error>>;
    Reserved: Clone, PartialEq, Debug;
    Responses<latest::LogPiece>:;
    Settled: Future<Output = Result<(), Error>>;
    latest::NewMessage: From<Message>, From<Envelope>;
    latest::QueuePatch: prost::Message, Default, Debug;
}

fn returns<T>(_: impl Future<Output = T> + Send) {}

fn succeeds<T>(_: impl Future<Output = Result<T, Error>> + Send) {}

const TIME: Duration = Duration::ZERO;

const _: fn(String, String, Outcome) -> Error = |code, detail, outcome| match outcome {
    Outcome::Refused | Outcome::NotDone | Outcome::Unknown => Error { code, detail, outcome },
};

const _: fn(Bytes, Option<String>) -> Message =
    |body, ordering_key| Message { body, delay: TIME, expiration: Some(TIME), ordering_key };

const _: fn(u64, Bytes, u32, String) -> Reserved =
    |id, body, reserved_count, reservation_id| Reserved {
        id: MessageId(id),
        body,
        reserved_count,
        reservation_id,
        metadata: Default::default(),
    };

const _: fn(Message) -> Envelope = |message| {
    Envelope::new(message)
        .priority(1_u32)
        .deduplication_id("id")
        .timeout(TIME)
        .never_expire()
        .attribute("name", "value")
        .typed_attribute("name", "Binary", vec![0_u8])
        .push_header("name", "value")
        .traceparent("parent")
        .tracestate("state")
};

const _: fn(&Path) -> [Result<Client, Error>; 3] = |path| {
    let builder: ClientBuilder = Client::builder::<&str>(["url"], "token");
    [
        Client::new::<String>(Vec::new(), "token"),
        Client::with_patience::<&str>(["url"], "token", TIME),
        builder.timeout(TIME).ca_file(path).ca_pem(b"pem").build(),
    ]
};

/// Code that is generic over operations names these traits.
fn any_operation<U: Unary, S: ServerStreaming>(client: Client, mut unary: U, streaming: S) {
    let _: (&str, &str, bool) = (U::SPEC.rpc, unary.target().project, unary.is_stale());
    let _: Option<&mut String> = unary.idempotency_key();
    succeeds::<U::Response>(client.call::<U>(unary));
    succeeds::<Responses<S::Response>>(client.stream::<S>(streaming));
}

const _: fn(Client, Responses<latest::LogPiece>) = |client, mut responses| {
    let _: Queue = client.queue("project", String::new());
    succeeds::<Option<latest::LogPiece>>(responses.next());
    succeeds::<latest::PutCodeResponse>(client.upload_code(Default::default(), Bytes::new()));
    succeeds(client.upload_code(latest::PutCodeRequest::default(), "zip".into()));
    any_operation(client, latest::GetQueueRequest::default(), latest::FollowLogRequest::default());
};

const _: fn(Queue, Reserved, u32) -> Queue = |queue, mut message, count| {
    succeeds::<Vec<MessageId>>(queue.post::<&str>(["body"]));
    succeeds::<Vec<MessageId>>(queue.post(vec![Envelope::new("body")]));
    succeeds::<Vec<Reserved>>(queue.reserve(count, TIME));
    succeeds::<Vec<Reserved>>(queue.peek(count));
    succeeds::<Vec<Reserved>>(queue.peek_buried(count));
    succeeds::<()>(queue.touch(&mut message));
    succeeds::<()>(queue.extend(&message, TIME));
    succeeds::<()>(queue.release(&message, TIME));
    succeeds::<()>(queue.bury(&message, Some(count)));
    succeeds::<u32>(queue.kick(count));
    succeeds::<u64>(queue.redrive(Some("other")));
    succeeds::<()>(queue.kick_message(message.id));
    succeeds::<u32>(queue.ack(&[message]));
    succeeds::<()>(queue.pause(Some(TIME)));
    succeeds::<()>(queue.resume());
    succeeds::<latest::Queue>(queue.info());
    succeeds::<latest::Queue>(queue.put(latest::QueuePatch::default()));
    succeeds::<latest::Queue>(queue.put(Default::default()));
    succeeds::<()>(queue.clear());
    succeeds::<()>(queue.delete());

    let (producer, mut consumer): (Producer, Consumer) = (queue.producer(), queue.consumer(count));
    returns::<Receipt>(producer.send("body"));
    returns::<Receipt>(producer.send(Envelope::new("body")));
    consumer.narrow(count);
    succeeds::<Delivery>(consumer.next());
    queue.without_keys()
};

const _: fn(Delivery, Delivery) -> [Settled; 2] = |first, second| {
    let Delivery { id, body, reserved_count, metadata, .. } = &first;
    let _: (&MessageId, &Bytes, &u32, &latest::MessageMetadata) =
        (id, body, reserved_count, metadata);
    [first.ack(), second.release(TIME)]
};

const _: fn(latest::QueuePatch, i32) = |mut patch, number| {
    patch.set_type(latest::QueueType::try_from(number).unwrap_or_default());
    let _: (latest::QueueType, u64) = (patch.r#type(), patch.delay_ms());
    let _: i32 = latest::QueueType::Unicast.into();
};
