//! The patterns of one `.bessemerignore`, and git's patterns for a folder.

use std::fs;
use std::path::Path;

use bessemer_model::encoding::decode;
use ignore::gitignore::{Gitignore, GitignoreBuilder};

use crate::pack::failed;
use crate::{Error, IGNORE_FILE};

/// What the user has said about the paths in a folder.
pub(crate) struct Rules {
    all: Gitignore,
    /// Without the `!` lines.
    excluding: Gitignore,
}

/// What the last matching pattern says.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    Unlisted,
    Excluded,
    Included,
}

impl Rules {
    /// Errors name `origin`.
    pub fn new<'a>(
        folder: &Path,
        lines: impl Iterator<Item = &'a str> + Clone,
        origin: &Path,
    ) -> Result<Rules, Error> {
        let excluding = lines.clone().filter(|line| !line.starts_with('!'));
        let rules =
            || Ok(Rules { all: build(folder, lines)?, excluding: build(folder, excluding)? });
        rules().map_err(|error: ignore::Error| failed(origin, error))
    }

    /// Those of the ignore file in `folder`; none without one.
    pub fn of(folder: &Path) -> Result<Rules, Error> {
        let path = folder.join(IGNORE_FILE);
        if !path.exists() {
            return Ok(Rules { all: Gitignore::empty(), excluding: Gitignore::empty() });
        }
        // Skipping a rule that cannot be read could upload a secret.
        let bytes = fs::read(&path).map_err(|error| failed(&path, error))?;
        let text = decode(&bytes).map_err(|why| failed(&path, why))?;
        Rules::new(folder, text.split(['\r', '\n']), &path)
    }

    /// `rules` has the outermost first.
    pub fn verdict(rules: &[Rules], path: &Path, is_folder: bool) -> Verdict {
        verdict(rules.iter().map(|rules| &rules.all), path, is_folder)
    }

    /// Whether a pattern would exclude `folder` if there were no `!` lines.
    pub fn would_exclude(rules: &[Rules], folder: &Path) -> bool {
        rules.iter().any(|rules| rules.excluding.matched(folder, true).is_ignore())
    }
}

pub(crate) fn build<'a>(
    folder: &Path,
    lines: impl IntoIterator<Item = &'a str>,
) -> Result<Gitignore, ignore::Error> {
    let mut builder = GitignoreBuilder::new(folder);
    for line in lines {
        builder.add_line(None, line)?;
    }
    builder.build()
}

pub(crate) fn verdict<'a>(
    outermost_first: impl DoubleEndedIterator<Item = &'a Gitignore>,
    path: &Path,
    is_folder: bool,
) -> Verdict {
    let mut matches = outermost_first.rev().map(|rules| rules.matched(path, is_folder));
    match matches.find(|found| !found.is_none()) {
        Some(found) if found.is_ignore() => Verdict::Excluded,
        Some(_) => Verdict::Included,
        None => Verdict::Unlisted,
    }
}

/// Git's patterns for `folder`, from the weakest to the strongest. The top of a repository also has
/// the user's global ones and those of `info/exclude`.
pub(crate) fn of_git(folder: &Path) -> Result<Vec<Gitignore>, Error> {
    let (mut all, mut files) = (Vec::new(), vec![folder.join(".gitignore")]);
    if folder.join(".git").exists() {
        all.push(GitignoreBuilder::new(folder).build_global().0);
        files.insert(0, folder.join(".git/info/exclude"));
    }
    for path in files.iter().filter(|path| path.is_file()) {
        let bytes = fs::read(path).map_err(|error| failed(path, error))?;
        // The file is git's, so its encoding or an invalid line must not prevent an upload.
        let text = decode(&bytes).unwrap_or_else(|_| String::from_utf8_lossy(&bytes).into_owned());
        let mut builder = GitignoreBuilder::new(folder);
        for line in text.split(['\r', '\n']) {
            let _ = builder.add_line(None, line);
        }
        all.push(builder.build().map_err(|error| failed(path, error))?);
    }
    Ok(all)
}
