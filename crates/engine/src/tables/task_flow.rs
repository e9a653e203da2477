//! The fields that a task's row has gained since format 3. Defaults write nothing.

use std::borrow::Cow;

use bessemer_model::work::task_group::GroupLink;
use bessemer_model::work::{Ahead, Cost, EarlyId, GrantedGrace, RetryHint, Terms};
use bessemer_model::{Millis, TaskId};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::tagged::{Field, tagged_fields, task_fields, values};
use crate::fault::DecodeError;
use crate::tables::batch::BatchCall;
use crate::tables::limit::{put_numbers, take_numbers};
use crate::tables::lineage::{Children, ProvenanceRun};
use crate::tables::supersede::Supersession;
use crate::tables::task_key;
use crate::tables::task_outcome::TaskOutcome;
use crate::tables::task_steps::TaskSteps;

task_fields! {
    /// Its tags continue those of `task.rs`. A new field goes last.
    #[derive(Clone, PartialEq, Eq, Debug, Default)]
    pub struct TaskFlow {
        /// As in `TaskOptions`.
        pub key: Box<str> = (30, kept),
        /// Its unique value; empty for none.
        pub unique: Box<str> = (40, kept),
        /// The unfinished task of the same unique value that it follows, or the one that submitted
        /// it as its retry. While this is set, it is delayed and has no timer.
        pub after: Option<TaskId> = (41, reset),
        /// What its worker asked for when it failed.
        pub retry_hint: Option<RetryHint> = (42, reset),
        pub group: Option<Box<GroupLink>> = (50, kept),
        /// Its trigger gave no such value, so a manual retry takes the newest default.
        pub inherits_pool: bool = (60, kept),
        pub inherits_timeout: bool = (61, kept),
        /// When it expires unless it has started.
        pub expires_at: Option<Millis> = (70, reset),
        /// `expires_at` came before its end, so its timer is gone.
        pub is_overdue: bool = (71, reset),
        /// It is delayed, and does not keep its revision from being deleted. It takes the newest
        /// one when its delay ends.
        pub is_unpinned: bool = (72, kept),
        /// Its stored result is its handler's exception (`TaskResult::is_error`).
        pub has_error: bool = (73, reset),
        /// As in `TaskOptions`.
        pub reference: Box<str> = (74, kept),
        pub once: Box<str> = (75, reset),
        /// An `on_abort` created it.
        pub handles_abort: bool = (76, kept),
        /// The number of its runner's shared slot, while it is in one.
        pub slot: Option<u32> = (80, reset),
        /// An instance or a call that it shared has died, so it shares neither again.
        pub runs_alone: bool = (81, kept),
        /// The task that submitted its first try.
        pub started_by: Option<TaskId> = (105, kept),
        /// What this try has submitted.
        pub children: Option<Box<Children>> = (106, reset),
        /// Of its first messages, as `task/by_message.rs` copied it.
        pub provenance: Vec<ProvenanceRun> = (107, reset),
        pub steps: TaskSteps = ((), nested),
        /// Of its attempt, while a runner holds it.
        pub terms: Terms = ((), reset),
        /// Set from its submit to an unknown function until it has that function's settings.
        pub unregistered: Option<Unregistered> = (132, reset),
        /// Its concurrency, while it is in a mixed slot whose first task had another one.
        pub own_concurrency: Option<u32> = (140, reset),
        /// The shared limits that its attempt counts towards, while a runner holds it.
        pub permits: Vec<u64> = ([150, 154], reset),
        /// It has `key` from the task that started it, so no per-key limit applies to it.
        pub inherits_key: bool = (155, kept),
        /// Its row in `job.rs`, unless it is the only try of its job.
        pub job: Option<TaskId> = (158, reset),
        /// Set if it counts in `StreamRow::tries`: what it had added to the stream when it ended.
        pub stream_bytes: Option<u64> = (244, reset),
        /// Those that name this try: of its own submit and of those that were merged into it, the
        /// newest last.
        pub early_ids: Vec<EarlyId> = (230, reset),
        /// That of the submit that created its job. It names the first try.
        pub early_id: Option<EarlyId> = (231, kept),
        pub outcome: TaskOutcome = ((), nested),
        pub call: Option<Box<BatchCall>> = (245, reset),
        pub supersession: Supersession = ((), nested),
        /// As in `TaskOptions`.
        pub cost: Cost = (184, kept),
        pub is_checked: bool = (185, kept),
        /// A manual retry has overwritten its payload.
        pub is_edited: bool = (186, reset),
    }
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

    pub fn put_fields(&self, writer: &mut Writer) {
        self.put_field(writer, ());
    }

    pub fn take_fields(reader: &mut Reader<'_>) -> Result<TaskFlow, DecodeError> {
        TaskFlow::take_field(reader, ())
    }
}

tagged_fields!(Terms { confirms_start: 130, grace: 131, granted: 210, ahead: 212 });

values! {
    Box<Children>: |writer, children| Children::put(writer, children),
        |reader| Children::take(reader).map(Box::new);
    Box<BatchCall>: |writer, call| BatchCall::put(writer, call),
        |reader| BatchCall::take(reader).map(Box::new);
    ProvenanceRun: ProvenanceRun::put, ProvenanceRun::take;
    GrantedGrace: |writer, grace| {
        [grace.min, grace.max, grace.run_max].iter().for_each(|time| writer.var(time.0));
        writer.option_var(grace.started_at.map(|at| at.0));
    }, |reader| Ok(GrantedGrace {
        min: Millis(reader.var()?),
        max: Millis(reader.var()?),
        run_max: Millis(reader.var()?),
        started_at: reader.option_var()?.map(Millis),
    });
    Ahead: |writer, ahead| {
        writer.var(ahead.number);
        writer.var(ahead.places.into());
    }, |reader| Ok(Ahead { number: reader.var()?, places: reader.var32()? });
    Unregistered: |writer, own| {
        writer.u8(own.inherits_priority.into());
        writer.option_var(own.expires_at.map(|at| at.0));
    }, |reader| Ok(Unregistered {
        inherits_priority: reader.flag()?,
        expires_at: reader.option_var()?.map(Millis),
    });
}

/// The first number has its own tag, because format 5 had only one.
impl Field<[u8; 2]> for Vec<u64> {
    fn put_field(&self, writer: &mut Writer, tags: [u8; 2]) {
        put_numbers(writer, tags, self);
    }

    fn take_field(reader: &mut Reader<'_>, tags: [u8; 2]) -> Result<Self, DecodeError> {
        take_numbers(reader, tags)
    }
}

macro_rules! with_own_tags {
    ($($type:ty),+) => {$(
        impl Field<()> for $type {
            fn put_field(&self, writer: &mut Writer, (): ()) {
                self.put_fields(writer);
            }

            fn take_field(reader: &mut Reader<'_>, (): ()) -> Result<Self, DecodeError> {
                Self::take_fields(reader)
            }
        }
    )+};
}

with_own_tags!(TaskSteps, TaskOutcome, Supersession);
