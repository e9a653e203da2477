//! The flow control fields of a task's row, which format 3 added. Defaults write nothing.

use std::borrow::Cow;

use bessemer_model::work::task_group::GroupLink;
use bessemer_model::work::{Ahead, Cost, EarlyId, GrantedGrace, RetryHint, Terms};
use bessemer_model::{Millis, TaskId};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::report::{put_retry_hint, take_retry_hint};
use crate::codec::security::{put_list_field, take_list_field};
use crate::codec::task_group::{put_link, take_link};
use crate::codec::task_options::{put_cost_field, put_early_id, take_cost_field, take_early_id};
use crate::codec::work_fields::{put_text_field, take_text_field};
use crate::fault::DecodeError;
use crate::tables::batch::BatchCall;
use crate::tables::limit::{put_numbers, take_numbers};
use crate::tables::lineage::{Children, ProvenanceRun};
use crate::tables::supersede::Supersession;
use crate::tables::task_key;
use crate::tables::task_outcome::TaskOutcome;
use crate::tables::task_steps::TaskSteps;

/// These continue the tags of `task.rs`.
const KEY: u8 = 30;
const UNIQUE: u8 = 40;
const AFTER: u8 = 41;
const RETRY_HINT: u8 = 42;
const GROUP: u8 = 50;
const INHERITS_POOL: u8 = 60;
const INHERITS_TIMEOUT: u8 = 61;
/// Added by format 4.
const EXPIRES_AT: u8 = 70;
const OVERDUE: u8 = 71;
const UNPINNED: u8 = 72;
const HAS_ERROR: u8 = 73;
const REFERENCE: u8 = 74;
const ONCE: u8 = 75;
const HANDLES_ABORT: u8 = 76;
const SLOT: u8 = 80;
const RUNS_ALONE: u8 = 81;
const STARTED_BY: u8 = 105;
const CHILDREN: u8 = 106;
const PROVENANCE: u8 = 107;
/// Added by format 5. They follow the tags of `task_steps.rs`.
const CONFIRMS_START: u8 = 130;
const GRACE: u8 = 131;
const UNREGISTERED: u8 = 132;
const OWN_CONCURRENCY: u8 = 140;
/// The second tag was added by format 6.
const PERMITS: [u8; 2] = [150, 154];
/// Added by format 6.
const INHERITS_KEY: u8 = 155;
/// Added by format 6. It follows `GRACE`.
const GRANTED_GRACE: u8 = 210;
const AHEAD: u8 = 212;
/// Added by format 6.
const JOB: u8 = 158;
const STREAM_BYTES: u8 = 244;
const EARLY_IDS: u8 = 230;
const EARLY_ID: u8 = 231;
const CALL: u8 = 245;
const COST: u8 = 184;
const IS_CHECKED: u8 = 185;
const IS_EDITED: u8 = 186;

/// A retry starts with a copy of it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TaskFlow {
    /// As in `TaskOptions`.
    pub key: Box<str>,
    /// It has `key` from the task that started it, so no per-key limit applies to it.
    pub inherits_key: bool,
    /// Its unique value; empty for none.
    pub unique: Box<str>,
    /// The unfinished task of the same unique value that it follows, or the one that submitted it
    /// as its retry. While this is set, it is delayed and has no timer.
    pub after: Option<TaskId>,
    /// What its worker asked for when it failed.
    pub retry_hint: Option<RetryHint>,
    pub group: Option<Box<GroupLink>>,
    /// Its trigger gave no such value, so a manual retry takes the newest default.
    pub inherits_pool: bool,
    pub inherits_timeout: bool,
    /// When it expires unless it has started. A retry has none.
    pub expires_at: Option<Millis>,
    /// `expires_at` came before its end, so its timer is gone.
    pub is_overdue: bool,
    /// It is delayed, and does not keep its revision from being deleted. It takes the newest one
    /// when its delay ends.
    pub is_unpinned: bool,
    /// Its stored result is its handler's exception (`TaskResult::is_error`).
    pub has_error: bool,
    /// As in `TaskOptions`.
    pub reference: Box<str>,
    pub once: Box<str>,
    /// An `on_abort` created it.
    pub handles_abort: bool,
    /// The number of its runner's shared slot, while it is in one.
    pub slot: Option<u32>,
    /// Its concurrency, while it is in a mixed slot whose first task had another one.
    pub own_concurrency: Option<u32>,
    /// An instance or a call that it shared has died, so it shares neither again.
    pub runs_alone: bool,
    /// The task whose token submitted its first try.
    pub started_by: Option<TaskId>,
    /// What this try created with its own token.
    pub children: Option<Box<Children>>,
    /// Of its first messages, as `task/by_message.rs` copied it.
    pub provenance: Vec<ProvenanceRun>,
    pub steps: TaskSteps,
    /// Of its attempt, while a runner holds it.
    pub terms: Terms,
    /// Set from its submit to an unknown function until it has that function's settings.
    pub unregistered: Option<Unregistered>,
    /// The shared limits that its attempt counts towards, while a runner holds it.
    pub permits: Vec<u64>,
    /// Its row in `job.rs`, unless it is the only try of its job.
    pub job: Option<TaskId>,
    /// Set if it counts in `StreamRow::tries`: what it had added to the stream when it ended.
    pub stream_bytes: Option<u64>,
    /// That of the submit that created its job. It names the first try.
    pub early_id: Option<EarlyId>,
    /// Those that name this try: of its own submit and of those that were merged into it, the
    /// newest last.
    pub early_ids: Vec<EarlyId>,
    pub outcome: TaskOutcome,
    pub call: Option<Box<BatchCall>>,
    pub supersession: Supersession,
    /// As in `TaskOptions`.
    pub cost: Cost,
    pub is_checked: bool,
    /// A manual retry has overwritten its payload.
    pub is_edited: bool,
}

