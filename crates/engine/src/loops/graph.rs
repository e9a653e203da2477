//! Where the queues and code packages of a project send their messages, read on demand.

use std::collections::BTreeMap;
use std::rc::Rc;

use bessemer_model::push::{Destination, PushKind};
use bessemer_model::work::CodeSettings;
use bessemer_model::{CodeId, CodeName, QueueName, QueueSettings};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::state::budget::Budget;
use crate::tables::code::{self, CodeRow, RevisionRow};
use crate::tables::{number_at, read};

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Step {
    Queue(QueueName),
    Code(CodeName),
}

impl Step {
    fn of(destination: &Destination) -> Step {
        match destination {
            Destination::Queue(queue) => Step::Queue(queue.clone()),
            Destination::Code(task) => Step::Code(task.code.clone()),
        }
    }

    pub fn shown(&self) -> Box<str> {
        match self {
            Step::Queue(queue) => queue.as_str().into(),
            Step::Code(code) => format!("code {code}").into(),
        }
    }
}

/// How a message or task gets to the next step.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Via {
    /// In addition to the step's other outputs.
    Copy,
    /// Instead of the step's other outputs.
    Choice,
    Worker,
    OnFailure,
    DeadLetter,
}

/// The edges that leave a step. Their order decides which loop a rejection names.
#[derive(Clone, PartialEq, Eq, Default)]
pub(crate) struct Outputs(pub Vec<(Via, Step)>);

impl Outputs {
    pub fn of_queue(settings: &QueueSettings) -> Outputs {
        let queue = |name: &QueueName| Step::Queue(name.clone());
        let mut edges = Vec::new();
        if let Some(push) = &settings.push {
            let fans_out = push.kind == PushKind::Multicast && push.subscribers.len() > 1;
            let via = if fans_out { Via::Copy } else { Via::Choice };
            let local = push.subscribers.iter().filter_map(|(_, one)| one.local.as_ref());
            let steps = local.map(Step::of).chain(push.error_queue.iter().map(queue));
            edges.extend(steps.map(|step| (via, step)));
        }
        edges.extend(settings.alerts.iter().map(|alert| (Via::Copy, queue(&alert.rule.queue))));
        edges.extend(
            settings.worker.iter().map(|it| (Via::Worker, Step::Code(it.task.code.clone()))),
        );
        edges.extend(settings.dead_letter.iter().map(|it| (Via::DeadLetter, queue(&it.queue))));
        Outputs(edges)
    }

    pub fn of_code(settings: &CodeSettings) -> Outputs {
        let success = settings.scheduling.on_success.iter().map(|to| (Via::Choice, Step::of(to)));
        let hooks = settings.scheduling.on_failure.iter().chain(&settings.scheduling.on_cancel);
        let failure = hooks.map(|to| (Via::OnFailure, Step::of(to)));
        let abort =
            settings.scheduling.on_abort.iter().map(|code| (Via::Copy, Step::Code(code.clone())));
        Outputs(success.chain(failure).chain(abort).collect())
    }

    /// All but the dead-letter queue.
    pub fn targets(&self) -> Vec<Step> {
        let created = self.0.iter().filter(|(via, _)| *via != Via::DeadLetter);
        created.map(|(_, step)| step.clone()).collect()
    }
}

type FindQueue<'a> = Box<dyn Fn(&QueueName) -> Result<Option<QueueSettings>, Fault> + 'a>;

/// Reads each step once, and charges `budget` for it.
pub(crate) struct Graph<'a> {
    pub rows: &'a dyn KvRead,
    pub project: u64,
    /// During an entry, a queue may be newer than its row.
    pub find_queue: FindQueue<'a>,
    pub budget: &'a Budget,
    pub known: BTreeMap<Step, Rc<Outputs>>,
}

impl Graph<'_> {
    /// A missing queue or code package has none.
    pub fn outputs(&mut self, step: &Step) -> Result<Rc<Outputs>, Fault> {
        if let Some(known) = self.known.get(step) {
            return Ok(known.clone());
        }
        let stored = match step {
            Step::Queue(name) => (self.find_queue)(name)?.map(|settings| {
                self.budget.charge_queue(&settings);
                Outputs::of_queue(&settings)
            }),
            Step::Code(name) => self.newest_revision(name)?.map(|revision| {
                self.budget.charge_code(&revision.settings);
                Outputs::of_code(&revision.settings)
            }),
        };
        self.budget.charge(usize::from(stored.is_none()), 0);
        let outputs = Rc::new(stored.unwrap_or_default());
        self.known.insert(step.clone(), outputs.clone());
        Ok(outputs)
    }

    fn newest_revision(&self, name: &CodeName) -> Result<Option<RevisionRow>, Fault> {
        let key = code::name_key(self.project, name);
        let Some(id) = self.rows.get(Table::Row, &key)? else { return Ok(None) };
        let id = CodeId(number_at(&id, 0)?);
        let row = read(self.rows, Table::Row, &code::key(id), CodeRow::decode)?;
        let row = row.ok_or_else(|| Fault::corrupt("a name has no code", key))?;
        read(self.rows, Table::Row, &code::revision_key(id, row.revision), RevisionRow::decode)
    }
}
