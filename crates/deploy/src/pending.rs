//! Finds accepted work that will hand over to a code package or a queue when it ends, or that needs
//! its own function to continue.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_connection::pages::{Page, Paging};
use bessemer_connection::session::Session;
use bessemer_wire_core::v1::{self, TaskGroupState, TaskState};

use super::app::{Id, Kind};
use super::unfinished::jobs;

const UNFINISHED: [TaskState; 4] =
    [TaskState::Delayed, TaskState::Waiting, TaskState::Preparing, TaskState::Running];

/// Describes one such use for each of `targets` that has any: by a group, or by a task of `codes`.
pub async fn uses(
    session: &mut Session,
    targets: &[Id],
    codes: Vec<String>,
) -> anyhow::Result<BTreeMap<Id, String>> {
    let mut uses = BTreeMap::new();
    if targets.is_empty() {
        return Ok(uses);
    }
    // In this order, a group that is sealed meanwhile is not missed.
    for state in [TaskGroupState::Open, TaskGroupState::Sealed].map(i32::from) {
        let groups = Paging::ALL.fetch(async |previous, per_page| {
            let request =
                v1::ListTaskGroupsRequest { previous, per_page, state, ..Default::default() };
            let page = session.call(request).await?;
            Ok(Page { entries: page.groups, next: page.next })
        });
        for group in groups.await?.entries {
            if let Some(to) = group.then.map(id).filter(|to| targets.contains(to)) {
                uses.insert(to, format!("is the callback of the unfinished group {}", group.name));
            }
        }
    }
    for code in codes {
        let mut chains = destinations(session, &code).await?;
        chains.retain(|(_, to)| targets.contains(to));
        let mut next = Some(String::new());
        while let Some(previous) =
            next.filter(|_| chains.iter().any(|it| !uses.contains_key(&it.1)))
        {
            let request = v1::ListTasksRequest {
                code: code.clone(),
                states: UNFINISHED.map(i32::from).into(),
                previous,
                per_page: bessemer_model::limits::PER_PAGE_MAX,
                ..Default::default()
            };
            let page = session.call(request).await?;
            for (revision, to) in &chains {
                if let Some(task) = page.tasks.iter().find(|task| task.revision == *revision) {
                    let why = format!("follows the unfinished task {} of {code}", task.id);
                    uses.insert(to.clone(), why);
                }
            }
            next = page.next;
        }
    }
    for target in targets.iter().filter(|id| id.kind == Kind::Code) {
        if let Some(jobs) = own_jobs(session, &target.name).await? {
            let why = format!("has {jobs} (after a rename, add aliases=[{:?}])", target.name);
            uses.insert(target.clone(), why);
        }
    }
    Ok(uses)
}

/// Describes the jobs that a deletion of the function would harm. The tasks of a deleted code
/// package still run, but a suspended job can no longer be retried, or call what is pruned with it.
async fn own_jobs(session: &mut Session, name: &str) -> anyhow::Result<Option<String>> {
    let code = session.call(v1::GetCodeRequest { code: name.into(), ..Default::default() }).await?;
    if code.waiting == 0 {
        return Ok(None);
    }
    if code.settings.is_some_and(|settings| settings.on_workers) {
        return Ok(Some(jobs(code.waiting)));
    }
    let mut next = Some(String::new());
    while let Some(previous) = next {
        let request = v1::ListTasksRequest {
            code: name.into(),
            states: vec![TaskState::Delayed.into()],
            suspended: true,
            previous,
            per_page: bessemer_model::limits::PER_PAGE_MAX,
            ..Default::default()
        };
        let page = session.call(request).await?;
        if let Some(task) = page.tasks.iter().find(|task| task.wait.is_some()) {
            return Ok(Some(format!("the suspended task {}", task.id)));
        }
        next = page.next;
    }
    Ok(None)
}

/// The destinations and `on_abort` of each retained revision. A task keeps those of its own.
async fn destinations(session: &mut Session, code: &str) -> anyhow::Result<BTreeSet<(u32, Id)>> {
    let (mut all, mut next) = (BTreeSet::new(), Some(0));
    while let Some(previous) = next {
        let request =
            v1::ListRevisionsRequest { code: code.into(), previous, ..Default::default() };
        let page = session.call(request).await?;
        for v1::Revision { revision, settings, .. } in page.revisions {
            let v1::CodeSettings { on_success, on_failure, on_cancel, on_abort, .. } =
                settings.unwrap_or_default();
            let given = [on_success, on_failure, on_cancel].into_iter().flatten();
            all.extend(given.map(|to| (revision, id(to))));
            all.extend((!on_abort.is_empty()).then(|| (revision, Kind::Code.named(on_abort))));
        }
        next = page.next;
    }
    Ok(all)
}

fn id(to: v1::TaskDestination) -> Id {
    if to.code.is_empty() { Kind::Queue.named(to.queue) } else { Kind::Code.named(to.code) }
}
