//! Makes a started development cluster ready: a leader, a project, a token, a write.
//!
//! Not here: processes. Runs beside the supervisor's loop, so that a node that dies meanwhile is
//! restarted and a signal is heard.

use std::time::{Duration, Instant};

use bessemer_connection::http::Http;
use bessemer_connection::session::Session;
use bessemer_wire_core::operation::Routed;
use bessemer_wire_core::reflect::Object;
use bessemer_wire_core::v1::{
    CreateProjectRequest, CreateTokenRequest, QuotaPatch, Role, UpdateProjectRequest,
    UpgradeRequest,
};
use hyper::{Request, StatusCode};

use super::layout::Plan;
use super::supervisor::Credentials;
use crate::exit::{Exit, code_of, ended, has_code};

/// Replaying a long log takes its time; beyond this something is wrong.
const READY_WAIT: Duration = Duration::from_secs(120);
/// Waiting longer than usual is explained this often.
const WORD_EVERY: Duration = Duration::from_secs(5);
/// A resumed cluster waits this long for the other nodes once a majority is ready.
const MINORITY_WAIT: Duration = Duration::from_secs(5);
const PROBE_PAUSE: Duration = Duration::from_millis(50);
const PROBE_WAIT: Duration = Duration::from_secs(2);
const PROJECT_NAME: &str = "dev";

/// How long is waited, and when the user hears what for.
pub(super) struct Waiting {
    deadline: Instant,
    next_word: Instant,
}

impl Waiting {
    fn begin() -> Waiting {
        let now = Instant::now();
        Waiting { deadline: now + READY_WAIT, next_word: now + WORD_EVERY }
    }

    /// Pauses before the next try; `false` when the time is up.
    async fn again(&mut self, why: &dyn std::fmt::Display) -> bool {
        let now = Instant::now();
        if now >= self.deadline {
            return false;
        }
        if now >= self.next_word {
            self.next_word = now + WORD_EVERY;
            tracing::warn!("still waiting: {why:#}");
        }
        tokio::time::sleep(PROBE_PAUSE).await;
        true
    }
}

/// Waits until the nodes are ready and one write went through the log. Also returns the nodes that
/// a resumed cluster runs without.
///
/// `known` are the credentials of an earlier run; they are kept if the cluster still has them.
/// Otherwise the project is created as `project_id`.
pub async fn make_ready(
    plan: &Plan,
    connect: impl FnOnce(&[u64]) -> Session,
    project_id: String,
    known: Option<Credentials>,
) -> anyhow::Result<(Credentials, Vec<u64>)> {
    let mut waiting = Waiting::begin();
    let spared = if known.is_some() { (plan.nodes.len() - 1) / 2 } else { 0 };
    let unready = wait_ready(plan, spared, &mut waiting).await?;
    let ready = plan.nodes.iter().filter(|node| !unready.contains(&node.id));
    let admin = connect(&ready.map(|node| node.id).collect::<Vec<u64>>());
    upgrade(admin.clone(), &mut waiting).await?;
    let credentials = match known {
        Some(known) if still_there(admin.clone(), &known, &mut waiting).await? => known,
        _ => mint(admin.clone(), project_id, &mut waiting).await?,
    };
    let session = admin.in_project_with_id(&credentials.project_id);
    let worker_token =
        super::worker_token::ensure(session.clone(), credentials.worker_token, &mut waiting)
            .await?;
    let sqs = super::sqs::access_key(session, credentials.sqs, &mut waiting).await?;
    Ok((Credentials { sqs, worker_token, ..credentials }, unready))
}

/// Raises a cluster of an earlier release to the newest version, so that it has every feature.
async fn upgrade(mut admin: Session, waiting: &mut Waiting) -> anyhow::Result<()> {
    match ask_until(&mut admin, UpgradeRequest::default(), waiting).await {
        // A node is down. The cluster works without it if its version is served.
        Err(error) if has_code(&error, "UpgradeBlocked") => tracing::warn!("{error:#}"),
        Err(error) => return Err(error),
        Ok(done) if done.previous_cluster_version < done.cluster_version => tracing::warn!(
            "raised the cluster version from {} to {}, so earlier releases cannot open this \
             directory any more",
            done.previous_cluster_version,
            done.cluster_version
        ),
        Ok(_) => {}
    }
    Ok(())
}

