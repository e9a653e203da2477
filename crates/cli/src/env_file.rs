//! `.env` files of secrets.
//!
//! Invariants: nothing is expanded, so `$` in a password stays; no error contains a value. The
//! dotenvy crate has neither property.

use std::collections::BTreeMap;
use std::path::Path;

use crate::commands::what::warn;
use crate::exit::{Exit, ended};
use crate::syntax::env_file::parse;
use crate::text;

/// Values by name; the last of a repeated name counts. Values may be empty. `-` is standard input.
pub fn read(path: &Path) -> anyhow::Result<BTreeMap<String, String>> {
    let file = path.display();
    let text = if path == Path::new("-") { text::read_stdin() } else { text::read_file(path) };
    let text = text.map_err(|error| ended(Exit::Usage, format!("cannot read {file}: {error}")))?;
    parse(&text).map_err(|(line, why)| ended(Exit::Usage, format!("{file}:{line}: {why}")))
}

/// Warns if the value has `${NAME}`, which other readers of such files expand.
pub fn warn_if_unexpanded(name: &str, value: &str) {
    if value.split_once("${").is_some_and(|(_, rest)| rest.contains('}')) {
        warn(&format!("{name} contains ${{...}}, which is not expanded; write the full value"));
    }
}
