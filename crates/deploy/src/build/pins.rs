//! Applies the versions in a Python lock file as constraints, where uv does not install from it.
//!
//! Invariant: a package that the lock file has is installed in a version that it names, and never
//! from another source than it names, unless the dependency list itself says so.

use std::path::{Path, PathBuf};

use bessemer_package::Files;
use serde_json::Value;

use super::locks::UV_LOCK;
use super::requirements::{Line, OWN_NAMES, Requirements};
use super::wheels::INDEX_VARIABLES;
use super::{PYPROJECT, distributions, document, invalid, shown};
use crate::syntax::requirements::leading_name;

pub const PYLOCK: &str = "pylock.toml";
pub const PIPFILE_LOCK: &str = "Pipfile.lock";
const FILES: [&str; 5] = [UV_LOCK, "poetry.lock", "pdm.lock", PYLOCK, PIPFILE_LOCK];
pub const EXPORT: &str =
    "Export the dependencies to requirements.txt, or set dependencies = \"none\"";

enum Origin {
    /// The installer's index.
    Any,
    Index(String),
    /// A repository, a URL or a path.
    Direct,
}

struct Pin {
    name: String,
    version: String,
    marker: Option<String>,
    origin: Origin,
}

pub struct Pins {
    path: PathBuf,
    /// Without the SDK. A name has several if its version depends on the platform.
    all: Vec<Pin>,
}

impl Pins {
    /// The lock file that belongs to the dependency list.
    pub fn find(list: &Path, wanted: &Requirements) -> anyhow::Result<Option<Pins>> {
        if wanted.lock.is_some() || wanted.is_empty() || is_lock(list) {
            return Ok(None);
        }
        let own = list.ends_with("Pipfile").then(|| list.with_file_name(PIPFILE_LOCK));
        let root = wanted.workspace.as_ref().map(|workspace| workspace.root.join(UV_LOCK));
        let mut paths = own.into_iter().chain(root).chain(FILES.map(|it| list.with_file_name(it)));
        paths.find(|path| path.is_file()).map(|path| Pins::read(&path)).transpose()
    }

    pub fn read(path: &Path) -> anyhow::Result<Pins> {
        let lock = document(path);
        if !lock.is_object() {
            return Err(invalid(format!("{} is not a valid lock file. Repair it", shown(path))));
        }
        let listed = ["package", "packages"].into_iter().filter_map(|key| lock[key].as_array());
        let listed = listed.flatten().filter_map(|about| Some((about["name"].as_str()?, about)));
        let keyed = lock["default"].as_object().into_iter().flatten();
        let project = document(&path.with_file_name(PYPROJECT));
        let pdm_sources = &project["tool"]["pdm"]["source"];
        let pin = |(name, about): (&str, &Value)| Pin {
            name: leading_name(name),
            version: about["version"].as_str().unwrap_or_default().replace('=', ""),
            marker: marker(about),
            origin: match origin(about, &lock["_meta"]["sources"]) {
                // PDM does not record a package's index.
                Origin::Any if path.ends_with("pdm.lock") => {
                    let urls = pdm_sources.as_array().into_iter().flatten();
                    let mut urls = urls.filter_map(|source| source["url"].as_str());
                    urls.find(|url| !is_pypi(url))
                        .map_or(Origin::Any, |it| Origin::Index(it.into()))
                }
                origin => origin,
            },
        };
        let all = listed.chain(keyed.map(|(name, about)| (name.as_str(), about)));
        // The project itself is packed from its files.
        let all = all.filter(|(_, it)| it["directory"]["path"] != "." && it["path"] != ".");
        let all = all.map(pin).filter(|pin| !OWN_NAMES.contains(&pin.name.as_str()));
        Ok(Pins { path: path.to_owned(), all: all.collect() })
    }

    /// The requirements of a lock file that is the only dependency list.
    pub fn requirements(&self) -> anyhow::Result<Vec<String>> {
        let line = |pin: &Pin| {
            self.check_origin(pin, &[])?;
            let why = format!("{} belongs to a dependency group. {EXPORT}", pin.name);
            pin.requirement().ok_or_else(|| self.refusal(&why))
        };
        self.all.iter().map(line).collect()
    }

    fn of<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Pin> {
        self.all.iter().filter(move |pin| pin.name == name)
    }

