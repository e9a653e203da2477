//! Work: codes, the tasks that run them, schedules, and who runs them.
//!
//! Not here: running (`runner`), placing (`duties`).

mod applications;
mod backlog;
mod cause;
mod children;
mod code_limits;
mod code_settings;
mod codes;
pub(crate) mod defaults;
mod deployments;
mod desks;
pub(crate) mod graces;
mod invocations;
pub mod lineage;
mod logins;
mod logs;
mod outbox;
mod packages;
mod pools;
mod preview;
mod references;
mod release_pauses;
pub(crate) mod resources;
mod revisions;
mod runners;
mod schedules;
mod shared_limits;
mod steps;
mod stream_grants;
mod streams;
mod task_bulk;
mod task_groups;
mod task_history;
mod task_search;
mod tasks;
mod watched;
mod worker_joins;
pub(crate) mod worker_versions;
pub(crate) mod workers;

pub use bessemer_engine::explain::{Part, Spent};
pub use bessemer_engine::read_log::LogPiece;
pub use bessemer_engine::read_pools::{PoolView, Slots};
pub use bessemer_engine::read_task_groups::{GroupRow, MemberQuery, MemberView};
pub use bessemer_engine::read_work::{
    AttemptView, CodeView, HandedTo, Page, RevisionView, RunnerView, ScheduleView, TaskView,
};
pub use cause::Cause;
pub use children::Child;
pub use code_settings::Keep;
pub use codes::StoredPackage;
pub use deployments::HistoryEntry;
pub use deployments::{Deployments, DescribeCode, Rollback, RollbackRequest};
pub use desks::{HeldTasks, OpenPackage, RunnerDesk, RunnerStart};
pub use invocations::{Invocation, PendingInvocation};
pub use logins::LoginView;
pub use packages::PackageSource;
pub use preview::UpcomingRun;
pub(crate) use references::may_link;
pub use references::{AddedPart, FoundReference, ReadReferences};
pub use revisions::{NewRevision, PackageChange, Revised, RolledBack};
pub use schedules::parse_cron;
pub use stream_grants::StreamGrant;
pub use streams::StreamSource;
pub use task_bulk::{BulkAction, BulkOutcome};
pub(crate) use task_groups::sees_group;
pub use task_search::FailureVersion;
pub use task_search::{FailureGroup, Failures, FoundTask, FoundTasks, TaskSearch};
pub use tasks::RetryOptions;
pub(crate) use tasks::submitted;
pub use tasks::{ListTasks, StateSet};
pub(crate) use watched::{Subject, Watched};
pub use worker_joins::{WorkerFunctions, WorkerJoin};
pub use worker_versions::VersionSummary;
pub use workers::WorkerSummary;
pub use workers::{WorkerSupply, Workers};

use bessemer_model::{Command, Outcome, ProjectId, WorkCommand, WorkOutcome};

use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::Service;

impl Service {
    /// Proposes what has an outcome of its own.
    async fn work(
        &self,
        caller: &Caller,
        project: &ProjectId,
        command: WorkCommand,
        key: Option<&str>,
    ) -> Result<WorkOutcome, ServiceError> {
        match self.propose(caller, project, Command::Work(command), key).await? {
            Outcome::Work(outcome) => Ok(outcome),
            _ => crate::service::mismatched("Work"),
        }
    }

    /// Proposes what is either done or refused.
    pub(crate) async fn do_work(
        &self,
        caller: &Caller,
        project: &ProjectId,
        command: WorkCommand,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        match self.propose(caller, project, Command::Work(command), key).await? {
            Outcome::Done => Ok(()),
            _ => crate::service::mismatched("Work"),
        }
    }
}
