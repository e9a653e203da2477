//! The manifest's notifications. An application owns those named `APPLICATION.NAME`.
//!
//! They are not in its record, so its history and a rollback leave them out.
//! Invariant: URLs and keys come from the environment, and only the cluster compares them.

use anyhow::Context;
use bessemer_connection::exit::{Exit, code_of};
use bessemer_connection::session::Session;
use bessemer_connection::terminal::warn;
use bessemer_wire_core::v1::{self, Notification, NotificationFormat, NotificationSettings};
use serde_json::{Value, json};

use super::document::{Node, Problems};
use super::schema::Type::{Flag, List, Name, OneOf, Parsed};
use super::schema::{Key, Type, choice};
use crate::receivers::{FORMATS, changes_receiver, format_of, open_alerts_warning, variable};

/// Without dots, so that `APPLICATION.NAME` has one owner.
pub const NAME: Type = Parsed(|name| check_word(name, b"_-", "letters, digits, '_' and '-'"));
const VARIABLE: Type =
    Parsed(|name| check_word(name, b"_", "the name of an environment variable, not its value"));

pub static KEYS: &[Key] = &[
    Key("url_env", VARIABLE, "Environment variable of the deploy that holds the receiver's URL."),
    Key(
        "format",
        OneOf(&FORMATS),
        "Format of the messages. Default: that of the service which the URL belongs to, pagerduty with \
         a routing key, or else json.",
    ),
    Key(
        "routing_key_env",
        VARIABLE,
        "Environment variable that holds PagerDuty's integration key.",
    ),
    Key("kinds", List(&Name(64)), "Kinds of problems to report. Default: all but tasks_failing."),
    Key("include_errors", Flag, "Also send error texts, which may contain users' data."),
    Key("heartbeat_url_env", VARIABLE, "Environment variable that holds a heartbeat URL."),
    Key("signing_key_env", VARIABLE, "Environment variable that holds a signing key."),
];

fn check_word(text: &str, others: &[u8], expected: &str) -> Result<(), String> {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || others.contains(&byte));
    if is_plain && !text.is_empty() { Ok(()) } else { Err(format!("expected {expected}")) }
}

pub struct NotificationStep {
    pub action: &'static str,
    pub name: String,
    /// The names of the settings that change.
    details: Vec<String>,
    /// `None` deletes it.
    settings: Option<NotificationSettings>,
    /// Printed once the step is applied.
    warning: Option<String>,
}

impl NotificationStep {
    pub fn line(&self) -> String {
        let colon = if self.details.is_empty() { "" } else { ": " };
        format!("{} notification {}{colon}{}", self.action, self.name, self.details.join(", "))
    }

    pub fn to_json(&self) -> Value {
        let NotificationStep { action, name, details, .. } = self;
        json!({"kind": "notification", "name": name, "action": action, "details": details})
    }

    pub async fn apply(&self, session: &mut Session) -> anyhow::Result<()> {
        let (notification, settings) = (self.name.clone(), self.settings.clone());
        let result = if settings.is_some() {
            let request =
                v1::PutNotificationRequest { notification, settings, ..Default::default() };
            session.call(request).await.map(drop)
        } else {
            let request = v1::DeleteNotificationRequest { notification, ..Default::default() };
            match session.call(request).await {
                Err(error) if code_of(&error) != Exit::NotFound => Err(error),
                Ok(_) | Err(_) => Ok(()),
            }
        };
        result.with_context(|| {
            format!("the deploy is incomplete; the next one continues it\ncannot {}", self.line())
        })?;
        self.warning.iter().for_each(|warning| warn(warning));
        Ok(())
    }
}

#[derive(Default)]
pub struct NotificationPlan {
    pub steps: Vec<NotificationStep>,
    /// What `--prune` would delete.
    pub kept: Vec<String>,
    pub unchanged: usize,
}

