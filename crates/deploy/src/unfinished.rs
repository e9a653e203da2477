//! Finds the unfinished jobs and the schedules that a release cannot run, for the warnings of a
//! worker or a deploy.
//!
//! Invariants: it only reads; its requests are bounded, so it may miss jobs; a warning quotes no
//! argument's value.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_connection::exit::has_code;
use bessemer_connection::pages::{Page, Paging};
use bessemer_connection::session::Session;
use bessemer_model::limits::PER_PAGE_MAX;
use bessemer_wire_core::v1::{self, RevisionPolicy, ScheduleState, TaskState};

use super::app::{App, Kind};
use super::live::{applications, parse_id, schedules};

/// Pages of each of the two lists from which the sample is taken.
const PAGES_MAX: usize = 3;
/// Tasks whose payloads are read: of one function, and in all.
const SAMPLE_PER_FUNCTION_MAX: usize = 20;
const SAMPLE_MAX: usize = 200;

/// The functions of a project, with the numbers of their suspended, delayed or waiting tasks.
pub struct Unfinished(Vec<v1::Code>);

/// A function that an application owns and that is still in use, but that a release lacks.
#[derive(Clone, Copy)]
pub struct Undeclared<'a> {
    pub code: &'a v1::Code,
    /// Its active schedules that belong to no manifest, such as those of `Schedule.set`.
    schedules: usize,
}

impl Unfinished {
    pub async fn read(session: &mut Session) -> anyhow::Result<Unfinished> {
        let all = Paging::ALL.fetch(async |previous, per_page| {
            let request = v1::ListCodesRequest { previous, per_page, ..Default::default() };
            let page = session.call(request).await?;
            Ok(Page { entries: page.codes, next: page.next })
        });
        Ok(Unfinished(all.await?.entries))
    }

