//! Uses each generated item of release 0.2.0 in a way that any addition or removal breaks.

use std::collections::BTreeMap;
use std::convert::identity;
use std::fmt::Debug;
use std::hash::Hash;

use bessemer_client::v1::*;
use bessemer_client::{Client, Error, Responses};
use bytes::Bytes;
use tonic::codegen::tokio_stream::{Empty, empty};
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

macro_rules! implements {
    ($type:ty: $($bound:path),*) => {
        const _: () = {
            const fn check<T: Clone + PartialEq + Debug + Send + Sync $(+ $bound)*>() {}
            check::<$type>();
        };
    };
}

/// A literal with all fields.
macro_rules! message {
    ($name:path [$($bound:ident)*] { $($field:ident: $type:ty),* }) => {
        implements!($name: Default, bessemer_wire::Message $(, $bound)*);
        const _: fn($name) -> $name = |_message| {
            type Literal = $name;
            Literal { $($field: identity::<$type>(_message.$field)),* }
        };
    };
}

/// A match without a wildcard.
macro_rules! enumeration {
    ($name:path { $($variant:ident = $number:literal),* }) => {
        implements!($name: Copy, Default, Hash, Ord, Into<i32>, TryFrom<i32>);
        const _: fn($name) -> Option<$name> = |value| match value {
            $(<$name>::$variant)|* => <$name>::from_str_name(value.as_str_name()),
        };
        $(const _: () = assert!(<$name>::$variant as i32 == $number);)*
    };
}

macro_rules! oneof {
    ($name:path [$($bound:ident)*] { $($case:ident($type:ty)),* }) => {
        implements!($name: $($bound),*);
        const _: fn($name) = |value| {
            type Cases = $name;
            match value {
                $(Cases::$case(inner) => { let _: $type = inner; })*
            }
        };
    };
}

fn returns<T>(_: impl Future<Output = T>) {}

struct Server;

/// A server with exactly these methods, and each unary call by its stub and by its request.
macro_rules! service {
    (
        $stubs:ident::$stub:ident, $module:ident::$server:ident, $service:ident
        [$($stream:ident: $item:ty),*]
        { $($unary:ident($request:ty) -> $response:ty;)* }
        $(streams { $($streaming:ident($input:ty) -> $output:ty;)* })?
    ) => {
        #[tonic::async_trait]
        impl $module::$service for Server {
            $(type $stream = Empty<Result<$item, Status>>;)*
            $(async fn $unary(&self, _: Request<$request>) -> Result<Response<$response>, Status> {
                Err(Status::unimplemented($module::SERVICE_NAME))
            })*
            $($(async fn $streaming(&self, _: Request<$input>) -> Result<Response<$output>, Status> {
                Err(Status::unimplemented($module::SERVICE_NAME))
            })*)?
        }
        const _: fn(Channel) = |channel| {
            let _ = ($stubs::$stub::new(channel), $module::$server::new(Server));
        };
        $(const _: fn(Client, $stubs::$stub<Channel>) = |client, mut stub| {
            returns::<Result<$response, Error>>(client.call(<$request>::default()));
            returns::<Result<Response<$response>, Status>>(stub.$unary(<$request>::default()));
        };)*
    };
}

include!("../../../../tests/compat/api-0.2.0/rust_types.rs");

type Opened<T> = Result<Response<Streaming<T>>, Status>;

macro_rules! server_streams {
    ($($stubs:ident::$stub:ident.$method:ident($request:ty) -> $item:ty;)*) => {
        $(const _: fn(Client, $stubs::$stub<Channel>) = |client, mut stub| {
            returns::<Result<Responses<$item>, Error>>(client.stream(<$request>::default()));
            returns::<Opened<$item>>(stub.$method(<$request>::default()));
        };)*
    };
}

server_streams! {
    backup_service_client::BackupServiceClient.create_backup(CreateBackupRequest) -> BackupPart;
    code_service_client::CodeServiceClient.get_package(GetPackageRequest) -> PackagePart;
    runner_service_client::RunnerServiceClient.held(RunnerHeldRequest) -> RunnerHeldResponse;
    runner_service_client::RunnerServiceClient.get_package(RunnerPackageRequest) -> RunnerPackagePart;
    task_service_client::TaskServiceClient.follow_log(FollowLogRequest) -> LogPiece;
}

const _: fn(stream_service_client::StreamServiceClient<Channel>) = |mut stub| {
    returns::<Opened<ProduceResponse>>(stub.produce(empty::<ProduceRequest>()));
    returns::<Opened<ConsumeResponse>>(stub.consume(empty::<ConsumeRequest>()));
    returns::<Result<Response<PutCodeResponse>, Status>>(
        stub.upload_code(empty::<UploadCodeRequest>()),
    );
};

#[test]
fn released_types_can_still_be_kept_in_sets() {
    let all = <(PutQueueRequest, Queue, NewMessage, Delivery, Message)>::default();
    assert_eq!(std::collections::HashSet::from([all.clone(), all]).len(), 1);
}
