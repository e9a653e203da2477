//! Finds the settings of a project that start a code package by its name.
//!
//! Invariant: a search reads all routes and code packages, and at most `EXAMINED_MAX` each of
//! schedules, queues with a worker, and push queues.

use std::collections::BTreeSet;

use bessemer_model::push::Destination;
use bessemer_model::{CodeName, ProjectId, QueueName};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::paging::{Page, each};
use crate::project::lookup::number_of;
use crate::queries::read_routing::routes;
use crate::queries::read_work::{list_codes, list_schedules};
use crate::queue::lookup::find_queue;
use crate::tables::{push, queue};

const EXAMINED_MAX: usize = 1_000;
/// Schedules and revisions can be large, so they are read in pages.
const PER_PAGE: usize = 50;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Dependent {
    /// The code package that it starts, which may be missing.
    pub code: CodeName,
    /// `kind` and `name` are as in `CodeDependent` of the API.
    pub kind: &'static str,
    pub name: String,
    /// The queue or code package whose readers may see the setting; `None` for a route.
    pub scope: Option<Box<str>>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Dependents {
    /// Routes, schedules, queues, then chains.
    pub found: Vec<Dependent>,
    /// The code packages that exist.
    pub codes: BTreeSet<CodeName>,
    /// Some may be missing from `found`.
    pub is_partial: bool,
}

/// The dependents of all code packages; none if the project is missing. Needs a frozen view.
pub fn all(view: &dyn KvRead, project: &ProjectId) -> Result<Dependents, Fault> {
    let mut all = Dependents::default();
    for route in routes(view, project)? {
        if let Some(task) = route.task() {
            all.add(&task.code, "route", route.key.to_string(), None);
        }
    }
    all.add_schedules(view, project)?;
    all.add_queues(view, project)?;
    all.add_chains(view, project)?;
    Ok(all)
}

impl Dependents {
    fn add(&mut self, code: &CodeName, kind: &'static str, name: String, scope: Option<&str>) {
        self.found.push(Dependent { code: code.clone(), kind, name, scope: scope.map(Into::into) });
    }

    fn add_schedules(&mut self, view: &dyn KvRead, project: &ProjectId) -> Result<(), Fault> {
        let mut page = Page::first(PER_PAGE);
        for _ in 0..EXAMINED_MAX / PER_PAGE {
            let schedules = list_schedules(view, project, &page)?;
            for one in schedules.iter().filter(|one| !one.over) {
                let (code, name) = (&one.asked.task.code, &one.asked.name);
                let name = if name.is_empty() { one.id.to_string() } else { name.to_string() };
                self.add(code, "schedule", name, Some(code.as_str()));
            }
            let Some(last) = schedules.get(PER_PAGE - 1) else { return Ok(()) };
            page.after = Some(last.id);
        }
        self.is_partial |= !list_schedules(view, project, &Page { count: 1, ..page })?.is_empty();
        Ok(())
    }

    fn add_queues(&mut self, view: &dyn KvRead, project: &ProjectId) -> Result<(), Fault> {
        let Some(number) = number_of(view, project)? else { return Ok(()) };
        let (any, mut names) = (QueueName::new(""), BTreeSet::new());
        for prefix in [queue::worker_key(number, &any), push::listed_key(number, &any)] {
            let mut listed = Vec::new();
            each(view, Table::Index, &prefix, &Page::first(EXAMINED_MAX + 1), &mut |key, _| {
                listed.push(QueueName::new(String::from_utf8_lossy(&key[prefix.len()..])));
            })?;
            self.is_partial |= listed.len() > EXAMINED_MAX;
            names.extend(listed.into_iter().take(EXAMINED_MAX));
        }
        for queue in &names {
            let Some(row) = find_queue(view, project, queue)? else { continue };
            let scope = Some(queue.as_str());
            if let Some(worker) = &row.settings.worker {
                self.add(&worker.task.code, "worker", queue.to_string(), scope);
            }
            for (_, one) in row.settings.push.iter().flat_map(|push| &push.subscribers) {
                if let Some(Destination::Code(task)) = &one.local {
                    self.add(&task.code, "subscriber", format!("{queue}/{}", one.name), scope);
                }
            }
        }
        Ok(())
    }

    fn add_chains(&mut self, view: &dyn KvRead, project: &ProjectId) -> Result<(), Fault> {
        let mut page = Page::first(PER_PAGE);
        loop {
            let codes = list_codes(view, project, &page)?;
            for one in &codes {
                self.codes.insert(one.name.clone());
                if let Some(code) = &one.settings.scheduling.on_abort {
                    self.add(code, "on_abort", one.name.to_string(), Some(one.name.as_str()));
                }
                for (kind, to) in one.settings.scheduling.destinations() {
                    if let Destination::Code(task) = to {
                        self.add(&task.code, kind, one.name.to_string(), Some(one.name.as_str()));
                    }
                }
            }
            let Some(last) = codes.get(PER_PAGE - 1) else { return Ok(()) };
            page.after = Some(last.name.to_string());
        }
    }
}