    fn has(&self, name: &str, version: &str) -> bool {
        self.of(name).any(|pin| normalized(&pin.version) == normalized(version))
    }

    /// Adds the constraints. A version that `wanted` pins itself counts, but must be the locked one
    /// unless the manifest names the list.
    pub fn apply(&self, wanted: &mut Requirements, is_named: bool) -> anyhow::Result<()> {
        let given = Vec::from_iter(wanted.lines.iter().chain(&wanted.constraints).cloned());
        for line in given.iter().filter(|line| !line.is_direct() && !line.name.is_empty()) {
            let (name, is_locked) = (&line.name, self.of(&line.name).next().is_some());
            let version = pinned(line).filter(|version| is_locked && !self.has(name, version));
            if let Some(version) = version.filter(|_| !is_named || wanted.is_project) {
                return Err(invalid(format!(
                    "{}: {name} is pinned to {version}, but {} has another version. Update the one \
                     that is out of date, or name a requirements file in package.dependencies",
                    line.origin,
                    shown(&self.path)
                )));
            }
            if wanted.is_project {
                self.of(name).try_for_each(|pin| self.check_origin(pin, &wanted.lines))?;
            }
        }
        // With hashes, every version is pinned.
        if given.iter().any(|line| line.text.contains("--hash")) {
            return Ok(());
        }
        for pin in self.all.iter().filter(|pin| !matches!(pin.origin, Origin::Direct)) {
            let mut own = given.iter().filter(|line| line.name == pin.name);
            if own.any(|line| line.is_direct() || pinned(line).is_some()) {
                continue;
            }
            let text = match self.of(&pin.name).all(|other| other.version == pin.version) {
                true => Some(format!("{}=={}", pin.name, pin.version)),
                false => pin.marker.as_ref().and_then(|_| pin.requirement()),
            };
            text.into_iter().for_each(|text| wanted.add(&text, shown(&self.path), true));
        }
        Ok(())
    }

    /// Fails if the installer had to choose a version or a source itself.
    pub fn check(&self, wanted: &Requirements, installed: &Files) -> anyhow::Result<()> {
        for (name, version) in top_distributions(installed) {
            let own =
                || wanted.lines.iter().chain(&wanted.constraints).filter(|it| it.name == name);
            if OWN_NAMES.contains(&name.as_str()) || own().any(Line::is_direct) {
                continue;
            }
            let is_given = |line: &Line| line.origin != shown(&self.path) && pinned(line).is_some();
            let is_locked = self.of(&name).next().is_some();
            // A requirements file may add packages, and Pipenv locks for one platform.
            let must_be_locked =
                wanted.is_project && (!self.path.ends_with(PIPFILE_LOCK) || own().next().is_some());
            for pin in self.of(&name) {
                // A requirements file has its own index settings.
                if wanted.is_project
                    || (matches!(pin.origin, Origin::Direct) && !own().any(is_given))
                {
                    self.check_origin(pin, &wanted.lines)?;
                }
            }
            let may_differ = if is_locked { own().any(is_given) } else { !must_be_locked };
            if !self.has(&name, &version) && !may_differ {
                let why = format!("it is out of date for {name}. Update it. {OTHERWISE}");
                return Err(self.refusal(&why));
            }
        }
        Ok(())
    }

    fn check_origin(&self, pin: &Pin, lines: &[Line]) -> anyhow::Result<()> {
        let name = &pin.name;
        match &pin.origin {
            Origin::Any => Ok(()),
            Origin::Index(url) => {
                let place = url.rsplit(['@']).next().and_then(|url| url.split("://").last());
                let place = place.unwrap_or(url).trim_end_matches('/');
                let variables = INDEX_VARIABLES.iter().filter_map(|name| std::env::var(name).ok());
                let mut settings = variables.chain(lines.iter().map(|line| line.text.clone()));
                match settings.any(|setting| setting.contains(place)) {
                    true => Ok(()),
                    false => Err(self.refusal(&format!(
                        "{name} comes from the index {place}. Name it in PIP_INDEX_URL or \
                         UV_DEFAULT_INDEX. {OTHERWISE}"
                    ))),
                }
            }
            Origin::Direct => Err(self.refusal(&format!(
                "{name} comes from a repository, a URL or a path, and not from an index. {EXPORT}"
            ))),
        }
    }

