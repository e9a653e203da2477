//! `bessemer init`: writes a small application into the current directory.
//!
//! Invariant: no existing file is changed.

use std::fs::File;
use std::io::Write;
use std::path::Path;

use anyhow::Context;
use bessemer_connection::exit::{Exit, ended};
use bessemer_deploy::manifest::MANIFEST;

use super::output::print;
use crate::cli::examples;

const NAME_BYTES_MAX: usize = 64;

const PYTHON: &str = r#"import bessemer


@bessemer.task(retries=3)
def hello(name: str = "world") -> str:
    print("greeting", name)
    return f"hello, {name}"
"#;
const PYTHON_MANIFEST: &str = r#"[package]
modules = ["tasks"]
# Compiled dependencies must match the runners:
# platform = "x86_64"
# python_version = "3.12"
"#;
const REQUIREMENTS: &str = "# `bessemer deploy` installs these dependencies, and adds the SDK.\n";

const NODE: &str = r#"import { task } from "bessemer";

export const hello = task("hello", { retries: 3 }, async (name = "world") => {
  console.log("greeting", name);
  return `hello, ${name}`;
});
"#;
const NODE_MANIFEST: &str = r#"[package]
modules = ["tasks.mjs"]
# Compiled dependencies must match the runners:
# platform = "x86_64"
"#;
const PACKAGE_JSON: &str = "{\n  \"private\": true\n}\n";

const SHELL: &str = r#"#!/bin/sh
set -eu
name=$(cat "$PAYLOAD_FILE")
printf 'greeting %s\n' "${name:=world}"
printf 'hello, %s\n' "$name" > "$RESULT_FILE"
"#;
const SHELL_MANIFEST: &str = r#"[code.hello]
command = "sh hello.sh"
retries = 3
"#;

const SCHEDULE: &str = r#"# [schedules.morning]
# code = "hello"
# cron = "0 9 * * *"
"#;

#[derive(Debug, clap::Args)]
#[command(after_help = examples(&["init python", "init node --name shop"]))]
pub struct InitArgs {
    /// Language of the application.
    language: Language,
    /// Name of the application. Default: that of the current directory.
    #[arg(long, value_parser = checked_name)]
    name: Option<String>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Language {
    Python,
    Node,
    Sh,
}

pub fn run(args: &InitArgs) -> anyhow::Result<()> {
    let exists = |file: &str| Path::new(file).symlink_metadata().is_ok();
    let (settings, program, list) = match args.language {
        Language::Python => {
            let list = (!exists("pyproject.toml")).then_some(("requirements.txt", REQUIREMENTS));
            (PYTHON_MANIFEST, ("tasks.py", PYTHON), list)
        }
        Language::Node => {
            (NODE_MANIFEST, ("tasks.mjs", NODE), Some(("package.json", PACKAGE_JSON)))
        }
        Language::Sh => (SHELL_MANIFEST, ("hello.sh", SHELL), None),
    };
    // Python would import that package instead of the new module.
    let package = matches!(args.language, Language::Python).then_some("tasks/__init__.py");
    if let Some(file) = [MANIFEST, program.0].into_iter().chain(package).find(|file| exists(file)) {
        let why = format!("{file} exists, so nothing was written. Use another directory");
        return Err(ended(Exit::Usage, why));
    }
    let dir = std::env::current_dir().context("cannot find the current directory")?;
    let own_name = || name_from(&dir.file_name().unwrap_or_default().to_string_lossy());
    let name = args.name.clone().unwrap_or_else(own_name);
    let manifest = format!("name = \"{name}\"\n\n{settings}\n{SCHEDULE}");
    let list = list.filter(|(file, _)| !exists(file));
    for (file, text) in [(MANIFEST, manifest.as_str()), program].into_iter().chain(list) {
        let written = File::create_new(file).and_then(|mut new| new.write_all(text.as_bytes()));
        written.with_context(|| format!("cannot create {file}"))?;
        print(format!("created {file}"));
    }
    let start = match args.language {
        Language::Python | Language::Node => {
            "run `bessemer worker` where the SDK is installed, or upload with `bessemer deploy`"
        }
        Language::Sh => "run `bessemer deploy`",
    };
    eprintln!("next: {start}\nthen: run `bessemer code invoke hello Ada`");
    Ok(())
}

/// The closest valid name.
fn name_from(text: &str) -> String {
    let is_valid = |char: char| char.is_ascii_alphanumeric() || "._-".contains(char);
    let chars = text.chars().map(|char| if is_valid(char) { char } else { '-' });
    let name: String = chars.take(NAME_BYTES_MAX).collect();
    if name.contains(char::is_alphanumeric) { name } else { "app".to_owned() }
}

fn checked_name(text: &str) -> Result<String, String> {
    let why = || format!("use 1 to {NAME_BYTES_MAX} letters, digits, `.`, `_` and `-`");
    Some(name_from(text)).filter(|name| name == text).ok_or_else(why)
}
