//! What `bessemer worker` registers: an application whose functions have no zip.
//!
//! Invariant: only the manifest and the functions' settings reach the cluster, never the
//! environment or a file.

mod beat;
mod launch;
mod modules;
mod name;
mod peers;
mod register;
mod release;
mod unfinished;
mod version;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::Context;
use bessemer_model::permission::DEFAULT_POOL;
use bessemer_model::work::worker_version::{VersionId, WorkerVersion};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use self::launch::CELERY_MODULE;
pub use self::launch::{Launch, Modules};
pub use self::modules::ModuleReader;
use self::peers::Peers;
pub use self::register::run_time_ms_max;
pub use self::release::CurrentFile;
use crate::hello::Hello;
use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::terminal::warn;
use bessemer_deploy::app::{App, Kind};
use bessemer_deploy::build::find_listing;
use bessemer_deploy::codes::{self, Described};
use bessemer_deploy::document::{Node, Problems};
use bessemer_deploy::manifest::{MANIFEST, read_manifest};
use bessemer_deploy::origin::git_commit;
use bessemer_deploy::ownership::{self, Reach};
use bessemer_deploy::plan::Options;
use bessemer_deploy::{aliases, keys, triggers};

#[derive(Clone, Debug, clap::Args)]
pub struct ApplicationArgs {
    /// Modules that define the functions, such as shop.tasks or tasks.mjs. Default: package.modules
    /// of the manifest, or the tasks of a Django project.
    #[arg(value_name = "MODULE")]
    modules: Vec<String>,
    /// A program that runs the functions itself, with the SDK's `serve` or the worker protocol.
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<String>,
    /// Run the tasks of this Celery application, such as shop or shop.celery:app.
    #[arg(short = 'A', long, value_name = "APP")]
    pub celery: Option<String>,
    /// The manifest, or the directory that has it. Default: bessemer.app.toml, if it exists.
    #[arg(short, long, value_name = "PATH")]
    file: Option<PathBuf>,
    /// Apply the overrides of this environment of the manifest.
    #[arg(long, value_name = "NAME")]
    env: Option<String>,
    /// Name of the application. Default: that of the manifest, or else the name of the project or of
    /// the first module. With --url, it is required if that name is generic, such as tasks.
    #[arg(long, value_name = "NAME", value_parser = checked_name)]
    app: Option<String>,
    /// Name of this version of the code, such as an image tag. Default: the git commit, or else a
    /// hash of the files that define the functions.
    #[arg(long, value_name = "NAME", env = "BESSEMER_RELEASE")]
    release: Option<String>,
    /// Python interpreter. Default: the first that has the SDK, of the active virtual environment,
    /// .venv, python3 on PATH, and the one beside this program.
    #[arg(long, value_name = "PATH")]
    pub python: Option<PathBuf>,
    /// Apply the settings even if this version was registered before, as in a rollback.
    #[arg(long)]
    pub apply: bool,
    /// Take over functions that are deployed to the cluster's runners, or that another module
    /// defines.
    #[arg(long)]
    take_over: bool,
    /// Take over resources that exist already and belong to no application.
    #[arg(long)]
    adopt: bool,
    /// Allow another environment than the one that the application has in this project.
    #[arg(long)]
    switch_env: bool,
}

fn checked_name(name: &str) -> Result<String, String> {
    keys::identifier(name).map_err(|why| format!("{why}. For Celery, give --celery APP"))?;
    Ok(name.to_owned())
}

/// Whether the value of `-f` was probably meant for Celery. A manifest may have any extension.
fn is_log_file(path: &Path) -> bool {
    let is_toml = path.extension().is_some_and(|extension| extension == "toml");
    // Reading one of these could block.
    let is_output = ["/dev/stdout", "/dev/stderr"].iter().any(|it| path == Path::new(it));
    let is_unreadable = || !path.exists() || (path.is_file() && read_manifest(path, "").is_err());
    !is_toml && (is_output || is_unreadable())
}

/// What an application's own configuration sets, as `worker` in the output of `describe`.
/// Flags and the manifest take precedence.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Configured {
    /// Of the worker.
    pub name: Option<String>,
    /// Has `-c` applied, which counts threads in Celery's pool `threads`.
    pub processes: Option<u32>,
    pub threads: Option<u32>,
    pub tasks_per_process_max: Option<u64>,
    pub resident_kib_max: Option<u64>,
    /// gevent or eventlet has replaced Python's threads, so tasks cannot share a process.
    pub has_green_threads: bool,
    /// Replaces the pools that a worker serves by default.
    pools: Option<BTreeSet<String>>,
    /// Parts of a manifest, by the place that an error in them names.
    manifests: Map<String, Value>,
    /// With `--beat`: starts the names of its schedules.
    beat_prefix: Option<String>,
}

