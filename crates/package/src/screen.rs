//! Decides, during a walk of the user's folders, which paths are packed and at which packing stops.
//!
//! Invariants: a git-ignored path is packed only if the user includes it, or if it is an installed
//!   dependency; a file with a secret is packed only if a `!` pattern matches that file itself.

use std::collections::BTreeSet;
use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use ignore::gitignore::Gitignore;

use crate::findings::{Finding, Findings, Reason};
use crate::pack::failed;
use crate::private::{self, BACKUP_MAGIC, SCANNED_BYTES_MAX};
use crate::rules::{self, Rules, Verdict};
use crate::{Error, IGNORE_FILE};

/// Files of tools and editors, which no task needs. In the syntax of `.gitignore`.
pub const CLUTTER: &[&str] = &[
    "__pycache__/",
    "*.pyc",
    "*.egg-info/",
    ".*_cache/",
    ".cache/",
    ".tox/",
    ".coverage",
    ".idea/",
    ".vscode/",
    ".DS_Store",
    ".*.sw?",
    "*~",
    ".#*",
    "\\#*#",
    "*.log",
    "nohup.out",
];
/// These count as clutter only if git ignores them, because an application could have such a name.
const IGNORED_CLUTTER: &str = "*.pyo .eggs/ .nox/ .hypothesis/ .benchmarks/ .ipynb_checkpoints/ \
    .pytype/ .pyre/ .dmypy.json .python-version .pdm-python .pdm-build/ htmlcov/ .coverage.* \
    coverage.xml junit.xml coverage/ .nyc_output/ test-results/ playwright-report/ \
    celerybeat-schedule* *.pid *.log.* .*cache .turbo/ .npm/ .pnpm-store/ *.tsbuildinfo \
    **/.husky/_/ .terraform/ *.iml *.sublime-* *.code-workspace .history/ .fleet/ .zed/ .cursor/ \
    .claude/ Thumbs.db desktop.ini ._* *.swp *.orig *.rej";
/// Projects often git-ignore these, but they have nothing private, and tasks may need them.
const HARMLESS: [&str; 10] = [
    IGNORE_FILE,
    ".pnp.cjs",
    ".pnp.loader.mjs",
    ".gitignore",
    ".gitkeep",
    "package-lock.json",
    "pnpm-lock.yaml",
    ".lock",
    ".bundle/config",
    "_version.py",
];

static JUNK: LazyLock<Gitignore> = LazyLock::new(|| {
    let lines = CLUTTER.iter().copied().chain(IGNORED_CLUTTER.split_whitespace());
    rules::build(Path::new(""), lines).expect("the patterns are valid")
});

/// How a path relates to git's patterns.
#[derive(Clone, Default)]
enum Standing {
    #[default]
    Tracked,
    /// This is the outermost ignored path around it.
    Ignored(PathBuf),
    /// The user has included it, so git's patterns no longer count.
    Included,
    /// It belongs to a dependency, so nothing in it is checked.
    Installed,
}

/// A folder of the walk.
#[derive(Default)]
struct Level {
    standing: Standing,
    is_junk: bool,
    /// The length of `Screen::git` outside of this folder.
    git_count: usize,
}

#[derive(Default)]
pub(crate) struct Screen {
    /// Without it, only the user's patterns apply.
    is_strict: bool,
    top: PathBuf,
    /// The outermost first, as are the next two.
    rules: Vec<Rules>,
    git: Vec<Gitignore>,
    levels: Vec<Level>,
    /// The files of the Python distributions that the walk has passed.
    recorded: BTreeSet<PathBuf>,
    pub findings: Findings,
}

impl Screen {
    pub fn new(is_strict: bool) -> Screen {
        Screen { is_strict, ..Screen::default() }
    }

    /// Starts a walk at the canonical path `top`, which the user has named. The ignore files of the
    /// `outer` folders, of which the nearest is first, override `patterns`.
    pub fn start(&mut self, top: &Path, outer: &[&Path], patterns: &[String]) -> Result<(), Error> {
        self.rules = vec![Rules::new(top, patterns.iter().map(String::as_str), top)?];
        for folder in outer.iter().rev() {
            self.rules.push(Rules::of(folder)?);
        }
        (self.top, self.git) = (top.to_owned(), Vec::new());
        if !self.is_strict {
            return Ok(());
        }
        let repository = top.ancestors().position(|folder| folder.join(".git").exists());
        let count = repository.unwrap_or(outer.len());
        let chain = Vec::from_iter(top.ancestors().take(count + 1));
        for pair in chain.windows(2).rev() {
            self.git.extend(rules::of_git(pair[1])?);
            // Naming an ignored folder includes it, and git's patterns stop at such a folder.
            if rules::verdict(self.git.iter(), pair[0], true) == Verdict::Excluded {
                self.git.clear();
            }
        }
        Ok(())
    }

    pub fn verdict(&self, path: &Path) -> Verdict {
        Rules::verdict(&self.rules, path, path.is_dir())
    }

