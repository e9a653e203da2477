//! One delivery attempt: an HTTP request, or a post or a task in another project of this cluster.
//!
//! Invariants: an attempt ends before its lease does; a subscriber with a signing secret never gets
//! an unsigned request.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bessemer_duties::Owner;
use bessemer_engine::{read, read_routing, read_security};
use bessemer_model::limits::{GENERATED_KEY_PREFIX, PUSH_LEASE_MARGIN};
use bessemer_model::notify::is_outbox;
use bessemer_model::push::{
    AttemptReport, AttemptResult, Destination, Dispatched, Lease, PushSettings, Subscriber,
};
use bessemer_model::work::{NewTask, Sensitive};
use bessemer_model::{NewMessage, ProjectId, SubscriberId};
use bessemer_seam::outbound::{OutboundRequest, Signing};

use super::egress::{self, Exit};
use super::notification::Credentials;
use super::url::{self, Target};
use super::{Pusher, QueueKey, headers, notification};
use crate::failure::ServiceError;
use crate::race::{First, race};
use crate::service::{Service, project_missing};

/// An attempt starts within this time of proposing its `Dispatch`, or not at all. The rest of the
/// margin is for the report.
const START_DELAY_MAX: Duration = Duration::from_millis(PUSH_LEASE_MARGIN.0 - 1_000);
/// Between two tries, within one attempt, to reach another project while its group is unavailable.
const FORWARD_PAUSE: Duration = Duration::from_millis(200);

/// What the attempts from one `Dispatch` share.
pub(super) struct Batch {
    pusher: Arc<Pusher>,
    key: QueueKey,
    settings: Arc<PushSettings>,
    /// For each subscriber that has a lease. An error is the detail of its failed attempts.
    endpoints: BTreeMap<SubscriberId, Result<Endpoint, String>>,
    /// Read after the leases were granted, so it has every egress change from before that.
    exit: Option<Exit>,
    proposed_at: Duration,
}

struct Endpoint {
    target: Target,
    /// For a notification, whose URL replaces the subscriber's.
    credentials: Option<Credentials>,
    secret: Option<Sensitive>,
}

impl Batch {
    pub fn new(
        pusher: Arc<Pusher>,
        key: QueueKey,
        Dispatched { settings, leases }: &Dispatched,
        proposed_at: Duration,
    ) -> Arc<Batch> {
        let is_leased = |id| leases.iter().any(|lease| lease.subscriber == id);
        let leased = settings.subscribers.iter().filter(|(id, _)| is_leased(*id));
        let endpoints = leased.map(|(id, it)| (*id, endpoint(&pusher.service, &key, it)));
        let (endpoints, settings) = (endpoints.collect(), settings.clone());
        let owner = notification::owner(&key);
        let group = &*pusher.service.groups.of_project(&owner).consensus;
        let exit = (!leases.is_empty()).then(|| egress::exit(group, &owner, group.status().me));
        Arc::new(Batch { pusher, key, settings, endpoints, exit: exit.flatten(), proposed_at })
    }

    pub async fn attempt(&self, lease: Lease) -> AttemptReport {
        let (runtime, observer) = (&self.pusher.service.runtime, &self.pusher.options.observer);
        let (message, reservation, started) = (lease.message, lease.reservation, runtime.elapsed());
        observer.iter().for_each(|observer| observer.attempt_started());
        let result = match started.saturating_sub(self.proposed_at) <= START_DELAY_MAX {
            true => self.send(lease).await,
            false => AttemptResult::NotSent,
        };
        if let Some(observer) = observer {
            observer.attempt_ended(&result, runtime.elapsed().saturating_sub(started));
            if is_outbox(&self.key.0) && result != AttemptResult::NotSent {
                let is_delivered =
                    matches!(result, AttemptResult::Response { status: 200..300, .. });
                observer.notification_attempted(is_delivered);
            }
        }
        AttemptReport { message, reservation, result }
    }

    fn timeout(&self) -> Duration {
        Duration::from_millis(self.settings.timeout.0)
    }

    async fn send(&self, lease: Lease) -> AttemptResult {
        let subscriber = self.settings.subscriber(lease.subscriber);
        let subscriber = subscriber.expect("a lease comes with the settings that name it");
        let Endpoint { target, credentials, secret } = match &self.endpoints[&lease.subscriber] {
            Ok(endpoint) => endpoint,
            Err(detail) => return failed(detail),
        };
        let public_url = &self.pusher.options.public_url;
        let prefix = match target {
            Target::Remote { destination: Destination::Queue(_), .. } => headers::WEBHOOK_PREFIX,
            _ => "",
        };
        let mut headers = match credentials {
            Some(_) => notification::headers(&lease),
            None => headers::for_lease(public_url, &self.key, subscriber, &lease, prefix),
        };
        let url = match target {
            Target::Http => credentials.as_ref().map_or(&subscriber.url, |it| &it.url.0).clone(),
            Target::Remote { url, token, .. } => {
                headers::set(&mut headers, "Authorization", format!("OAuth {token}"));
                headers::set(&mut headers, "Idempotency-Key", self.idempotency_key(&lease));
                url.as_str().into()
            }
            Target::Project { project, token, destination } => {
                return Box::pin(self.forward(project, token, destination, &lease)).await;
            }
            Target::Local(_) => {
                return failed("The subscriber's URL and its destination disagree. Set it again");
            }
        };
        let Some(Exit { source, rules }) = self.exit.clone() else { return AttemptResult::NotSent };
        let id = webhook_id(&lease);
        if lease.unique_id.is_some() {
            headers::set(&mut headers, "webhook-id", &*id);
        }
        let request = OutboundRequest {
            project: notification::owner(&self.key),
            url,
            headers,
            body: match credentials {
                Some(credentials) => credentials.body(lease.body),
                None => lease.body,
            },
            timeout: self.timeout(),
            signing: secret.clone().map(|secret| Signing { id: id.into(), secret }),
            source,
            rules,
        };
        let mut result = self.pusher.outbound.post(request).await;
        credentials.iter().for_each(|credentials| credentials.redact(&mut result));
        result
    }

