//! Notifications of a project and of the cluster: list, put, delete, mute and test.

use std::time::Duration;

use bessemer_model::{Millis, ProjectId};
use bessemer_service::{
    DeliveryStatus, NotifyFormat, SubscriptionChange, SubscriptionView, notification_kinds,
};
use bessemer_wire_core::v1::{self, NotificationFormat};
use tokio::time::{Instant, sleep};

use super::{Handled, Handler, listed};
use crate::pipeline::Context;
use crate::respond::Refusal;

const TEST_WAIT_MS_MAX: u64 = 10_000;
const TEST_POLL_PERIOD: Duration = Duration::from_millis(100);
/// Follows the last error of a notification whose receiver is deleted.
const STOPPED: &str = ". The webhook does not exist, so nothing more is sent. Set a new URL";

/// `None` for the cluster.
type Scope<'a> = Option<&'a ProjectId>;

impl Handler for v1::ListNotificationsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        list(cx, Some(&cx.project)).await
    }
}

impl Handler for v1::ListClusterNotificationsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        list(cx, None).await
    }
}

impl Handler for v1::PutNotificationRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        put(cx, Some(&cx.project), &self.notification, self.settings, self.dry_run).await
    }
}

impl Handler for v1::PutClusterNotificationRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        put(cx, None, &self.notification, self.settings, self.dry_run).await
    }
}

impl Handler for v1::DeleteNotificationRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let scope = Some(&cx.project);
        cx.service.delete_subscription(&cx.caller, scope, &self.notification, cx.key()).await?;
        Ok(v1::DeleteNotificationResponse {})
    }
}

impl Handler for v1::DeleteClusterNotificationRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        cx.service.delete_subscription(&cx.caller, None, &self.notification, cx.key()).await?;
        Ok(v1::DeleteNotificationResponse {})
    }
}

impl Handler for v1::MuteNotificationRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        mute(cx, Some(&cx.project), &self.notification, self.duration_ms).await
    }
}

impl Handler for v1::MuteClusterNotificationRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        mute(cx, None, &self.notification, self.duration_ms).await
    }
}

impl Handler for v1::TestNotificationRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        test(cx, Some(&cx.project), &self.notification, self.wait_ms).await
    }
}

impl Handler for v1::TestClusterNotificationRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        test(cx, None, &self.notification, self.wait_ms).await
    }
}

async fn list(cx: &Context, scope: Scope<'_>) -> Handled<v1::ListNotificationsRequest> {
    let all = cx.service.subscriptions(&cx.caller, scope, cx.freshness).await?;
    let kinds = notification_kinds(scope.is_none()).into_iter().map(String::from);
    Ok(v1::ListNotificationsResponse {
        notifications: all.into_iter().map(shown).collect(),
        default_kinds: kinds.clone().filter(|kind| kind != "tasks_failing").collect(),
        kinds: kinds.collect(),
    })
}

async fn put(
    cx: &Context,
    scope: Scope<'_>,
    name: &str,
    settings: Option<v1::NotificationSettings>,
    dry_run: bool,
) -> Result<v1::PutNotificationResponse, Refusal> {
    let settings = settings.unwrap_or_default();
    let format = match listed("format", settings.format)?.unwrap_or_default() {
        NotificationFormat::Unspecified | NotificationFormat::Json => NotifyFormat::Json,
        NotificationFormat::Slack => NotifyFormat::Slack,
        NotificationFormat::Pagerduty => NotifyFormat::PagerDuty,
        NotificationFormat::Teams => NotifyFormat::Teams,
        NotificationFormat::GoogleChat => NotifyFormat::GoogleChat,
        NotificationFormat::Discord => NotifyFormat::Discord,
        NotificationFormat::Mattermost => NotifyFormat::Mattermost,
    };
    let change = SubscriptionChange {
        url: settings.url,
        heartbeat_url: settings.heartbeat_url,
        signing_secret: settings.signing_key,
        routing_key: settings.routing_key,
        format: Some(format),
        kinds: Some(settings.kinds),
        include_errors: Some(settings.include_errors),
        mute_for: None,
    };
    if dry_run {
        let fields = cx.service.subscription_differences(&cx.caller, scope, name, &change).await?;
        let changes = fields.iter().map(|field| field.replace("signing_secret", "signing_key"));
        return Ok(v1::PutNotificationResponse { changes: changes.collect() });
    }
    cx.service.put_subscription(&cx.caller, scope, name, change, cx.key()).await?;
    Ok(v1::PutNotificationResponse::default())
}

