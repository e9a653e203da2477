//! Node applications: installs `package.json` with npm, and adds the developer's SDK.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use bessemer_connection::terminal::warn;
use bessemer_package::Files;
use serde_json::{Value, json};

use super::cache::{self, Key};
use super::node_locks::{self, OWN_INSTALL, entries};
use super::platform::{Platform, report_assumed};
use super::workspace::Workspace;
use super::{
    NODE_FILE, Source, describe, directory_of, document, errors, has_extension, has_path, invalid,
    link, location, merged, parse_json, pnpm, read, run, select, shown,
};

pub const SDK: &str = "bessemer";
const SDK_DIR: &str = "node_modules/bessemer";
const SECTIONS: [&str; 2] = ["dependencies", "optionalDependencies"];
const MEMBER_SECTIONS: [&str; 4] =
    [SECTIONS[0], SECTIONS[1], "peerDependencies", "peerDependenciesMeta"];
/// npm's record of an installation.
const INVENTORY: &str = "node_modules/.package-lock.json";
/// In a cache entry, npm's report of the install scripts that it did not run.
const BLOCKED: &str = "blocked-scripts.txt";
const INSTALL_SCRIPTS: [&str; 3] = ["preinstall", "install", "postinstall"];
const EMPTY_SDK: &str = "empty-bessemer-sdk";
const LOCKS: [&str; 2] = ["npm-shrinkwrap.json", "package-lock.json"];

/// A `package.json`, prepared for an installation in another directory.
struct Project<'a> {
    path: &'a Path,
    text: String,
    dir: PathBuf,
    workspace: Option<Workspace>,
    /// Each `package.json` for npm, by its directory from the root.
    wanted: BTreeMap<PathBuf, Value>,
    names: Vec<String>,
    local: Vec<PathBuf>,
    /// The workspace members that the project uses by path.
    by_path: BTreeSet<PathBuf>,
    /// The directory of a package, and its own name for the member in the second directory.
    aliases: Vec<(PathBuf, String, PathBuf)>,
    names_sdk: bool,
    /// The lock file of the project's package manager.
    lock: Option<PathBuf>,
    /// That file in npm's format, if it is another package manager's.
    translated: Option<Value>,
}

