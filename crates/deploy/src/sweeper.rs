//! The function and the schedule that send the rows of a deployed application's outboxes.
//!
//! A worker's processes sweep by themselves. A deployed function has no process and no token between
//! its tasks, so only a schedule can do that reliably.

use serde_json::json;

use super::app::App;
use super::codes::Function;
use super::document::{Node, Problems};
use super::{keys, triggers};

/// Adds the schedule, unless the manifest disables the function, and returns that function.
pub fn add(
    app: &mut App,
    root: &Node,
    handler: String,
    problems: &mut Problems,
) -> anyhow::Result<Function> {
    // A schedule's name has at most 64 bytes.
    let name = format!("{:.57}.outbox", app.name);
    if root.get("functions").get(&name).is_enabled() && !root.get("schedules").has(&name) {
        let schedule = json!({"code": name, "every": "1m", "overlap": "skip"});
        let mut part = Node::from_json(&app.at, json!({"schedules": {&name: schedule}}));
        keys::MANIFEST.check("", &mut part, problems);
        triggers::add(app, &part, problems);
    }
    // A row may name any function of the project, and the reports need this permission too.
    let settings = json!({"allow": ["invoke:*"], "timeout": "10m", "keep_successes": "1h"});
    Ok(serde_json::from_value(json!({"name": name, "handler": handler, "settings": settings}))?)
}
