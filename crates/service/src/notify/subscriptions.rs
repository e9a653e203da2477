//! Use cases of subscriptions. A `scope` is a project, or `None` for the cluster.
//!
//! Invariant: no error or audit record quotes a URL or a key.

use std::collections::BTreeSet;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use bessemer_duties::{EncryptionKey, Owner};
use bessemer_engine::read_notify::{self, SubscriptionRow};
use bessemer_engine::{Fault, read};
use bessemer_model::message::shortened;
use bessemer_model::notify::{
    CREDENTIAL_BYTES_MAX, Notice, NotifyAction, Stream, SubscriptionPatch, check_name, is_refusal,
};
use bessemer_model::{
    AuditClass, Command, Millis, ProjectId, Rejection, RoutingCommand, ScopedAction,
};
use bessemer_seam::kv::KvRead;

use super::transition::is_stopped;
use super::{
    DeliveryStatus, Event, NotifyFormat, OpenItem, is_cluster, notification_kinds, render,
};
use crate::audit::{Change, cluster};
use crate::caller::Caller;
use crate::command_access::may_do_all;
use crate::failure::ServiceError;
use crate::push::url::check_http;
use crate::secrets::KeyMissing;
use crate::service::{Freshness, Service};

const PUT: &str = "put_notification";
const DELETE: &str = "delete_notification";
const TEST: &str = "test_notification";

/// How long a refusal stays visible although the receiver has taken a later attempt.
const REFUSAL_AGE_MAX: Millis = Millis::from_secs(86_400);
/// PagerDuty's keys have 32 characters. Services that imitate its API have longer ones.
const ROUTING_KEY_BYTES_MAX: usize = 255;

/// `None` keeps a setting. It has no `Debug`, because it holds credentials.
#[derive(Clone, Default)]
pub struct SubscriptionChange {
    /// Required for a new subscription, except with PagerDuty, for which empty means its own URL.
    pub url: Option<String>,
    /// The empty text removes it.
    pub heartbeat_url: Option<String>,
    /// Base64, optionally after `whsec_`. The empty text removes it.
    pub signing_secret: Option<String>,
    /// Only for PagerDuty, and then required whenever the URL changes.
    pub routing_key: Option<String>,
    pub format: Option<NotifyFormat>,
    /// Empty for all but `tasks_failing`.
    pub kinds: Option<Vec<String>>,
    pub include_errors: Option<bool>,
    /// Zero ends a mute.
    pub mute_for: Option<Millis>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SubscriptionView {
    pub name: String,
    pub format: NotifyFormat,
    pub kinds: Vec<String>,
    pub include_errors: bool,
    pub has_url: bool,
    pub has_heartbeat: bool,
    pub is_signed: bool,
    pub muted_until: Option<Millis>,
    pub changed_at: Millis,
    pub open: Vec<OpenItem>,
    pub delivery: DeliveryStatus,
    /// Whether the last failure in `delivery` is a refusal of the last day.
    pub has_recent_refusal: bool,
    /// Whether nothing is sent, because the last failure in `delivery` shows a deleted receiver.
    pub is_stopped: bool,
    pub test: DeliveryStatus,
    /// The HTTP status of the last test that has ended.
    pub test_response: Option<u16>,
    pub heartbeat: Option<DeliveryStatus>,
}

impl Service {
    /// Creates, changes or mutes a subscription.
    /// Refuses: `SettingInvalid`, `KeyMissing`, and without a URL `NotificationMissing`.
    pub async fn put_subscription(
        &self,
        caller: &Caller,
        scope: Option<&ProjectId>,
        name: &str,
        change: SubscriptionChange,
        key: Option<&str>,
    ) -> Result<SubscriptionView, ServiceError> {
        let project = &self.check_subscriber(caller, scope, name, PUT).await?;
        let patch = self.subscription_patch(project, name, &change).await?;
        let put = command(name, NotifyAction::Put(Box::new(patch)));
        self.propose(caller, project, put, key).await?;
        // This node has applied it. A barrier could fail, and report that nothing was done.
        self.look(project, |rows| find(rows, project, name))
    }

