//! The request pipeline of every protocol: authenticate, authorize, admit, check the cluster
//! version, execute, record.
//!
//! Each stage returns the only value from which the next can be reached, and a handler needs the
//! last one, `Context`. A protocol decides when it reads its bytes and how long it keeps a value:
//! HTTP names the resource in the path, and reads the body at admission; gRPC decodes its message
//! before `authorize`; a stream or a connection keeps its `Identity` for all its requests.
//! Not here: bytes of any protocol, and the rules themselves (crate `service`).

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::body::Body;
use bessemer_model::{ClusterVersion, ProjectId, Role};
use bessemer_service::{
    Action, Caller, Freshness, Principal, Resource, Service, ServiceError, Undo,
};
use bessemer_wire_core::operation::{self, Admission, Operation, Spec, Target};
use bessemer_wire_core::v1::{GetPoolTokenRequest, ListStepsRequest};
use http::HeaderMap;

use crate::auth_events::AuthEvents;
use crate::client_address::ClientAddress;
use crate::drain::Drain;
use crate::limits::{BodyReader, HeldBody};
use crate::metrics::{DoorMetrics, Meter};
use crate::respond::{DoorKind, Refusal};
use crate::trace_context;

/// What all protocols of a listener share.
pub(crate) struct Pipeline {
    pub service: Arc<Service>,
    pub bodies: Arc<BodyReader>,
    pub drain: Drain,
    metrics: Arc<DoorMetrics>,
}

/// Who sent a request.
#[derive(Clone)]
pub(crate) struct Identity {
    caller: Caller,
    /// Empty if the caller has none.
    token: String,
}

impl Identity {
    /// For a request whose signature with an access key was verified.
    pub fn of_signature(caller: Caller) -> Identity {
        Identity { caller, token: String::new() }
    }

    /// For a client of a listener that the configuration binds to `project` and `role`.
    pub fn of_listener(project: ProjectId, role: Role, address: &ClientAddress) -> Identity {
        let caller = Caller::new(Principal::Listener { project, role });
        Identity { caller: Caller { address: address.0.clone(), ..caller }, token: String::new() }
    }

    pub fn caller(&self) -> &Caller {
        &self.caller
    }

    /// With the API of its request, for the list of a queue's consumers.
    pub fn over(mut self, protocol: &'static str) -> Identity {
        self.caller.protocol = protocol;
        self
    }

    /// `over` for one of the HTTP APIs.
    pub fn through(mut self, kind: DoorKind) -> Identity {
        self.caller.is_ironmq = kind == DoorKind::Iron;
        self.over(kind.name())
    }

    /// With the trace context in the headers of its request.
    pub fn traced(mut self, headers: &HeaderMap) -> Identity {
        self.caller.trace = trace_context::of_headers(headers);
        self
    }

    /// What lasts longer than a request authenticates this again from time to time.
    pub fn token(&self) -> &str {
        &self.token
    }
}

impl Pipeline {
    pub fn new(
        service: Arc<Service>,
        metrics: Arc<DoorMetrics>,
        bodies: Arc<BodyReader>,
    ) -> Arc<Pipeline> {
        Arc::new(Pipeline { service, bodies, drain: Drain::default(), metrics })
    }

    /// The identity of the first valid one of a request's `tokens`. Refuses: `Unauthorized`;
    /// `Forbidden` for a runner's token outside the runner API, and for any other inside it.
    pub async fn authenticate(
        &self,
        spec: &Spec,
        tokens: impl IntoIterator<Item = String>,
        address: &ClientAddress,
    ) -> Result<Identity, ServiceError> {
        let mut has_token = false;
        // A step would otherwise cost a round trip to the leader before its commit.
        let is_local = action(spec) == Action::Checkpoint || spec.rpc == ListStepsRequest::SPEC.rpc;
        for token in tokens {
            has_token = true;
            let found = match is_local {
                true => Box::pin(self.service.authenticate_locally(&token)).await,
                false => self.service.authenticate(Some(&token)).await,
            };
            let caller = match found {
                Err(ServiceError::Unauthorized) => continue,
                caller => Caller { address: address.0.clone(), ..caller? },
            };
            caller.may_attempt(action(spec))?;
            return Ok(Identity { caller, token });
        }
        self.auth().failed(spec.name, has_token, address);
        Err(ServiceError::Unauthorized)
    }

