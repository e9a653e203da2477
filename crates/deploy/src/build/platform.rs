//! The runners' platform, and its names in pip, uv and npm.

use std::env::consts;
use std::fmt;

use bessemer_connection::terminal::warn;

use super::{Source, invalid};

/// Minor version of glibc in Debian 10 and RHEL 8.
const GLIBC_DEFAULT: u32 = 28;

/// Linux on some processor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Platform {
    pub architecture: &'static str,
    /// Minor version of glibc; `None` for musl.
    pub glibc: Option<u32>,
}

/// Validates `package.platform`.
pub fn check_platform(text: &str) -> Result<(), String> {
    Platform::parse(text).map(drop)
}

/// Validates `package.python_version`.
pub fn check_python_version(text: &str) -> Result<(), String> {
    match Vec::from_iter(text.split('.').map(str::parse::<u8>))[..] {
        [Ok(3), Ok(7..)] | [Ok(3), Ok(7..), Ok(_)] => Ok(()),
        _ => Err(format!("{text:?} is not a Python version such as \"3.12\" or \"3.12.4\"")),
    }
}

/// A Python version without its patch number.
pub fn minor_version(version: &str) -> &str {
    version.match_indices('.').nth(1).map_or(version, |(at, _)| &version[..at])
}

impl Platform {
    pub fn of(source: &Source) -> anyhow::Result<Platform> {
        source.platform.as_deref().map_or(Ok(Platform::local()), Platform::parse).map_err(invalid)
    }

    fn local() -> Platform {
        // This program may be linked statically, so its own C library says nothing.
        let is_musl = std::path::Path::new("/etc/alpine-release").exists();
        Platform { architecture: consts::ARCH, glibc: (!is_musl).then_some(GLIBC_DEFAULT) }
    }

    fn parse(text: &str) -> Result<Platform, String> {
        let unknown = || {
            format!(
                "{text:?} is not a platform; use \"x86_64\" or \"aarch64\", optionally followed by \
                 the C library, as in \"x86_64-manylinux_2_34\" or \"aarch64-musl\""
            )
        };
        let (architecture, library) = text.split_once('-').unwrap_or((text, ""));
        let architecture = match architecture {
            "x86_64" | "amd64" => "x86_64",
            "aarch64" | "arm64" => "aarch64",
            _ => return Err(unknown()),
        };
        let glibc = match (library, library.strip_prefix("manylinux_2_").map(str::parse)) {
            ("", _) => Some(GLIBC_DEFAULT),
            ("musl", _) => None,
            (_, Some(Ok(minor @ 17..=99))) => Some(minor),
            _ => return Err(unknown()),
        };
        Ok(Platform { architecture, glibc })
    }

    /// Whether this machine has the same system, processor and kind of C library.
    pub fn is_local(self) -> bool {
        consts::OS == "linux"
            && self.architecture == consts::ARCH
            && self.glibc.is_some() == Platform::local().glibc.is_some()
    }

    /// The platform tags of compatible wheels, best first. pip does not derive the older ones.
    pub fn wheel_tags(self) -> Vec<String> {
        let mut systems = Vec::new();
        for minor in (5..=self.glibc.unwrap_or(0)).rev() {
            systems.push(format!("manylinux_2_{minor}"));
            let aliases = [(17, "manylinux2014"), (12, "manylinux2010"), (5, "manylinux1")];
            systems.extend(aliases.iter().filter(|old| old.0 == minor).map(|old| old.1.to_owned()));
        }
        if self.glibc.is_none() {
            systems.extend(["musllinux_1_2", "musllinux_1_1"].map(str::to_owned));
        }
        systems.push("linux".to_owned());
        systems.iter().map(|system| format!("{system}_{}", self.architecture)).collect()
    }

    pub fn uv_name(self) -> String {
        self.to_string().replace("musl", "unknown-linux-musl")
    }

    pub fn npm_flags(self) -> [&'static str; 3] {
        let cpu = if self.architecture == "aarch64" { "--cpu=arm64" } else { "--cpu=x64" };
        ["--os=linux", cpu, if self.glibc.is_some() { "--libc=glibc" } else { "--libc=musl" }]
    }
}

impl fmt::Display for Platform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.glibc {
            Some(minor) => write!(f, "{}-manylinux_2_{minor}", self.architecture),
            None => write!(f, "{}-musl", self.architecture),
        }
    }
}

/// Reports that compiled code was chosen by this machine's `settings`. That is an error on a system
/// that cannot be a runner, where they are probably wrong.
pub fn report_assumed(dependency: &str, settings: &str) -> anyhow::Result<()> {
    let text = format!(
        "{dependency} has compiled code, which works only on runners that match {settings}. Set \
         the runners' values in [package]"
    );
    if consts::OS != "linux" {
        return Err(invalid(text));
    }
    warn(&text);
    Ok(())
}