#[derive(Deserialize)]
struct DescribedWorker {
    #[serde(default)]
    worker: Configured,
}

/// An application whose modules have not been imported yet.
pub struct Found {
    pub launch: Launch,
    args: ApplicationArgs,
    root: Node,
    /// As the user would write it.
    dir: PathBuf,
    /// The manifest lists modules that this worker does not load.
    is_partial: bool,
    has_manifest: bool,
}

/// One version of an application.
pub struct Registration {
    /// `python` or `node`, and empty for a command.
    pub runtime: String,
    /// By function name and alias; at least one.
    pub handlers: BTreeMap<String, String>,
    /// `default`, and those that the functions and their triggers name.
    pub pools: BTreeSet<String>,
    pub configured: Configured,
    /// The values of `instance_concurrency` that the functions have.
    pub concurrencies: BTreeSet<Option<u64>>,
    /// The names of the functions that have `batch`.
    pub batch_functions: Vec<String>,
    pub version: WorkerVersion,
    app: App,
    options: Options,
    /// Also if the cluster knows the digest.
    applies: bool,
    /// The file of each function and alias.
    files: BTreeMap<String, PathBuf>,
    /// `None` for a command.
    pub modules: Option<ModuleReader>,
    /// What the rule of ownership knows about this worker.
    own: ownership::Worker,
    peers: Peers,
    /// The Celery tasks that belong to other applications, each with its owner.
    shared: BTreeMap<String, String>,
    /// The functions that no worker has had for ten minutes.
    idle: BTreeSet<String>,
}

impl ApplicationArgs {
    /// It need not exist.
    pub fn manifest_path(&self) -> PathBuf {
        let file = self.file.as_deref().unwrap_or(MANIFEST.as_ref());
        if file.is_dir() { file.join(MANIFEST) } else { file.to_owned() }
    }

    /// Reads the manifest, and finds the interpreter. Blocks. `has_url` means that the cluster was
    /// named by its URL, so that other services may use it too.
    pub fn find(mut self, has_url: bool) -> anyhow::Result<Found> {
        let has_modules =
            self.celery.is_some() || self.python.is_some() || !self.modules.is_empty();
        if self.command.first().is_some_and(|first| launch::is_module(first)) {
            self.modules.append(&mut self.command);
        } else if has_modules && !self.command.is_empty() {
            let why = "a command loads its own functions, so remove the modules, --celery and \
                       --python, or else the command after --";
            return Err(ended(Exit::Usage, why));
        }
        if self.celery.is_some() {
            self.modules.insert(0, CELERY_MODULE.into());
        }
        let path = self.manifest_path();
        if self.celery.is_some() && is_log_file(&path) {
            let why = format!(
                "-f names the manifest here, and {} is not one. Celery's --logfile (-f) is not \
                 supported. Redirect standard output; the cluster also keeps each task's log",
                path.display()
            );
            return Err(ended(Exit::Usage, why));
        }
        let has_manifest = self.file.is_some() || self.env.is_some() || path.exists();
        let mut root = match has_manifest {
            true => read_manifest(&path, self.env.as_deref().unwrap_or_default())?,
            false => Node::from_json("bessemer worker", json!({})),
        };
        let (mut source, mut is_partial) =
            (codes::source(&root, root.get("package"), &path), false);
        if !self.modules.is_empty() {
            is_partial = source.modules.iter().any(|listed| !self.modules.contains(listed));
            source.modules.clone_from(&self.modules);
        }
        // The manifest's modules are for `deploy`, or for other workers.
        is_partial |= !self.command.is_empty() && !source.modules.is_empty();
        let launch = Launch::find(&source, self.python.as_deref(), &self.command)?;
        if !has_manifest && self.app.is_none() {
            // One project's workers get different names if they load different modules, and their
            // functions must still be able to call each other.
            let (name, allow) =
                (name::derive(&launch, self.celery.as_deref()), ["invoke:*", "read:*"]);
            if has_url && name::is_generic(&name) {
                let why = format!(
                    "this application would be named {name}, and another service of that name \
                     could run its jobs. Give it a name of its own with --app NAME"
                );
                return Err(ended(Exit::Usage, why));
            }
            root = Node::from_json(&root.at, json!({"name": name, "defaults": {"allow": allow}}));
        }
        Ok(Found { launch, args: self, root, dir: source.dir, is_partial, has_manifest })
    }
}

