//! Reads Python dependency lists into the lines of one requirements file, each with its origin.
//!
//! Not here: the syntax of versions and markers, which the installer checks.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde::Deserialize;
use toml::Spanned;

use super::{directory_of, errors, has_extension, invalid, location, read, run, shown};
use crate::commands::what::warn;
use crate::syntax::requirements::{leading_name, logical_lines, name_of, option};

const INCLUDE_DEPTH_MAX: usize = 8;
/// The distributions of the SDK and of this program.
const OWN_NAMES: [&str; 2] = ["bessemer", "bessemer-server"];

/// A requirement or an installer option.
pub struct Line {
    pub text: String,
    /// `FILE:LINE`.
    pub origin: String,
    /// The normalized name of the distribution; empty if the line does not show it.
    pub name: String,
    /// A file or directory that the line refers to: its text in the line, and its absolute path.
    pub local: Option<(String, PathBuf)>,
}

#[derive(Default)]
pub struct Requirements {
    /// Without the SDK.
    pub lines: Vec<Line>,
    pub constraints: Vec<Line>,
    pub names_sdk: bool,
    /// Whether they come from `uv.lock`.
    pub is_locked: bool,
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

impl Requirements {
    pub fn read(path: &Path) -> anyhow::Result<Requirements> {
        let text = read(path)?;
        let mut all = Requirements { dir: directory_of(path)?, ..Requirements::default() };
        match has_extension(path, "toml") {
            true => all.add_project(path, &text)?,
            false => all.add_list(path, &text, false, 0)?,
        }
        Ok(all)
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
        let Pyproject { project, tool } = toml::from_str(text).map_err(|error| {
            let at = location(path, text, error.span().map_or(0, |span| span.start));
            invalid(format!("{at}: {}", error.message()))
        })?;
        let lock = path.with_file_name("uv.lock");
        if lock.is_file() {
            return self.add_lock(&lock);
        }
        let has =
            |name: &str, key: &str| tool.get(name).is_some_and(|tool| tool.get(key).is_some());
        let file = shown(path);
        // Installing such a dependency by name would fetch another package.
        if has("uv", "sources") {
            return Err(invalid(format!("{file}: [tool.uv.sources] needs uv.lock; run `uv lock`")));
        }
        if has("poetry", "dependencies") || project.dynamic.iter().any(|key| key == "dependencies")
        {
            let why = "only project.dependencies is read; export the list to requirements.txt";
            return Err(invalid(format!("{file}: {why}")));
        }
        for lock in ["poetry.lock", "pdm.lock"] {
            if self.dir.join(lock).exists() {
                warn(&format!("{lock} is not read; export it to requirements.txt"));
            }
        }
        for one in project.dependencies {
            self.add(one.get_ref().trim(), location(path, text, one.span().start), false);
        }
        Ok(())
    }

    fn add_lock(&mut self, lock: &Path) -> anyhow::Result<()> {
        let mut uv = Command::new("uv");
        uv.args([
            "export",
            "--locked",
            "--no-default-groups",
            "--no-emit-project",
            "--color=never",
        ]);
        let output = run(uv.current_dir(&self.dir)).map_err(|error| error.context(shown(lock)))?;
        if !output.status.success() {
            return Err(invalid(format!("{}: {}", shown(lock), errors(&output))));
        }
        let locked = read(lock)?;
        for (_, text) in logical_lines(&String::from_utf8_lossy(&output.stdout)) {
            let entry = locked.find(&format!("\nname = \"{}\"", leading_name(&text)));
            self.add(&text, location(lock, &locked, entry.map_or(0, |at| at + 1)), false);
        }
        self.is_locked = true;
        Ok(())
    }

    fn add(&mut self, text: &str, origin: String, constrains: bool) {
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
        let phrases = ["the requirement ", "you require ", "Cannot install ", "(from "];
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
            toml::from_str::<Pyproject>(&read(&path.join("pyproject.toml")).ok()?).ok()
        });
        let name = project.map_or_else(|| name_of(text), |file| leading_name(&file.project.name));
        Line { text: text.to_owned(), origin, name, local }
    }

    pub fn is_option(&self) -> bool {
        self.text.starts_with('-')
    }

    /// Whether the line points to source code, which has to be built.
    pub fn is_source(&self) -> bool {
        let is_direct = self.local.is_some() || self.text.contains("://");
        is_direct && !self.is_option() && !self.text.contains(".whl")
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