    /// Refuses with `UpgradeRequired` unless the group of `project`, or without one every group, has
    /// a version at which this node serves the operation.
    pub async fn require_version(
        &self,
        spec: &Spec,
        project: Option<&ProjectId>,
    ) -> Result<(), ServiceError> {
        if spec.any_version {
            return Ok(());
        }
        let required = ClusterVersion(spec.cluster_version).max(ClusterVersion::OLDEST_SERVED);
        self.service.require_version(project, required).await
    }

    pub fn auth(&self) -> &AuthEvents {
        &self.metrics.auth
    }

    /// Call it when `authorize` refused. Use cases record their own denials.
    pub async fn audit_denial(
        &self,
        identity: &Identity,
        spec: &Spec,
        target: Target<'_>,
        refusal: &Refusal,
    ) {
        let is_administrative = matches!(
            action(spec),
            Action::Deploy
                | Action::Manage
                | Action::Administer
                | Action::Operate
                | Action::Erase
                | Action::Limit
        );
        // A pool's token is a credential, although a query returns it.
        let is_change = spec.rpc == GetPoolTokenRequest::SPEC.rpc
            || action(spec) == Action::Erase
            || spec.admission != Admission::Query && spec.resource != operation::Resource::Task;
        if is_administrative && is_change && refusal.is_forbidden() {
            let project = ProjectId::new(target.project);
            let recorded =
                self.service.audit_denial(&identity.caller, &project, spec.name, target.name);
            Box::pin(recorded).await;
        }
    }

    /// Comes before admission, so that a forbidden request uses none of a project's budget.
    pub fn authorize<'a>(
        &'a self,
        identity: &'a Identity,
        spec: &'a Spec,
        target: Target<'_>,
    ) -> Result<Authorized<'a>, Refusal> {
        let project = ProjectId::new(target.project);
        identity.caller.authorize(action(spec), resource(spec, &project, target.name))?;
        Ok(Authorized { pipeline: self, identity, spec, project })
    }

    /// Counts a response. `status` is that of HTTP, or its equivalent.
    pub fn record(&self, protocol: &'static str, name: &'static str, status: u16, took: Duration) {
        self.metrics.answered(protocol, name, status, took);
    }

    /// Counts the frames of a stream like requests of the operation `spec`.
    pub fn meter(&self, protocol: &'static str, spec: &Spec) -> Meter {
        self.metrics.meter(protocol, spec.name)
    }
}

fn action(spec: &Spec) -> Action {
    match spec.action {
        operation::Action::Read => Action::Read,
        operation::Action::Post => Action::Post,
        operation::Action::Consume => Action::Consume,
        operation::Action::Invoke => Action::Invoke,
        operation::Action::Deploy => Action::Deploy,
        operation::Action::Manage => Action::Manage,
        operation::Action::Transact => Action::Transact,
        operation::Action::Administer => Action::Administer,
        operation::Action::Operate | operation::Action::Unspecified => Action::Operate,
        operation::Action::Run => Action::Run,
        operation::Action::Identify => Action::Identify,
        operation::Action::Scale => Action::Scale,
        operation::Action::Reference => Action::Reference,
        operation::Action::Signal => Action::Signal,
        operation::Action::Erase => Action::Erase,
        operation::Action::Limit => Action::Limit,
        operation::Action::Checkpoint => Action::Checkpoint,
    }
}