impl Found {
    /// `described` is the output of the SDK's `describe`.
    pub fn described(&self, described: &[u8]) -> anyhow::Result<Registration> {
        let why = "cannot read the SDK's list of functions; install the SDK of this release";
        let described = find_listing(described);
        let configured = serde_json::from_slice::<DescribedWorker>(described).context(why)?.worker;
        self.registration(serde_json::from_slice(described).context(why)?, configured)
    }

    /// For a command, whose processes have sent `hello`.
    pub fn announced(&self, hello: Hello) -> anyhow::Result<Registration> {
        let configured = Configured { threads: hello.concurrency, ..Configured::default() };
        self.registration(hello.described, configured)
    }

    fn registration(
        &self,
        described: Described,
        configured: Configured,
    ) -> anyhow::Result<Registration> {
        let functions = described.functions.iter();
        let functions =
            functions.filter(|it| self.root.get("functions").get(&it.name).is_enabled());
        let mut handlers: BTreeMap<_, _> =
            functions.map(|it| (it.name.clone(), it.handler.clone())).collect();
        if handlers.is_empty() {
            let others = described.omitted_modules();
            let why = match &self.launch.modules {
                Some(modules) if described.functions.is_empty() && !others.is_empty() => format!(
                    "found no function in {}, but {} {} some. Add {} to the worker's modules",
                    modules.names.join(", "),
                    others.join(", "),
                    if others.len() == 1 { "has" } else { "have" },
                    others.join(" "),
                ),
                Some(modules) => format!(
                    "found no function in {}. Declare one with the SDK's `task`, name another \
                     module, or give --celery APP",
                    modules.names.join(", ")
                ),
                None => "the manifest disables every function of the command".to_owned(),
            };
            return Err(ended(Exit::Usage, why));
        }
        let app = self.app(&described, &configured)?;
        let mut files = BTreeMap::from_iter(
            described.functions.iter().map(|it| (it.name.clone(), it.file.clone())),
        );
        for (alias, name) in &app.aliases {
            handlers.insert(alias.clone(), handlers[name].clone());
            files.insert(alias.clone(), files[name].clone());
        }
        let mut pools = BTreeSet::from([DEFAULT_POOL.to_owned()]);
        pools.extend(described.pools.iter().cloned());
        app.resources.values().for_each(|resource| add_pools(&resource.node, &mut pools));
        let pools = configured.pools.clone().unwrap_or(pools);
        let codes = app.resources.iter().filter(|(id, _)| id.kind == Kind::Code);
        let batched = codes.clone().filter(|(_, it)| it.node.has("batch"));
        let batch_functions = batched.map(|(id, _)| id.name.clone()).collect();
        let concurrencies =
            codes.map(|(_, it)| it.node.count("instance_concurrency").map(u64::from)).collect();
        let git_commit = git_commit(&self.dir).unwrap_or_default();
        let sources = self.sources(&described);
        let release = version::release_name(self.args.release.as_deref().unwrap_or_default());
        let digest = digest(&app, (&git_commit, &release), &sources, &configured);
        let name = match release.is_empty() {
            true => version::derived_name(&self.dir, &git_commit, &sources, &digest),
            false => release,
        };
        let id =
            VersionId::new(&app.name, &name).map_err(|why| ended(Exit::Usage, why.to_string()))?;
        // Workers that load different modules of one release share the part after the dot.
        let registration =
            format!("{digest}.{:.8}", blake3::hash(name.as_bytes()).to_hex().as_str());
        let (git_commit, reported) = (git_commit.into(), registration.as_str().into());
        let version = WorkerVersion { id, git_commit, registration: reported };
        let own = ownership::Worker {
            application: app.name.clone(),
            version: name,
            registration,
            functions: handlers.keys().cloned().collect(),
            ..Default::default()
        };
        let ApplicationArgs { apply: applies, take_over, adopt, switch_env, .. } = self.args;
        let has_derived_name = !self.has_manifest && self.args.app.is_none();
        let adopt = adopt || has_derived_name;
        let options = Options { take_over, adopt, switch_env, ..Options::default() };
        Ok(Registration {
            runtime: described.runtime,
            handlers,
            pools,
            configured,
            concurrencies,
            batch_functions,
            version,
            app,
            options,
            applies,
            files,
            modules: None,
            own,
            peers: Peers::default(),
            shared: BTreeMap::new(),
            idle: BTreeSet::new(),
        })
    }

