//! Converts the functions and code packages of a manifest, and has their zips built.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::{Path, PathBuf};

use anyhow::Context;
use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::terminal::{escaped, warn};
use bessemer_model::limits::{CODE_SECRETS_MAX, PERMISSIONS_MAX, WORK_TEXT_BYTES_MAX};
use bessemer_model::work::{self, Architecture, LimitsPatch, Rate};
use bessemer_model::{Millis, Permission, ScopedAction, runtimes};
use bessemer_package::{Entry, Files};
use bessemer_wire_core::v1;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::app::{App, Kind, Reference, Resource, Spec};
use super::arity::Arity;
use super::build::{self, Source};
use super::diff::manifest_key;
use super::document::{Node, Problems, suggest};
use super::schema::choice;
use super::triggers::backoff;
use super::{hooks, keys};
use crate::packing::has_shebang;

/// Settings of the process or container that a runner creates for a function.
const SANDBOX_KEYS: [&str; 12] = [
    "cpus",
    "devices",
    "disk_mib",
    "image",
    "lambda_compat",
    "memory_mib",
    "reuse",
    "shm_mib",
    "stack",
    "volumes",
    "warm_min",
    "writable_root",
];

pub struct Package {
    pub at: String,
    source: Source,
    pub zip: File,
    files: Files,
    pub bytes: u64,
    pub checksum: String,
    described: Described,
    architecture: Option<Architecture>,
}

/// The output of an SDK's `describe`.
#[derive(Clone, Default, Deserialize)]
pub struct Described {
    #[serde(default)]
    pub runtime: String,
    pub functions: Vec<Function>,
    /// Further pools that a worker serves by default.
    #[serde(default)]
    pub pools: Vec<String>,
    #[serde(default)]
    warnings: Vec<String>,
    #[serde(default)]
    omitted: Vec<Omitted>,
    /// The handler that sends the rows of the application's outboxes, if it has any.
    #[serde(default)]
    outbox_sweeper: Option<String>,
}

impl Described {
    /// The imported modules whose functions are not listed, in order and without repetition.
    pub fn omitted_modules(&self) -> Vec<&str> {
        let modules = self.omitted.iter().map(|it| it.module.as_str());
        Vec::from_iter(modules.collect::<std::collections::BTreeSet<_>>())
    }
}

/// A function that was defined during the import, but that none of the modules exports.
#[derive(Clone, Deserialize)]
struct Omitted {
    name: String,
    module: String,
    file: PathBuf,
    line: u64,
}

#[derive(Clone, Deserialize)]
pub struct Function {
    pub name: String,
    /// A command that a worker supervises has no handlers, and need not name a file.
    #[serde(default)]
    pub handler: String,
    #[serde(default)]
    pub file: PathBuf,
    #[serde(default)]
    line: u64,
    /// In the JSON of `PutCode`, or with the keys of the manifest.
    #[serde(default)]
    pub(super) settings: Map<String, Value>,
    #[serde(default)]
    arguments: Arity,
}

impl Function {
    /// Those in its source.
    pub fn aliases(&self) -> impl Iterator<Item = &str> {
        let given = self.settings.get("aliases").and_then(Value::as_array);
        given.into_iter().flatten().filter_map(Value::as_str)
    }
}

/// Call it after the queues were added.
pub fn add(
    app: &mut App,
    root: &Node,
    manifest: &Path,
    problems: &mut Problems,
) -> anyhow::Result<()> {
    app.require_secrets(root, "secrets");
    for (name, own) in root.enabled("code") {
        let node = layered(app, root, &[own]);
        let owner = package_owner(root, own);
        let package = owner.map(|owner| package(app, root, owner, manifest)).transpose()?;
        let start = start(&node, package, problems)?;
        if !start.program.warm && own.count("warm_min").is_some_and(|count| count > 0) {
            problems.forbid(own, &["warm_min"], "requires handler or warm");
        }
        if !start.program.warm {
            problems.forbid(own, &["instance_concurrency"], "requires handler or warm");
        }
        let checksum = package.map(|package| package.checksum.clone()).unwrap_or_default();
        let resource = resource(node, start, checksum, problems);
        app.resources.insert(Kind::Code.named(name), resource);
    }
    if root.get("package").list("modules").is_empty() {
        problems.forbid(root, &["functions"], "requires package.modules");
        return Ok(());
    }
    let package = package(app, root, root, manifest)?;
    let (dir, checksum) = (package.source.dir.clone(), package.checksum.clone());
    let (mut described, architecture) = (package.described.clone(), package.architecture);
    if let Some(handler) = described.outbox_sweeper.take() {
        described.functions.push(super::sweeper::add(app, root, handler, problems)?);
    }
    add_functions(app, root, (&dir, described), Some((checksum, architecture)), problems);
    Ok(())
}

