//! The paths at which packing stops, and the error that says how to exclude or include each.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::{Path, PathBuf};

use crate::private::Secret;
use crate::{Error, IGNORE_FILE, shown};

const LISTED_MAX: usize = 30;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Reason {
    Has(Secret),
    GitIgnored,
}

impl Reason {
    pub fn text(self) -> &'static str {
        match self {
            Reason::Has(Secret::PrivateKey) => "has a private key",
            Reason::Has(Secret::Token) => "has a token",
            Reason::Has(Secret::Backup) => "is a backup of a cluster",
            Reason::GitIgnored => "is git-ignored",
        }
    }
}

pub(crate) struct Finding {
    pub reason: Reason,
    /// The folder whose ignore file should decide.
    pub top: PathBuf,
    /// The user has named it, so no ignore file can exclude it.
    pub is_named: bool,
}

/// By absolute path.
#[derive(Default)]
pub(crate) struct Findings(pub BTreeMap<PathBuf, Finding>);

impl Findings {
    /// Fails unless there are none.
    pub fn refuse(&self) -> Result<(), Error> {
        if self.0.is_empty() {
            return Ok(());
        }
        let mut text =
            "these files may be private, and every reader of the project can download a package."
                .to_owned();
        let mut previous = None;
        for (path, Finding { reason, top, is_named }) in self.0.iter().take(LISTED_MAX) {
            if previous.replace(top) != Some(top) {
                let file = from_current(&top.join(IGNORE_FILE));
                write!(text, "\nAdd one line for each to {file}:").expect("it is in memory");
            }
            let slash = if path.is_dir() { "/" } else { "" };
            let line = pattern(path.strip_prefix(top).unwrap_or(path)) + slash;
            // A pattern without a leading slash also matches in every folder below.
            let anchor = if path.is_dir() { "" } else { "/" };
            let choice = match is_named {
                true => "remove it from the command".to_owned(),
                false => format!("`/{line}` leaves it out"),
            };
            let (path, reason) = (from_current(path), reason.text());
            write!(text, "\n  {path}{slash} {reason}: {choice}, or `!{anchor}{line}` packs it")
                .expect("it is in memory");
        }
        if let Some(more @ 1..) = self.0.len().checked_sub(LISTED_MAX) {
            write!(text, "\n  and {more} more").expect("it is in memory");
        }
        Err(Error::Invalid(text))
    }
}

/// A pattern of an ignore file that matches `path`.
pub(crate) fn pattern(path: &Path) -> String {
    let (name, mut pattern) = (path.to_string_lossy(), String::new());
    for (at, char) in name.char_indices() {
        let is_last_space = char == ' ' && at + 1 == name.len();
        if "\\*?[]{}".contains(char) || is_last_space {
            pattern.push('\\');
        }
        pattern.push(if char.is_control() { '?' } else { char });
    }
    pattern
}

/// For a message: relative to the current directory, if it is inside.
pub(crate) fn from_current(path: &Path) -> String {
    let current = std::env::current_dir().unwrap_or_default();
    shown(&path.strip_prefix(current).unwrap_or(path).to_string_lossy())
}
