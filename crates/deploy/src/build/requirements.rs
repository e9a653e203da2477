//! Reads Python dependency lists into the lines of one requirements file, each with its origin.
//!
//! Not here: the syntax of versions and markers, which the installer checks.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use bessemer_connection::toml_text;
use serde::Deserialize;
use serde_json::Value;
use toml::Spanned;

use super::locks::{UV_LOCK, UvLock};
use super::pins::{self, EXPORT, PIPFILE_LOCK, PYLOCK, Pins};
use super::tables;
use super::workspace::Workspace;
use super::{
    PYPROJECT, directory_of, document, has_extension, invalid, location, parse_toml, read, shown,
};
use crate::syntax::requirements::{leading_name, logical_lines, name_of, option};

const INCLUDE_DEPTH_MAX: usize = 8;
const PIPFILE: &str = "Pipfile";
/// Lists that only their own tool can read, each with the text that shows that it has entries.
const UNREADABLE: [(&str, &str); 4] = [
    ("setup.py", "install_requires"),
    ("setup.cfg", "install_requires"),
    ("environment.yml", "dependencies:"),
    ("environment.yaml", "dependencies:"),
];
/// The distributions of the SDK and of this program.
pub const OWN_NAMES: [&str; 3] = ["bessemer", "bessemer-server", "bessemer-worker"];

/// A requirement or an installer option.
#[derive(Clone)]
pub struct Line {
    pub text: String,
    /// `FILE:LINE`.
    pub origin: String,
    /// The normalized name of the distribution; empty if the line does not show it.
    pub name: String,
    /// A file or directory that the line refers to: its text in the line, and its absolute path.
    pub local: Option<(String, PathBuf)>,
}

