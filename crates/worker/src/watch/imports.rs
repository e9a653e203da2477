//! Finds the files that a Node application imports, including those outside its directory.
//!
//! It reads the sources instead of asking a process, so it also works for a command, for a lazy
//! import and after a failed start. A name that is computed at run time is not found.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};

use super::sources_below;

const EXTENSIONS: [&str; 8] = ["js", "mjs", "cjs", "jsx", "ts", "mts", "cts", "tsx"];
const KEYWORDS: [&str; 4] = ["from", "import", "require", "import.meta.url)"];
const QUOTES: [char; 3] = ['"', '\'', '`'];
/// A larger file is a bundle, which contains what it imports.
const SOURCE_BYTES_MAX: u64 = 1 << 20;

/// The real paths of what `sources` import, directly or not. A linked package counts with all its
/// sources, and an installed one does not count.
pub fn imported_by(sources: Vec<PathBuf>) -> BTreeSet<PathBuf> {
    let (mut pending, mut found, mut packages) = (sources, BTreeSet::new(), BTreeSet::new());
    while let Some(path) = pending.pop() {
        let is_node = |end: &OsStr| EXTENSIONS.iter().any(|it| end == *it) || end == "json";
        let file = path.extension().is_some_and(is_node).then(|| own_path(&path)).flatten();
        let Some(file) = file.filter(|file| found.insert(file.clone())) else { continue };
        let is_small = file.metadata().is_ok_and(|about| about.len() <= SOURCE_BYTES_MAX);
        let Some(dir) = file.parent().filter(|_| is_small) else { continue };
        let source = fs::read_to_string(&file).unwrap_or_default();
        for name in quoted_after(&source, &KEYWORDS).filter(|name| name.starts_with('.')) {
            pending.extend(candidates(&dir.join(name)));
        }
        // `createRequire` gives `require` any name, so every call may import a package.
        let names = quoted_after(&source, &KEYWORDS).chain(quoted_after(&source, &["("]));
        for name in BTreeSet::from_iter(names.filter(|name| is_package_path(name))) {
            if let Some(package) = linked_package(dir, name)
                && packages.insert(package.clone())
            {
                pending.push(package.join("package.json"));
                pending.extend(sources_below(package));
            }
        }
    }
    found
}

fn is_package_path(name: &str) -> bool {
    name.starts_with(|char: char| char.is_ascii_alphanumeric() || char == '@')
        && name.chars().all(|char| char.is_ascii_alphanumeric() || "@/._-".contains(char))
}

/// The quoted text that follows each of `keywords`, also in parentheses.
fn quoted_after<'a>(source: &'a str, keywords: &'a [&str]) -> impl Iterator<Item = &'a str> {
    keywords.iter().flat_map(|keyword| source.match_indices(*keyword)).filter_map(
        |(at, keyword)| {
            let rest = source[at + keyword.len()..].trim_start().trim_start_matches('(');
            Some(rest.trim_start().strip_prefix(QUOTES)?.split_once(QUOTES)?.0)
        },
    )
}

/// The files that a relative import can mean. TypeScript imports `a.ts` as `a.js`.
fn candidates(path: &Path) -> Vec<PathBuf> {
    let added = |end: &str| PathBuf::from(format!("{}{end}", path.display()));
    let others = EXTENSIONS.into_iter().flat_map(|end| {
        [added(&format!(".{end}")), added(&format!("/index.{end}")), path.with_extension(end)]
    });
    others.chain([path.to_owned(), added(".json")]).collect()
}

fn linked_package(dir: &Path, name: &str) -> Option<PathBuf> {
    let package = PathBuf::from_iter(name.split('/').take(1 + usize::from(name.starts_with('@'))));
    let mut places = dir.ancestors().map(|dir| dir.join("node_modules").join(&package));
    // CommonJS needs no `package.json`.
    own_path(&places.find(|place| place.is_dir())?)
}

/// The real path, unless it is missing or belongs to an installed package.
fn own_path(path: &Path) -> Option<PathBuf> {
    path.canonicalize().ok().filter(|real| real.iter().all(|part| part != "node_modules"))
}
