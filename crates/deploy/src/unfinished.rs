//! Finds the unfinished jobs that a release cannot run, for the warnings of a worker or a deploy.
//!
//! Invariants: it only reads; its requests are bounded, so it may miss jobs; a warning quotes no
//! argument's value.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_connection::exit::has_code;
use bessemer_connection::pages::{Page, Paging};
use bessemer_connection::session::Session;
use bessemer_model::limits::PER_PAGE_MAX;
use bessemer_wire_core::v1::{self, RevisionPolicy, TaskState};

use super::app::{App, Kind};
use super::live::applications;

/// Pages of each of the two lists from which the sample is taken.
const PAGES_MAX: usize = 3;
/// Tasks whose payloads are read: of one function, and in all.
const SAMPLE_PER_FUNCTION_MAX: usize = 20;
const SAMPLE_MAX: usize = 200;

/// The functions of a project that have suspended, delayed or waiting tasks.
pub struct Unfinished(Vec<v1::Code>);

impl Unfinished {
    pub async fn read(session: &mut Session) -> anyhow::Result<Unfinished> {
        let all = Paging::ALL.fetch(async |previous, per_page| {
            let request = v1::ListCodesRequest { previous, per_page, ..Default::default() };
            let mut page = session.call(request).await?;
            page.codes.retain(|code| code.waiting > 0);
            Ok(Page { entries: page.codes, next: page.next })
        });
        Ok(Unfinished(all.await?.entries))
    }

    /// Those that the application owns, but that this release does not declare.
    pub async fn undeclared(
        &self,
        session: &mut Session,
        app: &App,
    ) -> anyhow::Result<Vec<&v1::Code>> {
        let is_declared = |it: &&v1::Code| app.resources.contains_key(&Kind::Code.named(&it.name));
        let mut codes = Vec::from_iter(self.0.iter().filter(|code| !is_declared(code)));
        if !codes.is_empty() {
            let own = applications(session).await?.into_iter().find(|it| it.name == app.name);
            let mut owned = own.unwrap_or_default().resources;
            owned.retain(|resource| resource.kind == Kind::Code.word());
            let owned = BTreeSet::from_iter(owned.into_iter().map(|resource| resource.name));
            codes.retain(|code| owned.contains(&code.name));
        }
        Ok(codes)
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
        let wanted = self.0.iter().filter(|code| app.signature(&code.name).is_some());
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

/// The warning about a function that `Unfinished::undeclared` has returned.
pub fn undeclared_warning(code: &v1::Code) -> String {
    let (name, jobs) = (&code.name, jobs(code.waiting));
    let fate = match code.settings.as_ref().is_some_and(|it| it.on_workers) {
        true => format!("its workers cannot run {jobs} of that name"),
        false => format!("{jobs} of that name will run the code of an earlier deploy"),
    };
    format!(
        "this release has no function {name}, so {fate}. If you renamed it, give the new function \
         aliases=[{name:?}]. To drop its jobs, run `bessemer task cancel --all --function {name}`"
    )
}

pub(super) fn jobs(count: u64) -> String {
    format!("{count} unfinished job{}", if count == 1 { "" } else { "s" })
}