    /// The files of the functions. A compiled program ships without those, and stands in for them.
    fn sources(&self, described: &Described) -> BTreeSet<PathBuf> {
        let files =
            BTreeSet::from_iter(described.functions.iter().map(|it| self.dir.join(&it.file)));
        if self.launch.modules.is_some() || files.iter().any(|file| file.is_file()) {
            return files;
        }
        self.launch.words.iter().map(|word| self.dir.join(word)).filter(|it| it.is_file()).collect()
    }

    /// Leaves out `[code]` tables, the functions of other workers, and the triggers of both.
    fn app(&self, described: &Described, configured: &Configured) -> anyhow::Result<App> {
        let functions = described.functions.iter();
        let own = BTreeSet::from_iter(functions.flat_map(|it| {
            let names = it.aliases().chain([&*it.name]).map(str::to_owned);
            names.chain(self.root.get("functions").get(&it.name).list("aliases"))
        }));
        let is_own = |name: &String| own.contains(name);
        let (mut root, mut problems) =
            (Node::from_json(&self.root.at, json!({})), Problems::default());
        for (at, part) in &configured.manifests {
            let mut part = Node::from_json(at, part.clone());
            keys::MANIFEST.check("", &mut part, &mut problems);
            root.merge(&part);
        }
        root.merge(&self.root);
        if let Some(name) = &self.args.app {
            root.entries.insert("name".into(), Node::from_json("--app", json!(name)));
        }
        if self.is_partial {
            root.entries.remove("environments");
            root.entries
                .entry("functions".into())
                .or_default()
                .entries
                .retain(|name, _| is_own(name));
        }
        let mut app = App {
            name: root.text("name"),
            at: root.place("name").to_owned(),
            environment: self.args.env.clone().unwrap_or_default(),
            reach: match (self.has_manifest, self.is_partial) {
                (false, _) => Reach::Functions,
                (true, false) => Reach::Program,
                (true, true) => Reach::Manifest,
            },
            ..App::default()
        };
        triggers::add(&mut app, &root, &mut problems);
        let is_foreign =
            |name: &String| !is_own(name) && (self.is_partial || root.get("code").has(name));
        app.resources.retain(|id, resource| {
            let mut targets = resource.references.iter().map(|it| &it.to);
            let is_of_beat = configured.beat_prefix.iter().any(|it| beat::has_prefix(id, it));
            let stays =
                is_of_beat || !targets.any(|to| to.kind == Kind::Code && is_foreign(&to.name));
            if !stays {
                app.foreign.extend(resource.spec.subscribers().into_iter().chain([id.clone()]));
            }
            stays
        });
        if root.enabled("notifications").next().is_some() {
            warn(
                "a worker does not apply the manifest's [notifications]; create them once with \
                 `bessemer notify add`",
            );
        }
        app.require_secrets(&root, "secrets");
        codes::add_functions(&mut app, &root, (&self.dir, described.clone()), None, &mut problems);
        aliases::add(&mut app, &mut problems);
        problems.finish(app)
    }
}

fn add_pools(table: &Node, pools: &mut BTreeSet<String>) {
    let tables = table.get("subscribers").entries.values().chain([table, table.get("worker")]);
    pools.extend(tables.filter_map(|table| table.optional("pool")));
}

/// The same for one version of an application on every machine, and in every directory.
fn digest(
    app: &App,
    (git_commit, release): (&str, &str),
    files: &BTreeSet<PathBuf>,
    configured: &Configured,
) -> String {
    // A function need not have a source file.
    let hash = |file: &PathBuf| blake3::hash(&std::fs::read(file).unwrap_or_default()).to_string();
    let sources: BTreeSet<_> = files.iter().map(hash).collect();
    let settings =
        Vec::from_iter(app.resources.iter().map(|(id, it)| (id.to_string(), it.node.to_json())));
    // The application's own output can make a checkout dirty.
    let all = json!([
        app.environment,
        git_commit.trim_end_matches("-dirty"),
        sources,
        settings,
        configured.beat_prefix
    ]);
    blake3::hash(format!("{all}{release}").as_bytes()).to_hex()[..32].to_owned()
}
