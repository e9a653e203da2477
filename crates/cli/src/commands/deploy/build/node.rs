//! Node applications: installs `package.json` with npm, and adds the developer's SDK.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use bessemer_package::Files;
use serde_json::{Value, json};

use super::cache::{self, Key};
use super::platform::{Platform, report_assumed};
use super::{
    Source, describe, directory_of, errors, has_extension, invalid, location, merged, read, run,
    select, shown,
};
use crate::commands::what::warn;

const SDK: &str = "bessemer";
const SDK_DIR: &str = "node_modules/bessemer";
const SECTIONS: [&str; 2] = ["dependencies", "optionalDependencies"];
/// npm's record of an installation.
const INVENTORY: &str = ".package-lock.json";

/// A `package.json`, prepared for an installation in another directory.
struct Project<'a> {
    path: &'a Path,
    text: String,
    /// Its production dependencies without the SDK, with absolute paths.
    wanted: Value,
    names: Vec<String>,
    local: Vec<PathBuf>,
    names_sdk: bool,
}

/// The package's files, and its functions if it has modules.
pub fn build(
    source: &Source,
    list: Option<&Path>,
    mut own: Files,
) -> anyhow::Result<(Files, Option<Value>)> {
    let project = list.map(Project::read).transpose()?;
    let mut sdk = Files::default();
    if !source.modules.is_empty() || project.as_ref().is_some_and(|project| project.names_sdk) {
        let shipped = ["/*", "!/package.json", "!/lib"].map(str::to_owned);
        sdk = select::installed(&find_sdk(&source.dir)?, SDK_DIR, &shipped)?;
        own.0.retain(|name, _| !name.starts_with(SDK_DIR));
    }
    let install = |platform| match &project {
        Some(project) if !project.names.is_empty() => project.install(platform),
        _ => Ok(Files::default()),
    };
    let platform = Platform::of(source)?;
    let installed = install(Some(platform))?;
    let compiled = installed.0.keys().find(|name| has_extension(name, "node"));
    if let (Some(name), None) = (compiled, &source.platform) {
        report_assumed(&shown(name), &format!("platform = \"{platform}\""))?;
    }
    let files = merged([&sdk, &own, &installed])?;
    if source.modules.is_empty() {
        return Ok((files, None));
    }
    // The modules are imported on this machine, which needs its own build of the dependencies.
    let local = if platform.is_local() { installed } else { install(None)? };
    let mut node = Command::new("node");
    node.arg(format!("{SDK_DIR}/lib/describe.js"));
    let described = describe(source, &merged([&sdk, &own, &local])?, &mut node)?;
    Ok((files, Some(described)))
}

fn find_sdk(dir: &Path) -> anyhow::Result<PathBuf> {
    let (dir, listed) = (dir.canonicalize()?, std::env::var_os("NODE_PATH").unwrap_or_default());
    let global = std::iter::once_with(|| {
        let output = Command::new("npm").args(["root", "--global"]).output().ok()?;
        Some(PathBuf::from(String::from_utf8_lossy(&output.stdout).trim()))
    });
    let near = dir.ancestors().map(|dir| dir.join("node_modules"));
    let places = near.chain(std::env::split_paths(&listed)).chain(global.flatten());
    places.map(|place| place.join(SDK)).find(|sdk| sdk.join("lib/describe.js").is_file()).ok_or_else(|| {
        invalid(
            "the Bessemer SDK for Node is not installed. Run `npm install` with its tarball; see \
             docs/install.md#sdks",
        )
    })
}