    /// The same in every attempt of a delivery, on every node.
    fn idempotency_key(&self, lease: &Lease) -> String {
        if let Some(id) = lease.unique_id {
            return format!("{GENERATED_KEY_PREFIX}push-{id:032x}");
        }
        let (project, queue) = &self.key;
        let source = blake3::hash(format!("{project}/{queue}").as_bytes()).to_hex();
        format!("{GENERATED_KEY_PREFIX}push-{source:.32}-{}-{}", lease.message, lease.subscriber)
    }

    /// Delivers to another project of this cluster, with the rights of `token`.
    async fn forward(
        &self,
        project: &ProjectId,
        token: &str,
        destination: &Destination,
        lease: &Lease,
    ) -> AttemptResult {
        let (service, key) = (&self.pusher.service, self.idempotency_key(lease));
        let mut last = None;
        let tries = async {
            loop {
                match hand_over(service, project, token, destination, lease, &key).await {
                    Err(error)
                        if error.is_transient() || matches!(error, ServiceError::Unknown) =>
                    {
                        last = Some(error);
                    }
                    result => return result,
                }
                service.runtime.sleep(FORWARD_PAUSE).await;
            }
        };
        let ended = race(pin!(tries), service.runtime.sleep(self.timeout()).as_mut()).await;
        let error = match ended {
            First::Left(Ok(())) => {
                return AttemptResult::Response {
                    status: 200,
                    retry_after: None,
                    detail: "".into(),
                };
            }
            First::Left(Err(error)) => error,
            First::Right(()) => last.unwrap_or(ServiceError::Unknown),
        };
        match error {
            ServiceError::Unauthorized => {
                failed("The token in the subscriber's URL is unknown, expired or revoked")
            }
            error => failed(&error.to_string()),
        }
    }
}

async fn hand_over(
    service: &Service,
    project: &ProjectId,
    token: &str,
    destination: &Destination,
    lease: &Lease,
    key: &str,
) -> Result<(), ServiceError> {
    let caller = service.authenticate(Some(token)).await?;
    let body = lease.body.clone();
    match destination {
        Destination::Queue(queue) => {
            let extras = lease.metadata.extras.clone();
            let messages = vec![NewMessage { body, extras, ..NewMessage::default() }];
            service.post(&caller, project, queue.clone(), messages, Some(key)).await.map(drop)
        }
        Destination::Code(task) => {
            // A token of another project must not learn whether this one exists.
            caller.is_in(project)?;
            let found = service.look(project, |rows| read::project(rows, project))?;
            let task = NewTask {
                payload: body,
                timeout: found.ok_or_else(|| project_missing(project))?.quota.inherited_timeout(),
                trace: lease.metadata.extras.trace.clone(),
                ..(**task).clone()
            };
            service.submit(&caller, project, vec![task], Some(key)).await.map(drop)
        }
    }
}

fn webhook_id(lease: &Lease) -> String {
    lease.unique_id.map_or_else(|| lease.message.to_string(), |id| format!("msg_{id:032x}"))
}

fn failed(detail: &str) -> AttemptResult {
    AttemptResult::NoResponse { detail: detail.into() }
}

fn endpoint(
    service: &Service,
    (project, queue): &QueueKey,
    subscriber: &Subscriber,
) -> Result<Endpoint, String> {
    if is_outbox(project) {
        let credentials = notification::credentials(service, queue)?;
        let secret = credentials.signing_secret.clone();
        return Ok(Endpoint { target: Target::Http, credentials: Some(credentials), secret });
    }
    let target = url::parse(project, &subscriber.url).map_err(|why| why.to_string())?;
    let target = service.localize(target).map_err(|error| error.to_string())?;
    let secret = subscriber.signing_secret.as_deref().map(|name| secret(service, project, name));
    Ok(Endpoint { target, credentials: None, secret: secret.transpose()? })
}

fn secret(service: &Service, project: &ProjectId, name: &str) -> Result<Sensitive, String> {
    let row = service.look(project, |rows| match read_routing::project_number(rows, project)? {
        Some(number) => read_security::secret(rows, number, name),
        None => Ok(None),
    });
    let Some(row) = row.map_err(|fault| ServiceError::from(fault).to_string())? else {
        return Err(format!(
            "The signing secret {name} was deleted. Set it again with `bessemer secret set {name}`"
        ));
    };
    let value = service.keyring.decrypt(Owner::Secret { project, name }, &row.ciphertext);
    value.map(Sensitive).ok_or_else(|| {
        format!(
            "A node cannot decrypt the signing secret {name}. Ask the operator to check its \
             encryption_key_file"
        )
    })
}
