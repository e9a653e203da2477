//! The table of gRPC methods, by path: every operation, and the health and reflection services.

use std::collections::HashMap;
use std::sync::LazyLock;

use bessemer_wire_core::operation::{Action, Admission, Operation, Spec};
use bessemer_wire_core::v1::*;

use super::serve::{self, Serve};

/// A method.
pub(super) struct Rpc {
    pub path: &'static str,
    /// Its name in metrics.
    pub verb: &'static str,
    pub kind: Kind,
    /// `None` for `Kind::Open`.
    pub operation: Option<(Spec, Serve)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// Looks: nothing is ever unknown.
    Look,
    /// Changes something: cut off, its outcome is unknown.
    Change,
    /// The same, and may bring a package.
    Upload,
    /// Looks for as long as there is something to be told.
    Watch,
    /// One side or both speak for as long as they like.
    Stream,
    /// Says nothing that is anybody's: needs no token.
    Open,
}

/// Paths and names of the methods that need no token.
pub(crate) const OPEN: [(&str, &str); 4] = [
    ("/grpc.health.v1.Health/Check", "health"),
    ("/grpc.health.v1.Health/Watch", "health"),
    ("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", "reflection"),
    ("/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", "reflection"),
];

static RPCS: LazyLock<HashMap<&str, Rpc>> = LazyLock::new(|| {
    macro_rules! unary {
        ($([$($request:ty,)*])*) => { [$($(rpc::<$request>(super::unary::serve::<$request>),)*)*] };
    }
    let streams = [
        rpc::<ProduceRequest>(serve::produce),
        rpc::<ConsumeRequest>(serve::consume),
        rpc::<UploadCodeRequest>(serve::upload),
        rpc::<GetPackageRequest>(serve::streamed::<GetPackageRequest>),
        rpc::<CreateBackupRequest>(serve::streamed::<CreateBackupRequest>),
        rpc::<FollowLogRequest>(serve::streamed::<FollowLogRequest>),
        rpc::<RunnerHeldRequest>(serve::streamed::<RunnerHeldRequest>),
        rpc::<RunnerPackageRequest>(serve::streamed::<RunnerPackageRequest>),
        rpc::<TunnelFrame>(serve::tunnel),
    ];
    let open = OPEN.map(|(path, verb)| Rpc { path, verb, kind: Kind::Open, operation: None });
    let all = bessemer_wire_core::with_operations!(unary).into_iter().chain(streams).chain(open);
    all.map(|rpc| (rpc.path, rpc)).collect()
});

fn rpc<O: Operation>(serve: Serve) -> Rpc {
    let spec = O::SPEC;
    let kind = match spec.admission {
        _ if spec.streams_requests => Kind::Stream,
        _ if spec.streams_responses => Kind::Watch,
        Admission::Query => Kind::Look,
        Admission::Upload => Kind::Upload,
        _ => Kind::Change,
    };
    Rpc { path: spec.rpc, verb: spec.name, kind, operation: Some((spec, serve)) }
}

impl Rpc {
    pub fn of(path: &str) -> Option<&'static Rpc> {
        RPCS.get(path)
    }

    /// Whether there is a service of this name.
    pub fn serves(service: &str) -> bool {
        RPCS.values().any(|rpc| rpc.service() == service)
    }

    /// Whether it is for runners, who may call no other.
    pub fn is_for_runners(&self) -> bool {
        self.operation.as_ref().is_some_and(|(spec, _)| spec.action == Action::Run)
    }

    /// The full name of its service.
    pub fn service(&self) -> &'static str {
        self.path.split('/').nth(1).expect("a path is /service/method")
    }
}

/// The path of every rpc that needs a token.
#[cfg(feature = "fuzz")]
pub fn served_paths() -> Vec<&'static str> {
    RPCS.keys().copied().filter(|path| OPEN.iter().all(|(open, _)| open != path)).collect()
}
