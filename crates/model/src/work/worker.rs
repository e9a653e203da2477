//! Workers: runners that belong to one project, and run only the functions that they have. They
//! need cluster version 4.
//!
//! Invariant: a code package with `on_workers` runs on no other runner, and a worker runs no other.

use crate::ids::RunnerId;
use crate::rejection::Rejection;
use crate::units::Millis;
use crate::work::Program;
use crate::work::worker_version::WorkerVersion;

/// How long the counters of a lost worker are kept, so that a delayed command cannot match a new one.
pub const WORKER_AGE: Millis = Millis::from_secs(600);

const PREFIX: &str = "worker/";
const STARTING: [u8; 16] = [0xff; 16];

/// A hash of a code package's name. A function that takes batches has a second one.
pub type FunctionId = [u8; 16];

/// What makes a runner a worker. A node derives it from the request's token.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct WorkerOffer {
    /// Number of its project.
    pub project: u64,
    /// Changes with the worker's functions, and with its token.
    pub digest: [u8; 16],
    /// Strictly ascending, for at most `CODES_MAX` functions. Empty in a stored row, and in a join
    /// that keeps the functions of `digest`.
    pub functions: Vec<FunctionId>,
    /// Needs cluster version 5.
    pub version: Option<WorkerVersion>,
}

impl WorkerOffer {
    /// Of a worker that has not loaded its functions yet, and needs a lease for its egress tunnel.
    /// Its one function is the hash of no name.
    pub fn starting(project: u64) -> WorkerOffer {
        WorkerOffer { project, digest: STARTING, functions: vec![STARTING], version: None }
    }

    pub fn is_starting(&self) -> bool {
        self.digest == STARTING
    }
}

impl RunnerId {
    /// With an empty name, the prefix of all workers of the project with this number.
    pub fn of_worker(project: u64, name: &str) -> RunnerId {
        RunnerId::new(format!("{PREFIX}{project}/{name}"))
    }

    /// The arguments of `of_worker`, if it has that form.
    pub fn as_worker(&self) -> Option<(u64, &str)> {
        let (project, name) = self.as_str().strip_prefix(PREFIX)?.split_once('/')?;
        Some((project.parse().ok()?, name))
    }
}

impl Program {
    /// Whether it names something for a runner to start, which a worker would ignore.
    pub fn has_program(&self) -> bool {
        let texts = [&self.image, &self.stack, &self.command, &self.file_name];
        self.package.is_some() || texts.iter().any(|text| !text.is_empty())
    }

    /// Rejects: `SettingInvalid`.
    pub fn check_on_workers(&self) -> Result<(), Rejection> {
        if self.on_workers && self.has_program() {
            return Err(Rejection::setting(
                "A function with on_workers runs in its worker's environment. Remove its zip, \
                 image, stack, command and file_name, or remove on_workers",
            ));
        }
        Ok(())
    }
}
