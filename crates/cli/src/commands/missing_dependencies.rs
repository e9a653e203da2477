//! Warns about an upload whose declared dependencies are not in its zip.

use std::fs::File;
use std::io::{Read, Seek};
use std::path::Path;

use bessemer_package::Contents;
use serde_json::Value;

const LIST_BYTES_MAX: u64 = 1 << 20;
const PYTHON: Signs = (&[".py"], &[".dist-info/", ".egg-info/", ".whl"]);
/// A dependency list, with the extensions of code that uses it and the signs of an installation.
const LISTS: [(&str, Signs); 3] = [
    ("requirements.txt", PYTHON),
    ("pyproject.toml", PYTHON),
    ("package.json", (&[".js", ".mjs", ".cjs"], &["node_modules/"])),
];

type Signs = (&'static [&'static str], &'static [&'static str]);

/// Looks for a list in the top two levels of the zip, and beside `script`. Rewinds the zip; an
/// unreadable one is left for the node to report.
pub fn warning(mut zip: &File, script: Option<&Path>) -> Option<String> {
    let list = find(zip, script);
    zip.rewind().ok()?;
    Some(format!(
        "{} lists dependencies that are not in the package. `bessemer deploy` installs them; an \
         upload does not",
        list?
    ))
}

fn find(zip: &File, script: Option<&Path>) -> Option<&'static str> {
    let (mut zip, names) = Contents::open(zip).ok()?;
    LISTS.into_iter().find_map(|(list, (code, installed))| {
        if !names.iter().any(|name| code.iter().any(|extension| name.ends_with(extension)))
            || names.iter().any(|name| installed.iter().any(|sign| name.contains(sign)))
        {
            return None;
        }
        let packed = (0..names.len()).filter(|at| names[*at].splitn(2, '/').last() == Some(list));
        let bytes = match packed.min_by_key(|at| names[*at].len()) {
            Some(index) => zip.read(index, LIST_BYTES_MAX).ok()?,
            None => {
                let file = File::open(script?.with_file_name(list)).ok()?;
                let mut bytes = Vec::new();
                file.take(LIST_BYTES_MAX).read_to_end(&mut bytes).ok()?;
                bytes
            }
        };
        let text = bessemer_connection::text::decode(&bytes).ok()?;
        let count = match list {
            "package.json" => {
                serde_json::from_str::<Value>(&text).ok()?["dependencies"].as_object()?.len()
            }
            "pyproject.toml" => {
                let project: Value = bessemer_connection::toml_text::parse(&text).ok()?;
                project["project"]["dependencies"].as_array()?.len()
            }
            _ => text.lines().filter(|line| line.trim().starts_with(|char| char != '#')).count(),
        };
        (count > 0).then_some(list)
    })
}
