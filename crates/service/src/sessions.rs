//! Console sessions: a token sealed with an expiry, which every node can open.
//!
//! Not here: cookies (crate `gateway`).
//! Invariant: a session grants nothing but its token, which each request authenticates again.

use std::sync::Arc;
use std::time::Duration;

use bessemer_duties::SessionKey;
use bessemer_engine::read;
use bessemer_model::{Millis, TokenId};

use crate::caller::{Caller, Denial, Principal, role_name};
use crate::failure::ServiceError;
use crate::projects::ProjectListing;
use crate::service::Service;

/// How long a sign-in lasts.
pub const SESSION_LIFE: Duration = Duration::from_secs(12 * 3_600);

/// Seals and opens the sessions of one cluster.
pub struct Sessions {
    service: Arc<Service>,
    cluster: String,
    /// For a node with neither an encryption key nor an admin token. Its sessions end with it.
    own_key: SessionKey,
}

/// A session as a browser keeps it.
pub struct SealedSession {
    pub key_id: String,
    pub bytes: Vec<u8>,
    pub expires_at: Millis,
}

/// Who is signed in.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SessionView {
    /// `admin`, `operator`, `project` or `person`.
    pub kind: &'static str,
    /// The token's public id; `None` for the admin token.
    pub token_id: Option<TokenId>,
    /// The token's name.
    pub name: String,
    /// `owner` for an operator; `None` for a scoped token.
    pub role: Option<&'static str>,
    pub project: Option<ProjectListing>,
    /// Those of a scoped token, as `ACTION:PATTERN`.
    pub permissions: Vec<String>,
    pub is_operator: bool,
    /// A person's projects, each with the role there.
    pub projects: Vec<(ProjectListing, &'static str)>,
}

fn random<const N: usize>(service: &Service) -> [u8; N] {
    let mut bytes = [0; N];
    for chunk in bytes.chunks_mut(8) {
        chunk.copy_from_slice(&service.runtime.random().to_le_bytes()[..chunk.len()]);
    }
    bytes
}

impl Sessions {
    pub fn new(service: Arc<Service>, cluster: &str) -> Sessions {
        let own_key = SessionKey::new(&random(&service), cluster);
        Sessions { service, cluster: cluster.to_owned(), own_key }
    }

    /// Never empty; the first one seals.
    fn keys(&self) -> Vec<SessionKey> {
        let shared = self.service.keyring.session_keys(&self.cluster);
        if shared.is_empty() { vec![self.own_key.clone()] } else { shared }
    }

    /// The key ids of the client's valid sessions; `find` is as for `open`. Other ids are never
    /// revealed, because one of them would let a client test guesses of the admin token.
    pub fn held_key_ids(&self, find: impl Fn(&str) -> Option<Vec<u8>>) -> Vec<String> {
        let held = |key: &SessionKey| {
            key.open(&find(&key.id())?, self.now())?;
            Some(key.id())
        };
        self.keys().iter().filter_map(held).collect()
    }

    /// Random bytes for an attempt to sign in through the identity provider.
    pub fn new_seed(&self) -> [u8; 32] {
        random(&self.service)
    }

    /// The session lasts `SESSION_LIFE`, or `until` then if that is earlier.
    pub fn seal(&self, token: &str, until: Option<Millis>) -> SealedSession {
        let key = self.keys().swap_remove(0);
        let expires_at = self.now().after(Millis::from_secs(SESSION_LIFE.as_secs()));
        let expires_at = until.map_or(expires_at, |until| until.min(expires_at));
        let bytes = key.seal(random(&self.service), token, expires_at);
        SealedSession { key_id: key.id(), bytes, expires_at }
    }

    /// The token and the expiry of the first valid session. `find` returns the client's session
    /// for a key id.
    pub fn open(&self, find: impl Fn(&str) -> Option<Vec<u8>>) -> Option<(String, Millis)> {
        self.keys().iter().find_map(|key| key.open(&find(&key.id())?, self.now()))
    }

    fn now(&self) -> Millis {
        Millis(self.service.runtime.wall_ms())
    }

    /// Reads only this node's state, so that the console can show a quorum loss.
    /// Refuses: `Forbidden` for tasks and runners; `Unauthorized` if the project was deleted.
    pub fn describe(&self, caller: &Caller) -> Result<SessionView, ServiceError> {
        let mut projects = Vec::new();
        let (kind, token_id, role) = match &caller.principal {
            Principal::Person(person) => {
                projects = self.service.projects_of(person)?;
                ("person", None, person.is_operator.then_some("owner"))
            }
            Principal::Admin => ("admin", None, Some("owner")),
            Principal::Operator { id, .. } => ("operator", Some(id.clone()), Some("owner")),
            Principal::Token { id, role, allow, .. } => {
                ("project", Some(id.clone()), allow.is_empty().then_some(role_name(*role)))
            }
            Principal::Task { .. } | Principal::Runner { .. } | Principal::Listener { .. } => {
                return Err(ServiceError::Forbidden(Denial::SignIn));
            }
        };
        let project = match caller.project() {
            Some(id) => {
                let found = self.service.look(id, |rows| read::project(rows, id))?;
                let found = found.ok_or(ServiceError::Unauthorized)?;
                Some(ProjectListing { id: found.id, name: found.name })
            }
            None => None,
        };
        let name = if caller.principal == Principal::Admin { "admin" } else { caller.actor().1 };
        let permissions = caller.permissions().unwrap_or_default();
        let permissions = permissions.iter().map(ToString::to_string).collect();
        let (name, is_operator) = (name.to_owned(), caller.may_inspect_cluster().is_ok());
        Ok(SessionView { kind, token_id, name, role, project, permissions, is_operator, projects })
    }
}
