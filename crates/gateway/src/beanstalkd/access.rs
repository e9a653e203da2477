//! Who a connection is, and its way through the request pipeline.
//!
//! Invariants: a connection never changes its project; a token is checked again for every command,
//! so revocation and expiry apply as they do to HTTP requests; a login job is never stored.

use bessemer_model::ProjectId;
use bessemer_service::{Denial, ServiceError};
use bessemer_wire_core::operation::{Action, Admission, Resource, Spec, Target};

use super::command::Verb;
use super::connection::PROTOCOL;
use super::listen::Listener;
use super::retry::Retry;
use crate::client_address::ClientAddress;
use crate::limits::HeldBody;
use crate::pipeline::{Context, Identity};
use crate::respond::Refusal;

/// The longest login job.
pub(super) const LOGIN_BYTES_MAX: usize = 1024;

/// IronMQ's login job: `oauth TOKEN PROJECT_ID`.
pub(super) struct Login<'a> {
    token: &'a str,
    project: &'a str,
}

impl Login<'_> {
    fn parse(body: &[u8]) -> Option<Login<'_>> {
        let rest = body.strip_prefix(b"oauth ").filter(|_| body.len() <= LOGIN_BYTES_MAX)?;
        let (token, project) = str::from_utf8(rest).ok()?.trim().split_once(' ')?;
        Some(Login { token, project: project.trim_start() })
    }

    /// Whether the token starts as Bessemer's do: `bs`, a letter and an underscore.
    fn has_own_token(&self) -> bool {
        matches!(self.token.as_bytes(), [b'b', b's', _, b'_', ..])
    }
}

/// The project and identity of a connection.
pub(super) struct Access<'a> {
    pub listener: &'a Listener,
    address: &'a ClientAddress,
    pub project: ProjectId,
    identity: Identity,
}

impl<'a> Access<'a> {
    /// `None` if the listener requires a login.
    pub fn bound(listener: &'a Listener, address: &'a ClientAddress) -> Option<Access<'a>> {
        let (project, role) = listener.options.bound.clone()?;
        let identity = Identity::of_listener(project.clone(), role, address).over(PROTOCOL);
        Some(Access { listener, address, project, identity })
    }

    /// Refuses: `Unauthorized`, also if `body` is not a login job; `Forbidden`; `ProjectMissing`.
    pub async fn log_in(
        listener: &'a Listener,
        address: &'a ClientAddress,
        body: &[u8],
    ) -> Result<Access<'a>, Refusal> {
        let mut retry = Retry::new(listener);
        loop {
            match Access::try_log_in(listener, address, body).await {
                Err(refusal) if retry.allows(&refusal) => retry.pause().await,
                result => return result,
            }
        }
    }

    async fn try_log_in(
        listener: &'a Listener,
        address: &'a ClientAddress,
        body: &[u8],
    ) -> Result<Access<'a>, Refusal> {
        let (pipeline, login) = (&listener.pipeline, Login::parse(body));
        let token = login.as_ref().map(|login| login.token.to_owned());
        let identity =
            pipeline.authenticate(&spec(Verb::Put), token, address).await?.over(PROTOCOL);
        let project = ProjectId::new(login.map_or("", |login| login.project));
        pipeline.service.project_name(identity.caller(), &project).await?;
        Ok(Access { listener, address, project, identity })
    }

    /// Handles a login job on a connection that has its project already: from a client that always
    /// logs in, or one that renews its token. Returns false if `body` is an ordinary job.
    pub async fn log_in_again(&mut self, body: &[u8]) -> Result<bool, Refusal> {
        let Some(login) = Login::parse(body) else { return Ok(false) };
        if login.project != self.project.as_str() {
            return match login.has_own_token() {
                true => Err(ServiceError::Forbidden(Denial::OtherProject).into()),
                false => Ok(false),
            };
        }
        if self.listener.options.bound.is_none() {
            *self = Box::pin(Access::log_in(self.listener, self.address, body)).await?;
        }
        Ok(true)
    }

    /// Refuses a token that has expired or was revoked: `Unauthorized`.
    pub async fn authenticate(&mut self, verb: Verb) -> Result<(), Refusal> {
        if self.listener.options.bound.is_none() {
            let (pipeline, token) = (&self.listener.pipeline, self.identity.token().to_owned());
            self.identity =
                pipeline.authenticate(&spec(verb), [token], self.address).await?.over(PROTOCOL);
        }
        Ok(())
    }

    /// Takes a command other than `put` through the pipeline. `tube` is empty if the command has
    /// none, or several; its use case then checks each queue.
    pub async fn start(&self, verb: Verb, tube: &str) -> Result<Context, Refusal> {
        let (spec, target) = (spec(verb), Target { project: self.project.as_str(), name: tube });
        let pipeline = &self.listener.pipeline;
        let authorized = pipeline.authorize(&self.identity, &spec, target);
        if let Err(refusal) = &authorized {
            pipeline.audit_denial(&self.identity, &spec, target, refusal).await;
        }
        authorized?.admit_counted().check_version().await
    }

    /// The same for a `put`, which counts as in flight until `body` is dropped. A put that
    /// admission control refuses loses its body, and must not be retried.
    pub async fn start_put(&self, tube: &str, body: &mut HeldBody) -> Result<Context, Refusal> {
        let target = Target { project: self.project.as_str(), name: tube };
        let (pipeline, spec) = (&self.listener.pipeline, spec(Verb::Put));
        let authorized = pipeline.authorize(&self.identity, &spec, target)?;
        let waiting = std::mem::take(body);
        *body = pipeline.bodies.admit_post(&pipeline.service, &self.project, waiting).await?;
        authorized.admit_counted().check_version().await
    }

    /// Whether the caller has any permission for a tube.
    pub fn sees(&self, tube: &str) -> bool {
        let target = Target { project: self.project.as_str(), name: tube };
        [Action::Read, Action::Post, Action::Consume, Action::Manage].into_iter().any(|action| {
            let spec = Spec { action, ..spec(Verb::ListTubes) };
            self.listener.pipeline.authorize(&self.identity, &spec, target).is_ok()
        })
    }
}

/// The permission and the admission class of a command.
fn spec(verb: Verb) -> Spec {
    let (action, admission) = match verb {
        Verb::Put => (Action::Post, Admission::Produce),
        Verb::Reserve | Verb::ReserveWithTimeout => (Action::Consume, Admission::LongPoll),
        Verb::ReserveJob
        | Verb::Delete
        | Verb::Release
        | Verb::Bury
        | Verb::Touch
        | Verb::Kick
        | Verb::KickJob => (Action::Consume, Admission::Command),
        Verb::PauseTube => (Action::Manage, Admission::Command),
        // Workers read statistics too, so the use cases accept other permissions besides `read`.
        Verb::Peek
        | Verb::PeekReady
        | Verb::PeekDelayed
        | Verb::PeekBuried
        | Verb::Stats
        | Verb::StatsJob
        | Verb::StatsTube
        | Verb::ListTubes => (Action::Identify, Admission::Query),
        // These concern only the connection's own state.
        Verb::Use
        | Verb::Watch
        | Verb::Ignore
        | Verb::ListTubeUsed
        | Verb::ListTubesWatched
        | Verb::Quit => (Action::Identify, Admission::Query),
    };
    Spec {
        name: verb.word(),
        rpc: "",
        route: None,
        action,
        resource: Resource::Queue,
        admission,
        cluster_version: 0,
        any_version: false,
        streams_requests: false,
        streams_responses: false,
    }
}