impl Project<'_> {
    fn read(path: &Path) -> anyhow::Result<Project<'_>> {
        let text = read(path)?;
        let (given, dir) = (parse(path, &text)?, directory_of(path)?);
        let (wanted, names, local) = (json!({"name": "application"}), Vec::new(), Vec::new());
        let mut project = Project { path, text, wanted, names, local, names_sdk: false };
        // Installing a workspace by name would fetch another package.
        if given.get("workspaces").is_some() {
            let why =
                "workspaces are not supported; bundle the code, and set dependencies = \"none\"";
            return Err(invalid(format!("{}: {why}", project.origin("workspaces"))));
        }
        for section in SECTIONS {
            for (name, spec) in given[section].as_object().into_iter().flatten() {
                if name == SDK {
                    project.names_sdk = true;
                    continue;
                }
                let mut spec = spec.clone();
                if let Some(place) = spec.as_str().and_then(local_path) {
                    let file = dir.join(place).canonicalize().map_err(|error| {
                        invalid(format!("{}: cannot read {place}: {error}", project.origin(name)))
                    })?;
                    spec = format!("file:{}", file.display()).into();
                    project.local.push(file);
                }
                project.wanted[section][name] = spec;
                project.names.push(name.clone());
            }
        }
        project.wanted["overrides"] =
            given["overrides"].as_object().cloned().unwrap_or_default().into();
        // An empty package satisfies libraries that require the SDK, so that npm does not look that
        // name up in a registry.
        project.wanted["dependencies"][SDK] = "file:sdk".into();
        project.wanted["overrides"][SDK] = format!("${SDK}").into();
        Ok(project)
    }

    /// `FILE:LINE` of a key, or only the file.
    fn origin(&self, key: &str) -> String {
        let quoted = format!("\"{key}\"");
        let section = self.text.find("\"dependencies\"").unwrap_or(0);
        let at = self.text[section..].find(&quoted).map(|at| section + at);
        let at = at.or_else(|| self.text.find(&quoted));
        at.map_or_else(|| shown(self.path), |at| location(self.path, &self.text, at))
    }

    /// The files that npm reads, by name.
    fn inputs(&self) -> anyhow::Result<Vec<(&'static str, String)>> {
        let beside =
            |name: &str| Some(self.path.with_file_name(name)).filter(|path| path.is_file());
        let sdk = json!({"name": SDK, "version": env!("CARGO_PKG_VERSION")});
        let mut inputs =
            vec![("package.json", self.wanted.to_string()), ("sdk/package.json", sdk.to_string())];
        if let Some(path) = beside("npm-shrinkwrap.json").or_else(|| beside("package-lock.json")) {
            let mut lock = parse(&path, &read(&path)?)?;
            // npm resolves local packages again: their paths are relative, and they may have changed.
            if let Some(packages) = lock.get_mut("packages").and_then(Value::as_object_mut) {
                packages.retain(|name, about| {
                    (name.is_empty() || name.starts_with("node_modules/"))
                        && !name.ends_with(SDK_DIR)
                        && about["link"] != true
                        && about["resolved"].as_str().and_then(local_path).is_none()
                });
            }
            inputs.push(("package-lock.json", lock.to_string()));
        } else if let Some(lock) = beside("yarn.lock").or_else(|| beside("pnpm-lock.yaml")) {
            warn(&format!("{} is not read; only package-lock.json pins versions", shown(&lock)));
        }
        if let Some(path) = beside(".npmrc") {
            inputs.push((".npmrc", read(&path)?));
        }
        Ok(inputs)
    }

    /// Without a platform, it installs for this machine.
    fn install(&self, platform: Option<Platform>) -> anyhow::Result<Files> {
        let label = platform.map_or("this machine".to_owned(), |platform| platform.to_string());
        // Install scripts build for the machine that they run on.
        let runs_scripts = platform.is_none_or(Platform::is_local);
        let (mut key, inputs) = (Key::new(&label), self.inputs()?);
        key.add(run(Command::new("node").arg("--version"))?.stdout);
        inputs.iter().for_each(|(_, text)| key.add(text));
        self.local.iter().try_for_each(|path| key.add_path(path))?;
        let dir = cache::entry(&key, |work| {
            eprintln!("installing {} for {label} with npm", shown(self.path));
            fs::create_dir(work.join("sdk"))?;
            inputs.iter().try_for_each(|(name, text)| fs::write(work.join(name), text))?;
            let mut npm = Command::new("npm");
            npm.args(["install", "--omit=dev", "--install-links", "--no-audit", "--no-fund"]);
            npm.args(["--no-update-notifier", "--loglevel=error"]);
            npm.args(platform.into_iter().flat_map(Platform::npm_flags));
            let output =
                run(npm.args((!runs_scripts).then_some("--ignore-scripts")).current_dir(work))?;
            match output.status.success() {
                true => Ok(work.join("node_modules")),
                false => Err(self.failure(&label, &errors(&output))),
            }
        })?;
        let files = select::installed(
            &dir,
            "node_modules",
            &[INVENTORY, SDK].map(|name| format!("/{name}")),
        )?;
        if !runs_scripts {
            self.check_skipped_scripts(&dir.join(INVENTORY), &files, &label)?;
        }
        Ok(files)
    }

    fn failure(&self, label: &str, errors: &str) -> anyhow::Error {
        let is_named = |name: &&String| {
            let forms = [
                format!(" {name}@"),
                format!("'{name}@"),
                format!("/{name}\n"),
                format!("/{name} "),
            ];
            forms.iter().any(|form| errors.contains(form))
        };
        let name = self.names.iter().find(is_named).map_or("dependencies", String::as_str);
        let origin = self.origin(name);
        invalid(format!("{origin}: cannot install {name} for {label}. npm reports:\n{errors}"))
    }

    /// Fails for an addon that has to be compiled, and warns about other install scripts.
    fn check_skipped_scripts(
        &self,
        inventory: &Path,
        files: &Files,
        label: &str,
    ) -> anyhow::Result<()> {
        let inventory = parse(inventory, &read(inventory)?)?;
        for (path, about) in inventory["packages"].as_object().into_iter().flatten() {
            let name = path.rsplit("node_modules/").next().unwrap_or(path);
            let has = |file: &str| {
                let file = Path::new(path).join(file);
                files.0.range(file.clone()..).next().is_some_and(|next| next.0.starts_with(&file))
            };
            let is_prebuilt = has("prebuilds") || about["optionalDependencies"].is_object();
            if has("binding.gyp") && !is_prebuilt && about["optional"] != true {
                return Err(invalid(format!(
                    "{}: {name} has no prebuilt binary for {label}. Deploy from that platform, or \
                     put it in a container image",
                    self.origin(name)
                )));
            }
            if about["hasInstallScript"] == true && !is_prebuilt {
                warn(&format!("skipped the install script of {name}: this machine is not {label}"));
            }
        }
        Ok(())
    }
}

fn local_path(spec: &str) -> Option<&str> {
    let is_path = spec.starts_with(['.', '/']) || (spec.ends_with(".tgz") && !spec.contains(':'));
    spec.strip_prefix("file:").or(is_path.then_some(spec))
}

fn parse(path: &Path, text: &str) -> anyhow::Result<Value> {
    serde_json::from_str(text)
        .map_err(|error| invalid(format!("{}:{}: {error}", shown(path), error.line())))
}
