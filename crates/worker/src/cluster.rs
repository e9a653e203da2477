//! A worker's connection to its cluster and project.

pub mod members;

use std::time::Duration;

use bessemer_client_core::{Error, Outcome, Runner};
use bessemer_connection::access::Access;
use bessemer_connection::exit::{Exit, ended, is_unavailable};
use bessemer_connection::session::Session;
use bessemer_host::systemd;
use tokio::task::JoinSet;

use super::output::status;

/// Of one round over the nodes.
const TIMEOUT: Duration = Duration::from_secs(5);

pub struct Cluster {
    pub session: Session,
    pub calls: Runner,
    /// The Raft group of the project.
    pub group: u32,
    /// Whether the project had egress settings when the worker connected.
    pub has_egress: bool,
    /// Its id.
    pub project: String,
    pub token: String,
    /// For the SDK in the application's processes.
    pub variables: Vec<(String, String)>,
    _members: JoinSet<()>,
}

impl Cluster {
    /// Waits until a node accepts or refuses the token.
    pub async fn connect(access: &Access) -> anyhow::Result<Cluster> {
        let target = access.worker_target()?;
        let (session, calls) = (target.session()?, target.grpc_client(0, TIMEOUT)?.runner());
        let (mut session, token) = (session.with_fallback(calls.fallback()), target.token()?);
        let _members = members::follow(&calls, &token);
        let ((group, has_egress), project) = loop {
            let error = match calls.worker_group().await {
                Ok(group) => match session.own_project_id().await {
                    Err(error) if is_unavailable(&error) => error,
                    project => break (group, project?),
                },
                Err(error) if error.outcome == Outcome::Refused => return Err(refused(&error)),
                Err(error) => anyhow::anyhow!("{error}"),
            };
            status(&format!(
                "cannot reach the cluster at {}; retrying: {error}",
                target.addresses.join(", ")
            ));
            // An outage of the cluster must not hold up this machine's boot.
            systemd::ready("cannot reach the cluster; retrying");
        };
        let (session, mut variables) =
            (session.in_project_with_id(&project), target.variables(&project)?);
        variables.push(("BESSEMER_WORKER".into(), "1".into()));
        Ok(Cluster { session, calls, group, has_egress, project, token, variables, _members })
    }
}

/// The error that ends a worker.
pub fn refused(error: &Error) -> anyhow::Error {
    let exit = match error.code.as_str() {
        "Unauthorized" => {
            let why = "the token is unknown, expired or revoked. Set BESSEMER_TOKEN to one from \
                       `bessemer token create --worker`";
            return ended(Exit::Unauthorized, why);
        }
        "TlsFailed" | "TlsRequired" => {
            return ended(
                Exit::Unreachable,
                format!("cannot connect to the cluster: {}", error.detail),
            );
        }
        "Forbidden" => Exit::Forbidden,
        _ => Exit::Failure,
    };
    ended(exit, format!("the cluster refused this worker: {}", error.detail))
}