impl NotificationPlan {
    /// Has the cluster validate each change, but makes none.
    pub async fn read(session: &mut Session, root: &Node, prunes: bool) -> anyhow::Result<Self> {
        let (app, declares) = (root.text("name"), root.enabled("notifications").count() > 0);
        let mut live = match session.call(v1::ListNotificationsRequest::default()).await {
            Ok(all) => all.notifications,
            // A scoped token may deploy an application without being allowed to list them.
            Err(error) if !declares && code_of(&error) == Exit::Forbidden => Vec::new(),
            Err(error) => return Err(error.context("cannot deploy [notifications]")),
        };
        live.retain(|one| one.name.rsplit_once('.').is_some_and(|(owner, _)| owner == app));
        let (mut plan, mut problems, mut declared) = (Self::default(), Problems::default(), vec![]);
        for (key, table) in root.enabled("notifications") {
            let name = format!("{app}.{key}");
            let old = live.iter().position(|one| one.name == name).map(|at| live.remove(at));
            declared.push((&table.at, name, settings(table, old.as_ref(), &mut problems), old));
        }
        for old in live {
            let (warning, name) = (open_alerts_warning(&old), old.name);
            if prunes {
                let (action, details, settings) = ("delete", Vec::new(), None);
                plan.steps.push(NotificationStep { action, name, details, settings, warning });
            } else {
                plan.kept.push(name);
            }
        }
        for (at, name, new, old) in problems.finish(declared)? {
            let failed = format!("{at}: cannot deploy notification {name}");
            match compare(session, name, old, new).await.context(failed)? {
                Some(step) => plan.steps.push(step),
                None => plan.unchanged += 1,
            }
        }
        Ok(plan)
    }

    pub fn names(&self, action: &str) -> impl Iterator<Item = &String> {
        self.steps.iter().filter(move |step| step.action == action).map(|step| &step.name)
    }
}

/// An unset variable keeps the stored value, so that a hotfix needs no secrets.
fn settings(
    table: &Node,
    old: Option<&Notification>,
    problems: &mut Problems,
) -> NotificationSettings {
    let pagerduty = NotificationFormat::Pagerduty;
    let of_url = match table.optional("url_env").and_then(|name| variable(&name)) {
        Some(url) => format_of(&url),
        None => old.map(Notification::format).filter(|format| *format != pagerduty),
    };
    let default = table.has("routing_key_env").then_some(pagerduty).or(of_url);
    let default = default.unwrap_or(NotificationFormat::Json);
    let format = choice(table, "format", default);
    let is_pagerduty = format == i32::from(pagerduty);
    problems.require_one(table, &[if is_pagerduty { "routing_key_env" } else { "url_env" }]);
    // The cluster keeps neither the URL nor the routing key across a change to or from PagerDuty.
    let same_receiver = old.filter(|old| (old.format() == pagerduty) == is_pagerduty);
    let mut secret = |key: &str, is_stored: bool| {
        let Some(name) = table.optional(key) else { return is_stored.then(String::new) };
        let value = variable(&name);
        if value.is_none() && !is_stored {
            let why = format!("the variable {name} is not set; export it, or set enabled = false");
            problems.add(table.place(key), why);
        }
        value
    };
    let mut kinds = table.list("kinds");
    kinds.sort();
    kinds.dedup();
    NotificationSettings {
        url: secret("url_env", same_receiver.is_some_and(|old| !old.default_url)),
        routing_key: secret("routing_key_env", is_pagerduty && same_receiver.is_some()),
        heartbeat_url: secret("heartbeat_url_env", old.is_some_and(|old| old.heartbeat)),
        signing_key: secret("signing_key_env", old.is_some_and(|old| old.signed)),
        format,
        kinds,
        include_errors: table.flag("include_errors"),
    }
}

async fn compare(
    session: &mut Session,
    name: String,
    old: Option<Notification>,
    new: NotificationSettings,
) -> anyhow::Result<Option<NotificationStep>> {
    let warning = old.as_ref().and_then(open_alerts_warning);
    let old = old.map(|Notification { format, kinds, include_errors, .. }| NotificationSettings {
        format,
        kinds,
        include_errors,
        ..Default::default()
    });
    let (notification, settings) = (name.clone(), Some(new));
    // Even a dry run needs `manage:*`.
    if old == settings {
        return Ok(None);
    }
    let request = v1::PutNotificationRequest {
        notification,
        settings: settings.clone(),
        dry_run: true,
        ..Default::default()
    };
    let changes = session.call(request).await?.changes;
    let (action, details) = match old {
        None => ("create", Vec::new()),
        Some(_) if changes.is_empty() => return Ok(None),
        Some(_) => ("update", changes),
    };
    let warning = warning.filter(|_| changes_receiver(&details));
    Ok(Some(NotificationStep { action, name, details, settings, warning }))
}
