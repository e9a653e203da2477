//! Uses each handwritten item of release 0.2.0, with its exact types.

use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::path::Path;
use std::time::Duration;

use bessemer_client::*;
use bessemer_wire::operation::{Operation, ServerStreaming, Spec, Unary};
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
    Envelope: Clone, PartialEq, Debug, From<Message>, From<String>;
    Error: Clone, Eq, std::error::Error, From<tonic::Status>, From<v1::Problem>;
    Message: Clone, Eq, Debug, Default, From<Bytes>, From<Vec<u8>>, From<&'static str>;
    MessageId: Copy, Ord, Hash, Debug, Display;
    Outcome: Copy, Eq, Debug;
    Producer: Clone;
    Queue: Clone;
    Receipt: Future<Output = Result<MessageId, Error>>;
    Reserved: Clone, Eq, Debug;
    Responses<v1::LogPiece>:;
    Runner: Clone;
    RunnerLists:;
    RunnerParts:;
    Settled: Future<Output = Result<(), Error>>;
    v1::NewMessage: From<Message>, From<Envelope>;
}

fn returns<T>(_: impl Future<Output = T> + Send) {}

fn succeeds<T>(_: impl Future<Output = Result<T, Error>> + Send) {}

const TIME: Duration = Duration::ZERO;

const _: fn(String, String, Outcome) -> Error = |code, detail, outcome| match outcome {
    Outcome::Refused | Outcome::NotDone | Outcome::Unknown => Error { code, detail, outcome },
};

const _: fn(Bytes, Option<String>) -> Message =
    |body, ordering_key| Message { body, delay: TIME, expiration: Some(TIME), ordering_key };

const _: fn(u64, Bytes, u32, String) -> Reserved = |id, body, reserved_count, reservation_id| {
    Reserved { id: MessageId(id), body, reserved_count, reservation_id }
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

/// Code that is generic over operations names the traits of `bessemer-wire`.
fn any_operation<U: Unary, S: ServerStreaming>(client: Client, mut unary: U, streaming: S) {
    let _: (&str, &str, bool) = (U::SPEC.rpc, unary.target().project, unary.is_stale());
    let _: Option<&mut String> = unary.idempotency_key();
    succeeds::<U::Response>(client.call::<U>(unary));
    succeeds::<Responses<S::Response>>(client.stream::<S>(streaming));
}

#[derive(Clone, prost::Message)]
struct OwnRequest {}

impl Operation for OwnRequest {
    type Response = v1::Queue;
    const SPEC: Spec = v1::GetQueueRequest::SPEC.named("own");
}

impl Unary for OwnRequest {}

impl ServerStreaming for OwnRequest {}

const _: fn(Client, Responses<v1::LogPiece>) = |client, mut responses| {
    let _: (Queue, Runner) = (client.queue("project", String::new()), client.runner());
    succeeds::<Option<v1::LogPiece>>(responses.next());
    succeeds::<v1::PutCodeResponse>(client.upload_code(Default::default(), Bytes::new()));
    succeeds(client.upload_code(v1::PutCodeRequest::default(), "zip".into()));
    any_operation(client, OwnRequest {}, OwnRequest {});
};

const _: fn(Queue, Reserved, u32) -> Queue = |queue, mut message, count| {
    type WithMetadata = Vec<(Reserved, v1::MessageMetadata)>;
    succeeds::<Vec<MessageId>>(queue.post::<&str>(["body"]));
    succeeds::<Vec<MessageId>>(queue.post(vec![Envelope::new("body")]));
    succeeds::<Vec<Reserved>>(queue.reserve(count, TIME));
    succeeds::<WithMetadata>(queue.reserve_with_metadata(count, TIME));
    succeeds::<Vec<Reserved>>(queue.peek(count));
    succeeds::<WithMetadata>(queue.peek_with_metadata(count));
    succeeds::<WithMetadata>(queue.peek_buried(count));
    succeeds::<()>(queue.touch(&mut message));
    succeeds::<()>(queue.extend(&message, TIME));
    succeeds::<()>(queue.release(&message, TIME));
    succeeds::<()>(queue.bury(&message, Some(count)));
    succeeds::<u32>(queue.kick(count));
    succeeds::<()>(queue.kick_message(message.id));
    succeeds::<u32>(queue.ack(&[message]));
    succeeds::<()>(queue.pause(Some(TIME)));
    succeeds::<()>(queue.resume());
    succeeds::<v1::Queue>(queue.info());
    succeeds::<v1::Queue>(queue.put(v1::QueuePatch::default()));
    succeeds::<v1::Queue>(queue.put(Default::default()));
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
    let _: (&MessageId, &Bytes, &u32, &v1::MessageMetadata) = (id, body, reserved_count, metadata);
    [first.ack(), second.release(TIME)]
};

const _: fn(Runner) = |runner| {
    succeeds::<u32>(runner.groups());
    succeeds::<u64>(runner.join(v1::RunnerJoinRequest::default()));
    succeeds::<v1::RunnerJoinResponse>(runner.renew_lease(v1::RunnerJoinRequest::default()));
    succeeds::<v1::GetJobResponse>(runner.job(v1::GetJobRequest::default()));
    succeeds::<Vec<bool>>(runner.report(v1::RunnerReportRequest::default()));
    let package = v1::RunnerPackageRequest::default();
    succeeds::<()>(runner.package(package.clone(), |_: v1::RunnerPackagePart| true));
    let mut parts: RunnerParts = runner.parts(package);
    succeeds::<v1::RunnerPackagePart>(parts.next());
    let mut lists: RunnerLists = runner.held(v1::RunnerHeldRequest::default());
    returns::<v1::RunnerHeldResponse>(lists.next());
};
