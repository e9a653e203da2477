//! Work: codes, the tasks that run them, schedules that make tasks, runners that take them.
//!
//! Not here: queues, but for their messages that become tasks. All of it is asked for through `Command::Work`.

pub mod ahead;
pub mod application;
mod architecture;
pub mod batch;
mod bounds;
pub mod capabilities;
pub mod cause;
pub mod code;
pub mod code_limits;
pub mod command;
pub mod cost;
pub mod defaults;
pub mod deployment;
pub mod early_id;
pub mod failure;
pub mod grace;
pub mod login;
pub mod message;
pub mod outbox;
pub mod policy;
pub mod pool;
pub mod reference;
pub mod resources;
pub mod response;
pub mod retry;
pub mod runner;
pub mod schedule;
pub mod share;
pub mod shared;
pub mod shared_limit;
pub mod step;
pub mod stream;
pub mod successor;
pub mod task;
pub mod task_group;
pub mod task_option;
pub mod volume;
pub mod warm;
pub mod way_in;
pub mod worker;
pub mod worker_version;

pub use ahead::Ahead;
pub use architecture::Architecture;
pub use batch::{BatchView, Batching};
pub use bounds::Bounds;
pub use capabilities::{Capabilities, ImageFit, MountNeeds, Requirements};
pub use cause::{Cause, HANDLER_ERROR};
pub use code::{CodeRef, CodeSettings, Program, RevisionPolicy, Scheduling, Upload};
pub use code_limits::{CodeLimits, LimitsPatch, Rate};
pub use command::{WorkCommand, WorkOutcome};
pub use cost::Cost;
pub use defaults::TaskDefaults;
pub use early_id::EarlyId;
pub use grace::{GraceDefaults, GraceRequest, GrantedGrace, Terms};
pub use login::{Login, SealedLogin};
pub use message::{MessageSlot, MessageTask};
pub use policy::{Policy, PolicyPatch};
pub use pool::{PoolSettings, Reserved, Standing, TaskLimits};
pub use reference::ReferenceChange;
pub use resources::{AttemptUsage, Cpus, DeviceRequest, Resource, Resources, RunnerResources};
pub use retry::RetryHint;
pub use runner::{
    Assignment, Event, Grant, HeldTask, Job, JobProblem, LossCause, Offer, Ran, Report, Sensitive,
    TaskCredential, Took,
};
pub use schedule::{CatchUp, NewSchedule, Overlap, Plan, SchedulePatch, Timetable};
pub use share::Share;
pub use shared::{SharedSlot, SharedSlots, Sharing};
pub use shared_limit::{KeyPatch, KeySettings, LimitCommand, LimitScope};
pub use successor::SuccessorRequest;
pub use task::{
    End, Headers, LostReason, NewTask, Priority, TaskOptions, TaskResult, TaskState, Unique,
    Variables,
};
pub use task_option::{OptionKind, SetBy, TaskOption};
pub use volume::{Mount, VolumeGrant, Volumes};
pub use warm::{WarmJob, WarmPlan, WarmVersion};
pub use way_in::WayIn;
