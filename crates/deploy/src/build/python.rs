//! Python applications: finds the developer's interpreter and SDK, and adds the dependencies at the
//! top of the package, where the handler loader and scripts find them.

use std::path::{Path, PathBuf};
use std::process::Command;

use bessemer_connection::terminal::warn;
use bessemer_package::Files;
use serde::Deserialize;
use serde_json::Value;

use super::pins::{self, Pins};
use super::platform::{Platform, check_python_version, minor_version, report_assumed};
use super::requirements::Requirements;
use super::wheels::{self, Installed, Target};
use super::workspace::Workspace;
use super::{Source, describe, imports, invalid, merged, project, select};
use crate::syntax::requirements::leading_name;

/// Prints a `Python`. It imports nothing from the current directory.
const PROBE: &str = r#"
import sys
sys.path = [path for path in sys.path if path]
import json, os, sysconfig
from importlib.util import find_spec
sdk = find_spec("bessemer")
sdk = sdk and sdk.origin and os.path.dirname(os.path.abspath(sdk.origin))
print(json.dumps({
    "program": sys.executable,
    "version": "%d.%d" % sys.version_info[:2],
    "system": sysconfig.get_platform(),
    "has_pip": bool(find_spec("pip")),
    "sdk": sdk if sdk and os.path.exists(sdk + "/describe.py") else None,
}))
"#;

/// An interpreter on this machine.
#[derive(Deserialize)]
pub struct Python {
    pub program: PathBuf,
    /// As in "3.12".
    pub version: String,
    pub system: String,
    pub has_pip: bool,
    sdk: Option<PathBuf>,
}

/// The package's files, and its functions if it has modules.
pub fn build(
    source: &Source,
    list: Option<&Path>,
    mut own: Files,
) -> anyhow::Result<(Files, Option<Value>)> {
    let mut wanted = list.map(Requirements::read).transpose()?.unwrap_or_default();
    wanted.from_source = source.build_from_source.iter().map(|name| leading_name(name)).collect();
    let pins = list.map(|list| Pins::find(list, &wanted)).transpose()?.flatten();
    if let Some(pins) = &pins {
        pins.apply(&mut wanted, source.dependencies.is_some())?;
    }
    let needs_sdk = wanted.names_sdk || !source.modules.is_empty();
    if wanted.is_empty() && !needs_sdk {
        project::link_src(source, &mut own, &Files::default());
        let hook = imports::python_dependencies(&own, &Files::default())?;
        own.0.extend(hook.0);
        return Ok((own, None));
    }
    let python = Python::find(&source.dir, needs_sdk)?;
    let version = source.python_version.as_ref().unwrap_or(&python.version);
    check_python_version(version).map_err(invalid)?;
    let target = Target { platform: Platform::of(source)?, version };
    let install = |target| match list.filter(|_| !wanted.is_empty()) {
        Some(list) => wheels::install(&python, list, &wanted, target),
        None => Ok(Installed::default()),
    };
    let installed = install(Some(target)).map_err(|error| match &pins {
        Some(pins) => pins.explain(&error),
        None => error,
    })?;
    pins::refuse_namesakes(&wanted, &installed.files)?;
    pins.iter().try_for_each(|pins| pins.check(&wanted, &installed.files))?;
    project::add(source, &python, target, &mut own, &installed.files)?;
    let assumed = [
        source.platform.is_none().then(|| format!("platform = \"{}\"", target.platform)),
        source.python_version.is_none().then(|| format!("python_version = \"{version}\"")),
    ];
    let assumed = Vec::from_iter(assumed.into_iter().flatten());
    if let Some(name) = installed.compiled.as_ref().filter(|_| !assumed.is_empty()) {
        report_assumed(name, &assumed.join(", "))?;
    }
    let sdk = match &python.sdk {
        _ if !needs_sdk && !installed.needs_sdk => Files::default(),
        Some(dir) => select::installed(dir, "bessemer", &[])?,
        None => return Err(missing_sdk()),
    };
    let package = |added: &Files| merged([&sdk, &own, &imports::python_dependencies(&own, added)?]);
    let files = package(&installed.files)?;
    if source.modules.is_empty() {
        return Ok((files, None));
    }
    if target.platform.is_local() && minor_version(version) == python.version {
        let described = python.describe(source, &files, source.installs())?;
        return Ok((files, Some(described)));
    }
    // The modules are imported on this machine, which needs its own build of the dependencies.
    let described = match install(None) {
        Ok(local) => python.describe(source, &package(&local.files)?, source.installs())?,
        Err(error) => python
            .describe(source, &files, false)
            .or_else(|_| python.describe(source, &merged([&sdk, &own, &Files::default()])?, false))
            .inspect_err(|_| warn(&error.to_string()))?,
    };
    Ok((files, Some(described)))
}

impl Python {
    pub fn find(dir: &Path, needs_sdk: bool) -> anyhow::Result<Python> {
        let active = std::env::var_os("VIRTUAL_ENV").filter(|dir| !dir.is_empty());
        let project = dir.canonicalize()?;
        let project = project.parent().filter(|_| dir.ends_with("src")).unwrap_or(&project);
        let root = Workspace::of_python(project)?.map_or(project.to_owned(), |it| it.root);
        let candidates = [
            active.map(|dir| Path::new(&dir).join("bin/python")),
            Some(dir.join(".venv/bin/python")),
            Some(root.join(".venv/bin/python")),
            Some("python3".into()),
            std::env::current_exe().ok().map(|own| own.with_file_name("python3")),
        ];
        let mut working = candidates.into_iter().flatten().filter_map(|program| {
            let output = Command::new(program).args(["-c", PROBE]).output().ok()?;
            serde_json::from_slice::<Python>(&output.stdout).ok()
        });
        let first = working.next();
        let first =
            first.ok_or_else(|| invalid("cannot run python3. Install it, or add it to PATH"))?;
        if first.sdk.is_some() || !needs_sdk {
            return Ok(first);
        }
        working.find(|python| python.sdk.is_some()).ok_or_else(missing_sdk)
    }

    /// With `is_complete`, an import of something that only this machine has gets a warning.
    fn describe(&self, source: &Source, files: &Files, is_complete: bool) -> anyhow::Result<Value> {
        let attempt = |is_isolated: bool| {
            let mut command = Command::new(&self.program);
            if is_isolated {
                command.arg("-S").env_remove("PYTHONPATH");
                // The SDK checks the imports inside the functions of these files.
                command.env("BESSEMER_DESCRIBE_SOURCE", std::path::absolute(&source.dir)?);
            }
            command.env_remove("PYTHONSAFEPATH").arg("-B").args(imports::describe_arguments(files));
            describe(source, files, &mut command)
        };
        match attempt(is_complete) {
            Err(error) if is_complete && error.to_string().contains("No module named") => {
                let described = attempt(false)?;
                warn(&format!(
                    "{}. It is installed here, but is not in the package; add it to the \
                     dependencies unless the runners have it",
                    error.to_string().lines().last().unwrap_or_default()
                ));
                Ok(described)
            }
            result => result,
        }
    }
}

fn missing_sdk() -> anyhow::Error {
    invalid(
        "the Bessemer SDK for Python is not installed. Activate the virtual environment that has \
         it, or install its wheel; see docs/start/install.md#sdks",
    )
}
