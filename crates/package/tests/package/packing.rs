//! A packed tree unpacks to what the user has.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use bessemer_package::{Start, pack, pack_contents, unpack};
use tempfile::TempDir;

/// Files, folders (ending in `/`) and links (text that begins with `->`) in a new directory.
pub fn tree(entries: &[(&str, &str)]) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in entries {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        match text.strip_prefix("->") {
            Some(target) => symlink(target.replace('~', dir.path().to_str().unwrap()), path),
            None if name.ends_with('/') => fs::create_dir(path),
            None => fs::write(path, text),
        }
        .unwrap();
    }
    dir
}

/// The leaves below `folder`, in the notation of `tree`.
fn listing(folder: &Path, prefix: &str) -> Vec<String> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap().map(Result::unwrap) {
        let (path, name) = (entry.path(), format!("{prefix}{}", entry.file_name().display()));
        match fs::read_link(&path) {
            Ok(target) => found.push(format!("{name}->{}", target.display())),
            Err(_) if path.is_dir() => found.extend(listing(&path, &format!("{name}/"))),
            Err(_) => found.push(name),
        }
    }
    found.sort();
    if found.is_empty() { vec![prefix.to_owned()] } else { found }
}

/// What a task finds, and the warnings.
pub fn round_trip(from: &TempDir, paths: &[&str]) -> Result<(Vec<String>, Vec<String>), String> {
    let (zip, to) = (tempfile::tempfile().unwrap(), tempfile::tempdir().unwrap());
    let full: Vec<PathBuf> = paths.iter().map(|path| from.path().join(path)).collect();
    let is_contents = paths[0] == "." || paths[0].ends_with("/.");
    let packed = if is_contents { pack_contents(&full[0], &zip) } else { pack(&full, &zip) };
    let warnings = packed.map_err(|error| error.to_string())?;
    unpack(&zip, &Start::default(), to.path()).unwrap();
    Ok((listing(to.path(), ""), warnings))
}

#[test]
fn links_within_the_tree_and_empty_folders_survive() {
    let from = tree(&[
        ("app/bin/tool", "->../lib/tool.js"),
        ("app/lib/tool.js", ""),
        ("app/lib/self", "->."),
        ("app/lib/up", "->.."),
        ("app/absolute", "->~/app/lib"),
        ("app/dangling", "->gone/file"),
        ("app/python", "->/usr/bin/python3"),
        ("app/out/deep/", ""),
    ]);
    let expected = [
        "absolute->lib",
        "bin/tool->../lib/tool.js",
        "dangling->gone/file",
        "lib/self->.",
        "lib/tool.js",
        "lib/up->..",
        "out/deep/",
        "python->/usr/bin/python3",
    ];
    assert_eq!(round_trip(&from, &["app/."]).unwrap().0, expected);
    assert_eq!(round_trip(&from, &["app/lib/.."]).unwrap().0, expected);
    assert_eq!(round_trip(&from, &["app"]).unwrap().0, expected.map(|name| format!("app/{name}")));
}

#[test]
fn links_out_of_the_tree_become_copies() {
    let from = tree(&[
        ("app/shared", "->../shared"),
        ("shared/a", ""),
        ("shared/b", "->a"),
        ("shared/back", "->../app"),
        ("start.sh", "->shared/a"),
    ]);
    let (found, warnings) = round_trip(&from, &["app/."]).unwrap();
    assert_eq!(found, ["shared/a", "shared/b->a", "shared/back->.."]);
    assert_eq!(warnings, ["shared links to ../shared, outside the package; packed as a copy"]);
    assert_eq!(round_trip(&from, &["start.sh"]).unwrap(), (vec!["start.sh".to_owned()], vec![]));
}

#[test]
fn ignore_files_follow_the_rules_of_git() {
    let from = tree(&[
        (".bessemerignore", "\u{feff}*.log\r\n# comment\n/top\ncache/\n.git/\n.env\n"),
        ("a.log", ""),
        ("top", ""),
        (".env", ""),
        (".git/HEAD", ""),
        ("lib/.bessemerignore", "!keep.log\n"),
        ("lib/cache/x", ""),
        ("lib/keep.log", ""),
        ("lib/other.log", ""),
        ("lib/top", ""),
    ]);
    let (found, warnings) = round_trip(&from, &["."]).unwrap();
    assert_eq!(found, [".bessemerignore", "lib/.bessemerignore", "lib/keep.log", "lib/top"]);
    assert_eq!(warnings, [""; 0]);
    let (named, _) = round_trip(&from, &["a.log", "lib"]).unwrap();
    assert_eq!(named, ["a.log", "lib/.bessemerignore", "lib/keep.log", "lib/top"]);
}

#[test]
fn ignore_files_are_decoded_or_refused() {
    let packed = |rules: &[u8]| {
        let from = tree(&[("a.key", ""), ("größe", ""), ("run.sh", "")]);
        fs::write(from.path().join(".bessemerignore"), rules).unwrap();
        round_trip(&from, &["."]).map(|(found, _)| found)
    };
    let utf16 = |text: &str, unit: fn(u16) -> [u8; 2]| -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    };
    let marked = "\u{feff}*.key\r\ngröße\r\n";
    for rules in [
        utf16(marked, u16::to_le_bytes),
        utf16(marked, u16::to_be_bytes),
        "# private\r*.key\rgröße\r".into(),
    ] {
        assert_eq!(packed(&rules).unwrap(), [".bessemerignore", "run.sh"]);
    }
    let unmarked = utf16("*.key\r\n", u16::to_le_bytes);
    let appended = [b"*.log\n", &unmarked[..]].concat();
    for rules in [unmarked, appended, b"gr\xf6\xdfe\n".into()] {
        let why = packed(&rules).unwrap_err();
        assert!(why.contains(".bessemerignore") && why.contains("save it as UTF-8"), "{why}");
    }
}

#[test]
fn errors_name_the_path() {
    let from = tree(&[
        ("a/same", ""),
        ("b/same", ""),
        ("c/broken", "->../../none/at/all"),
        ("d/back\\slash", ""),
        ("e/.bessemerignore", "{a\n"),
    ]);
    for (paths, named) in [
        (&["missing"][..], "missing"),
        (&["a/same", "b/same"], "b/same"),
        (&["c"], "c/broken"),
        (&["d"], "d/back\\slash"),
        (&["e"], "e/.bessemerignore"),
    ] {
        let error = round_trip(&from, paths).unwrap_err();
        assert!(error.contains(named), "{error}");
    }
}

/// Code packages share a zip only if its bytes are equal.
#[test]
fn equal_trees_pack_to_equal_bytes() {
    let packed = |from: &TempDir| {
        let zip = tempfile::NamedTempFile::new().unwrap();
        pack_contents(from.path(), zip.as_file()).unwrap();
        fs::read(zip.path()).unwrap()
    };
    let mut entries = [("a.py", "a"), ("empty/", ""), ("lib/b.py", "b"), ("link", "->a.py")];
    let first = packed(&tree(&entries));
    entries.reverse();
    let other = tree(&entries);
    let file = fs::File::open(other.path().join("a.py")).unwrap();
    file.set_modified(std::time::UNIX_EPOCH).unwrap();
    assert_eq!(packed(&other), first);
    // Nor does the time of packing enter the zip.
    let mut zip = zip::ZipArchive::new(std::io::Cursor::new(first)).unwrap();
    for index in 0..zip.len() {
        assert_eq!(zip.by_index(index).unwrap().last_modified(), Some(zip::DateTime::default()));
    }
}