/// Adds the functions that were described in `dir`. Without the checksum and architecture of a
/// `zip`, workers run them.
pub fn add_functions(
    app: &mut App,
    root: &Node,
    (dir, described): (&Path, Described),
    zip: Option<(String, Option<Architecture>)>,
    problems: &mut Problems,
) {
    let Described { runtime, mut functions, omitted, warnings, .. } = described;
    let (on_workers, (checksum, architecture)) = (zip.is_none(), zip.unwrap_or_default());
    let (done, list) = if on_workers {
        ("registered", "the worker's modules")
    } else {
        ("deployed", "package.modules")
    };
    warnings.iter().for_each(|warning| warn(&escaped(warning)));
    for Omitted { name, module, file, line } in omitted {
        let is_own = dir.join(&file).exists() || dir.join("src").join(&file).exists();
        if is_own && !root.get("code").entries.contains_key(&name) {
            let export = if runtime == "node" { "export it, and " } else { "" };
            warn(&escaped(&format!(
                "{}:{line}: the function {name} is not {done}; {export}list {module} in {list}",
                file.display()
            )));
        }
    }
    if functions.is_empty() {
        problems.add(root.get("package").place("modules"), "these modules define no function");
    }
    let overrides = root.get("functions");
    // An environment with other modules has other functions.
    let modules =
        |table: &Node| ["source", "modules"].map(|key| table.get("package").get(key).to_json());
    let environments = root.get("environments");
    let source =
        if runtime.is_empty() { "the command announces" } else { "package.modules define" };
    let own = modules(environments.get(&app.environment));
    let alike = environments.entries.values().filter(|other| modules(other) == own);
    for (name, node) in alike.chain([root]).flat_map(|table| &table.get("functions").entries) {
        if !functions.iter().any(|function| function.name == *name) {
            let hint = suggest(name, functions.iter().map(|function| &function.name));
            problems.add(&node.at, format!("{source} no function {name}{hint}"));
        }
    }
    functions.retain(|function| overrides.get(&function.name).is_enabled());
    let inherited =
        Vec::from_iter(functions.iter().map(|it| hooks::inherited(it, &functions, overrides)));
    let mut aliases =
        Vec::from_iter(functions.iter().flat_map(Function::aliases).map(String::from));
    let tables = root.enabled("code").chain(root.enabled("functions"));
    aliases.extend(tables.flat_map(|(_, table)| table.list("aliases")));
    aliases.extend(inherited.iter().flat_map(|layer| layer.list("aliases")));
    let aliases = BTreeSet::from_iter(aliases);
    let codes = app.names(Kind::Code).chain(functions.iter().map(|function| &function.name));
    let codes = codes.chain(&aliases);
    let granted =
        grants(root, &app.name, on_workers, codes.collect(), app.names(Kind::Queue).collect());
    let mut ignored = BTreeSet::new();
    for (function, inherited) in functions.into_iter().zip(inherited) {
        let Function { name, handler, file, line, mut settings, arguments } = function;
        arguments.check_schedules(&name, root, problems);
        app.signatures.insert(name.clone(), arguments.signature);
        let path = dir.join(&file);
        let at = match file.as_os_str().is_empty() {
            true => format!("the function {}", escaped(&name)),
            false => format!("{}:{line}", path.strip_prefix(".").unwrap_or(&path).display()),
        };
        if let Err(why) = keys::CODE_NAME.convert(&name.as_str().into()) {
            problems.add(&at, format!("invalid function name: {why}"));
        }
        let declared = settings.remove("shared_limit");
        let mut options = Node::from_json(&at, as_manifest(settings));
        keys::FUNCTION.check(&name, &mut options, problems);
        super::aliases::check_overrides((&name, &mut options), root, runtime.is_empty(), problems);
        for (limit, given) in super::limits::declarations(&options, declared) {
            super::limits::add_declared(app, root, (&limit, &at), given, problems);
        }
        let mut node = layered(app, root, &[&options, &inherited, overrides.get(&name), &granted]);
        if on_workers {
            let is_removed =
                |key: &&str| node.entries.remove(*key).is_some_and(|it| !it.value.is_null());
            ignored.extend(SANDBOX_KEYS.into_iter().filter(is_removed));
        }
        let (handler, runtime) = (handler.into(), runtime.as_str().into());
        let start = work::CodeSettings {
            program: work::Program {
                handler,
                runtime,
                warm: true,
                on_workers,
                ..Default::default()
            },
            scheduling: work::Scheduling { architecture, ..Default::default() },
            ..Default::default()
        };
        let resource = resource(node, start, checksum.clone(), problems);
        if let Some(other) = app.resources.insert(Kind::Code.named(&name), resource) {
            problems.add(&other.node.at, format!("{name} is also the function at {at}"));
        }
    }
    if !ignored.is_empty() {
        warn(&format!("a worker ignores these settings: {}", Vec::from_iter(ignored).join(", ")));
    }
}