async fn mute(
    cx: &Context,
    scope: Scope<'_>,
    name: &str,
    duration_ms: u64,
) -> Result<v1::Notification, Refusal> {
    let change = SubscriptionChange { mute_for: Some(Millis(duration_ms)), ..Default::default() };
    Ok(shown(cx.service.put_subscription(&cx.caller, scope, name, change, cx.key()).await?))
}

async fn test(
    cx: &Context,
    scope: Scope<'_>,
    name: &str,
    wait_ms: Option<u64>,
) -> Result<v1::TestNotificationResponse, Refusal> {
    let wait_ms = wait_ms.unwrap_or(TEST_WAIT_MS_MAX);
    if wait_ms > TEST_WAIT_MS_MAX {
        return Err(Refusal::Bad(format!("wait_ms must be at most {TEST_WAIT_MS_MAX}")));
    }
    let deadline = Instant::now() + Duration::from_millis(wait_ms);
    let before = cx.service.test_subscription(&cx.caller, scope, name).await?.test;
    let mut result = v1::TestNotificationResponse::default();
    while Instant::now() < deadline && !cx.service.draining() {
        sleep(TEST_POLL_PERIOD).await;
        // The message is queued, so an error here must not say that nothing was applied.
        let found = cx.service.subscription(&cx.caller, scope, name, cx.freshness).await;
        let Ok(SubscriptionView { test: now, test_response, .. }) = found else { break };
        if now.delivered + now.failures > before.delivered + before.failures + before.pending {
            (result.delivered, result.error) = (now.failures_in_a_row == 0, last_error(&now));
            result.accepted = result.delivered && test_response == Some(202);
            break;
        }
    }
    Ok(result)
}

fn last_error(status: &DeliveryStatus) -> String {
    if status.failures_in_a_row > 0 { last_failure(status) } else { String::new() }
}

/// The sending node has removed the URL and the keys from the detail.
fn last_failure(status: &DeliveryStatus) -> String {
    match &status.last_failure {
        None => String::new(),
        Some(last) if last.status == 0 && last.detail.is_empty() => "no response".to_owned(),
        Some(last) if last.status == 0 => last.detail.to_string(),
        Some(last) => {
            let colon = if last.detail.is_empty() { "" } else { ": " };
            format!("the receiver responded with status {}{colon}{}", last.status, last.detail)
        }
    }
}

fn shown(view: SubscriptionView) -> v1::Notification {
    let format = match view.format {
        NotifyFormat::Json => NotificationFormat::Json,
        NotifyFormat::Slack => NotificationFormat::Slack,
        NotifyFormat::PagerDuty => NotificationFormat::Pagerduty,
        NotifyFormat::Teams => NotificationFormat::Teams,
        NotifyFormat::GoogleChat => NotificationFormat::GoogleChat,
        NotifyFormat::Discord => NotificationFormat::Discord,
        NotifyFormat::Mattermost => NotificationFormat::Mattermost,
    };
    let active = view.open.into_iter().map(|item| v1::ReportedProblem {
        kind: item.kind.into(),
        subject: item.subject.into(),
        since_ms: item.since.0,
    });
    let is_past_refusal = view.has_recent_refusal && view.delivery.failures_in_a_row == 0;
    let stopped = if view.is_stopped { STOPPED } else { "" };
    v1::Notification {
        name: view.name,
        format: format.into(),
        kinds: view.kinds,
        include_errors: view.include_errors,
        heartbeat: view.has_heartbeat,
        signed: view.is_signed,
        muted_until_ms: view.muted_until.map(|at| at.0),
        pending: view.delivery.pending,
        last_success_at_ms: view.delivery.last_delivered_at.map(|at| at.0),
        last_failure_at_ms: view.delivery.last_failure.as_ref().map(|last| last.at.0),
        failures_in_a_row: view.delivery.failures_in_a_row,
        last_error: last_error(&view.delivery) + stopped,
        heartbeat_error: view.heartbeat.as_ref().map(last_error).unwrap_or_default(),
        active: active.collect(),
        default_url: !view.has_url,
        last_refusal: if is_past_refusal { last_failure(&view.delivery) } else { String::new() },
    }
}