/// What the submit of a task asked for, where the row cannot show it before the registration.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Unregistered {
    pub inherits_priority: bool,
    pub expires_at: Option<Millis>,
}

impl TaskFlow {
    /// The name of the key's row that counts it; empty without a key.
    pub fn key_name(&self) -> Cow<'_, str> {
        task_key::name(&self.key, self.inherits_key)
    }

    /// Without what applies to one try only.
    pub fn for_retry(&self) -> TaskFlow {
        TaskFlow {
            after: None,
            retry_hint: None,
            expires_at: None,
            is_overdue: false,
            has_error: false,
            once: "".into(),
            slot: None,
            own_concurrency: None,
            children: None,
            provenance: Vec::new(),
            steps: self.steps.for_retry(),
            terms: Terms::default(),
            unregistered: None,
            permits: Vec::new(),
            job: None,
            stream_bytes: None,
            early_ids: Vec::new(),
            outcome: self.outcome.for_retry(),
            call: None,
            supersession: self.supersession.for_retry(),
            is_edited: false,
            ..self.clone()
        }
    }

    pub fn put_fields(&self, writer: &mut Writer) {
        put_text_field(writer, KEY, &self.key);
        put_text_field(writer, UNIQUE, &self.unique);
        writer.field(AFTER, self.after.map(|task| task.0), Writer::var);
        writer.field(RETRY_HINT, self.retry_hint, put_retry_hint);
        writer.field(GROUP, self.group.as_deref(), put_link);
        writer.flag_field(INHERITS_POOL, self.inherits_pool);
        writer.flag_field(INHERITS_TIMEOUT, self.inherits_timeout);
        writer.field(EXPIRES_AT, self.expires_at.map(|at| at.0), Writer::var);
        writer.flag_field(OVERDUE, self.is_overdue);
        writer.flag_field(UNPINNED, self.is_unpinned);
        writer.flag_field(HAS_ERROR, self.has_error);
        put_text_field(writer, REFERENCE, &self.reference);
        put_text_field(writer, ONCE, &self.once);
        writer.flag_field(HANDLES_ABORT, self.handles_abort);
        writer.field(SLOT, self.slot.map(u64::from), Writer::var);
        writer.flag_field(RUNS_ALONE, self.runs_alone);
        writer.field(STARTED_BY, self.started_by.map(|task| task.0), Writer::var);
        writer.field(CHILDREN, self.children.as_deref(), Children::put);
        put_list_field(writer, PROVENANCE, &self.provenance, ProvenanceRun::put);
        self.steps.put_fields(writer);
        writer.flag_field(CONFIRMS_START, self.terms.confirms_start);
        writer.number_field(GRACE, self.terms.grace.0, 0);
        writer.field(GRANTED_GRACE, self.terms.granted, |writer, grace| {
            [grace.min, grace.max, grace.run_max].iter().for_each(|time| writer.var(time.0));
            writer.option_var(grace.started_at.map(|at| at.0));
        });
        writer.field(AHEAD, self.terms.ahead, |writer, ahead| {
            writer.var(ahead.number);
            writer.var(ahead.places.into());
        });
        writer.field(UNREGISTERED, self.unregistered, |writer, own| {
            writer.u8(own.inherits_priority.into());
            writer.option_var(own.expires_at.map(|at| at.0));
        });
        writer.field(OWN_CONCURRENCY, self.own_concurrency.map(u64::from), Writer::var);
        put_numbers(writer, PERMITS, &self.permits);
        writer.flag_field(INHERITS_KEY, self.inherits_key);
        writer.field(JOB, self.job.map(|job| job.0), Writer::var);
        writer.field(STREAM_BYTES, self.stream_bytes, Writer::var);
        put_list_field(writer, EARLY_IDS, &self.early_ids, put_early_id);
        writer.field(EARLY_ID, self.early_id.as_ref(), put_early_id);
        self.outcome.put_fields(writer);
        writer.field(CALL, self.call.as_deref(), BatchCall::put);
        self.supersession.put_fields(writer);
        put_cost_field(writer, COST, &self.cost);
        writer.flag_field(IS_CHECKED, self.is_checked);
        writer.flag_field(IS_EDITED, self.is_edited);
    }

    pub fn take_fields(reader: &mut Reader<'_>) -> Result<TaskFlow, DecodeError> {
        Ok(TaskFlow {
            // In the order of `put_fields`.
            key: take_text_field(reader, KEY)?,
            unique: take_text_field(reader, UNIQUE)?,
            after: reader.field(AFTER, Reader::var)?.map(TaskId),
            retry_hint: reader.field(RETRY_HINT, take_retry_hint)?,
            group: reader.field(GROUP, take_link)?.map(Box::new),
            inherits_pool: reader.flag_field(INHERITS_POOL)?,
            inherits_timeout: reader.flag_field(INHERITS_TIMEOUT)?,
            expires_at: reader.field(EXPIRES_AT, Reader::var)?.map(Millis),
            is_overdue: reader.flag_field(OVERDUE)?,
            is_unpinned: reader.flag_field(UNPINNED)?,
            has_error: reader.flag_field(HAS_ERROR)?,
            reference: take_text_field(reader, REFERENCE)?,
            once: take_text_field(reader, ONCE)?,
            handles_abort: reader.flag_field(HANDLES_ABORT)?,
            slot: reader.field(SLOT, Reader::var32)?,
            runs_alone: reader.flag_field(RUNS_ALONE)?,
            started_by: reader.field(STARTED_BY, Reader::var)?.map(TaskId),
            children: reader.field(CHILDREN, Children::take)?.map(Box::new),
            provenance: take_list_field(reader, PROVENANCE, ProvenanceRun::take)?,
            steps: TaskSteps::take_fields(reader)?,
            terms: Terms {
                confirms_start: reader.flag_field(CONFIRMS_START)?,
                grace: Millis(reader.number_field(GRACE, 0)?),
                granted: reader.field(GRANTED_GRACE, |reader| {
                    Ok(GrantedGrace {
                        min: Millis(reader.var()?),
                        max: Millis(reader.var()?),
                        run_max: Millis(reader.var()?),
                        started_at: reader.option_var()?.map(Millis),
                    })
                })?,
                ahead: reader.field(AHEAD, |reader| {
                    Ok(Ahead { number: reader.var()?, places: reader.var32()? })
                })?,
            },
            unregistered: reader.field(UNREGISTERED, |reader| {
                let inherits_priority = reader.flag()?;
                Ok(Unregistered { inherits_priority, expires_at: reader.option_var()?.map(Millis) })
            })?,
            own_concurrency: reader.field(OWN_CONCURRENCY, Reader::var32)?,
            permits: take_numbers(reader, PERMITS)?,
            inherits_key: reader.flag_field(INHERITS_KEY)?,
            job: reader.field(JOB, Reader::var)?.map(TaskId),
            stream_bytes: reader.field(STREAM_BYTES, Reader::var)?,
            early_ids: take_list_field(reader, EARLY_IDS, take_early_id)?,
            early_id: reader.field(EARLY_ID, take_early_id)?,
            outcome: TaskOutcome::take_fields(reader)?,
            call: reader.field(CALL, BatchCall::take)?.map(Box::new),
            supersession: Supersession::take_fields(reader)?,
            cost: take_cost_field(reader, COST)?,
            is_checked: reader.flag_field(IS_CHECKED)?,
            is_edited: reader.flag_field(IS_EDITED)?,
        })
    }
}