/// A function's options, with the manifest's keys.
pub(super) fn as_manifest(mut settings: Map<String, Value>) -> Value {
    if let Some(Value::Object(limits)) = settings.remove("limits") {
        settings.extend(limits);
    }
    let renamed = settings.into_iter().map(|(key, value)| {
        let value = if key.ends_with("_ms") { format!("{value}ms").into() } else { value };
        (manifest_key(&key).to_owned(), value)
    });
    renamed.collect()
}

/// A layer that lets functions use the application's code packages and queues.
/// `deploy` names them while they fit, which needs no token for all names.
/// Workers never do, so that a new function changes no other.
fn grants(
    root: &Node,
    app: &str,
    on_workers: bool,
    codes: Vec<&String>,
    queues: Vec<&String>,
) -> Node {
    let given = root.get("defaults").list("allow");
    let given: Vec<Permission> = given.iter().filter_map(|text| text.parse().ok()).collect();
    let missing = |action, names: &[&String]| -> Vec<String> {
        if given.contains(&Permission::of_application(action, app)) {
            return Vec::new();
        }
        let names = names.iter().filter(|name| !given.iter().any(|it| it.allows(action, name)));
        names.map(|name| Permission::exactly(action, name).to_string()).collect()
    };
    let mut allow = missing(ScopedAction::Invoke, &codes);
    allow.extend(missing(ScopedAction::Post, &queues));
    let read = missing(ScopedAction::Read, &codes);
    if on_workers || given.len() + allow.len() > PERMISSIONS_MAX {
        let needs = [
            (ScopedAction::Invoke, &codes),
            (ScopedAction::Post, &queues),
            (ScopedAction::Read, &codes),
        ];
        let needs = needs.into_iter().filter(|(action, names)| !missing(*action, names).is_empty());
        allow =
            needs.map(|(action, _)| Permission::of_application(action, app).to_string()).collect();
    } else if read.is_empty() || given.len() + allow.len() + read.len() <= PERMISSIONS_MAX {
        allow.extend(read);
    } else {
        warn(&format!(
            "the functions cannot read each other's results and errors, because that would take \
             more than {PERMISSIONS_MAX} permissions; add \"read@{app}\" or a pattern such as \
             \"read:*\" to defaults.allow"
        ));
    }
    Node::from_json(root.place("defaults"), serde_json::json!({"allow": allow}))
}

/// `layers` on top of the defaults, at the place of the first. Secrets and permissions add up.
fn layered(app: &mut App, root: &Node, layers: &[&Node]) -> Node {
    let mut node = Node::from_json(&layers[0].at, Map::new().into());
    let layers = [&[root.get("defaults")], layers].concat();
    for layer in layers.iter().filter(|layer| layer.value.is_object()) {
        app.require_secrets(layer, "secrets");
        node.merge(layer);
    }
    for key in ["secrets", "allow"] {
        let mut all = BTreeSet::from_iter(root.list(key));
        for layer in layers.iter().filter(|layer| layer.entries.contains_key(key)) {
            if layer.has(key) { all.extend(layer.list(key)) } else { all.clear() }
        }
        let all = Node::from_json(node.place(key), all.into_iter().collect());
        node.entries.insert(key.into(), all);
    }
    node
}