    /// The names of the settings that `put_subscription` would change; for a new subscription, all
    /// that are given.
    pub async fn subscription_differences(
        &self,
        caller: &Caller,
        scope: Option<&ProjectId>,
        name: &str,
        change: &SubscriptionChange,
    ) -> Result<Vec<&'static str>, ServiceError> {
        fn differs<T: PartialEq>(given: Option<T>, stored: Option<&T>) -> bool {
            given.is_some_and(|given| stored != Some(&given))
        }
        let project = &self.check_subscriber(caller, scope, name, PUT).await?;
        let new = self.subscription_patch(project, name, change).await?;
        let view = self.subscriptions_view(caller, project, Freshness::Current).await?;
        let row = read_notify::subscription(view.as_ref(), project, name)?;
        if row.is_none() && !new.has_receiver() {
            return Err(Rejection::NotificationMissing { name: name.into() }.into());
        }
        row.clone().unwrap_or_default().receiver_after(&new)?;
        let old = row.as_ref();
        // Under one key, equal values have equal ciphertexts.
        let all = [
            ("url", differs(new.url, old.map(|it| &it.url))),
            ("heartbeat_url", differs(new.heartbeat_url, old.map(|it| &it.heartbeat_url))),
            ("signing_secret", differs(new.signing_secret, old.map(|it| &it.signing_secret))),
            ("routing_key", differs(new.routing_key, old.map(|it| &it.routing_key))),
            ("format", differs(new.format, old.map(|it| &it.format))),
            ("kinds", differs(new.kinds, old.map(|it| &it.kinds))),
            ("include_errors", differs(new.include_errors, old.map(|it| &it.include_errors))),
        ];
        Ok(all.into_iter().filter_map(|(name, differs)| differs.then_some(name)).collect())
    }

    /// Also drops its undelivered messages. Refuses: `NotificationMissing`.
    pub async fn delete_subscription(
        &self,
        caller: &Caller,
        scope: Option<&ProjectId>,
        name: &str,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        let project = &self.check_subscriber(caller, scope, name, DELETE).await?;
        self.propose(caller, project, command(name, NotifyAction::Delete), key).await.map(drop)
    }

    /// Enqueues a test message for one attempt, even during a mute. Returns the subscription as it
    /// was before. Refuses: `NotificationMissing`, and `SettingInvalid` if too many are waiting.
    pub async fn test_subscription(
        &self,
        caller: &Caller,
        scope: Option<&ProjectId>,
        name: &str,
    ) -> Result<SubscriptionView, ServiceError> {
        let project = &self.check_subscriber(caller, scope, name, TEST).await?;
        let before = self.subscription(caller, scope, name, Freshness::Current).await?;
        let open = before.open.len();
        let event = Event { is_test: true, open, ..self.empty_event(project, name) };
        let Notice { body, .. } = self.render(&event, before.format).pop().unwrap_or_default();
        self.propose(caller, project, command(name, NotifyAction::Test { body }), None).await?;
        Ok(before)
    }

    /// Refuses: `NotificationMissing`.
    pub async fn subscription(
        &self,
        caller: &Caller,
        scope: Option<&ProjectId>,
        name: &str,
        freshness: Freshness,
    ) -> Result<SubscriptionView, ServiceError> {
        let project = &scope.cloned().unwrap_or_else(cluster);
        let view = self.subscriptions_view(caller, project, freshness).await?;
        check_name(name)?;
        find(view.as_ref(), project, name)
    }

    /// All of the scope, by ascending name.
    pub async fn subscriptions(
        &self,
        caller: &Caller,
        scope: Option<&ProjectId>,
        freshness: Freshness,
    ) -> Result<Vec<SubscriptionView>, ServiceError> {
        let project = &scope.cloned().unwrap_or_else(cluster);
        let view = self.subscriptions_view(caller, project, freshness).await?;
        let rows = read_notify::subscriptions(view.as_ref(), project)?;
        rows.into_iter().map(|row| Ok(shown(view.as_ref(), project, row)?)).collect()
    }

    async fn subscriptions_view(
        &self,
        caller: &Caller,
        project: &ProjectId,
        freshness: Freshness,
    ) -> Result<Arc<dyn KvRead>, ServiceError> {
        if is_cluster(project) {
            caller.may_operate()?;
            return self.view(project, freshness).await;
        }
        caller.may_read(project, freshness)?;
        let view = self.view(project, freshness).await?;
        self.project_exists(view.as_ref(), project)?;
        Ok(view)
    }

