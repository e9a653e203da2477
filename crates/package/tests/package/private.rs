//! Nothing private is packed unasked, and an ordinary project is packed without a question.

use std::fs;
use std::io::Write;
use std::path::Path;

use bessemer_package::{Files, Filter, open_zip};
use tempfile::TempDir;
use zip::write::SimpleFileOptions;

use crate::packing::{round_trip, tree};

const KEY: &str = "-----BEGIN PRIVATE KEY-----\nbm90IGEga2V5\n-----END PRIVATE KEY-----\n";

fn token() -> String {
    format!("bsm_{0}_{0}{0}{0}{0}", "0123456789abcdef")
}

fn packed(from: &TempDir, path: &str) -> Vec<String> {
    round_trip(from, &[path]).unwrap().0
}

/// The lines of the error that name a path, without the folder.
fn findings(from: &TempDir, paths: &[&str]) -> Vec<String> {
    let folder = format!("  {}/", from.path().canonicalize().unwrap().display());
    let error = round_trip(from, paths).unwrap_err();
    error.lines().filter_map(|line| line.strip_prefix(&folder)).map(str::to_owned).collect()
}

fn stops(from: &TempDir, path: &str) -> Vec<String> {
    let lines = findings(from, &[path]).into_iter();
    lines.map(|line| line.split(' ').next().unwrap().to_owned()).collect()
}

fn set_rules(from: &TempDir, rules: &str) {
    fs::write(from.path().join(".bessemerignore"), rules).unwrap();
}