/// The table whose key `package` applies to a `[code]` table. `None` if that has no zip.
fn package_owner<'a>(root: &'a Node, code: &'a Node) -> Option<&'a Node> {
    if code.entries.contains_key("package") {
        return code.has("package").then_some(code);
    }
    let has_program = ["command", "file", "handler"].iter().any(|key| code.has(key));
    (has_program || code.flag("warm")).then_some(root)
}

/// What the manifest's zips are built from.
pub fn sources(root: &Node, manifest: &Path) -> Vec<Source> {
    let owners = root.enabled("code").filter_map(|(_, code)| package_owner(root, code));
    let mut sources = Vec::new();
    for owner in owners.chain(root.get("package").has("modules").then_some(root)) {
        let source = source(root, owner.get("package"), manifest);
        if !sources.contains(&source) {
            sources.push(source);
        }
    }
    sources
}

pub fn source(root: &Node, node: &Node, manifest: &Path) -> Source {
    let has_none = node.entries.contains_key("dependencies") && !node.has("dependencies");
    let inherited = |key| node.optional(key).or(root.get("package").optional(key));
    let functions = root.enabled("functions").map(|(_, function)| function);
    let tables = functions.chain([root, root.get("defaults")]);
    let dir: PathBuf =
        crate::manifest::directory(manifest).join(node.text("source")).components().collect();
    let mut exclude = node.list("exclude");
    // Under any name, the manifest is not packed, so that editing a schedule creates no revision.
    if dir == crate::manifest::directory(manifest) {
        exclude.extend(manifest.file_name().map(|name| format!("/{}", name.display())));
    }
    Source {
        dir,
        modules: node.list("modules"),
        modules_at: node.get("modules").at.clone(),
        language: node.optional("language"),
        dependencies: node.optional("dependencies").or(has_none.then(|| "none".into())),
        platform: inherited("platform"),
        python_version: inherited("python_version"),
        build_from_source: node.list("build_from_source"),
        exclude,
        env: root.get("defaults").map("env"),
        secrets: tables.flat_map(|table| table.list("secrets")).collect(),
    }
}

/// The zip that the key `package` of `owner` describes. Each is built once.
fn package<'a>(
    app: &'a mut App,
    root: &Node,
    owner: &Node,
    manifest: &Path,
) -> anyhow::Result<&'a Package> {
    let (node, at) = (owner.get("package"), owner.place("package").to_owned());
    let source = source(root, node, manifest);
    let known = app.packages.iter().position(|package| package.source == source);
    if known.is_none() {
        if !source.dir.is_dir() {
            let why = format!("{}: {:?} is not a directory", node.place("source"), source.dir);
            return Err(ended(Exit::Usage, why));
        }
        let built = build::build(&source)?;
        let described = built.described.map(serde_json::from_value).transpose();
        let why = "cannot read the SDK's list of functions; install the SDK of this release";
        let (described, zip) = (described.context(why)?.unwrap_or_default(), built.zip);
        let (bytes, checksum) = (zip.metadata()?.len(), checksum(&zip)?);
        let architecture = build::checks::required_architecture(&source, &built.files);
        app.packages.push(Package {
            at,
            source,
            zip,
            files: built.files,
            architecture,
            bytes,
            checksum,
            described,
        });
    }
    Ok(&app.packages[known.unwrap_or(app.packages.len() - 1)])
}

fn checksum(mut zip: &File) -> io::Result<String> {
    zip.rewind()?;
    let (mut hasher, mut chunk) = (blake3::Hasher::new(), vec![0; 64 << 10]);
    while let count @ 1.. = zip.read(&mut chunk)? {
        hasher.update(&chunk[..count]);
    }
    Ok(hasher.finalize().to_string())
}

