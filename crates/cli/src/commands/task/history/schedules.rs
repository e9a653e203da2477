//! The schedules that are erased with a key's tasks.

use bessemer_connection::exit::has_code;
use bessemer_connection::pages::{Page, Paging};
use bessemer_connection::session::Session;
use bessemer_wire_core::v1::{
    DeleteScheduleRequest, KeptTask, ListSchedulesRequest, ListTasksRequest, Schedule,
    ScheduleState,
};

/// The schedules with the request's key whose tasks match. A filter by time or text selects only
/// some of a schedule's tasks, and therefore no schedule.
pub async fn matching(
    session: &mut Session,
    request: &ListTasksRequest,
) -> anyhow::Result<Vec<Schedule>> {
    let ListTasksRequest { key, code, label, pool, .. } = request.clone();
    let plain = ListTasksRequest { key, code, label, pool, ..Default::default() };
    if request.key.is_empty() || *request != plain {
        return Ok(Vec::new());
    }
    let all = Paging::ALL.fetch(async |previous, per_page| {
        let key = request.key.clone();
        let request = ListSchedulesRequest { previous, per_page, key, ..Default::default() };
        Ok(Page::new(session.call(request).await?.schedules, per_page, |one| one.id.clone()))
    });
    let mut all = all.await?.entries;
    all.retain(|one| {
        one.asked.as_ref().and_then(|asked| asked.task.as_ref()).is_some_and(|task| {
            [
                (&request.code, &task.code),
                (&request.label, &task.label),
                (&request.pool, &task.pool),
            ]
            .iter()
            .all(|(wanted, own)| wanted.is_empty() || wanted == own)
        })
    });
    Ok(all)
}

/// Returns those that are kept, because they have not ended and `cancel` is not given.
pub async fn delete(
    session: &mut Session,
    schedules: &[Schedule],
    cancel: bool,
) -> anyhow::Result<Vec<KeptTask>> {
    let mut kept = Vec::new();
    for one in schedules {
        if !cancel && matches!(one.state(), ScheduleState::Active | ScheduleState::Paused) {
            kept.push(KeptTask {
                task: one.id.clone(),
                reason: "The schedule has not ended".into(),
            });
            continue;
        }
        let request = DeleteScheduleRequest { schedule: one.id.clone(), ..Default::default() };
        match session.call(request).await {
            Err(error) if !has_code(&error, "ScheduleMissing") => return Err(error),
            Ok(_) | Err(_) => {}
        }
    }
    Ok(kept)
}

/// Continues a number of tasks.
pub fn and(count: usize) -> String {
    match count {
        0 => String::new(),
        1 => " and 1 schedule".into(),
        count => format!(" and {count} schedules"),
    }
}
