//! Zips as other tools write them: what unpacks, and what is refused with which message.

use std::fs;
use std::io::{Cursor, Write};
use std::os::unix::fs::PermissionsExt;

use bessemer_package::{Error, Start, check, unpack};
use tempfile::TempDir;
use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, ZipWriter};

/// A zip of files; a text that begins with `->` is the target of a link.
fn zip_with(entries: &[(&str, &str)], method: CompressionMethod) -> Vec<u8> {
    let mut writer = ZipWriter::new(Cursor::new(Vec::new()));
    let options = SimpleFileOptions::default().unix_permissions(0o644).compression_method(method);
    for (name, text) in entries {
        if let Some(target) = text.strip_prefix("->") {
            writer.add_symlink(*name, target, options).unwrap();
        } else {
            writer.start_file(*name, options).unwrap();
            writer.write_all(text.as_bytes()).unwrap();
        }
    }
    writer.finish().unwrap().into_inner()
}

fn zip(entries: &[(&str, &str)]) -> Vec<u8> {
    zip_with(entries, CompressionMethod::Deflated)
}

/// Overwrites bytes of the last record in the central directory.
fn patched(mut zip: Vec<u8>, offset: usize, bytes: &[u8]) -> Vec<u8> {
    let record = zip.windows(4).rposition(|part| part == b"PK\x01\x02").unwrap();
    zip[record + offset..][..bytes.len()].copy_from_slice(bytes);
    zip
}

/// Unpacks into `task` of a new directory, and asserts that `check` agrees.
fn unpacked(zip: &[u8], start: &Start) -> Result<TempDir, String> {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("task")).unwrap();
    let result = unpack(Cursor::new(zip), start, &dir.path().join("task")).map(drop);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1, "something was written outside");
    match (result, check(Cursor::new(zip), start)) {
        (Ok(()), Ok(_)) => Ok(dir),
        (Err(Error::Invalid(why)), Err(Error::Invalid(same))) if why == same => Err(why),
        other => panic!("{other:?}"),
    }
}

fn read_from(zip: &[u8], start: &Start, path: &str) -> Option<String> {
    fs::read_to_string(unpacked(zip, start).unwrap().path().join("task").join(path)).ok()
}

fn read(zip: &[u8], path: &str) -> String {
    read_from(zip, &Start::default(), path).unwrap_or_else(|| panic!("{path} is missing"))
}

#[track_caller]
fn assert_refused(zip: &[u8], words: &str) {
    let why = unpacked(zip, &Start::default()).expect_err(words);
    assert!(why.contains(words), "{why}");
}

fn file(name: &str) -> Start {
    Start { file_name: name.into(), ..Start::default() }
}

#[test]
fn files_can_be_run_whatever_their_mode() {
    let dir = unpacked(&zip(&[("run.sh", "echo")]), &Start::default()).unwrap();
    let mode = fs::metadata(dir.path().join("task/run.sh")).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o744);
}

#[test]
fn names_are_those_that_their_author_saw() {
    let without_flag = patched(zip(&[("größe.txt", "x")]), 8, &[0, 0]);
    assert_eq!(read(&without_flag, "größe.txt"), "x");
    let cp437 = patched(zip(&[("f?r", "x")]), 47, &[0x81]);
    assert_eq!(read(&cp437, "für"), "x");
    let windows = zip(&[("lib\\", ""), ("lib\\deep\\a.txt", "a"), (".\\b", "b")]);
    assert_eq!((read(&windows, "lib/deep/a.txt"), read(&windows, "b")), ("a".into(), "b".into()));
    assert_eq!(read(&zip(&[("./", ""), ("a", "old"), ("./a", "new")]), "a"), "new");
}

#[test]
fn compression_methods_work_or_are_named() {
    assert_eq!(read(&zip_with(&[("a", "text")], CompressionMethod::Bzip2), "a"), "text");
    // Without long matches, a Deflate stream is also one of Deflate64.
    assert_eq!(read(&patched(zip(&[("a", "text")]), 10, &[9, 0]), "a"), "text");
    for (number, name) in [(14, "LZMA"), (93, "Zstandard"), (95, "XZ"), (77, "77")] {
        assert_refused(&patched(zip(&[("a", "text")]), 10, &[number, 0]), name);
    }
    assert_refused(&patched(zip(&[("a", "text")]), 8, &[1, 0]), "encrypted");
}

#[test]
fn names_that_cannot_be_created_inside_are_refused() {
    for name in ["../out", "/out", "a/../../out", "..\\out", "a\\..\\..\\out", "\\out", "C:\\out"] {
        assert_refused(&zip(&[(name, "x")]), "points outside");
    }
    assert_refused(&zip(&[("a", ""), ("a/b", "")]), "conflicts");
    assert_refused(&zip(&[("a/b", ""), ("a", "")]), "conflicts");
    assert_refused(&zip(&[("a", "->lib"), ("lib/x", ""), ("a/b", "")]), "conflicts");
    assert_refused(&zip(&[(&"n".repeat(256), "")]), "too long");
    assert_refused(&zip(&[("a\0b", "")]), "a\\u{0}b in the package has a NUL");
    let device = patched(zip(&[("null", "")]), 38, &(0o020_666_u32 << 16).to_le_bytes());
    assert_refused(&device, "null in the package is not a file");
}