    /// Authorizes a change and checks the name. Returns the project id of the scope.
    async fn check_subscriber(
        &self,
        caller: &Caller,
        scope: Option<&ProjectId>,
        name: &str,
        action: &'static str,
    ) -> Result<ProjectId, ServiceError> {
        let project = scope.cloned().unwrap_or_else(cluster);
        self.audit_if_denied(caller, &project, action, "", may_subscribe(caller, &project)).await?;
        check_name(name)?;
        Ok(project)
    }

    /// Validates and encrypts.
    async fn subscription_patch(
        &self,
        project: &ProjectId,
        name: &str,
        change: &SubscriptionChange,
    ) -> Result<SubscriptionPatch, ServiceError> {
        check_change(project, change)?;
        let values =
            [&change.url, &change.heartbeat_url, &change.signing_secret, &change.routing_key];
        let mut key: Option<EncryptionKey> = None;
        if values.into_iter().flatten().any(|value| !value.is_empty()) {
            let missing = ServiceError::KeyMissing(KeyMissing::NotConfigured);
            key = Some(self.encryption_key(project).await?.ok_or(missing)?);
        }
        let encrypt = |value: &str| {
            let key = key.as_ref().filter(|_| !value.is_empty());
            let owner = Owner::Subscription { project, name };
            key.map(|key| key.encrypt(owner, value)).unwrap_or_default()
        };
        let [url, heartbeat_url, signing_secret, routing_key] =
            values.map(|it| it.as_deref().map(encrypt));
        let kinds = change.kinds.as_ref().map(|kinds| {
            BTreeSet::from_iter(kinds).into_iter().map(|kind| kind.as_str().into()).collect()
        });
        let SubscriptionChange { format, include_errors, mute_for, .. } = *change;
        Ok(SubscriptionPatch {
            url,
            heartbeat_url,
            signing_secret,
            routing_key,
            format,
            kinds,
            include_errors,
            mute_for,
        })
    }

    pub(super) fn empty_event(&self, project: &ProjectId, name: &str) -> Event {
        let found = self.look(project, |rows| read::project(rows, project)).ok().flatten();
        Event {
            subscription: name.to_owned(),
            project: found.map(|found| (found.id, found.name.to_string())),
            at: self.groups.of_project(project).consensus.log_time(),
            ..Event::default()
        }
    }

    pub(super) fn render(&self, event: &Event, format: NotifyFormat) -> Vec<Notice> {
        render::render(event, format, self.public_url.get().map_or("", String::as_str))
    }
}

pub(super) fn command(name: &str, action: NotifyAction) -> Command {
    Command::Routing(RoutingCommand::Notify { name: name.into(), action })
}

/// A subscription sends out the names of all resources, and removing one silences all alerts.
pub(crate) fn may_subscribe(caller: &Caller, project: &ProjectId) -> Result<(), ServiceError> {
    if is_cluster(project) {
        return caller.may_operate();
    }
    may_do_all(caller, project, ScopedAction::Manage)?;
    caller.may_read(project, Freshness::Current)
}

/// For the audit log; `None` for what the leader proposes.
pub(crate) fn describe(name: &str, action: &NotifyAction) -> Option<Change> {
    let change = |action| Change::new(AuditClass::Resources, action, name);
    let hidden = |value: &Option<Vec<u8>>| {
        value.as_ref().map(|ciphertext| if ciphertext.is_empty() { "none" } else { "set" })
    };
    Some(match action {
        NotifyAction::Put(patch) => change(PUT)
            .with("url", hidden(&patch.url))
            .with("heartbeat_url", hidden(&patch.heartbeat_url))
            .with("signing_secret", hidden(&patch.signing_secret))
            .with("routing_key", hidden(&patch.routing_key))
            .with("format", patch.format.map(NotifyFormat::name))
            .with("include_errors", patch.include_errors)
            .with("mute_ms", patch.mute_for.map(|time| time.0))
            .with("kinds", patch.kinds.as_ref().map(|kinds| kinds.join(","))),
        NotifyAction::Delete => change(DELETE),
        NotifyAction::Test { .. } => change(TEST),
        NotifyAction::Report { .. } | NotifyAction::Heartbeat => return None,
    })
}

