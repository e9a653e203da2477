//! Warm instances: workers that stay alive, and get one attempt after another through AWS Lambda's
//! Runtime API.
//!
//! Invariant: instances are a runner's own matter. The replicated state knows attempts and slots.

use crate::ids::CodeId;
use crate::limits::INSTANCE_CONCURRENCY_MAX;
use crate::runtimes;
use crate::work::{CodeSettings, Job, Program, Variables};

/// Maximum length of `Program::handler`.
pub const HANDLER_BYTES_MAX: usize = 256;
/// Maximum of `Scheduling::warm_min`.
pub const WARM_MIN_MAX: u32 = 100;
/// Versions of one runner that a plan examines. Instances of further ones expire when idle.
pub const WARM_VERSIONS_MAX: usize = 4_096;

/// A revision of a code package, with the values that its secrets had.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct WarmVersion {
    pub code: CodeId,
    /// Differs for another revision, and after one of its secrets was set. Reveals no value.
    pub stamp: u64,
}

/// What the job of a warm code package has in addition. Its `program.env` is exactly that of the
/// revision, so that it is the same for every task.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct WarmJob {
    pub version: WarmVersion,
    /// What a fresh process would get as further environment variables, such as `TRACEPARENT`.
    pub variables: Variables,
}

/// Which idle instances a runner should have.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct WarmPlan {
    /// Those of the runner's versions that are replaced, deleted or paused, or that it may not run.
    pub stale: Vec<WarmVersion>,
    /// For each, the runner keeps `warm_min` instances. These jobs have no task and no
    /// payload, and their credentials have an empty token.
    pub standby: Vec<Job>,
}

impl Job {
    /// Where the variables belong that differ from task to task.
    pub fn task_variables(&mut self) -> &mut Variables {
        self.warm.as_mut().map_or(&mut self.program.env, |warm| &mut warm.variables)
    }
}

impl Program {
    /// Whether an embedded loader calls the handler.
    pub fn uses_loader(&self) -> bool {
        !self.handler.is_empty() && self.command.is_empty()
    }
}

impl CodeSettings {
    /// Whether `warm` is set, or implied by another setting.
    pub fn implies_warm(&self) -> bool {
        let Program { warm, on_workers, handler, .. } = &self.program;
        *warm || *on_workers || !handler.is_empty() || self.scheduling.warm_min > 0
    }

    /// Sets what a handler implies and clears what it replaces, so that the functions of one
    /// package differ only in `handler`, and can share instances.
    pub fn normalize_warm(&mut self) {
        self.program.warm = self.implies_warm();
        let program = &mut self.program;
        if !program.uses_loader() {
            return;
        }
        if program.runtime.is_empty() {
            let image = program.image.rsplit('/').next().and_then(|it| it.split([':', '@']).next());
            let names = [runtimes::of_extension(&program.file_name), Some(&*program.stack), image];
            let found = names.into_iter().flatten().find_map(runtimes::loader_of);
            program.runtime = found.unwrap_or_default().into();
        }
        (program.file_name, program.old_flags) = (Box::default(), false);
    }

    /// The limits that the engine enforces. The error is a sentence for the user.
    pub fn check_warm_limits(&self) -> Result<(), String> {
        let program = &self.program;
        let is_blank = |char: char| char == ' ' || char.is_ascii_control();
        if program.handler.len() > HANDLER_BYTES_MAX || program.handler.contains(is_blank) {
            Err(format!("handler must have at most {HANDLER_BYTES_MAX} bytes and no spaces"))
        } else if self.scheduling.warm_min > WARM_MIN_MAX {
            Err(format!("warm_min must be 0 to {WARM_MIN_MAX}"))
        } else if !(1..=INSTANCE_CONCURRENCY_MAX)
            .contains(&program.instance_concurrency.unwrap_or(1))
        {
            Err(format!("instance_concurrency must be 1 to {INSTANCE_CONCURRENCY_MAX}"))
        } else if program.instance_concurrency.is_some() && !program.warm {
            Err("instance_concurrency applies only to handlers. Set handler or warm".to_owned())
        } else if program.warm != self.implies_warm() {
            Err("handler and warm_min require warm".to_owned())
        } else {
            Ok(())
        }
    }
}
