//! The URL and the format of a notification's receiver, for the manifest and `bessemer notify`.

use bessemer_wire_core::v1::{Notification, NotificationFormat};

pub const FORMATS: [&str; 7] =
    ["json", "slack", "pagerduty", "teams", "google_chat", "discord", "mattermost"];

/// A variable without surrounding white space; `None` if it is unset or empty.
pub fn variable(name: &str) -> Option<String> {
    Some(std::env::var(name).ok()?.trim().to_owned()).filter(|value| !value.is_empty())
}

/// The format of the service that has URLs with such a path. Hosts vary, so they are not compared.
pub fn format_of(url: &str) -> Option<NotificationFormat> {
    let path: Vec<_> = url.split(['?', '#']).next()?.split('/').skip(3).collect();
    Some(match path[..] {
        ["services", team, _, _] if team.starts_with('T') => NotificationFormat::Slack,
        ["api", .., "webhooks", id, _] if id.parse::<u64>().is_ok() => NotificationFormat::Discord,
        ["v1", "spaces", _, "messages"] => NotificationFormat::GoogleChat,
        [.., "workflows", _, "triggers", _, "paths", "invoke"] => NotificationFormat::Teams,
        [.., "hooks", id] if id.len() == 26 => NotificationFormat::Mattermost,
        ["v2", "enqueue"] => NotificationFormat::Pagerduty,
        _ => return None,
    })
}

/// Whether these settings, as a dry run names them, send the messages elsewhere.
pub fn changes_receiver(changes: &[String]) -> bool {
    changes.iter().any(|name| matches!(name.as_str(), "url" | "routing_key" | "format"))
}

/// The warning for a notification that is removed or gets another receiver, if that leaves alerts
/// open. Only the key that has triggered an alert can resolve it.
pub fn open_alerts_warning(old: &Notification) -> Option<String> {
    let Notification { name, active, pending, .. } = old;
    let may_have_alerts = !active.is_empty() || *pending > 0;
    (old.format() == NotificationFormat::Pagerduty && may_have_alerts).then(|| {
        format!(
            "the alerts that notification {name} has triggered stay open in its previous PagerDuty \
             service. Resolve them there"
        )
    })
}

#[cfg(test)]
mod tests {
    use bessemer_wire_core::reflect::Word;

    use super::*;

    #[test]
    fn notify_recognizes_a_service_by_its_path() {
        for (path, expected) in [
            ("services/T01/B02/abc", "slack"),
            ("api/webhooks/123/abc?wait=true", "discord"),
            ("api/v10/webhooks/123/abc", "discord"),
            ("v1/spaces/AAA/messages?key=a/b", "google_chat"),
            ("direct/workflows/1f/triggers/manual/paths/invoke?sig=a", "teams"),
            ("chat/hooks/abcdefghijklmnopqrstuvwxyz", "mattermost"),
            ("v2/enqueue", "pagerduty"),
            ("api/webhooks/bessemer/alerts", ""),
            ("hooks/alerts", ""),
            ("", ""),
        ] {
            let found = format_of(&format!("https://receiver.test/{path}"));
            assert_eq!(found.map_or("", Word::word), expected, "{path}");
        }
    }
}
