//! Alerts of a queue: list, add, replace, remove.

use bessemer_model::alert::{Alert, AlertDirection, AlertKind, AlertRule, AlertsPatch};
use bessemer_model::{Millis, QueueName};
use bessemer_wire_core::v1::{
    self, AddAlertsRequest, Alerts, ListAlertsRequest, RemoveAlertRequest, ReplaceAlertsRequest,
};

use super::{Handled, Handler, listed};
use crate::pipeline::Context;
use crate::respond::Refusal;

impl Handler for ListAlertsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let queue = QueueName::new(self.queue);
        let found = cx.service.queue(&cx.caller, &cx.project, &queue, cx.freshness).await?;
        Ok(shown_alerts(&found.settings.alerts))
    }
}

impl Handler for AddAlertsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        if self.alerts.is_empty() {
            return Err(Refusal::Bad("alerts is empty; give at least one".into()));
        }
        change(cx, self.queue, AlertsPatch::Add(rules(self.alerts)?)).await
    }
}

impl Handler for ReplaceAlertsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        change(cx, self.queue, AlertsPatch::Replace(rules(self.alerts)?)).await
    }
}

impl Handler for RemoveAlertRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let (queue, id) = (QueueName::new(self.queue), &self.alert);
        let left = cx.service.remove_alert(&cx.caller, &cx.project, queue, id, cx.key()).await?;
        Ok(shown_alerts(&left))
    }
}

async fn change(cx: &Context, queue: String, change: AlertsPatch) -> Result<Alerts, Refusal> {
    let queue = QueueName::new(queue);
    let all = cx.service.change_alerts(&cx.caller, &cx.project, queue, change, cx.key()).await?;
    Ok(shown_alerts(&all))
}

pub(super) fn rules(given: Vec<v1::AlertRule>) -> Result<Vec<AlertRule>, Refusal> {
    given.into_iter().map(rule).collect()
}

fn rule(given: v1::AlertRule) -> Result<AlertRule, Refusal> {
    let kind = match listed("type", given.r#type)? {
        Some(v1::AlertType::Progressive) => AlertKind::Progressive,
        Some(v1::AlertType::Fixed | v1::AlertType::Unspecified) | None => AlertKind::Fixed,
    };
    let direction = match listed("direction", given.direction)? {
        Some(v1::AlertDirection::Desc) => AlertDirection::Descending,
        Some(v1::AlertDirection::Asc | v1::AlertDirection::Unspecified) | None => {
            AlertDirection::Ascending
        }
    };
    let (queue, snooze) = (QueueName::new(given.queue), Millis(given.snooze_ms));
    Ok(AlertRule { kind, direction, trigger: given.trigger, queue, snooze })
}

pub(super) fn shown_alerts(alerts: &[Alert]) -> Alerts {
    Alerts { alerts: alerts.iter().map(shown_alert).collect() }
}

fn shown_alert(Alert { id, rule, last_triggered_at }: &Alert) -> v1::Alert {
    let kind = match rule.kind {
        AlertKind::Fixed => v1::AlertType::Fixed,
        AlertKind::Progressive => v1::AlertType::Progressive,
    };
    let direction = match rule.direction {
        AlertDirection::Ascending => v1::AlertDirection::Asc,
        AlertDirection::Descending => v1::AlertDirection::Desc,
    };
    v1::Alert {
        id: id.to_string(),
        rule: Some(v1::AlertRule {
            r#type: kind.into(),
            direction: direction.into(),
            trigger: rule.trigger,
            queue: rule.queue.to_string(),
            snooze_ms: rule.snooze.0,
        }),
        last_triggered_at_ms: last_triggered_at.map(|at| at.0),
    }
}
