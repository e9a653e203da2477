//! `.env` files of secrets.
//!
//! Invariants: nothing is expanded, so `$` in a password stays; no error contains a value. The
//! dotenvy crate has neither property.

use std::path::Path;

use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::terminal::warn;
use bessemer_connection::text;

use crate::syntax::env_file::{EnvFile, parse};

/// Values by name; the last of a repeated name counts. Values may be empty. `-` is standard input.
pub fn read(path: &Path) -> anyhow::Result<EnvFile> {
    let file = path.display();
    let text = if path == Path::new("-") { text::read_stdin() } else { text::read_file(path) };
    let text = text.map_err(|error| ended(Exit::Usage, format!("cannot read {file}: {error}")))?;
    parse(&text).map_err(|(line, why)| ended(Exit::Usage, format!("{file}:{line}: {why}")))
}

/// Warns if other readers of such files would give `name` another value.
pub fn warn_if_ambiguous(file: &EnvFile, name: &str) {
    if let Some(Some(why)) = file.ambiguous.get(name) {
        warn(&format!("{name} {why}"));
    }
    let value = file.values.get(name).map_or("", String::as_str);
    if value.split_once("${").is_some_and(|(_, rest)| rest.contains('}')) {
        warn(&format!("{name} contains ${{...}}, which is not expanded; write the full value"));
    } else if let Some(other) = value.split('$').skip(1).find_map(|rest| referenced(file, rest)) {
        warn(&format!("{name} contains ${other}, which is not expanded; write the full value"));
    }
}

/// The variable of the file whose name starts `text`. Any other `$` may be part of a password.
fn referenced<'a>(file: &'a EnvFile, text: &str) -> Option<&'a String> {
    let name = text.split(|char: char| !char.is_ascii_alphanumeric() && char != '_').next()?;
    file.values.get_key_value(name).map(|(name, _)| name)
}
