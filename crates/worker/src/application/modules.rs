//! Asks a module that the worker does not load whether it still defines a function.
//!
//! Invariant: each module is imported at most once, in a process of its own. One that is missing or
//! cannot be imported defines nothing.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use bessemer_deploy::build::{Source, find_listing};
use bessemer_deploy::codes::Described;
use tokio::process::Command;

use super::Launch;
use crate::describe::run;
use crate::egress::Egress;

const NODE_ENDINGS: [&str; 9] = ["", ".js", ".mjs", ".cjs", ".ts", ".mts", ".cts", ".tsx", ".jsx"];

pub struct ModuleReader {
    /// The application's directory and variables.
    source: Source,
    python: Option<PathBuf>,
    egress: Arc<Egress>,
    output: PathBuf,
    time_max: Duration,
    /// By runtime and module.
    known: BTreeMap<(String, String), Described>,
}

impl ModuleReader {
    pub(crate) fn new(worker: &crate::Worker<'_>, launch: &Launch, scratch: &Path) -> ModuleReader {
        let (dir, env) = (launch.dir.clone(), launch.env.iter().cloned().collect());
        ModuleReader {
            source: Source { dir, env, ..Source::default() },
            python: worker.args.application.python.clone(),
            egress: worker.egress.clone(),
            output: scratch.join("other-module"),
            time_max: crate::start::start_max(worker),
            known: BTreeMap::new(),
        }
    }

    /// The module that `handler` names. In Node, both the module and the export can contain dots.
    pub(super) fn module_of<'a>(&self, runtime: &str, handler: &'a str) -> Option<&'a str> {
        let exists = |module: &&str| {
            NODE_ENDINGS.iter().any(|end| self.source.dir.join(format!("{module}{end}")).exists())
        };
        let mut modules = handler.rmatch_indices('.').map(|(at, _)| &handler[..at]);
        match runtime {
            "python" => modules.next(),
            "node" => modules.find(exists),
            _ => None,
        }
    }

    /// The file that defines the function or alias `name`, if `module` exports one.
    pub(super) async fn file_of(
        &mut self,
        runtime: &str,
        module: &str,
        name: &str,
    ) -> Option<&Path> {
        let key = (runtime.to_owned(), module.to_owned());
        if !self.known.contains_key(&key) {
            let described = self.describe(runtime, module).await.unwrap_or_else(|error| {
                tracing::debug!("cannot import {module}: {error:#}");
                Described::default()
            });
            self.known.insert(key.clone(), described);
        }
        let mut functions = self.known[&key].functions.iter();
        let found = functions.find(|it| it.name == name || it.aliases().any(|alias| alias == name));
        found.map(|function| function.file.as_path())
    }

    async fn describe(&self, runtime: &str, module: &str) -> anyhow::Result<Described> {
        // The name comes from the cluster, so it must not become an option or leave the directory.
        let is_inside = !module.starts_with(['-', '/']) && !module.contains("..");
        anyhow::ensure!(is_inside, "it is not a module of the application");
        let (modules, language) = (vec![module.to_owned()], Some(runtime.to_owned()));
        let source = Source { modules, language, ..self.source.clone() };
        let python = self.python.clone().filter(|_| runtime == "python");
        let finding = move || Launch::find(&source, python.as_deref(), &[]);
        let Launch { dir, words, modules, env } = tokio::task::spawn_blocking(finding).await??;
        let modules = modules.expect("only a command has no modules");
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).args(modules.describe).args(modules.names).current_dir(dir);
        command.envs(env).env_remove("NOTIFY_SOCKET").process_group(0);
        command.stdout(File::create(&self.output)?).stderr(Stdio::null());
        tokio::time::timeout(self.time_max, run(&self.egress, command)).await??;
        Ok(serde_json::from_slice(find_listing(&fs::read(&self.output)?))?)
    }
}