/// What a `[code]` table runs, completed as an upload is.
fn start(
    node: &Node,
    package: Option<&Package>,
    problems: &mut Problems,
) -> anyhow::Result<work::CodeSettings> {
    let mut start = work::CodeSettings {
        program: work::Program {
            command: node.text("command").into(),
            file_name: node.text("file").into(),
            handler: node.text("handler").into(),
            runtime: node.text("runtime").into(),
            image: node.text("image").into(),
            stack: node.text("stack").into(),
            warm: node.flag("warm"),
            ..Default::default()
        },
        scheduling: work::Scheduling {
            architecture: package.and_then(|package| package.architecture),
            ..Default::default()
        },
        ..Default::default()
    };
    if let Some(file) = node.optional("file") {
        problems.forbid(node, &["command", "handler"], "cannot be set with file");
        match package.map(|package| package.source.dir.join(&file)).filter(|path| path.exists()) {
            None => problems.add(node.place("file"), format!("the package has no file {file}")),
            Some(path) if node.has("runtime") || has_shebang(&path) => {}
            Some(_) => {
                start.program.runtime = runtimes::of_extension(&file).unwrap_or("binary").into()
            }
        }
    }
    if start.implies_warm() {
        let entry =
            package.map(|package| Entry::find(&package.zip, &start.program.handler)).transpose()?;
        if let Err(why) = Entry::complete(entry, &mut start) {
            problems.add(node.place("handler"), why);
        }
    } else if start.program.command.is_empty() && !node.has("file") && !node.has("image") {
        problems.add(&node.at, "nothing to run; set command, file, handler or image");
    }
    if let Some(Package { source, files, .. }) = package {
        for fault in build::checks::start_faults(source, files, &start) {
            problems.add(&node.at, escaped(&fault));
        }
    }
    Ok(start)
}

fn resource(
    node: Node,
    start: work::CodeSettings,
    package_checksum: String,
    problems: &mut Problems,
) -> Resource {
    let mut references = Vec::new();
    let destinations = ["on_success", "on_failure", "on_cancel"];
    let [on_success, on_failure, on_cancel] = destinations.map(|key| {
        let text = node.optional(key)?;
        let (to, code, queue) = match text.split_once(':')? {
            ("code", name) => (Kind::Code.named(name), name, ""),
            (_, name) => (Kind::Queue.named(name), "", name),
        };
        references.push(Reference { at: node.place(key).into(), to, may_loop: false });
        Some(v1::TaskDestination { code: code.into(), queue: queue.into(), ..Default::default() })
    });
    references.extend(Reference::of(Kind::Code, &node, "on_abort"));
    let (retry_delay_ms, mut retry_delay_max_ms) = backoff(&node, Millis::ZERO, problems);
    let retries = node.count("retries");
    // The plan compares with stored settings, so it needs the default that the cluster would add.
    if retries > Some(0) && !node.has("retry_delay") && !node.has("retry_delay_max") {
        retry_delay_max_ms = work::cause::RETRY_DELAY_MAX_DEFAULT.0;
    }
    let settings = v1::CodeSettings {
        command: start.program.command.into(),
        file_name: start.program.file_name.into(),
        handler: start.program.handler.into(),
        runtime: start.program.runtime.into(),
        warm: start.program.warm,
        lambda_compat: node.flag("lambda_compat"),
        on_workers: start.program.on_workers,
        architecture: start.scheduling.architecture.map(|it| it.to_string()).unwrap_or_default(),
        at_most_once: node.flag("at_most_once"),
        disconnect_grace_ms: node.ms("disconnect_grace"),
        revision_policy: i32::from(
            match (node.text("revision").as_str(), start.program.on_workers) {
                ("latest", _) | ("", false) => v1::RevisionPolicy::Latest,
                (_, false) => v1::RevisionPolicy::Pinned,
                // A task runs the code of the worker that takes it.
                (_, true) => v1::RevisionPolicy::Unspecified,
            },
        ),
        on_abort: node.text("on_abort"),
        warm_min: node.count("warm_min").filter(|_| start.program.warm).unwrap_or(0),
        instance_concurrency: node.count("instance_concurrency").filter(|_| start.program.warm),
        batch: node.count("batch"),
        batch_wait_ms: node.ms("batch_wait"),
        image: node.text("image"),
        stack: node.text("stack"),
        config: node.text("config"),
        env: node.map("env"),
        concurrency_max: node.count("max_concurrency"),
        retries,
        retry_delay_ms: Some(retry_delay_ms),
        retry_delay_max_ms,
        priority: choice(&node, "priority", v1::Priority::Low),
        reuse: node.flag("reuse"),
        writable_root: node.flag("writable_root"),
        secrets: node.list("secrets"),
        allow: node.list("allow"),
        on_success,
        on_failure,
        on_cancel,
        aliases: node.list("aliases"),
        pool: node.text("pool"),
        timeout_ms: node.ms("timeout"),
        memory_mib: node.count("memory_mib"),
        cpus: node.get("cpus").value.as_f64(),
        disk_mib: node.count("disk_mib"),
        shm_mib: node.count("shm_mib"),
        devices: canonical::<work::DeviceRequest>(node.list("devices")),
        volumes: canonical::<work::Mount>(node.list("volumes")),
    };
    check_lists(&node, &settings, problems);
    let limits = Some(v1::CodeLimits {
        concurrency_max: settings.concurrency_max,
        limit: node.optional("limit"),
        unfinished_max: node.count("max_unfinished"),
        keep_successes_ms: node.ms("keep_successes"),
        keep_failures_ms: node.ms("keep_failures"),
        ..start_limits(&node, problems)
    });
    references.extend(super::limits::references(&node));
    let code =
        v1::Code { settings: Some(settings), limits, package_checksum, ..Default::default() };
    Resource { node, spec: Spec::Code(Box::new(code)), references }
}