fn resource<'a>(spec: &Spec, project: &'a ProjectId, name: &'a str) -> Resource<'a> {
    match spec.resource {
        operation::Resource::Cluster => Resource::Cluster,
        // A request that does not name the resource needs the right to all of the project.
        _ if name.is_empty() => Resource::Project(project),
        operation::Resource::Project | operation::Resource::Unspecified => {
            Resource::Project(project)
        }
        operation::Resource::Queue => Resource::Queue(project, name),
        operation::Resource::Code => Resource::Code(project, name),
        operation::Resource::Task => Resource::Task(project, name),
        operation::Resource::Schedule => Resource::Schedule(project, name),
    }
}

/// Whether a request gives back its memory before it runs, because it may wait for long.
pub(crate) fn releases_memory(spec: &Spec) -> bool {
    matches!(spec.admission, Admission::Query | Admission::LongPoll)
}

/// A request that its caller may make.
pub(crate) struct Authorized<'a> {
    pipeline: &'a Pipeline,
    identity: &'a Identity,
    spec: &'a Spec,
    project: ProjectId,
}

impl<'a> Authorized<'a> {
    pub fn project(&self) -> &ProjectId {
        &self.project
    }

    /// Reads a body of up to `bytes_max` when there is room for it. Refuses as `BodyReader::read`.
    pub async fn admit(
        self,
        headers: &HeaderMap,
        body: Body,
        bytes_max: usize,
    ) -> Result<(Admitted<'a>, HeldBody), Refusal> {
        let Pipeline { service, bodies, .. } = self.pipeline;
        let body = match self.spec.admission {
            Admission::Produce => {
                bodies.read_post(service, &self.project, headers, body, bytes_max).await?
            }
            _ => bodies.read(headers, body, bytes_max).await?,
        };
        Ok((Admitted(self), body))
    }

    /// For a request whose bytes are counted as they arrive: a gRPC message, or a spooled upload.
    pub fn admit_counted(self) -> Admitted<'a> {
        Admitted(self)
    }
}

/// A request for which there is room.
pub(crate) struct Admitted<'a>(Authorized<'a>);

impl Admitted<'_> {
    /// Refuses: `UpgradeRequired`. The log checks each command again, also for its newer fields.
    pub async fn check_version(self) -> Result<Context, Refusal> {
        let Authorized { pipeline, identity, spec, project } = self.0;
        let own = (spec.resource != operation::Resource::Cluster).then_some(&project);
        pipeline.require_version(spec, own).await?;
        Ok(Context {
            service: pipeline.service.clone(),
            bodies: pipeline.bodies.clone(),
            caller: identity.caller.clone(),
            project,
            key: None,
            freshness: Freshness::Current,
            response_bytes_max: None,
            undo: Mutex::default(),
            release: None,
        })
    }
}

/// What a handler needs beside its request.
pub(crate) struct Context {
    pub service: Arc<Service>,
    pub bodies: Arc<BodyReader>,
    pub caller: Caller,
    /// The one that was authorized; empty for an operation on the cluster.
    pub project: ProjectId,
    /// The idempotency key.
    pub key: Option<String>,
    pub freshness: Freshness,
    /// What the protocol's clients accept in one response.
    pub response_bytes_max: Option<usize>,
    undo: Mutex<Option<Undo>>,
    /// Stops counting the request's bytes, if its protocol still does.
    pub release: Option<Box<dyn Fn() + Send + Sync>>,
}

impl Context {
    pub fn key(&self) -> Option<&str> {
        self.key.as_deref()
    }

    pub fn set_stale(&mut self, is_stale: bool) {
        self.freshness = if is_stale { Freshness::Stale } else { Freshness::Current };
    }

    /// Call it before a long wait, once the request has been dropped.
    pub fn release_memory(&self) {
        self.release.iter().for_each(|release| release());
    }

    /// Hands `undo` to the protocol, which drops it if the response is not delivered.
    pub fn set_undo(&self, undo: Option<Undo>) {
        *self.undo.lock().unwrap_or_else(PoisonError::into_inner) = undo;
    }

    pub fn take_undo(&self) -> Option<Undo> {
        self.undo.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}