    pub async fn undeclared(
        &self,
        session: &mut Session,
        app: &App,
    ) -> anyhow::Result<Vec<Undeclared<'_>>> {
        let is_declared = |it: &&v1::Code| app.resources.contains_key(&Kind::Code.named(&it.name));
        let mut codes = Vec::from_iter(self.0.iter().filter(|code| !is_declared(code)));
        if codes.is_empty() {
            return Ok(Vec::new());
        }
        let own = applications(session).await?.into_iter().find(|it| it.name == app.name);
        let owned = own.unwrap_or_default().resources.into_iter();
        let owned = BTreeSet::from_iter(owned.filter_map(|it| parse_id(&it.kind, &it.name)));
        codes.retain(|code| owned.contains(&Kind::Code.named(&code.name)));
        let mut counts = BTreeMap::<String, usize>::new();
        for schedule in if codes.is_empty() { Vec::new() } else { schedules(session).await? } {
            let is_active = schedule.state() == ScheduleState::Active;
            let v1::NewSchedule { name, task, .. } = schedule.asked.unwrap_or_default();
            if is_active && !owned.contains(&Kind::Schedule.named(name)) {
                *counts.entry(task.unwrap_or_default().code).or_default() += 1;
            }
        }
        let all = codes.into_iter().map(|code| Undeclared {
            code,
            schedules: counts.get(&code.name).copied().unwrap_or(0),
        });
        Ok(all.filter(|it| it.code.waiting > 0 || it.schedules > 0).collect())
    }

    /// One warning for each function that has sampled jobs whose arguments do not fit it.
    pub async fn unfit(&self, session: &mut Session, app: &App) -> anyhow::Result<Vec<String>> {
        let mut warnings = Vec::new();
        let samples = self.sample(session, app).await?;
        let share = (SAMPLE_MAX / samples.len().max(1)).clamp(1, SAMPLE_PER_FUNCTION_MAX);
        for (code, mut tasks) in samples.into_iter().take(SAMPLE_MAX) {
            let Some(signature) = app.signature(&code.name) else { continue };
            tasks.truncate(share);
            let (checked, mut unfit) = (tasks.len(), Vec::new());
            for task in tasks {
                let request = v1::GetTaskRequest { task, ..Default::default() };
                let task = match session.call(request).await {
                    Err(error) if has_code(&error, "TaskMissing") => continue,
                    task => task?,
                };
                if let Err(why) = signature.check(task.payload.as_deref().unwrap_or_default()) {
                    unfit.push((task.id, why));
                }
            }
            let Some((task, why)) = unfit.first() else { continue };
            let (name, count) = (&code.name, unfit.len() as u64);
            let scope = match (checked as u64) < code.waiting {
                true => format!(" ({checked} of {} were checked)", code.waiting),
                false => String::new(),
            };
            warnings.push(format!(
                "the arguments of {} do not fit {name} in this release{scope}. In task {task}, \
                 {why}. Make the function accept them, for example with a default, or correct them \
                 with `bessemer task retry {task} --payload JSON`",
                jobs(count)
            ));
        }
        Ok(warnings)
    }

    /// Ids of tasks that would run this release, by function.
    async fn sample(
        &self,
        session: &mut Session,
        app: &App,
    ) -> anyhow::Result<Vec<(&v1::Code, Vec<String>)>> {
        let wanted = self.0.iter().filter(|it| it.waiting > 0 && app.signature(&it.name).is_some());
        let mut found =
            BTreeMap::from_iter(wanted.map(|code| (code.name.as_str(), (code, Vec::new()))));
        let total: u64 = self.0.iter().map(|code| code.waiting).sum();
        let states = [TaskState::Delayed, TaskState::Waiting].map(i32::from).to_vec();
        let mut lists = vec![v1::ListTasksRequest { states, ..Default::default() }];
        // A backlog of newer tasks must not hide the jobs that have waited longest.
        if total > PAGES_MAX as u64 * u64::from(PER_PAGE_MAX) {
            lists.insert(0, v1::ListTasksRequest { suspended: true, ..Default::default() });
        }
        for list in lists {
            let (mut next, mut left) = (Some(String::new()), total);
            for _ in 0..PAGES_MAX {
                let is_full = |(code, ids): &(&v1::Code, Vec<String>)| {
                    ids.len() as u64 >= code.waiting.min(SAMPLE_PER_FUNCTION_MAX as u64)
                };
                let is_done = left == 0 || found.values().all(is_full);
                let Some(previous) = next.filter(|_| !is_done) else { break };
                // A page that can be filled ends the search early.
                let per_page = left.min(PER_PAGE_MAX.into()) as u32;
                let request = v1::ListTasksRequest { previous, per_page, ..list.clone() };
                let page = session.call(request).await?;
                (next, left) = (page.next, left.saturating_sub(page.tasks.len() as u64));
                for task in page.tasks.into_iter().filter(has_only_its_payload) {
                    if let Some((code, ids)) = found.get_mut(task.code.as_str())
                        && runs_newest_revision(code, &task)
                        && !ids.contains(&task.id)
                    {
                        ids.push(task.id);
                    }
                }
            }
        }
        Ok(found.into_values().collect())
    }
}

/// A task stays on a pinned revision only until its first wait.
fn runs_newest_revision(code: &v1::Code, task: &v1::Task) -> bool {
    let is_pinned = |it: &v1::CodeSettings| it.revision_policy() == RevisionPolicy::Pinned;
    task.wait.is_some() || !code.settings.as_ref().is_some_and(is_pinned)
}

/// A group's callback also gets the results, and a queue's message is passed as one argument.
fn has_only_its_payload(task: &v1::Task) -> bool {
    task.message_id.is_none() && (task.group.is_none() || task.group_index.is_some())
}

impl Undeclared<'_> {
    pub fn warning(&self) -> String {
        let (name, count) = (&self.code.name, self.schedules);
        let (mut users, mut remedy) = (Vec::new(), String::new());
        if self.code.waiting > 0 {
            users.push(jobs(self.code.waiting));
            remedy +=
                &format!(" To drop its jobs, run `bessemer task cancel --all --function {name}`.");
        }
        if count > 0 {
            users.push(format!("{count} schedule{}", if count == 1 { "" } else { "s" }));
            remedy += " Set its schedules again with the new name, or cancel them.";
        }
        let (users, remedy) = (users.join(" and "), remedy.trim_end_matches('.'));
        let fate = match self.code.settings.as_ref().is_some_and(|it| it.on_workers) {
            true => format!("its workers cannot run {users} of that name"),
            false => format!("{users} of that name will run the code of an earlier deploy"),
        };
        format!(
            "this release has no function {name}, so {fate}. If you renamed it, give the new \
             function aliases=[{name:?}].{remedy}"
        )
    }
}

pub(super) fn jobs(count: u64) -> String {
    format!("{count} unfinished job{}", if count == 1 { "" } else { "s" })
}