/// Valid texts in the spelling and the order that the API returns, so that they compare equal.
fn canonical<T: std::str::FromStr + Ord + ToString>(texts: Vec<String>) -> Vec<String> {
    let mut values: Vec<T> = texts.iter().filter_map(|text| text.parse().ok()).collect();
    values.sort();
    values.iter().map(T::to_string).collect()
}

/// The limits on starts, which a function and a shared limit have alike.
pub(super) fn start_limits(node: &Node, problems: &mut Problems) -> v1::CodeLimits {
    let (key_rate, key_burst) = rate(node, "key_rate", "key_burst", problems).unzip();
    let (rate, burst) = rate(node, "rate", "burst", problems).unzip();
    v1::CodeLimits {
        concurrency_max: node.count("max_concurrency"),
        key_concurrency: node.count("key_concurrency"),
        rate,
        burst: burst.flatten(),
        key_rate,
        key_burst: key_burst.flatten(),
        ..Default::default()
    }
}

fn check_lists(node: &Node, settings: &v1::CodeSettings, problems: &mut Problems) {
    let secrets: Vec<&str> = settings.secrets.iter().map(String::as_str).collect();
    problems.forbid(node.get("env"), &secrets, "is also a secret; remove it from env");
    if secrets.len() > CODE_SECRETS_MAX {
        problems.forbid(node, &["secrets"], &format!("has more than {CODE_SECRETS_MAX} entries"));
    }
    let bytes: usize = settings.env.iter().map(|(name, value)| name.len() + value.len() + 2).sum();
    if bytes > WORK_TEXT_BYTES_MAX {
        problems.forbid(node, &["env"], &format!("exceeds {WORK_TEXT_BYTES_MAX} bytes"));
    }
    if settings.allow.len() > PERMISSIONS_MAX {
        let why = format!(
            "tasks would have more than {PERMISSIONS_MAX} permissions; add patterns such as \
             \"invoke:*\" and \"post:*\" to defaults.allow"
        );
        problems.add(node.place("allow"), why);
    }
}

/// A rate in the API's spelling, and its burst unless that is the default.
fn rate(
    node: &Node,
    key: &str,
    burst_key: &str,
    problems: &mut Problems,
) -> Option<(String, Option<u32>)> {
    if !node.entries.contains_key(key) {
        problems.forbid(node, &[burst_key], &format!("requires {key}"));
    }
    let rate: Rate = node.optional(key)?.parse().ok()?;
    let burst = node.count(burst_key).unwrap_or(rate.burst);
    let patch = LimitsPatch { rate: Some(Some(Rate { burst, ..rate })), ..Default::default() };
    if let Err(why) = patch.check() {
        problems.add(node.place(burst_key), why);
    }
    Some((rate.to_string(), (burst != rate.burst).then_some(burst)))
}