    /// Whether the current folder belongs to a dependency.
    pub fn is_installed(&self) -> bool {
        self.levels.last().is_some_and(|level| matches!(level.standing, Standing::Installed))
    }

    /// Lists `folder` in the order of names. `leave` must follow.
    pub fn enter(&mut self, folder: &Path) -> Result<Vec<fs::DirEntry>, Error> {
        let listed = fs::read_dir(folder).and_then(Iterator::collect::<std::io::Result<Vec<_>>>);
        let mut entries = listed.map_err(|error| failed(folder, error))?;
        entries.sort_by_key(fs::DirEntry::file_name);
        let level = self.level_of(folder, true);
        let is_checked = self.is_strict && !matches!(level.standing, Standing::Installed);
        self.levels.push(level);
        self.rules.push(Rules::of(folder)?);
        if is_checked {
            self.git.extend(rules::of_git(folder)?);
            let paths = entries.iter().map(fs::DirEntry::path);
            for distribution in paths.filter(|path| private::is_distribution(path)) {
                let record = fs::read(distribution.join("RECORD")).unwrap_or_default();
                self.recorded.extend(private::recorded(folder, &record));
            }
        }
        Ok(entries)
    }

    pub fn leave(&mut self) {
        self.rules.pop();
        let level = self.levels.pop().expect("a folder was entered");
        self.git.truncate(level.git_count);
    }

    /// Whether to pack, or to enter, this entry of the current folder.
    pub fn admits(&mut self, path: &Path) -> bool {
        if self.verdict(path) == Verdict::Excluded {
            return false;
        }
        let is_folder = path.is_dir();
        let Level { standing, is_junk, .. } = self.level_of(path, is_folder);
        let is_harmless = || {
            HARMLESS.iter().any(|name| path.ends_with(name))
                || path.extension().is_some_and(|extension| extension == "lock")
        };
        match standing {
            _ if !self.is_strict => true,
            Standing::Installed => true,
            Standing::Ignored(ignored) if is_junk || self.findings.0.contains_key(&ignored) => {
                false
            }
            // Its contents decide, because they may all be excluded, clutter or dependencies.
            _ if is_folder => true,
            Standing::Ignored(ignored) if !is_harmless() => {
                // Sockets and pipes are never packed.
                if path.is_file() {
                    let secret = (ignored == path).then(|| self.secret_in(path)).flatten();
                    self.note(ignored, secret.unwrap_or(Reason::GitIgnored));
                }
                false
            }
            _ => self.admits_contents(path),
        }
    }

    /// Whether to pack a file that git's patterns do not hold back.
    pub fn admits_contents(&mut self, path: &Path) -> bool {
        let secret = self.secret_in(path).filter(|_| self.verdict(path) != Verdict::Included);
        secret.inspect(|reason| self.note(path.to_owned(), *reason)).is_none()
    }

    /// Packing reports a file that cannot be read.
    fn secret_in(&self, path: &Path) -> Option<Reason> {
        let about = path.metadata().ok().filter(fs::Metadata::is_file)?;
        let is_scanned = about.len() <= SCANNED_BYTES_MAX;
        let length = if is_scanned { SCANNED_BYTES_MAX } else { BACKUP_MAGIC.len() as u64 };
        let mut contents = Vec::new();
        // Packing reports a file that cannot be read.
        let _ = fs::File::open(path).and_then(|file| file.take(length).read_to_end(&mut contents));
        private::secret_in(path, &contents).map(Reason::Has)
    }

    fn note(&mut self, path: PathBuf, reason: Reason) {
        let is_named = path == self.top;
        let top = if is_named { path.with_file_name("") } else { self.top.clone() };
        self.findings.0.insert(path, Finding { reason, top, is_named });
    }

    /// For an entry of the current folder, or for the top.
    fn level_of(&self, path: &Path, is_folder: bool) -> Level {
        let mut level = Level { git_count: self.git.len(), ..Level::default() };
        if !self.is_strict {
            return level;
        }
        let is_installed = self.is_installed()
            || if is_folder { private::is_installed(path) } else { self.recorded.contains(path) };
        if is_installed {
            return Level { standing: Standing::Installed, ..level };
        }
        let Some(parent) = self.levels.last() else { return level };
        level.standing = match &parent.standing {
            Standing::Tracked => match rules::verdict(self.git.iter(), path, is_folder) {
                Verdict::Excluded => Standing::Ignored(path.to_owned()),
                _ => Standing::Tracked,
            },
            inherited => inherited.clone(),
        };
        if Rules::verdict(&self.rules, path, is_folder) == Verdict::Included {
            // After `/*`, the line `!/src` only undoes that, and says nothing about ignored files.
            let is_ignored = matches!(level.standing, Standing::Ignored(_));
            if is_ignored || !Rules::would_exclude(&self.rules, path) {
                level.standing = Standing::Included;
            }
        }
        let name = path.strip_prefix(&self.top).unwrap_or(path);
        Level { is_junk: parent.is_junk || JUNK.matched(name, is_folder).is_ignore(), ..level }
    }
}