/// Returns the nodes that are not ready: at most `spared`.
async fn wait_ready(plan: &Plan, spared: usize, waiting: &mut Waiting) -> anyhow::Result<Vec<u64>> {
    let (http, request) = (Http::new(), Request::get("/readyz").body(bytes::Bytes::new())?);
    let mut enough_since: Option<Instant> = None;
    loop {
        let mut unready = Vec::new();
        for node in &plan.nodes {
            match http.send(&node.ops(), request.clone(), &Default::default(), PROBE_WAIT).await {
                Ok(reply) if reply.status() == StatusCode::OK => {}
                // `upgrade` comes next, so a node may still fail that one check.
                Ok(reply) if fails_only_version(reply.body()) => {}
                Ok(reply) => {
                    let body = String::from_utf8_lossy(reply.body());
                    let why = format!("it responds with {}: {}", reply.status(), body.trim());
                    unready.push((node.id, why));
                }
                Err(error) => unready.push((node.id, error.to_string())),
            }
        }
        enough_since = (unready.len() <= spared).then(|| enough_since.unwrap_or_else(Instant::now));
        let has_waited = enough_since.is_some_and(|since| since.elapsed() >= MINORITY_WAIT);
        let Some((id, last)) = unready.first().filter(|_| !has_waited) else {
            return Ok(unready.iter().map(|(id, _)| *id).collect());
        };
        if !waiting.again(&format_args!("node {id} is not ready; {last}")).await {
            let waited = READY_WAIT.as_secs();
            return Err(ended(
                Exit::Failure,
                format!("node {id} was not ready after {waited} s; {last}"),
            ));
        }
    }
}

/// Whether a response of `/readyz` has no other failed check than that of an old cluster version.
/// A new cluster has version 0 until its first entry is applied, and needs no upgrade.
fn fails_only_version(body: &[u8]) -> bool {
    let body = String::from_utf8_lossy(body);
    let failed: Vec<&str> = body.lines().filter_map(|line| line.strip_prefix("[-] ")).collect();
    matches!(failed[..], [one] if one.strip_prefix("cluster_version: ").is_some_and(|it| !it.starts_with('0')))
}

/// Whether the project of an earlier run is there; writes to the log if it is, by setting its
/// limits to what they are.
async fn still_there(
    admin: Session,
    known: &Credentials,
    waiting: &mut Waiting,
) -> anyhow::Result<bool> {
    let unchanged =
        UpdateProjectRequest { quota: Some(QuotaPatch::default()), ..Default::default() };
    match ask_until(&mut admin.in_project(&known.project_id), unchanged, waiting).await {
        Ok(_) => Ok(true),
        Err(e) if code_of(&e) == Exit::NotFound => Ok(false),
        Err(e) => Err(e),
    }
}

async fn mint(
    mut admin: Session,
    id: String,
    waiting: &mut Waiting,
) -> anyhow::Result<Credentials> {
    let project =
        CreateProjectRequest { name: PROJECT_NAME.into(), id: Some(id), ..Default::default() };
    let project_id = ask_until(&mut admin, project, waiting).await?.id;
    let (name, role) = (PROJECT_NAME.into(), Role::Owner.into());
    let token = CreateTokenRequest { name, role, ..Default::default() };
    let token = ask_until(&mut admin.in_project(&project_id), token, waiting).await?;
    Ok(Credentials { project_id, token: token.token().to_owned(), sqs: None, worker_token: None })
}

/// Asks again while the answer is "certainly not done": an election may run.
pub(super) async fn ask_until<O: Routed<Response: Object>>(
    session: &mut Session,
    request: O,
    waiting: &mut Waiting,
) -> anyhow::Result<O::Response> {
    loop {
        match session.call(request.clone()).await {
            Err(e) if matches!(code_of(&e), Exit::NotDone | Exit::Unreachable) => {
                if !waiting.again(&e).await {
                    return Err(e);
                }
            }
            result => return result,
        }
    }
}
