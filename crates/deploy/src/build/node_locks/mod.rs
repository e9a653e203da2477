//! Translates a lock file of pnpm, Yarn or Bun into one for npm.
//!
//! Invariant: each package resolves the version that the lock file gives it, so the overrides that
//! the file reflects apply too. npm's inventory is checked against that afterwards.

mod bun;
mod pnpm;
mod yarn;

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};

use serde_json::{Map, Value, json};

use super::node::{SDK, local_path};
use super::workspace::Workspace;
use super::{NODE_FILE, document, invalid, read, shown};

pub const FILES: [&str; 4] = ["pnpm-lock.yaml", "yarn.lock", "bun.lock", "bun.lockb"];
pub const OWN_INSTALL: &str = "install node_modules yourself and set dependencies = \"none\"";
const MODULES: &str = "node_modules";
const OPTIONAL: &str = "optionalDependencies";
/// Of nested `node_modules`. Only a cycle between versions of the same packages needs more.
const DEPTH_MAX: usize = 24;

/// A dependency, and the key of the package that the lock file selects for it.
struct Edge {
    name: String,
    key: String,
    is_optional: bool,
}

#[derive(Default)]
struct Package {
    name: String,
    /// `None` for a directory or an archive on this machine, which npm reads itself.
    version: Option<String>,
    /// `resolved`, `integrity`, `os`, `cpu` and `libc` as in `package-lock.json`. Null if unknown.
    fields: Value,
    edges: Vec<Edge>,
    /// `None` if the lock file does not record them.
    peers: Option<Vec<String>>,
}

/// A lock file's packages. An error says why the file cannot be applied.
trait Graph {
    /// The key for a dependency of the package in `dir`, which is relative to the root.
    fn direct(&self, dir: &str, name: &str, spec: &str) -> Option<String>;
    fn package(&self, key: &str) -> Result<Package, String>;
}

/// The content of `package-lock.json`. Also pins the dependencies in `wanted`, which has each
/// `package.json` by its directory.
pub fn translate(
    path: &Path,
    workspace: Option<&Workspace>,
    wanted: &mut BTreeMap<PathBuf, Value>,
) -> anyhow::Result<Value> {
    let refusal = |why: String| invalid(format!("{}: {why}, or {OWN_INSTALL}", shown(path)));
    let root = document(&path.with_file_name(NODE_FILE));
    let settings = workspace.map_or(&Value::Null, |workspace| &workspace.pnpm);
    let graph = match path.file_name().and_then(|name| name.to_str()) {
        Some("pnpm-lock.yaml") => pnpm::parse(&read(path)?, &root, settings),
        Some("yarn.lock") => yarn::parse(&read(path)?, &root),
        Some("bun.lock") => bun::parse(&read(path)?, &root),
        _ => Err("this format is not read. Run `bun install --save-text-lockfile`".to_owned()),
    };
    let graph = graph.map_err(refusal)?;
    let mut tree = Tree { graph: &*graph, keys: BTreeMap::new(), entries: Map::new() };
    for (name, dir) in workspace.iter().flat_map(|workspace| &workspace.members) {
        let dir = dir.strip_prefix(path.with_file_name("")).unwrap_or(dir);
        let link = json!({"resolved": dir.to_string_lossy(), "link": true});
        tree.insert(Path::new(MODULES).join(name), String::new(), link);
    }
    let mut unplaced = VecDeque::new();
    for (dir, package) in wanted {
        let given = document(&path.with_file_name("").join(dir).join(NODE_FILE));
        let edges = tree.pin(dir, &given, package, workspace).map_err(refusal)?;
        unplaced.push_back((dir.clone(), edges));
        tree.entries.insert(dir.to_string_lossy().into_owned(), package.clone());
    }
    tree.place(unplaced).map_err(refusal)?;
    Ok(json!({"lockfileVersion": 3, "requires": true, "packages": tree.entries}))
}