    /// Explains that an installation may have failed because of the constraints.
    pub fn explain(&self, error: &anyhow::Error) -> anyhow::Error {
        let path = shown(&self.path);
        invalid(format!(
            "{error:#}\nThe versions come from {path}; update it if it is out of date."
        ))
    }

    fn refusal(&self, why: &str) -> anyhow::Error {
        invalid(format!("{}: {why}", shown(&self.path)))
    }
}

const OTHERWISE: &str = "Otherwise, list the dependencies in requirements.txt";

impl Pin {
    /// `None` if its marker is one that only lock files may have.
    fn requirement(&self) -> Option<String> {
        let Pin { name, version, .. } = self;
        match &self.marker {
            None => Some(format!("{name}=={version}")),
            Some(marker) if marker.contains("dependency_groups") || marker.contains("extra") => {
                None
            }
            Some(marker) => Some(format!("{name}=={version} ; {marker}")),
        }
    }
}

/// Fails if a package from an index took the place of a workspace member.
pub fn refuse_namesakes(wanted: &Requirements, installed: &Files) -> anyhow::Result<()> {
    let Some(workspace) = wanted.workspace.as_ref().filter(|_| wanted.lock.is_none()) else {
        return Ok(());
    };
    for (name, _) in top_distributions(installed) {
        let is_direct = wanted.lines.iter().any(|line| line.name == name && line.is_direct());
        let member = workspace.members.get(&name).filter(|_| !OWN_NAMES.contains(&name.as_str()));
        if let Some(member) = member.filter(|_| !is_direct) {
            return Err(invalid(format!(
                "{name} would come from an index, and not from the workspace member {}. List its \
                 path or URL, or deploy from {PYPROJECT} and {UV_LOCK}",
                shown(member)
            )));
        }
    }
    Ok(())
}

pub fn is_lock(path: &Path) -> bool {
    path.ends_with(PYLOCK) || path.ends_with(PIPFILE_LOCK)
}

pub fn is_pypi(url: &str) -> bool {
    ["https://pypi.org/", "https://pypi.python.org/"].iter().any(|it| url.starts_with(it))
}

/// Without the copies that a distribution vendors.
fn top_distributions(installed: &Files) -> impl Iterator<Item = (String, String)> + use<> {
    let top = installed.0.iter().filter(|(path, _)| path.iter().count() == 2);
    distributions(&Files(top.map(|(path, item)| (path.clone(), item.clone())).collect()))
        .into_iter()
}

fn marker(about: &Value) -> Option<String> {
    let forks = about["resolution-markers"].as_array().map(|all| {
        Vec::from_iter(all.iter().filter_map(Value::as_str).map(|it| format!("({it})")))
            .join(" or ")
    });
    let own = [&about["marker"], &about["markers"], &about["markers"]["main"]];
    own.into_iter().find_map(Value::as_str).map(str::to_owned).or(forks)
}

/// `sources` are the indexes that a `Pipfile.lock` names.
fn origin(about: &Value, sources: &Value) -> Origin {
    let source = &about["source"];
    let mut named = sources.as_array().into_iter().flatten();
    let named = named.find(|source| source["name"] == about["index"]).map(|source| &source["url"]);
    let legacy = Some(&source["url"]).filter(|_| source["type"] == "legacy");
    let index = named.or(legacy).or(source.get("registry")).or(about.get("index"));
    let keys = ["git", "hg", "svn", "vcs", "path", "file", "url", "directory", "archive"];
    match index.and_then(Value::as_str) {
        Some(url) if url.contains("://") && !is_pypi(url) => Origin::Index(url.to_owned()),
        Some(_) => Origin::Any,
        None if source.is_object() || keys.iter().any(|key| about.get(key).is_some()) => {
            Origin::Direct
        }
        None => Origin::Any,
    }
}

/// The one version that a requirement allows.
fn pinned(line: &Line) -> Option<&str> {
    let requirement = line.text.split(';').next()?;
    let version = requirement.split_once("==")?.1.trim_start_matches(['=', ' ']);
    version.split([' ', ',', ')']).next().filter(|version| !version.contains('*'))
}

/// Without a local label, and without zeros at the end.
fn normalized(version: &str) -> String {
    let public = version.split('+').next().unwrap_or(version).to_ascii_lowercase();
    public.trim_end_matches(".0").to_owned()
}
