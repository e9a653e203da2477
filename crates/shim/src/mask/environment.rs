//! Collects the variables that the application of a worker can know.
//!
//! Many applications load `.env` files themselves, so those count like the environment. They may
//! have any dialect, so no line is an error here, unlike in the files of `secret set`.

use std::ffi::OsString;
use std::fs;
use std::path::Path;

use super::credentials::credentials_in;

const FILE_BYTES_MAX: u64 = 1 << 20;
const TEMPLATES: [&str; 4] = [".example", ".sample", ".template", ".dist"];

/// The values to mask for a process that starts in `dir`, with this process's environment and `env`.
pub(crate) fn credentials_of_application(dir: &Path, env: &[(String, String)]) -> Vec<String> {
    let text = |text: OsString| text.to_string_lossy().into_owned();
    let inherited = std::env::vars_os().map(|(name, value)| (text(name), text(value)));
    let entries = [dir, Path::new(".")].into_iter().flat_map(fs::read_dir).flatten().flatten();
    let files = entries.filter(|entry| {
        let name = text(entry.file_name());
        (name.starts_with(".env.") || name.ends_with(".env"))
            && !TEMPLATES.iter().any(|ending| name.ends_with(ending))
            && fs::metadata(entry.path()).is_ok_and(|it| it.is_file() && it.len() <= FILE_BYTES_MAX)
    });
    let contents = files.flat_map(|entry| fs::read(entry.path()));
    let loaded = contents.flat_map(|bytes| assignments(&String::from_utf8_lossy(&bytes)));
    credentials_in(inherited.chain(env.iter().cloned()).chain(loaded))
}

fn assignments(mut text: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    while !text.is_empty() {
        let (line, mut rest) = text.split_once('\n').unwrap_or((text, ""));
        if let Some((name, value)) = line.split_once('=')
            && !name.trim_start().starts_with('#')
        {
            let onward = text[name.len() + 1..].trim_start_matches([' ', '\t']);
            let quoted = ['"', '\''].map(|quote| onward.strip_prefix(quote)?.split_once(quote));
            let value = match quoted.into_iter().flatten().next() {
                Some((value, after)) => {
                    rest = after;
                    value.replace("\\n", "\n")
                }
                None => value.split(" #").next().unwrap_or(value).trim().to_owned(),
            };
            found.push((name.trim().to_owned(), value));
        }
        text = rest;
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_that_is_no_assignment_hides_no_other() {
        let text = "# A=1\nbroken\nexport B = two # note\r\nC=\"x\ny\" # note\nD='a\\nb'\nE=\"open";
        let expected = [("export B", "two"), ("C", "x\ny"), ("D", "a\nb"), ("E", "\"open")];
        assert_eq!(assignments(text), expected.map(|(name, value)| (name.into(), value.into())));
    }
}