/// The `node_modules` directories that npm is to create.
struct Tree<'a> {
    graph: &'a dyn Graph,
    /// By path. The key of a workspace member is empty.
    keys: BTreeMap<PathBuf, String>,
    entries: Map<String, Value>,
}

impl Tree<'_> {
    fn insert(&mut self, path: PathBuf, key: String, entry: Value) {
        self.entries.insert(path.to_string_lossy().into_owned(), entry);
        self.keys.insert(path, key);
    }

    /// The dependencies of `package`, which is `given` as npm will read it.
    fn pin(
        &self,
        dir: &Path,
        given: &Value,
        package: &mut Value,
        workspace: Option<&Workspace>,
    ) -> Result<Vec<Edge>, String> {
        let mut edges = Vec::new();
        for section in ["dependencies", OPTIONAL, "peerDependencies"] {
            let names = Vec::from_iter(entries(&package[section]).map(|(name, _)| name.clone()));
            for name in names.into_iter().filter(|name| name != SDK) {
                // Otherwise it is a workspace member that the package knows by another name.
                let Some(spec) = given[section][&name].as_str() else { continue };
                let (is_peer, is_optional) = (section == "peerDependencies", section == OPTIONAL);
                let Some(key) = self.graph.direct(&dir.to_string_lossy(), &name, spec) else {
                    let is_member = workspace.is_some_and(|it| it.members.contains_key(&name));
                    if is_peer || is_member || local_path(spec).is_some() {
                        continue;
                    }
                    return Err(outdated(&name));
                };
                let found = self.graph.package(&key)?;
                // npm checks the locked version against the range in a catalog of pnpm.
                if found.version.is_some() && package[section][&name] == spec {
                    let section = if is_peer { "dependencies" } else { section };
                    package[section][&name] = found.spec(&name).into();
                }
                edges.push(Edge { name, key, is_optional });
            }
        }
        Ok(edges)
    }

    /// The path and the key of the package that Node finds by `name` from `dir`.
    fn visible(&self, dir: &Path, name: &str) -> Option<(&PathBuf, &String)> {
        dir.ancestors().find_map(|dir| self.keys.get_key_value(&dir.join(MODULES).join(name)))
    }

    /// Breadth first, so that a new package hides none that an earlier one has resolved.
    fn place(&mut self, mut unplaced: VecDeque<(PathBuf, Vec<Edge>)>) -> Result<(), String> {
        while let Some((dir, edges)) = unplaced.pop_front() {
            if dir.iter().filter(|part| *part == MODULES).count() > DEPTH_MAX {
                return Err("its packages nest too deeply for npm. Deduplicate them".to_owned());
            }
            let mut found = Vec::new();
            for edge in edges.into_iter().filter(|edge| edge.name != SDK) {
                found.push((self.graph.package(&edge.key)?, edge));
            }
            // A package must share the peers that its dependent has, so those come first.
            found.sort_by_key(|(package, edge)| {
                let has_peers = package.peers.as_ref().is_some_and(|peers| !peers.is_empty());
                (has_peers, self.visible(&dir, &edge.name).is_none())
            });
            // Any dependency of a workspace member may be an unrecorded peer of another.
            let is_member = dir.iter().all(|part| part != MODULES);
            let names = found.iter().filter(|_| is_member).map(|(_, edge)| edge.name.clone());
            let siblings = Vec::from_iter(names);
            for (package, Edge { name, key, .. }) in found {
                let visible = self.visible(&dir, &name);
                if visible.is_some_and(|(_, other)| *other == key) {
                    continue;
                }
                let is_nested = |peer: &String| {
                    let top = Path::new(MODULES).join(peer);
                    self.visible(&dir, peer).is_some_and(|(path, _)| *path != top)
                };
                let peers = package.peers.as_ref().unwrap_or(&siblings);
                let stays = visible.is_some() || peers.iter().any(is_nested);
                let path =
                    if stays { dir.as_path() } else { Path::new("") }.join(MODULES).join(&name);
                match package.version {
                    Some(_) => self.insert(path.clone(), key, self.entry(&package, &name)?),
                    None if visible.is_some_and(|(_, other)| other.is_empty()) => continue,
                    None => drop(self.keys.insert(path.clone(), key)),
                }
                unplaced.push_back((path, package.edges));
            }
        }
        Ok(())
    }

    /// The entry of `package-lock.json` for `package`, if it is installed as `alias`.
    fn entry(&self, package: &Package, alias: &str) -> Result<Value, String> {
        let known = entries(&package.fields).filter(|(_, value)| !value.is_null());
        let mut entry: Value = known.map(|(key, value)| (key.clone(), value.clone())).collect();
        entry["version"] = package.version.clone().into();
        if package.name != alias {
            entry["name"] = package.name.as_str().into();
        }
        for Edge { name, key, is_optional } in &package.edges {
            let spec = if name == SDK { "*".into() } else { self.graph.package(key)?.spec(name) };
            entry[if *is_optional { OPTIONAL } else { "dependencies" }][name] = spec.into();
        }
        Ok(entry)
    }
}

