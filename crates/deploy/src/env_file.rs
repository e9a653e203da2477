//! `.env` files of secrets.
//!
//! Invariants: only `${NAME}` is expanded, so another `$` in a password stays; no error contains a
//! value. The dotenvy crate has neither property.

use std::collections::BTreeMap;
use std::path::Path;

use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::text;

use crate::syntax::env_file::{EnvFile, parse};

/// The last of a repeated name counts. Values may be empty. `-` is standard input.
pub(crate) fn read(path: &Path) -> anyhow::Result<EnvFile> {
    let file = path.display();
    let text = if path == Path::new("-") { text::read_stdin() } else { text::read_file(path) };
    let text = text.map_err(|error| ended(Exit::Usage, format!("cannot read {file}: {error}")))?;
    parse(&text, &|name| std::env::var(name).ok())
        .map_err(|(line, why)| ended(Exit::Usage, format!("{file}:{line}: {why}")))
}

/// The values of the `wanted` names. Fails if other readers would take one of them for another.
pub fn values(
    path: &Path,
    wanted: impl Fn(&String) -> bool,
) -> anyhow::Result<BTreeMap<String, String>> {
    let EnvFile { mut values, ambiguous } = read(path)?;
    values.retain(|name, _| wanted(name));
    let mut ambiguous = Vec::from_iter(ambiguous.into_iter().filter(|(name, _)| wanted(name)));
    ambiguous.sort_by_key(|(_, (line, _))| *line);
    let file = path.display();
    let lines = ambiguous.iter().map(|(name, (line, why))| format!("{file}:{line}: {name} {why}"));
    match ambiguous.is_empty() {
        true => Ok(values),
        false => Err(ended(Exit::Usage, Vec::from_iter(lines).join("\n"))),
    }
}
