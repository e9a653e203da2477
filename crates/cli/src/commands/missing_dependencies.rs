//! Warns about an upload whose declared dependencies are not in its zip.

use std::fs::File;
use std::io::{BufReader, Read, Seek};
use std::path::Path;

use serde_json::Value;
use zip::ZipArchive;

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
    let mut zip = ZipArchive::new(BufReader::new(zip)).ok()?;
    let names: Vec<String> = zip.file_names().map(str::to_owned).collect();
    LISTS.into_iter().find_map(|(list, (code, installed))| {
        if !names.iter().any(|name| code.iter().any(|extension| name.ends_with(extension)))
            || names.iter().any(|name| installed.iter().any(|sign| name.contains(sign)))
        {
            return None;
        }
        let packed = names.iter().filter(|name| name.splitn(2, '/').last() == Some(list));
        let file: Box<dyn Read> = match packed.min_by_key(|name| name.len()) {
            Some(name) => Box::new(zip.by_name(name).ok()?),
            None => Box::new(File::open(script?.with_file_name(list)).ok()?),
        };
        let mut bytes = Vec::new();
        file.take(LIST_BYTES_MAX).read_to_end(&mut bytes).ok()?;
        let text = crate::text::decode(bytes).ok()?;
        let count = match list {
            "package.json" => {
                serde_json::from_str::<Value>(&text).ok()?["dependencies"].as_object()?.len()
            }
            "pyproject.toml" => {
                toml::from_str::<Value>(&text).ok()?["project"]["dependencies"].as_array()?.len()
            }
            _ => text.lines().filter(|line| line.trim().starts_with(|char| char != '#')).count(),
        };
        (count > 0).then_some(list)
    })
}