#[test]
fn history_and_credentials_are_left_out() {
    let from = tree(&[
        (".env.example", ""),
        (".git/HEAD", ""),
        ("data/cluster.json", r#"{"admin_token": "a"}"#),
        ("settings", "->sub/.env"),
        ("sub/.env", "A=1"),
        ("sub/.git", "gitdir: ../.git"),
    ]);
    let (found, warnings) = round_trip(&from, &["."]).unwrap();
    assert_eq!(found, [".env.example", "sub/"]);
    assert!(warnings.len() == 3 && warnings[2].contains("sub/.env is left out"), "{warnings:?}");
    set_rules(&from, "!.env\n!.git\ndata\nsettings\n");
    let (found, warnings) = round_trip(&from, &["."]).unwrap();
    assert_eq!(found, [".bessemerignore", ".env.example", "sub/.env"]);
    assert_eq!(warnings, [""; 0]);
}

#[test]
fn each_line_that_the_error_suggests_works() {
    let from = tree(&[
        (".gitignore", "dist\n*.sqlite3\n{invalid\n"),
        ("#[a] *.sqlite3", "rows"),
        ("dist/a.js", ""),
        ("dist/b.js", ""),
        ("lib/key.pem", KEY),
        ("settings.py", &format!("TOKEN = '{}'", token())),
    ]);
    let found = findings(&from, &["."]);
    assert_eq!(found[1], "dist/ is git-ignored: `/dist/` leaves it out, or `!dist/` packs it");
    let lines = |place| Vec::from_iter(found.iter().flat_map(|it| it.split('`').nth(place)));
    set_rules(&from, &lines(1).join("\n"));
    assert_eq!(packed(&from, "."), [".bessemerignore", ".gitignore", "lib/"]);
    set_rules(&from, &lines(3).join("\n"));
    assert_eq!(packed(&from, ".").len(), 7);
}

#[test]
fn including_a_folder_includes_no_secret_and_undoing_an_exclusion_no_ignored_file() {
    let from = tree(&[
        (".gitignore", "*.js\n*.db\n"),
        (".bessemerignore", "!dist/\nsrc*\n!src/\n"),
        ("dist/a.js", ""),
        ("dist/admin.token", "anything"),
        ("src/local.db", ""),
    ]);
    assert_eq!(stops(&from, "."), ["dist/admin.token", "src/local.db"]);
}

#[test]
fn the_patterns_of_the_whole_repository_apply() {
    let from = tree(&[
        (".gitignore", "*\n"),
        ("repository/.git/info/exclude", "notes\n"),
        ("repository/.gitignore", "*.db\n/apps/shop/local\nbuild/\n"),
        ("repository/apps/shop/a.db", ""),
        ("repository/apps/shop/build/b.db", ""),
        ("repository/apps/shop/lib/.gitignore", "!sample.db\nown\n"),
        ("repository/apps/shop/lib/own", ""),
        ("repository/apps/shop/lib/sample.db", ""),
        ("repository/apps/shop/local", ""),
        ("repository/apps/shop/notes", ""),
        ("repository/apps/shop/own", ""),
    ]);
    let expected = ["a.db", "build/", "lib/own", "local", "notes"];
    let shop = "repository/apps/shop";
    assert_eq!(stops(&from, shop), expected.map(|name| format!("{shop}/{name}")));
    // Naming a path includes it.
    assert_eq!(packed(&from, &format!("{shop}/build")), ["build/b.db"]);
    assert_eq!(packed(&from, &format!("{shop}/a.db")), ["a.db"]);
}

#[test]
fn clutter_and_dependencies_do_not_stop_an_upload() {
    let ignored = "__pycache__\n.venv\nnode_modules\nvendor\nlogs\n.idea\nhtmlcov\n*.lock\n";
    let from = tree(&[
        (".gitignore", ignored),
        (".idea/workspace.xml", ""),
        (".ruff_cache/.gitignore", "*"),
        (".ruff_cache/content/1", ""),
        (".venv/pyvenv.cfg", ""),
        ("README.md", &format!("ghp_{}", "x".repeat(36))),
        ("__pycache__/a.pyc", ""),
        ("htmlcov/index.html", ""),
        ("logs/a.log", ""),
        ("node_modules/a/test/key.pem", KEY),
        ("uv.lock", ""),
        ("vendor/a-1.dist-info/RECORD", "a/key.pem,h,1\n../../bin/a,h,1\na-1.dist-info/RECORD,,"),
        ("vendor/a/key.pem", KEY),
        ("vendor/bin/a", ""),
    ]);
    let expected = ".gitignore .ruff_cache/ .venv/pyvenv.cfg README.md logs/ \
        node_modules/a/test/key.pem uv.lock vendor/a-1.dist-info/RECORD vendor/a/key.pem vendor/bin/a";
    assert_eq!(packed(&from, ".").join(" "), expected);
    fs::write(from.path().join("vendor/a/own.json"), "").unwrap();
    assert_eq!(stops(&from, "."), ["vendor/"]);
}

#[test]
fn a_named_file_with_a_secret_must_be_included() {
    let from = tree(&[("run.sh", ""), ("key", KEY)]);
    let expected = "key has a private key: remove it from the command, or `!/key` packs it";
    assert_eq!(findings(&from, &["run.sh", "key"]), [expected]);
    set_rules(&from, "!/key");
    assert_eq!(round_trip(&from, &["run.sh", "key"]).unwrap().0, ["key", "run.sh"]);
}

#[test]
fn only_a_strict_selection_stops() {
    let from = tree(&[(".gitignore", "db"), ("db", ""), ("key", KEY)]);
    let select = |patterns: &[String], is_strict| {
        let filter = Filter { patterns, parents: 0, is_private: |_| false, is_strict };
        Files::select(from.path(), Path::new(""), &filter).map(|files| files.0.len()).ok()
    };
    assert_eq!((select(&[], false), select(&[], true)), (Some(3), None));
    assert_eq!(select(&["db".into(), "!key".into()], true), Some(2));
}

#[test]
fn a_ready_zip_is_refused_until_it_is_included() {
    let (from, token) = (tree(&[]), token());
    let path = from.path().join("app.zip");
    let mut zip = zip::ZipWriter::new(fs::File::create(&path).unwrap());
    for (name, text) in [
        (".git/HEAD", ""),
        (".git/config", ""),
        ("app/.env", ""),
        ("config.json", &*token),
        ("a/key.pem", KEY),
        ("a-1.dist-info/RECORD", "a/key.pem,,"),
        ("node_modules/b/.env", ""),
    ] {
        zip.start_file(name, SimpleFileOptions::default()).unwrap();
        zip.write_all(text.as_bytes()).unwrap();
    }
    zip.finish().unwrap();
    let error = open_zip(&path).unwrap_err().to_string();
    let listed = error.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    assert_eq!(Vec::from_iter(listed), [".git", "app/.env", "config.json"]);
    assert!(error.contains("`!/app.zip`") && !error.contains(&token), "{error}");
    set_rules(&from, "!/app.zip");
    open_zip(&path).unwrap();
}

#[test]
fn every_credential_and_backup_of_a_cluster_stops_it() {
    let hex = "0123456789abcdef".repeat(4);
    let from = tree(&[
        ("copy", &format!("BSMBAKUP{}", "x".repeat(2 << 20))),
        ("encryption.key", &hex),
        ("env.sh", &format!("export BESSEMER_TOKEN=bsa_{hex}")),
        ("pool.py", &format!("pool_size = 4  # sha256_{hex}")),
        ("pool.txt", &format!("pool_gpu_2_{hex}\n")),
    ]);
    assert_eq!(stops(&from, "."), ["copy", "encryption.key", "env.sh", "pool.txt"]);
}
