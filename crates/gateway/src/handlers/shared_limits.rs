//! Shared limits, the settings of single keys, and backoff.

use bessemer_model::work::{self, KeyPatch, LimitCommand, LimitScope};
use bessemer_model::{Millis, ScopedAction};
use bessemer_service::{Freshness, LimitView};
use bessemer_wire_core::v1::{
    BackOffRequest, BackOffResponse, CodeLimits, DeleteLimitRequest, DeleteLimitResponse,
    GetLimitRequest, KeySettings, Limit, LimitSettings, ListCodeKeySettingsRequest,
    ListKeySettingsResponse, ListLimitKeySettingsRequest, ListLimitsRequest, ListLimitsResponse,
    SetCodeKeyRequest, SetLimitKeyRequest, SetLimitRequest,
};

use super::code_limits::{own_burst, patch, rate};
use super::codes::named;
use super::{Handled, Handler};
use crate::names::per_page;
use crate::pipeline::Context;
use crate::respond::Refusal;

fn shown(view: LimitView) -> Limit {
    let work::CodeLimits { key_concurrency, rate, key_rate } = view.limits;
    Limit {
        name: view.name.into(),
        settings: Some(LimitSettings {
            concurrency_max: view.concurrency_max,
            key_concurrency,
            rate: rate.map(|rate| rate.to_string()),
            burst: rate.and_then(own_burst),
            key_rate: key_rate.map(|rate| rate.to_string()),
            key_burst: key_rate.and_then(own_burst),
        }),
        paused: view.paused,
        backoff_until_ms: view.backoff_until.map(|until| until.0),
        running: view.running,
        waiting: view.waiting,
        functions: view.functions.iter().map(ToString::to_string).collect(),
    }
}

impl Handler for SetLimitRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let LimitSettings { concurrency_max, key_concurrency, rate, burst, key_rate, key_burst } =
            self.settings.unwrap_or_default();
        let limits = CodeLimits {
            concurrency_max,
            key_concurrency,
            rate,
            burst,
            key_rate,
            key_burst,
            ..CodeLimits::default()
        };
        let (name, patch) = (self.limit.as_str().into(), patch(Some(limits))?);
        work::shared_limit::check_name(&self.limit).map_err(bessemer_model::Rejection::setting)?;
        let command = LimitCommand::Put { name, patch, paused: self.paused };
        cx.service.change_limit(&cx.caller, &cx.project, command, cx.key()).await?;
        let (action, freshness) = (ScopedAction::Deploy, Freshness::Stale);
        Ok(shown(
            cx.service
                .shared_limit(&cx.caller, action, &cx.project, &self.limit, freshness)
                .await?,
        ))
    }
}

impl Handler for GetLimitRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let (action, name) = (ScopedAction::Read, &self.limit);
        Ok(shown(
            cx.service.shared_limit(&cx.caller, action, &cx.project, name, cx.freshness).await?,
        ))
    }
}

impl Handler for ListLimitsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let all = cx.service.shared_limits(&cx.caller, &cx.project, cx.freshness).await?;
        Ok(ListLimitsResponse { limits: all.into_iter().map(shown).collect() })
    }
}

impl Handler for DeleteLimitRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let command = LimitCommand::Delete { name: self.limit.into() };
        cx.service.change_limit(&cx.caller, &cx.project, command, cx.key()).await?;
        Ok(DeleteLimitResponse {})
    }
}

fn shown_key(key: Box<str>, settings: work::KeySettings) -> KeySettings {
    KeySettings {
        key: key.into(),
        concurrency: settings.concurrency,
        rate: settings.rate.map(|rate| rate.to_string()),
        burst: settings.rate.and_then(own_burst),
        paused: settings.paused.then_some(true),
    }
}

async fn set_key(
    cx: &Context,
    scope: LimitScope,
    given: Option<KeySettings>,
) -> Result<KeySettings, Refusal> {
    let given = given.unwrap_or_default();
    let patch = KeyPatch {
        concurrency: given.concurrency.map(|count| (count > 0).then_some(count)),
        rate: rate("", given.rate.as_deref(), given.burst)?,
        paused: given.paused,
    };
    let command =
        LimitCommand::SetKey { scope: scope.clone(), key: given.key.as_str().into(), patch };
    cx.service.change_limit(&cx.caller, &cx.project, command, cx.key()).await?;
    let settings = cx.service.settings_of_key(&cx.project, &scope, &given.key).await?;
    Ok(shown_key(given.key.into(), settings))
}

async fn list_keys(
    cx: &Context,
    scope: LimitScope,
    previous: &str,
    count: u32,
) -> Result<ListKeySettingsResponse, Refusal> {
    let count = per_page(count)? as usize;
    let page = (previous, count + 1);
    let mut found =
        cx.service.key_settings(&cx.caller, &cx.project, &scope, page, cx.freshness).await?;
    let next = (found.len() > count).then(|| found[count - 1].0.to_string());
    found.truncate(count);
    let keys = found.into_iter().map(|(key, settings)| shown_key(key, settings));
    Ok(ListKeySettingsResponse { keys: keys.collect(), next })
}

impl Handler for SetLimitKeyRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        set_key(cx, LimitScope::Shared(self.limit.into()), self.settings).await
    }
}

impl Handler for SetCodeKeyRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        set_key(cx, LimitScope::Code(named(&self.code)), self.settings).await
    }
}

impl Handler for ListLimitKeySettingsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        list_keys(cx, LimitScope::Shared(self.limit.into()), &self.previous, self.per_page).await
    }
}

impl Handler for ListCodeKeySettingsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        list_keys(cx, LimitScope::Code(named(&self.code)), &self.previous, self.per_page).await
    }
}

impl Handler for BackOffRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let (task, duration) = (cx.task_id(&self.task).await?, Millis(self.duration_ms));
        let command = LimitCommand::BackOff { task, only_key: self.only_key, duration };
        cx.service.change_limit(&cx.caller, &cx.project, command, cx.key()).await?;
        Ok(BackOffResponse {})
    }
}
