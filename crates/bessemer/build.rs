//! Builds the static program of `crates/shim`, which `src/shim.rs` embeds, and determines the commit
//! that `--version` shows.
//!
//! Invariant: this script runs again when the program's sources change, and not when only `HEAD`
//! moves. So a commit alone recompiles nothing, and the commit shown is the one that was compiled.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

/// The workspace, relative to this package.
const ROOT: &str = "../..";
/// Overrides git, for a build from a source archive.
const COMMIT_VARIABLE: &str = "BESSEMER_BUILD_COMMIT";

fn main() {
    watch_sources();
    let is_unoptimized = env::var("OPT_LEVEL").is_ok_and(|level| level == "0" || level == "1");
    println!("cargo:rustc-env=BESSEMER_SHIM={}", build_shim(is_unoptimized).display());
    println!("cargo:rustc-env=BUILD_COMMIT={}", commit());
    println!("cargo:rustc-check-cfg=cfg(unoptimized)");
    if is_unoptimized {
        println!("cargo:rustc-cfg=unoptimized");
    }
}

/// Watches only files whose change recompiles this package anyway.
fn watch_sources() {
    let root = Path::new(ROOT);
    let crates = fs::read_dir(root.join("crates")).expect("this package is in that directory");
    let parts = ["src", "generated", "assets", "Cargo.toml"];
    let sources = crates.flatten().flat_map(|entry| parts.map(|part| entry.path().join(part)));
    let manifests = ["Cargo.toml", "Cargo.lock"].map(|name| root.join(name));
    // Cargo treats a missing path as always changed.
    for path in sources.chain(manifests).filter(|path| path.exists()) {
        println!("cargo:rerun-if-changed={}", path.display());
    }
    println!("cargo:rerun-if-env-changed={COMMIT_VARIABLE}");
}

/// The shim is the first process of every task container, whose image may have no C library.
///
/// The test profile gets one without link-time optimization, which would take most of its build.
fn build_shim(is_unoptimized: bool) -> PathBuf {
    let given = |name: &str| env::var(name).expect("cargo sets it for a build script");
    let (target, out) = (given("TARGET"), PathBuf::from(given("OUT_DIR")));
    // `out` is TARGET/PROFILE/build/PACKAGE/out. All optimized profiles share one build, and the
    // test profile shares another with Clippy.
    let (name, settings) = match is_unoptimized {
        true => ("test-shim", ["opt-level=1", "lto='off'"]),
        false => ("shim", ["codegen-units=1", "lto=true"]),
    };
    let dir = out.ancestors().nth(4).unwrap_or(&out).join(name);
    let settings = ["strip=true", "debug-assertions=false"].into_iter().chain(settings);
    let mut command = Command::new(given("CARGO"));
    // The outer build's flags and wrappers, such as profiling or clippy, do not apply to the shim.
    for name in ["CARGO_ENCODED_RUSTFLAGS", "RUSTC_WRAPPER", "RUSTC_WORKSPACE_WRAPPER"] {
        command.env_remove(name);
    }
    command
        .env("RUSTFLAGS", "-Ctarget-feature=+crt-static")
        .args(["build", "--release", "--locked", "--package", "bessemer-shim"])
        .args(["--bin", "bessemer-shim"])
        .args(settings.map(|setting| format!("--config=profile.release.{setting}")))
        .args(["--target", &target, "--target-dir"])
        .arg(&dir);
    assert!(
        command.status().expect("cargo started this script").success(),
        "cannot build crates/shim as a static program; cargo's error is above. If the linker cannot \
         find -lc, install the static C library: libc6-dev on Debian, glibc-static on Fedora"
    );
    // A copy, because another build may replace the shared file before this one embeds it.
    let copy = out.join("bessemer-shim");
    fs::copy(dir.join(target).join("release/bessemer-shim"), &copy).expect("cargo has built it");
    copy
}

/// Twelve hex digits, with `-dirty` if the sources differ from that commit; or `unknown`.
fn commit() -> String {
    if let Some(given) = env::var(COMMIT_VARIABLE).ok().filter(|given| !given.is_empty()) {
        let is_plain = given.chars().all(|c| c.is_ascii_alphanumeric() || "-._+".contains(c));
        assert!(is_plain, "{COMMIT_VARIABLE} may contain only letters, digits and -._+");
        return given;
    }
    // Without this check, a source archive inside another repository would get that one's commit.
    let is_checkout = Path::new(ROOT).join(".git").exists();
    let Some(head) = is_checkout.then(|| git(&["rev-parse", "--short=12", "HEAD"])).flatten()
    else {
        return "unknown".to_owned();
    };
    match git(&["status", "--porcelain", "--", "crates", "Cargo.toml", "Cargo.lock"]) {
        Some(changes) if changes.is_empty() => head,
        _ => format!("{head}-dirty"),
    }
}

fn git(arguments: &[&str]) -> Option<String> {
    let mut command = Command::new("git");
    let output = command.args(["--no-optional-locks", "-C", ROOT]).args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