#[test]
fn links_stay_inside() {
    let with = |links: &[(&str, &str)]| zip(&[links, &[("lib/a/run.js", "run")]].concat());
    assert_eq!(read(&with(&[("bin/run", "->../lib/a/run.js")]), "bin/run"), "run");
    assert_eq!(read(&with(&[("run", "->top/a/run.js"), ("top", "->lib")]), "run"), "run");
    assert_eq!(read(&with(&[("dangling", "->lib/none")]), "lib/a/run.js"), "run");
    for links in [
        &[("bin/run", "->../../secret")][..],
        &[("bin/run", "->/secret")],
        &[("lib/a/top", "->../.."), ("bin/run", "->../lib/a/top/../secret")],
        &[("bin/run", "->none/../../../secret")],
        &[("py", "->/usr/bin/python3"), ("bin/run", "->../py/../secret")],
        &[("bin/run", "->/usr/bin/python3/../secret")],
        &[("bin/run", "->run")],
    ] {
        assert_refused(&with(links), "bin/run in the package links to");
    }
}

#[test]
fn a_virtualenv_may_link_to_the_system_python_only() {
    let venv = |python| zip(&[("venv/bin/python", "->python3"), ("venv/bin/python3", python)]);
    let warnings = check(Cursor::new(venv("->/usr/bin/python3.11")), &Start::default()).unwrap();
    assert!(matches!(&warnings[..], [one] if one.starts_with("venv/bin/python3 links to /usr")));
    let private = venv("->/home/me/.pyenv/bin/python3");
    assert_refused(&private, "venv/bin/python3 in the package");
    assert_refused(&private, "pip install --target");
}

#[test]
fn a_top_folder_is_dropped_only_if_the_code_starts_inside_it() {
    let finder = zip(&[("job/run.sh", "x"), ("job/job.py", ""), ("__MACOSX/job/._run.sh", "")]);
    let command = |text: &str| Start { command: text.into(), ..Start::default() };
    let unrelated = Start { values: vec!["* * * find jobs".into()], ..command("./run.sh") };
    for start in
        [file("run.sh"), file("./run.sh"), command("sh run.sh"), command("py job.py"), unrelated]
    {
        assert!(read_from(&finder, &start, "run.sh").is_some(), "{start:?}");
        assert!(read_from(&finder, &start, "__MACOSX/job/._run.sh").is_none());
    }
    for start in [
        Start::default(),
        file("job/run.sh"),
        file("job"),
        command("sh job/run.sh"),
        command("cd job && sh run.sh"),
        command("env -C job sh run.sh"),
        command("python3 -m job.main run.sh"),
        command("date"),
        command("run.sh"),
        Start { values: vec!["/mnt/task/job:/bin".into()], ..command("bash run.sh") },
        Start { values: vec!["paths: [lib, job]".into()], ..command("bash run.sh") },
    ] {
        assert!(read_from(&finder, &start, "job/run.sh").is_some(), "{start:?}");
    }
    let two = zip(&[("job/run.sh", "x"), ("README", "")]);
    let warnings = check(Cursor::new(&two), &file("run.sh")).unwrap();
    assert_eq!(warnings, ["The file to run, run.sh, is not in the package; there is job/run.sh"]);
    assert!(check(Cursor::new(&two), &file("job")).unwrap()[0].contains("job, is a folder"));
}

#[test]
fn damage_is_the_fault_of_the_package_and_a_failed_write_is_not() {
    assert_refused(b"PK nothing", "not a zip");
    assert_refused(b"PK\x03\x04PK\x05\x06", "not a readable zip");
    let mut damaged = zip_with(&[("run.sh", "echo one")], CompressionMethod::Stored);
    let place = damaged.windows(3).position(|part| part == b"one").unwrap();
    damaged[place] = b'O';
    assert_refused(&damaged, "run.sh in the package is damaged");
    let missing = tempfile::tempdir().unwrap().path().join("gone");
    let failed = unpack(Cursor::new(zip(&[("a", "x")])), &Start::default(), &missing);
    assert!(matches!(failed, Err(Error::Io(_))), "{failed:?}");
}

#[test]
fn work_is_bounded() {
    let claims_much = patched(zip(&[("a", "x")]), 24, &((1_u32 << 30) + 1).to_le_bytes());
    assert_refused(&claims_much, "more than 1024 MiB");
    let deep: Vec<String> = (0..270).map(|top| format!("{top}/{}", "d/".repeat(1000))).collect();
    let deep: Vec<(&str, &str)> = deep.iter().map(|name| (name.as_str(), "")).collect();
    assert_refused(&zip(&deep), "more than 1024 MiB");
    let names: Vec<String> = (0..50_001).map(|number| number.to_string()).collect();
    let many: Vec<(&str, &str)> = names.iter().map(|name| (name.as_str(), "")).collect();
    assert_refused(&zip_with(&many, CompressionMethod::Stored), "more than 50000 entries");

    let mut writer = ZipWriter::new(Cursor::new(Vec::new()));
    let stored = SimpleFileOptions::default().compression_method(CompressionMethod::Stored);
    writer.start_file("first", stored).unwrap();
    writer.write_all(&[7; 100_000]).unwrap();
    names[..20].iter().for_each(|name| writer.shallow_copy_file("first", name).unwrap());
    assert_refused(&writer.finish().unwrap().into_inner(), "overlap");
}

#[test]
fn a_file_that_is_larger_than_it_claims_is_refused() {
    let lying = patched(zip(&[("large", &"0".repeat(1 << 20))]), 24, &1_u32.to_le_bytes());
    assert_refused(&lying, "large in the package is damaged");
}
