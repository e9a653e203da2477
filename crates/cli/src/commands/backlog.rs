//! Reports the tasks that wait on older revisions after a deploy or a rollback, or moves them.

use std::collections::BTreeMap;

use anyhow::Context;
use bessemer_connection::exit::has_code;
use bessemer_connection::session::Session;
use bessemer_connection::terminal::warn;
use bessemer_wire_core::v1::{GetCodeRequest, MoveWaitingTasksRequest};

/// Numbers of waiting and delayed tasks.
#[derive(Clone, Copy, Debug, Default)]
pub struct Backlog {
    /// Moved to the newest revision.
    pub moved: u64,
    /// Still on older revisions.
    pub waiting: u64,
}

impl Backlog {
    /// Prints to standard error, and nothing for a count of 0.
    pub fn report(self, code: &str) {
        report_moved(self.moved);
        if self.waiting > 0 {
            let (code, count) = (code.escape_debug(), self.waiting);
            let (fact, them) = match count {
                1 => ("task waits on an older revision", "it"),
                _ => ("tasks wait on older revisions", "them"),
            };
            warn(&format!(
                "{count} {fact} of {code}; move {them} with `bessemer code move-waiting {code}`, \
                 or give --move-waiting next time"
            ));
        }
    }
}

fn report_moved(count: u64) {
    if count > 0 {
        let plural = if count == 1 { "" } else { "s" };
        eprintln!("moved {count} waiting task{plural} to the newest revision");
    }
}

/// Moves or counts the waiting tasks of `codes`, skips those that are missing, and reports. `moved`
/// tasks were already moved by uploads.
pub async fn settle(
    session: &mut Session,
    codes: &[String],
    move_waiting: bool,
    moved: u64,
) -> anyhow::Result<Backlog> {
    let mut total = Backlog { moved, waiting: 0 };
    for name in codes {
        let code = name.clone();
        let result = if move_waiting {
            let done = session.call(MoveWaitingTasksRequest { code, ..Default::default() }).await;
            done.map(|done| total.moved += done.moved)
        } else {
            session.call(GetCodeRequest { code, ..Default::default() }).await.map(|code| {
                Backlog { moved: 0, waiting: code.waiting_on_older_revisions }.report(name);
                total.waiting += code.waiting_on_older_revisions;
            })
        };
        match result {
            Err(error) if has_code(&error, "CodeMissing") => {}
            Err(error) if !move_waiting => {
                warn(&format!("could not count the waiting tasks of {name:?}: {error}"));
            }
            result => {
                result.with_context(|| format!("cannot move the waiting tasks of {name:?}"))?;
            }
        }
    }
    report_moved(total.moved);
    Ok(total)
}

/// Reports what `settle` would after a deploy. `revised` has the code packages that get a revision,
/// and whether their waiting tasks follow it.
pub async fn predict(
    session: &mut Session,
    codes: &[String],
    move_waiting: bool,
    revised: &BTreeMap<&str, bool>,
) -> anyhow::Result<Backlog> {
    let mut total = Backlog::default();
    for name in codes {
        let request = GetCodeRequest { code: name.clone(), ..Default::default() };
        let code = match session.call(request).await {
            Err(error) if has_code(&error, "CodeMissing") => continue,
            found => found?,
        };
        let (count, follow) = match revised.get(name.as_str()) {
            Some(follow) => (code.waiting, *follow),
            None => (code.waiting_on_older_revisions, false),
        };
        if count == 0 {
            continue;
        }
        let plural = if count == 1 { "" } else { "s" };
        let tasks = format!("{count} task{plural} of {}", name.escape_debug());
        if move_waiting || follow {
            total.moved += count;
            eprintln!("would move {tasks} to the newest revision");
        } else {
            total.waiting += count;
            warn(&format!("{tasks} would wait on older revisions without --move-waiting"));
        }
    }
    Ok(total)
}