#[derive(Clone, Default)]
pub struct Requirements {
    /// Without the SDK.
    pub lines: Vec<Line>,
    pub constraints: Vec<Line>,
    pub names_sdk: bool,
    /// Set if they come from it.
    pub lock: Option<UvLock>,
    /// Whether they are a project's own declaration, which its lock file covers completely.
    pub is_project: bool,
    /// Whether the lines' own dependencies are not to be installed.
    pub is_complete: bool,
    /// Normalized names of the distributions that need no wheel.
    pub from_source: Vec<String>,
    pub workspace: Option<Workspace>,
    /// The base of relative paths.
    pub dir: PathBuf,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Pyproject {
    project: Project,
    tool: BTreeMap<String, toml::Value>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Project {
    name: String,
    dependencies: Vec<Spanned<String>>,
    dynamic: Vec<String>,
}

/// The file in `dir` that lists the project's dependencies.
pub fn find_list(dir: &Path) -> Option<PathBuf> {
    let project = document(&dir.join(PYPROJECT));
    // Otherwise it may only configure tools.
    let declares = project["project"].get("dependencies").is_some()
        || project["tool"]["poetry"].get("dependencies").is_some()
        || dir.join(UV_LOCK).is_file();
    let mentions = |(name, text): &(&str, &str)| {
        read(&dir.join(name)).is_ok_and(|content| content.contains(text))
    };
    let names = ["requirements.txt"].into_iter().chain(declares.then_some(PYPROJECT));
    let names = names.chain([PIPFILE, PIPFILE_LOCK, PYLOCK, "requirements.in"]);
    let names = names.chain(UNREADABLE.into_iter().filter(mentions).map(|(name, _)| name));
    names.chain([PYPROJECT]).map(|name| dir.join(name)).find(|path| path.is_file())
}

impl Requirements {
    pub fn read(path: &Path) -> anyhow::Result<Requirements> {
        let text = read(path)?;
        let mut all = Requirements { dir: directory_of(path)?, ..Requirements::default() };
        all.workspace = Workspace::of_python(&all.dir)?;
        // In any member, `uv export` writes paths from the root.
        if let Some(Workspace { root, .. }) = &all.workspace {
            let is_from_root = |(_, text): &(usize, String)| {
                let exists = |dir: &Path| Line::new(text, String::new(), dir).local.is_some();
                exists(root) && !exists(&all.dir)
            };
            if !has_extension(path, "toml") && logical_lines(&text).iter().any(is_from_root) {
                all.dir = root.clone();
            }
        }
        if UNREADABLE.iter().any(|(name, _)| path.ends_with(name)) {
            let file = shown(path);
            return Err(invalid(format!("{file}: the deploy cannot read this list. {EXPORT}")));
        } else if pins::is_lock(path) {
            for line in Pins::read(path)?.requirements()? {
                all.add(&line, shown(path), false);
            }
            all.is_complete = true;
        } else if path.ends_with(PIPFILE) {
            all.add_pipfile(path, &text)?;
        } else if has_extension(path, "toml") {
            all.add_project(path, &text)?;
        } else {
            all.add_list(path, &text, false, 0)?;
        }
        Ok(all)
    }

    /// Only the project that `path` describes, to be built from `copy`.
    pub fn of_project(path: &Path, copy: &Path) -> anyhow::Result<Requirements> {
        let (lines, dir) = (vec![Line::new(".", shown(path), copy)], directory_of(path)?);
        Ok(Requirements { lines, dir, is_complete: true, ..Requirements::default() })
    }

    /// pip wants hashes for all lines or for none, and a directory or a git URL cannot have one. So
    /// a list with both becomes two.
    pub fn split_by_hashes(&self) -> Vec<Requirements> {
        let has_hash = |line: &Line| line.text.contains("--hash");
        let is_exempt = |line: &Line| {
            let is_dir = line.local.as_ref().is_some_and(|(_, path)| path.is_dir());
            line.is_source() && !has_hash(line) && (is_dir || line.text.contains("git+"))
        };
        if !self.lines.iter().any(has_hash) || !self.lines.iter().any(is_exempt) {
            return vec![self.clone()];
        }
        let mut hashed = Requirements { is_complete: true, ..self.clone() };
        let mut exempt = Requirements { constraints: Vec::new(), ..hashed.clone() };
        hashed.lines.retain(|line| !is_exempt(line));
        exempt
            .lines
            .retain(|it| is_exempt(it) || (it.is_option() && it.text != "--require-hashes"));
        vec![hashed, exempt]
    }

    pub fn is_empty(&self) -> bool {
        self.lines.iter().all(Line::is_option)
    }

    fn add_list(
        &mut self,
        path: &Path,
        text: &str,
        constrains: bool,
        depth: usize,
    ) -> anyhow::Result<()> {
        for (number, text) in logical_lines(text) {
            let origin = format!("{}:{number}", shown(path));
            let constraints = option(&text, "-c", "--constraint");
            match option(&text, "-r", "--requirement").or(constraints) {
                Some(_) if depth == INCLUDE_DEPTH_MAX => {
                    return Err(invalid(format!("{origin}: these files include each other")));
                }
                Some(file) if !file.contains("://") => {
                    let file = path.with_file_name(file);
                    let text = read(&file).map_err(|error| error.context(origin))?;
                    self.add_list(&file, &text, constrains || constraints.is_some(), depth + 1)?;
                }
                _ => self.add(&text, origin, constrains),
            }
        }
        Ok(())
    }

    fn add_project(&mut self, path: &Path, text: &str) -> anyhow::Result<()> {
        let Pyproject { project, tool } = parse_toml(path, text)?;
        let has =
            |name: &str, key: &str| tool.get(name).is_some_and(|tool| tool.get(key).is_some());
        let file = shown(path);
        self.is_project = true;
        // Installing such a dependency by name would fetch another package.
        let has_sources = has("uv", "sources") || self.inherits_source(&project);
        let keys = ["override-dependencies", "constraint-dependencies"];
        let setting = keys.into_iter().find(|key| has("uv", key));
        let setting = setting.or(has_sources.then_some("sources"));
        let dirs = self.workspace.iter().map(|workspace| &workspace.root).chain([&self.dir]);
        let lock = dirs.map(|dir| dir.join(UV_LOCK)).find(|lock| lock.is_file());
        if let Some(lock) = lock {
            let needs_uv = setting.is_some() || self.dir.join(UV_LOCK).is_file();
            match self.add_lock(UvLock::read(lock, &self.dir)?) {
                // Another member may have outdated it. `Pins` applies and checks its versions.
                Err(_) if !needs_uv => {}
                result => return result,
            }
        }
        if let Some(key) = setting {
            return Err(invalid(format!("{file}: tool.uv.{key} needs uv.lock; run `uv lock`")));
        }
        let is_dynamic = project.dynamic.iter().any(|key| key == "dependencies");
        let poetry = &document(path)["tool"]["poetry"];
        if has("poetry", "dependencies") && project.dependencies.is_empty() {
            let is_locked = path.with_file_name("poetry.lock").is_file();
            if poetry.get("source").is_some() && !is_locked {
                return Err(invalid(format!("{file}: tool.poetry.source needs poetry.lock")));
            }
            return self.add_table(path, text, &poetry["dependencies"], &Value::Null);
        }
        // Poetry adds sources to project.dependencies, which only its lock file would show.
        let has_extras = poetry["dependencies"].as_object().is_some_and(|all| {
            all.keys().any(|name| name != "python") && !path.with_file_name("poetry.lock").is_file()
        });
        if is_dynamic || has_extras {
            return Err(invalid(format!("{file}: only project.dependencies is read. {EXPORT}")));
        }
        for one in project.dependencies {
            self.add(one.get_ref().trim(), location(path, text, one.span().start), false);
        }
        Ok(())
    }

    fn add_pipfile(&mut self, path: &Path, text: &str) -> anyhow::Result<()> {
        let pipfile: Value = parse_toml(path, text)?;
        let index = &pipfile["source"][0];
        self.is_project = true;
        if let Some(url) = index["url"].as_str().filter(|url| !pins::is_pypi(url)) {
            self.add(&format!("--index-url {url}"), shown(path), false);
        }
        self.add_table(path, text, &pipfile["packages"], &index["name"])
    }

    /// Adds a table of Poetry or Pipenv. `index` is the name of the default index.
    fn add_table(
        &mut self,
        path: &Path,
        text: &str,
        table: &Value,
        index: &Value,
    ) -> anyhow::Result<()> {
        for (name, entry) in table.as_object().into_iter().flatten() {
            if name == "python" || entry["optional"] == true {
                continue;
            }
            let at = text.find(&format!("\n{name} "));
            let origin = at.map_or_else(|| shown(path), |at| location(path, text, at + 1));
            let sdk = OWN_NAMES.contains(&name.as_str()).then(|| name.clone());
            let Some(line) = sdk.or_else(|| tables::requirement(name, entry, index)) else {
                let why = format!("the deploy cannot install {name} as it is listed");
                return Err(invalid(format!("{origin}: {why}. {EXPORT}")));
            };
            self.add(&line, origin, false);
        }
        Ok(())
    }

    /// Whether the workspace decides where one of the project's dependencies comes from.
    fn inherits_source(&self, project: &Project) -> bool {
        let Some(Workspace { root, members, .. }) = &self.workspace else { return false };
        let root = document(&root.join(PYPROJECT));
        let sources = root["tool"]["uv"]["sources"].as_object().into_iter().flatten();
        let mut names = sources.map(|(name, _)| leading_name(name)).chain(members.keys().cloned());
        names.any(|name| {
            !OWN_NAMES.contains(&name.as_str())
                && project.dependencies.iter().any(|it| leading_name(it.get_ref().trim()) == name)
        })
    }

    fn add_lock(&mut self, lock: UvLock) -> anyhow::Result<()> {
        let exported = lock.export(&[])?;
        self.dir = directory_of(&lock.path)?;
        for (_, text) in logical_lines(&exported) {
            let entry = lock.text.find(&format!("\nname = \"{}\"", leading_name(&text)));
            self.add(&text, location(&lock.path, &lock.text, entry.map_or(0, |at| at + 1)), false);
        }
        (self.lock, self.is_complete) = (Some(lock), true);
        Ok(())
    }

    pub fn add(&mut self, text: &str, origin: String, constrains: bool) {
        let line = Line::new(text, origin, &self.dir);
        let is_sdk_url =
            line.name.is_empty() && text.contains("/bessemer") && text.ends_with("=sdk/python");
        if is_sdk_url || OWN_NAMES.contains(&line.name.as_str()) {
            self.names_sdk |= !constrains;
        } else if constrains {
            self.constraints.push(line);
        } else {
            self.lines.push(line);
        }
    }

    /// The line that an installer's failure is about, directly or through its dependencies.
    pub fn culprit(&self, errors: &str, progress: &str) -> Option<&Line> {
        let named =
            |name: &str| self.lines.iter().find(|line| !name.is_empty() && line.name == name);
        // uv wraps its lines.
        let errors = errors.split_whitespace().collect::<Vec<_>>().join(" ");
        let phrases =
            ["the requirement ", "you require ", "Cannot install ", "(from ", "Package `"];
        let names =
            phrases.iter().flat_map(|phrase| errors.split(phrase).skip(1).map(leading_name));
        let names: Vec<String> = names.collect();
        let numbered = |text: &str| {
            let number = text.split_once("(line ")?.1.split(')').next()?.parse::<usize>().ok()?;
            self.lines.get(number.checked_sub(1)?)
        };
        // As in "Collecting b (from a->-r FILE (line 3))".
        let ancestor = |report: &str| {
            names.contains(&name_of(report.split_whitespace().nth(1)?)).then(|| numbered(report))?
        };
        let quoted = |line: &&Line| {
            let text = line.text.rsplit('/').next().unwrap_or_default();
            !line.is_option() && text.len() > 1 && errors.contains(text)
        };
        (names.iter().find_map(|name| named(name)))
            .or_else(|| progress.lines().find_map(ancestor))
            .or_else(|| numbered(&errors))
            .or_else(|| self.lines.iter().filter(quoted).max_by_key(|line| line.text.len()))
    }
}

impl Line {
    fn new(text: &str, origin: String, dir: &Path) -> Line {
        // An editable install would only point to this machine.
        let text = option(text, "-e", "--editable").unwrap_or(text);
        let links = option(text, "-f", "--find-links");
        let place = text.find("file:").map_or(text, |at| &text[at..]);
        let place = place.split(['[', ';', '#']).next().and_then(|place| place.split(" --").next());
        let place = place.unwrap_or_default().trim();
        let is_path = place.starts_with('.') || place.contains('/') || place.ends_with(".whl");
        let local = links.or(is_path.then_some(place)).and_then(|place| {
            let path = place.trim_start_matches("file://").trim_start_matches("file:");
            Some((place.to_owned(), dir.join(path.replace("%20", " ")).canonicalize().ok()?))
        });
        let project = local.as_ref().filter(|_| links.is_none()).and_then(|(_, path)| {
            toml_text::parse::<Pyproject>(&read(&path.join("pyproject.toml")).ok()?).ok()
        });
        let name = project.map_or_else(|| name_of(text), |file| leading_name(&file.project.name));
        Line { text: text.to_owned(), origin, name, local }
    }

    pub fn is_option(&self) -> bool {
        self.text.starts_with('-')
    }

    /// Whether the line points to source code, which has to be built.
    pub fn is_source(&self) -> bool {
        self.is_direct() && !self.text.contains(".whl")
    }

    /// Whether it is a requirement with a path or a URL.
    pub fn is_direct(&self) -> bool {
        (self.local.is_some() || self.text.contains("://")) && !self.is_option()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Requirements {
        let mut all = Requirements::default();
        all.add_list(Path::new("r.txt"), text, false, 0).unwrap();
        all
    }

    #[test]
    fn the_sdk_is_removed_in_every_spelling() {
        for text in [
            "Bessemer",
            "bessemer[x]>=0.2 ; python_version > '3'",
            "bessemer==0.2.0 \\\r\n  --hash=sha256:00",
            "bessemer @ git+https://example.com/b#subdirectory=sdk/python",
            "-e git+https://example.com/b#egg=bessemer&subdirectory=sdk/python",
            "git+https://example.com/bessemer.git#subdirectory=sdk/python",
            "../dist/bessemer-0.2.0-py3-none-any.whl",
        ] {
            let all = parse(text);
            assert!(all.names_sdk && all.lines.is_empty(), "{text}");
        }
        assert_eq!(parse("bessemer_extras # bessemer").lines[0].name, "bessemer-extras");
    }

    #[test]
    fn failures_are_traced_to_their_line() {
        let all = parse("# pinned\nversion\n\nMy_Top==1\n");
        let origin = |errors, progress| all.culprit(errors, progress).map(|line| &*line.origin);
        let pip = "Could not find a version that satisfies the requirement leaf (from middle)";
        let progress = "Collecting middle>=2 (from My_Top==1->-r /x/r.txt (line 2))";
        assert_eq!(origin(pip, progress), Some("r.txt:4"));
        assert_eq!(origin("no version of leaf, and you\n require my-top==1", ""), Some("r.txt:4"));
        assert_eq!(origin("No space left on device", ""), None);
    }
}
