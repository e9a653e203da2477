//! CPU architectures of runners and of native code. Recorded from cluster version 4.

use std::fmt;
use std::str::FromStr;

use crate::work::{Capabilities, CodeSettings};

/// The numbers are stored.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Architecture {
    X86_64 = 0,
    Aarch64 = 1,
    /// A runner's CPU that uploads cannot name.
    Other = 2,
}

impl Architecture {
    /// Indexed by their numbers.
    pub const ALL: [Architecture; 3] =
        [Architecture::X86_64, Architecture::Aarch64, Architecture::Other];

    /// What a runner reports with this name; `None` if it is empty.
    pub fn reported(name: &str) -> Option<Architecture> {
        (!name.is_empty()).then(|| name.parse().unwrap_or(Architecture::Other))
    }

    /// A runner that reports none counts as x86-64, the only target of releases before 0.4.0.
    pub fn of(runner: Option<&Capabilities>) -> Architecture {
        runner.and_then(|runner| runner.architecture).unwrap_or(Architecture::X86_64)
    }
}

impl FromStr for Architecture {
    type Err = String;

    fn from_str(name: &str) -> Result<Architecture, String> {
        match name {
            "x86_64" | "amd64" => Ok(Architecture::X86_64),
            "aarch64" | "arm64" => Ok(Architecture::Aarch64),
            _ => Err(format!("Unknown architecture {name:.64}; expected x86_64 or aarch64")),
        }
    }
}

impl fmt::Display for Architecture {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Architecture::X86_64 => "x86_64",
            Architecture::Aarch64 => "aarch64",
            Architecture::Other => "other",
        })
    }
}

impl CodeSettings {
    /// What its runner must have. A worker has its own dependencies, so any worker will do.
    pub fn required_architecture(&self) -> Option<Architecture> {
        self.scheduling.architecture.filter(|_| !self.program.on_workers)
    }
}
