//! Lists the files under `assets/` for `src/lib.rs` to embed.

use std::path::{Path, PathBuf};
use std::{env, fs};

fn main() {
    // Cargo watches a directory recursively, so added and removed files count too.
    println!("cargo:rerun-if-changed=assets");
    let mut names = Vec::new();
    collect(Path::new("assets"), "", &mut names);
    names.sort();
    let entry = |name: &String| {
        let file = format!("concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/assets/\", {name:?})");
        format!("({name:?}, include_bytes!({file})),\n")
    };
    let entries: String = names.iter().map(entry).collect();
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it for a build script"));
    fs::write(out.join("assets.rs"), format!("&[\n{entries}]\n")).expect("OUT_DIR is writable");
}

/// Skips hidden files, editors' backups, and type declarations, which no browser loads.
fn collect(directory: &Path, prefix: &str, names: &mut Vec<String>) {
    for entry in fs::read_dir(directory).expect("assets/ is part of this package") {
        let entry = entry.expect("assets/ is readable");
        let name = entry.file_name().into_string().expect("an asset's name is UTF-8");
        if name.starts_with('.') || name.ends_with('~') || name.ends_with(".d.ts") {
            continue;
        }
        if entry.path().is_dir() {
            collect(&entry.path(), &format!("{prefix}{name}/"), names);
        } else {
            names.push(format!("{prefix}{name}"));
        }
    }
}