fn check_change(project: &ProjectId, change: &SubscriptionChange) -> Result<(), Rejection> {
    let heartbeat_url = change.heartbeat_url.as_deref().filter(|url| !url.is_empty());
    let is_pagerduty = change.format == Some(NotifyFormat::PagerDuty);
    let url = change.url.as_deref().filter(|url| !(is_pagerduty && url.is_empty()));
    for (what, url) in [("notification's", url), ("heartbeat", heartbeat_url)] {
        let checked = url.map_or(Ok(()), check_url);
        checked.map_err(|why| Rejection::setting(format!("The {what} URL {why}")))?;
    }
    if let Some(secret) = change.signing_secret.as_deref().filter(|secret| !secret.is_empty()) {
        let text = secret.trim();
        let text = text.strip_prefix("whsec_").unwrap_or(text).trim_end_matches('=');
        let is_base64 = STANDARD_NO_PAD.decode(text).is_ok_and(|key| !key.is_empty());
        if !is_base64 || secret.len() > CREDENTIAL_BYTES_MAX {
            return Err(Rejection::setting(format!(
                "The signing secret must be base64 of at most {CREDENTIAL_BYTES_MAX} bytes, \
                 optionally after whsec_. Create one with `openssl rand -base64 32`"
            )));
        }
    }
    let is_key = |key: &str| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
        key.len() <= ROUTING_KEY_BYTES_MAX && key.bytes().all(is_allowed)
    };
    if !change.routing_key.as_deref().is_none_or(is_key) {
        return Err(Rejection::setting(format!(
            "The routing key must have at most {ROUTING_KEY_BYTES_MAX} letters, digits, hyphens \
             and underscores. Use the integration key, and not its URL"
        )));
    }
    let known = notification_kinds(is_cluster(project));
    match change.kinds.iter().flatten().find(|kind| !known.contains(&kind.as_str())) {
        Some(kind) => Err(Rejection::setting(format!(
            "The kind {:?} is unknown. Use one of: {}",
            shortened(kind),
            known.join(", ")
        ))),
        None => Ok(()),
    }
}

/// An error completes the sentence "The URL".
fn check_url(url: &str) -> Result<(), String> {
    let (scheme, _) = url.split_once("://").unwrap_or_default();
    if !matches!(&*scheme.to_ascii_lowercase(), "http" | "https") {
        return Err("must start with http:// or https://".to_owned());
    }
    if url.len() > CREDENTIAL_BYTES_MAX {
        return Err(format!("must have at most {CREDENTIAL_BYTES_MAX} bytes"));
    }
    check_http(url)
}

fn find(
    view: &dyn KvRead,
    project: &ProjectId,
    name: &str,
) -> Result<SubscriptionView, ServiceError> {
    let row = read_notify::subscription(view, project, name)?;
    let row = row.ok_or_else(|| Rejection::NotificationMissing { name: name.into() })?;
    Ok(shown(view, project, row)?)
}

fn shown(
    view: &dyn KvRead,
    project: &ProjectId,
    row: SubscriptionRow,
) -> Result<SubscriptionView, Fault> {
    let status = |stream| read_notify::status(view, project, &row.name, stream);
    let has_heartbeat = !row.heartbeat_url.is_empty();
    let (delivery, now) = (status(Stream::Events)?, read::group(view)?.log_time);
    let refusal = delivery.last_failure.as_ref().filter(|last| is_refusal(last.status));
    let test = status(Stream::Tests)?;
    Ok(SubscriptionView {
        name: row.name.to_string(),
        format: row.format,
        kinds: row.kinds.iter().map(ToString::to_string).collect(),
        include_errors: row.include_errors,
        has_url: !row.url.is_empty(),
        has_heartbeat,
        is_signed: !row.signing_secret.is_empty(),
        muted_until: (row.muted_until > now).then_some(row.muted_until),
        changed_at: row.changed_at,
        has_recent_refusal: refusal.is_some_and(|last| now < last.at.after(REFUSAL_AGE_MAX)),
        is_stopped: is_stopped(&row, &delivery, &test),
        delivery,
        test,
        test_response: read_notify::last_response(view, project, &row.name, Stream::Tests)?,
        heartbeat: has_heartbeat.then(|| status(Stream::Heartbeats)).transpose()?,
        open: row.open,
    })
}