/// The package's files, and its functions if it has modules.
pub fn build(
    source: &Source,
    list: Option<&Path>,
    mut own: Files,
) -> anyhow::Result<(Files, Option<Value>)> {
    let project = list.map(Project::read).transpose()?;
    project.iter().try_for_each(Project::prepare_members)?;
    let install = |platform| match &project {
        Some(project) if project.has_dependencies() => project.install(source, platform),
        _ => Ok(Files::default()),
    };
    let platform = Platform::of(source)?;
    let installed = install(Some(platform))?;
    let mut packages = Vec::new();
    if let Some(project) = &project {
        packages = project.packages(&installed);
        project.refuse_skipped_steps(&packages, &installed)?;
    }
    let names_sdk = packages
        .iter()
        .map(|dir| document(&dir.join(NODE_FILE)))
        .any(|package| SECTIONS.iter().any(|section| package[section].get(SDK).is_some()));
    let mut sdk = Files::default();
    if !source.modules.is_empty() || names_sdk || project.as_ref().is_some_and(|it| it.names_sdk) {
        let shipped = ["/*", "!/package.json", "!/lib"].map(str::to_owned);
        sdk = select::installed(&find_sdk(source)?, SDK_DIR, &shipped)?;
        own.0.retain(|name, _| !name.starts_with(SDK_DIR));
    }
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

/// The SDK that the first of the modules resolves, or else that of their directory or this machine.
pub fn find_sdk(source: &Source) -> anyhow::Result<PathBuf> {
    let dir = source.dir.canonicalize()?;
    let listed = std::env::var_os("NODE_PATH").unwrap_or_default();
    // A module may be named without its extension, and then has no real path.
    let modules = source.modules.iter().map(|module| dir.join(module));
    let modules = modules.map(|path| path.canonicalize().unwrap_or(path));
    let starts = Vec::from_iter(modules.chain([dir.clone()]));
    let global = std::iter::once_with(|| {
        // A module that these options preload could print before the path.
        let mut npm = Command::new("npm");
        let output = npm.args(["root", "--global"]).env_remove("NODE_OPTIONS").output().ok()?;
        Some(PathBuf::from(String::from_utf8_lossy(&output.stdout).trim()))
    });
    let near =
        starts.iter().flat_map(|start| start.ancestors()).map(|dir| dir.join("node_modules"));
    let places = near.chain(std::env::split_paths(&listed)).chain(global.flatten());
    places.map(|place| place.join(SDK)).find(|sdk| sdk.join("lib/describe.js").is_file()).ok_or_else(|| {
        invalid(
            "the Bessemer SDK for Node is not installed. Run `npm install` with its tarball; see \
             docs/start/install.md#sdks",
        )
    })
}

impl Project<'_> {
    fn read(path: &Path) -> anyhow::Result<Project<'_>> {
        let text = read(path)?;
        let (given, dir) = (parse_json(path, &text)?, directory_of(path)?);
        let sections = SECTIONS.iter().filter_map(|section| given[section].as_object());
        let mut names: Vec<String> = sections.flat_map(|all| all.keys().cloned()).collect();
        let names_sdk = names.iter().any(|name| name == SDK);
        names.retain(|name| name != SDK);
        let mut workspace = Workspace::of_node(&dir)?.filter(|workspace| {
            let has_own_lock = lock_file(&dir).is_some() && lock_file(&workspace.root).is_none();
            !has_own_lock || names.iter().any(|name| workspace.members.contains_key(name))
        });
        if let Some(workspace) = &mut workspace {
            workspace.members.remove(SDK);
        }
        let lock = lock_file(workspace.as_ref().map_or(&dir, |workspace| &workspace.root));
        if let (None, Some(own)) = (&lock, lock_file(&dir)) {
            return Err(invalid(format!(
                "{}: a member that uses other members needs the lock file in the root of its \
                 workspace. Create it there, or {OWN_INSTALL}",
                shown(&own)
            )));
        }
        let (wanted, local, by_path, aliases, translated) = Default::default();
        let mut project = Project {
            path,
            text,
            dir,
            workspace,
            wanted,
            names,
            local,
            by_path,
            aliases,
            names_sdk,
            lock,
            translated,
        };
        let resolved = project.resolved_dirs();
        project.add_members(&given, &resolved)?;
        project.add_root(&given, &resolved)?;
        if project.has_dependencies() && project.npm_lock().is_none() {
            project.translate()?;
        }
        Ok(project)
    }

    fn npm_lock(&self) -> Option<&PathBuf> {
        self.lock.as_ref().filter(|lock| LOCKS.iter().any(|name| lock.ends_with(name)))
    }

    fn pnpm_settings(&self) -> &Value {
        self.workspace.as_ref().map_or(&Value::Null, |workspace| &workspace.pnpm)
    }

    /// Applies the lock file of another package manager, or else its overrides.
    fn translate(&mut self) -> anyhow::Result<()> {
        if let Some(lock) = &self.lock {
            let root = self.wanted.entry(PathBuf::new()).or_default();
            (root["overrides"], root["devDependencies"]) = (json!({SDK: "$bessemer"}), json!({}));
            let workspace = self.workspace.as_ref();
            self.translated = Some(node_locks::translate(lock, workspace, &mut self.wanted)?);
            return Ok(());
        }
        let overrides = pnpm::overrides(self.root(), self.pnpm_settings())?;
        for (name, range) in overrides.into_iter().filter(|(name, _)| name != SDK) {
            // npm refuses an override that differs from a direct dependency.
            for package in self.wanted.values_mut() {
                for section in SECTIONS {
                    if let Some(spec) = package.get_mut(section).and_then(|it| it.get_mut(&name)) {
                        *spec = range.as_str().into();
                    }
                }
            }
            self.wanted.entry(PathBuf::new()).or_default()["overrides"][name] = range.into();
        }
        Ok(())
    }

    /// The directory in which npm would install.
    fn root(&self) -> &Path {
        self.workspace.as_ref().map_or(&self.dir, |workspace| &workspace.root)
    }

    fn has_dependencies(&self) -> bool {
        !self.names.is_empty() || (self.wanted.len() > 1 && self.root() == self.dir)
    }

    /// The packages whose dependencies npm resolves. Without its lock file, an unrelated member may
    /// have some that only another package manager accepts.
    fn resolved_dirs(&self) -> Vec<PathBuf> {
        self.needed_dirs(self.npm_lock().is_some())
    }

    /// The project and the members that it uses, or the whole workspace.
    fn needed_dirs(&self, is_whole: bool) -> Vec<PathBuf> {
        let mut dirs = vec![self.dir.clone()];
        let Some(workspace @ Workspace { root, members, .. }) = &self.workspace else {
            return dirs;
        };
        if *root == self.dir || is_whole {
            return members.values().chain([root]).cloned().collect();
        }
        let mut unread = vec![(&self.dir, document(self.path))];
        while let Some((own, package)) = unread.pop() {
            let sections = MEMBER_SECTIONS.iter().filter_map(|key| package[key].as_object());
            for (name, spec) in sections.flatten() {
                let resolved = workspace.resolve(own, name, spec);
                let member = members.get(resolved.as_ref().map_or(name, |(name, _)| name));
                if let Some(dir) = member.filter(|dir| !dirs.contains(dir)) {
                    dirs.push(dir.clone());
                    unread.push((dir, document(&dir.join(NODE_FILE))));
                }
            }
        }
        dirs
    }

    fn add_members(&mut self, own: &Value, resolved: &[PathBuf]) -> anyhow::Result<()> {
        let Some(workspace) = self.workspace.clone() else { return Ok(()) };
        for (name, dir) in &workspace.members {
            if !dir.starts_with(&workspace.root) {
                return Err(invalid(format!(
                    "the member {} is outside its workspace; use a file: dependency instead",
                    shown(dir)
                )));
            }
            let given = if *dir == self.dir { own.clone() } else { document(&dir.join(NODE_FILE)) };
            let sections: &[&str] = if resolved.contains(dir) { &MEMBER_SECTIONS } else { &[] };
            let mut wanted = self.dependencies(dir, &given, sections)?;
            wanted["name"] = name.as_str().into();
            if let Some(version) = given.get("version") {
                wanted["version"] = version.clone();
            }
            self.wanted.insert(workspace.relative(dir).to_owned(), wanted);
        }
        Ok(())
    }

    /// Call it after `add_members`.
    fn add_root(&mut self, own: &Value, resolved: &[PathBuf]) -> anyhow::Result<()> {
        let root = self.root().to_owned();
        let given = if root == self.dir { own.clone() } else { document(&root.join(NODE_FILE)) };
        let sections: &[&str] = if resolved.contains(&root) { &SECTIONS } else { &[] };
        let mut wanted = self.dependencies(&root, &given, sections)?;
        wanted["name"] = "application".into();
        if !self.wanted.is_empty() {
            wanted["workspaces"] = self.wanted.keys().map(|dir| dir.to_string_lossy()).collect();
        }
        let owner = if given["overrides"].is_object() { &given } else { own };
        wanted["overrides"] = owner["overrides"].as_object().cloned().unwrap_or_default().into();
        // `$NAME` in an override refers to a dependency of the root.
        let overrides = wanted["overrides"].to_string();
        for section in ["dependencies", "devDependencies"] {
            for (name, spec) in owner[section].as_object().into_iter().flatten() {
                let is_kept = name == SDK || wanted["dependencies"].get(name).is_some();
                if !is_kept && overrides.contains(&format!("\"${name}\"")) {
                    wanted["devDependencies"][name] = spec.clone();
                }
            }
        }
        if let Some(policy) = given["allowScripts"].as_object() {
            let entries = policy.iter().map(|(spec, allows)| {
                let file = local_path(spec).and_then(|place| root.join(place).canonicalize().ok());
                (file.map_or(spec.clone(), |it| format!("file:{}", it.display())), allows.clone())
            });
            wanted["allowScripts"] = entries.collect();
        }
        // An empty package satisfies libraries that require the SDK, so that npm does not look that
        // name up in a registry.
        wanted["dependencies"][SDK] = format!("file:{EMPTY_SDK}").into();
        wanted["overrides"][SDK] = format!("${SDK}").into();
        self.wanted.insert(PathBuf::new(), wanted);
        Ok(())
    }

    /// These sections of the package in `dir`, without the SDK, and with absolute paths.
    fn dependencies(&mut self, dir: &Path, given: &Value, keys: &[&str]) -> anyhow::Result<Value> {
        let mut wanted = json!({});
        for key in keys {
            for (name, spec) in
                given[key].as_object().into_iter().flatten().filter(|it| it.0 != SDK)
            {
                if let Some(workspace) = &self.workspace
                    && let Some((package, version)) = workspace.resolve(dir, name, spec)
                {
                    if package != *name && self.needed_dirs(false).contains(&dir.to_owned()) {
                        let member = workspace.members[&package].clone();
                        self.aliases.push((dir.to_owned(), name.clone(), member));
                    }
                    wanted[key][package] = version;
                    continue;
                }
                let member = self.workspace.as_ref().and_then(|it| it.members.get(name));
                let text = spec.as_str().unwrap_or_default();
                wanted[key][name] =
                    match local_path(text).map(|it| (it, dir.join(it).canonicalize())) {
                        None => spec.clone(),
                        Some((_, Ok(file))) if member == Some(&file) => {
                            if self.needed_dirs(false).contains(&dir.to_owned()) {
                                self.by_path.insert(file);
                            }
                            "*".into()
                        }
                        Some((_, Err(_))) if !self.needed_dirs(false).contains(&dir.to_owned()) => {
                            continue;
                        }
                        Some((_, Ok(file))) => {
                            self.local.push(file.clone());
                            format!("file:{}", file.display()).into()
                        }
                        Some((place, Err(error))) => {
                            let other = shown(&dir.join(NODE_FILE));
                            let origin = if dir == self.dir { self.origin(name) } else { other };
                            return Err(invalid(format!("{origin}: cannot read {place}: {error}")));
                        }
                    };
            }
        }
        Ok(wanted)
    }

    /// The directories of the project, and of the workspace members that it uses.
    fn packages(&self, installed: &Files) -> Vec<PathBuf> {
        let used = self.workspace.iter().flat_map(|it| it.used(&self.dir, installed));
        used.chain([&self.dir]).cloned().collect()
    }

    /// npm runs `prepare` in any other directory that is named by path.
    fn prepare_members(&self) -> anyhow::Result<()> {
        for dir in &self.by_path {
            let path = dir.join(NODE_FILE);
            if !document(&path)["scripts"]["prepare"].as_str().is_some_and(may_change_package) {
                continue;
            }
            let output = run(Command::new("npm").args(["run", "prepare"]).current_dir(dir))?;
            if !output.status.success() {
                let (path, errors) = (shown(&path), errors(&output));
                return Err(invalid(format!("{path}: the prepare script failed:\n{errors}")));
            }
        }
        Ok(())
    }

    /// Fails if the project's own installation would change `node_modules` further.
    fn refuse_skipped_steps(&self, packages: &[PathBuf], installed: &Files) -> anyhow::Result<()> {
        if !self.has_dependencies() {
            return Ok(());
        }
        let root = Some(self.root()).filter(|root| *root != self.dir);
        for dir in packages.iter().map(PathBuf::as_path).chain(root) {
            let package = document(&dir.join(NODE_FILE));
            let changes = |script: &&str| {
                let has_run = *script == "prepare" && self.by_path.contains(dir);
                !has_run && package["scripts"][script].as_str().is_some_and(may_change_package)
            };
            let name = package["name"].as_str().unwrap_or("application");
            let script = INSTALL_SCRIPTS.into_iter().chain(["prepare"]).find(changes);
            if let Some(script) = script.filter(|_| !self.denies_scripts(name)) {
                return Err(invalid(format!(
                    "{}: the deploy cannot run the {script} script. If tasks need no change that \
                     it makes to node_modules, add \"allowScripts\": {{\"{name}\": false}} to {}. \
                     Otherwise {OWN_INSTALL}",
                    shown(&dir.join(NODE_FILE)),
                    shown(&self.root().join(NODE_FILE)),
                )));
            }
        }
        // With its own lock file, npm is the project's package manager.
        if self.npm_lock().is_some() {
            return Ok(());
        }
        pnpm::refuse_changes(self.root(), self.pnpm_settings(), self.lock.is_some(), |name| {
            let file = Path::new("node_modules").join(name).join(NODE_FILE);
            installed.0.keys().any(|path| path.ends_with(&file))
        })
    }

    fn denies_scripts(&self, name: &str) -> bool {
        self.wanted[Path::new("")]["allowScripts"][name] == false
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
    fn inputs(&self) -> anyhow::Result<Vec<(PathBuf, String)>> {
        let sdk = json!({"name": SDK, "version": env!("CARGO_PKG_VERSION")});
        let mut inputs = vec![(Path::new(EMPTY_SDK).join(NODE_FILE), sdk.to_string())];
        inputs.extend(self.wanted.iter().map(|(dir, it)| (dir.join(NODE_FILE), it.to_string())));
        if let Some(lock) = &self.translated {
            inputs.push(("package-lock.json".into(), lock.to_string()));
        } else if let Some(path) = self.npm_lock() {
            let mut lock = parse_json(path, &read(path)?)?;
            // npm resolves local packages again: their paths are relative, and they may have changed.
            if let Some(packages) = lock.get_mut("packages").and_then(Value::as_object_mut) {
                let is_copied = |dir: &str| self.wanted.contains_key(Path::new(dir));
                packages.retain(|name, about| {
                    let resolved = about["resolved"].as_str();
                    name.split("node_modules/").next().is_some_and(is_copied)
                        && !name.ends_with(SDK_DIR)
                        && (about["link"] != true || resolved.is_some_and(is_copied))
                        && resolved.and_then(local_path).is_none()
                });
            }
            inputs.push(("package-lock.json".into(), lock.to_string()));
        }
        let mut settings = vec![self.dir.join(".npmrc"), self.root().join(".npmrc")];
        settings.dedup();
        let settings = settings.iter().filter(|path| path.is_file()).map(|path| read(path));
        inputs.push((".npmrc".into(), settings.collect::<anyhow::Result<Vec<_>>>()?.join("\n")));
        Ok(inputs)
    }

    /// Without a platform, it installs for this machine.
    fn install(&self, source: &Source, platform: Option<Platform>) -> anyhow::Result<Files> {
        let label = platform.map_or("this machine".to_owned(), |platform| platform.to_string());
        // Install scripts build for the machine that they run on.
        let runs_scripts = platform.is_none_or(Platform::is_local);
        let (mut key, inputs) = (Key::new(&label), self.inputs()?);
        key.add(run(Command::new("node").arg("--version"))?.stdout);
        inputs.iter().for_each(|(_, text)| key.add(text));
        self.local.iter().try_for_each(|path| key.add_path(path))?;
        let member = self.dir.strip_prefix(self.root())?.to_string_lossy();
        key.add(&*member);
        let dir = cache::entry(&key, |work| {
            eprintln!("installing {} for {label} with npm", shown(self.path));
            let root = work.join("root");
            for (name, text) in &inputs {
                fs::create_dir_all(root.join(name).with_file_name(""))?;
                fs::write(root.join(name), text)?;
            }
            let npm = |arguments: &[&str], runs_scripts: bool| {
                let mut npm = Command::new("npm");
                npm.args(arguments).args(["--no-update-notifier", "--loglevel=warn", "--no-color"]);
                // A translated lock file lists the peers that its package manager installs.
                npm.args(self.translated.is_some().then_some("--legacy-peer-deps"));
                npm.args(platform.into_iter().flat_map(Platform::npm_flags));
                npm.args((!runs_scripts).then_some("--ignore-scripts"));
                let output = run(npm.current_dir(&root))?;
                let report = errors(&output);
                let (warnings, errors): (Vec<&str>, Vec<&str>) =
                    report.lines().partition(|line| line.to_lowercase().starts_with("npm warn"));
                match output.status.success() {
                    true => Ok(blocked_scripts(&warnings)),
                    false => Err(self.failure(&label, &errors.join("\n"))),
                }
            };
            let only = format!("--workspace=./{member}");
            let mut install = vec!["install", "--omit=dev", "--install-links"];
            install.extend(["--no-audit", "--no-fund"]);
            install.extend((!member.is_empty()).then_some(&*only));
            let mut blocked = npm(&install, runs_scripts && self.translated.is_none())?;
            let inventory = document(&root.join(INVENTORY));
            self.check_versions(&inventory)?;
            if self.translated.is_some() {
                // The lock file lacks scripts and programs. Without its inventory, npm finds them
                // in the packages.
                remove_unfit(&root, &inventory, platform)?;
                fs::remove_file(root.join(INVENTORY))?;
                blocked = npm(&["rebuild"], runs_scripts)?;
                fs::write(root.join(INVENTORY), inventory.to_string())?;
            }
            // It may have credentials.
            fs::remove_file(root.join(".npmrc"))?;
            fs::write(root.join(BLOCKED), blocked)?;
            Ok(root)
        })?;
        let mut files = select::installed(&dir, "", &[INVENTORY, SDK_DIR].map(str::to_owned))?;
        files.0.retain(|name, _| name.iter().any(|part| part == "node_modules"));
        let blocked = read(&dir.join(BLOCKED))?;
        if !runs_scripts {
            self.check_skipped_scripts(&dir, &files, &label)?;
        } else if !blocked.is_empty() {
            warn(&format!("{}: npm reports: {blocked}", shown(self.path)));
        }
        let Some(workspace) = &self.workspace else { return Ok(files) };
        for (dir, alias, member) in &self.aliases {
            let name = workspace.relative(dir).join("node_modules").join(alias);
            files.0.insert(name.clone(), link(&name, workspace.relative(member)));
        }
        workspace.pack(source, &self.dir, files)
    }

    /// Fails if npm has chosen a version itself, because the lock file is out of date.
    fn check_versions(&self, inventory: &Value) -> anyhow::Result<()> {
        let Some(path) = &self.lock else { return Ok(()) };
        let unlocked = match &self.translated {
            Some(lock) => node_locks::unlocked(lock, inventory, |_| true),
            // npm's own may lack peers, and the dependencies of local packages.
            None => Some(document(path)).filter(|it| it["packages"].is_object()).and_then(|lock| {
                let is_direct = |name: &str| {
                    let mut packages = self.wanted.values();
                    packages.any(|package| package["dependencies"].get(name).is_some())
                };
                node_locks::unlocked(&lock, inventory, is_direct)
            }),
        };
        unlocked.map_or(Ok(()), |name| {
            let why = node_locks::outdated(name);
            Err(invalid(format!("{}: {why}, or {OWN_INSTALL}", shown(path))))
        })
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
    fn check_skipped_scripts(&self, dir: &Path, files: &Files, label: &str) -> anyhow::Result<()> {
        let inventory = parse_json(dir, &read(&dir.join(INVENTORY))?)?;
        for (path, about) in entries(&inventory["packages"]) {
            let name = path.rsplit("node_modules/").next().unwrap_or(path);
            let has = |file: &str| has_path(files, &Path::new(path).join(file));
            let is_prebuilt = has("prebuilds") || about["optionalDependencies"].is_object();
            if has("binding.gyp") && !is_prebuilt && about["optional"] != true {
                return Err(invalid(format!(
                    "{}: {name} has no prebuilt binary for {label}. Deploy from that platform, or \
                     put it in a container image",
                    self.origin(name)
                )));
            }
            let scripts = &document(&dir.join(path).join(NODE_FILE))["scripts"];
            let has_script = INSTALL_SCRIPTS.iter().any(|script| scripts[script].is_string());
            if has_script && !is_prebuilt && !self.denies_scripts(name) {
                warn(&format!("skipped the install script of {name}: this machine is not {label}"));
            }
        }
        Ok(())
    }
}

/// The lock file of the tool that `packageManager` names, or else the first that exists.
fn lock_file(dir: &Path) -> Option<PathBuf> {
    let package = document(&dir.join(NODE_FILE));
    let tool = package["packageManager"].as_str().and_then(|tool| tool.split('@').next());
    let named = node_locks::FILES.iter().filter(|name| tool.is_some_and(|it| name.starts_with(it)));
    let names = named.chain(&LOCKS).chain(&node_locks::FILES);
    names.map(|name| dir.join(name)).find(|path| path.is_file())
}

/// Removes the optional packages for other platforms, which Yarn 1 does not mark in its lock file.
fn remove_unfit(root: &Path, inventory: &Value, platform: Option<Platform>) -> anyhow::Result<()> {
    let Some(platform) = platform else { return Ok(()) };
    for (path, _) in entries(&inventory["packages"]).filter(|(_, it)| it["optional"] == true) {
        let package = document(&root.join(path).join(NODE_FILE));
        let flags = platform.npm_flags();
        let mut wanted = flags.iter().filter_map(|flag| flag[2..].split_once('='));
        let is_fit = wanted.all(|(key, own)| {
            let listed = package[key].as_array().into_iter().flatten().filter_map(Value::as_str);
            let (denied, allowed): (Vec<_>, Vec<_>) = listed.partition(|it| it.starts_with('!'));
            denied.iter().all(|it| it[1..] != *own)
                && (allowed.is_empty() || allowed.contains(&own) || allowed.contains(&"any"))
        });
        if !is_fit {
            fs::remove_dir_all(root.join(path))?;
        }
    }
    Ok(())
}

/// False for a script that only installs git hooks or checks the package manager.
fn may_change_package(script: &str) -> bool {
    let harmless = ["husky", "lefthook", "simple-git-hooks", "only-allow", "true", "is-ci", "cd"];
    let sets_hooks = |it: &str| ["node .husky/", "git config "].iter().any(|x| it.starts_with(x));
    let mut programs = script
        .split(['&', '|', ';'])
        .filter(|command| !sets_hooks(command.trim_start()))
        .filter_map(|command| command.split_whitespace().find(|word| *word != "npx"));
    programs.any(|program| !harmless.contains(&program))
}

/// The part of npm's warnings that lists the scripts that `allowScripts` blocked.
fn blocked_scripts(warnings: &[&str]) -> String {
    let topics = ["npm warn install-scripts ", "npm warn allow-scripts "];
    let lines =
        warnings.iter().filter_map(|line| topics.iter().find_map(|it| line.strip_prefix(it)));
    let report = Vec::from_iter(lines).join("\n");
    // With these words, npm 11 lists scripts that it did run.
    if report.contains("not yet covered") { String::new() } else { report }
}

pub fn local_path(spec: &str) -> Option<&str> {
    let is_path = spec.starts_with(['.', '/']) || (spec.ends_with(".tgz") && !spec.contains(':'));
    spec.strip_prefix("file:").or(is_path.then_some(spec))
}