impl Package {
    /// What selects exactly this package under the name `alias`.
    fn spec(&self, alias: &str) -> String {
        match &self.version {
            Some(version) if self.name == alias => version.clone(),
            Some(version) => format!("npm:{}@{version}", self.name),
            None => "*".to_owned(),
        }
    }
}

/// The name of a package in npm's `inventory` that `lock` has nowhere, or in another version.
pub fn unlocked<'a>(
    lock: &Value,
    inventory: &'a Value,
    counts: impl Fn(&str) -> bool,
) -> Option<&'a str> {
    let name_of = |path: &'a str| path.rsplit_once("node_modules/").map(|(_, name)| name);
    entries(&inventory["packages"]).find_map(|(path, about)| {
        let name = name_of(path).filter(|name| *name != SDK && counts(name))?;
        let is_local = about["resolved"].as_str().and_then(local_path).is_some();
        let suffix = format!("{MODULES}/{name}");
        let is_locked = match lock["packages"].get(path) {
            Some(locked) => locked["version"] == about["version"],
            None => entries(&lock["packages"])
                .any(|(path, it)| path.ends_with(&suffix) && it["version"] == about["version"]),
        };
        let is_exempt = is_local || about["link"] == true || about["inBundle"] == true;
        (!is_locked && !is_exempt).then_some(name)
    })
}

pub fn outdated(subject: &str) -> String {
    format!("it is out of date for {subject}. Update it with your package manager")
}

fn unsupported(key: &str) -> String {
    let (name, _) = split_name(key);
    format!("npm cannot install {name} as it is locked. Depend on a version from a registry")
}

pub fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

/// YAML reads a version such as 2 as a number.
pub fn text_of(value: &Value) -> Option<String> {
    value.as_str().map(str::to_owned).or(value.as_number().map(ToString::to_string))
}

/// The parts of `NAME@REST`. A name may start with `@`.
pub fn split_name(text: &str) -> (&str, &str) {
    match text.match_indices('@').find(|(at, _)| *at > 0) {
        Some((at, _)) => (&text[..at], &text[at + 1..]),
        None => (text, ""),
    }
}

fn parse_yaml(text: &str) -> Result<Value, String> {
    serde_norway::from_str(text).map_err(|error| format!("{error}. Repair it"))
}

fn peers_of(package: &Value) -> Vec<String> {
    entries(&package["peerDependencies"]).map(|(name, _)| name.clone()).collect()
}

/// Whether two sets of overrides are the same. In a lock file, references are replaced.
fn has_overrides(locked: &Value, wanted: &Value) -> bool {
    let is_same = |(key, value): (&String, &Value)| {
        let (locked, wanted) = (text_of(&locked[key]), text_of(value).unwrap_or_default());
        let is_reference = wanted.starts_with('$') || wanted.starts_with("catalog:");
        locked.is_some_and(|locked| is_reference || locked == wanted)
    };
    entries(wanted).all(is_same) && entries(locked).count() == entries(wanted).count()
}
