//! What a script says about itself: its `#!` line, its extension and its line ends.
//!
//! Not here: finding the interpreter (`launch.rs`).
//! Invariant: only regular files are read, and only a bounded part of each.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags, open};

pub(crate) const BOM: &[u8] = b"\xEF\xBB\xBF";
/// Enough for any `#!` line; Linux reads 256 bytes.
pub(crate) const HEAD_BYTES: u64 = 1024;
/// Larger scripts are neither converted nor searched to the end.
const SCRIPT_BYTES_MAX: u64 = 1 << 20;
/// Words of a failed script that are checked for naming another script.
const MENTIONS_MAX: usize = 256;

/// The interpreter of a runtime such as `python` or `ruby-2.1`; no words for a runtime whose files
/// run by themselves, and `None` for an unknown one.
pub fn interpreter(runtime: &str) -> Option<Vec<String>> {
    let words: &[&str] = match family(runtime) {
        name @ ("sh" | "bash" | "node" | "php" | "ruby" | "perl") => &[name],
        "python" | "python3" => &["python3"],
        "java" => &["java", "-jar"],
        "mono" => &["mono"],
        "" | "binary" | "go" => &[],
        _ => return None,
    };
    Some(words.iter().map(|word| (*word).to_owned()).collect())
}

/// A runtime or stack without its version: `ruby` for `ruby-2.1`.
pub fn family(name: &str) -> &str {
    name.split_once('-').map_or(name, |(family, _)| family)
}

/// The runtime that provides a program: `python` for `/usr/bin/python3.12`.
pub fn runtime_of_program(program: &str) -> Option<&'static str> {
    Some(match base_name(program).trim_end_matches(|c: char| c.is_ascii_digit() || c == '.') {
        "python" | "pip" => "python",
        "node" | "nodejs" | "npm" | "npx" => "node",
        "ruby" | "bundle" | "rake" => "ruby",
        "php" => "php",
        "perl" => "perl",
        "java" => "java",
        "mono" => "mono",
        "bash" => "bash",
        "sh" | "ash" | "dash" | "ksh" | "zsh" => "sh",
        _ => return None,
    })
}

/// The runtime that a file name's extension stands for.
pub fn runtime_of_extension(file: &str) -> Option<&'static str> {
    Some(match file.rsplit_once('.')?.1 {
        "sh" => "sh",
        "bash" => "bash",
        "py" => "python",
        "js" | "mjs" | "cjs" => "node",
        "rb" => "ruby",
        "php" => "php",
        "pl" => "perl",
        "jar" => "java",
        _ => return None,
    })
}

/// What the entry file of a package asks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Detected {
    /// From its `#!` line, or else from its extension.
    pub runtime: Option<&'static str>,
    pub has_shebang: bool,
}

/// Reads the start of `file` in the package unpacked at `dir`. A file that is missing or outside
/// the package is judged by its extension.
pub fn detect(dir: &Path, file: &str) -> Detected {
    let words = shebang_of(dir, file);
    let named = words.as_deref().and_then(runtime_of_words);
    Detected { runtime: named.or(runtime_of_extension(file)), has_shebang: words.is_some() }
}

/// The words of the `#!` line of `file`, if that is in the package unpacked at `dir`.
pub fn shebang_of(dir: &Path, file: &str) -> Option<Vec<String>> {
    shebang(&read(&inside(dir, &dir.join(file))?, HEAD_BYTES).ok()?)
}

/// The runtime of the program in a command line, behind `env`, `exec`, options and assignments.
pub fn runtime_of_words(words: &[impl AsRef<str>]) -> Option<&'static str> {
    let is_prefix = |word: &&str| {
        matches!(base_name(word), "env" | "exec") || word.starts_with('-') || word.contains('=')
    };
    runtime_of_program(words.iter().map(AsRef::as_ref).find(|word| !is_prefix(word))?)
}

pub(crate) fn base_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

pub(crate) fn is_shell(runtime: Option<&str>) -> bool {
    matches!(runtime, Some("sh" | "bash"))
}

/// The words of a `#!` line, ignoring a byte order mark and a carriage return. At least one.
pub(crate) fn shebang(head: &[u8]) -> Option<Vec<String>> {
    let line = head.strip_prefix(BOM).unwrap_or(head).strip_prefix(b"#!")?;
    let line = String::from_utf8_lossy(line.split(|byte| *byte == b'\n').next()?);
    let words: Vec<String> = line.split_ascii_whitespace().map(str::to_owned).collect();
    (!words.is_empty()).then_some(words)
}

/// The first `bytes_max` bytes of a regular file.
pub(crate) fn read(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    // Opening a FIFO would block.
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = File::from(open(path, flags, Mode::empty())?);
    if !file.metadata()?.is_file() {
        return Err(ErrorKind::InvalidInput.into());
    }
    let mut bytes = Vec::new();
    file.take(bytes_max).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// The real path of a file, if it is within `dir`.
fn inside(dir: &Path, path: &Path) -> Option<PathBuf> {
    let (dir, path) = (dir.canonicalize().ok()?, path.canonicalize().ok()?);
    path.starts_with(dir).then_some(path)
}

fn has_crlf(text: &[u8]) -> bool {
    text.windows(2).any(|pair| pair == b"\r\n")
}

fn is_cr_only(text: &[u8]) -> bool {
    text.contains(&b'\r') && !text.contains(&b'\n') && !text.contains(&0)
}

/// Whether a script has several lines, separated by CR alone. A shell and the kernel read one.
pub(crate) fn has_cr_lines(path: &Path, head: &[u8]) -> bool {
    is_cr_only(head)
        && read(path, SCRIPT_BYTES_MAX)
            .is_ok_and(|text| is_cr_only(text.trim_ascii_end()) && is_cr_only(&text))
}

/// The script without what an editor added and its interpreter cannot read; `None` if nothing
/// changes. A shell script is converted only if every line ends in CRLF: mixed line ends and
/// binary data may be deliberate.
fn repaired(text: &[u8], for_shell: bool) -> Option<Vec<u8>> {
    let body = text.strip_prefix(BOM).filter(|body| for_shell || body.starts_with(b"#!"));
    let rest = body.unwrap_or(text);
    let lines = || rest.split_inclusive(|byte| *byte == b'\n');
    let is_windows = has_crlf(rest)
        && !rest.contains(&0)
        && lines().all(|line| line.ends_with(b"\r\n") || !line.ends_with(b"\n"));
    if !(for_shell && is_windows) {
        return body.map(<[u8]>::to_vec);
    }
    let parts = lines().flat_map(|line| match line.strip_suffix(b"\r\n") {
        Some(content) => [content, b"\n"],
        None => [line, b""],
    });
    Some(parts.flatten().copied().collect())
}

/// Repairs the task's own copy of a script, as `repaired` describes. Files outside `task_dir`
/// stay as they are.
pub(crate) fn repair(task_dir: &Path, path: &Path, for_shell: bool) -> io::Result<()> {
    let head = read(path, HEAD_BYTES)?;
    if !(head.starts_with(BOM) || for_shell && has_crlf(&head)) {
        return Ok(());
    }
    let Some(path) = inside(task_dir, path) else { return Ok(()) };
    let text = read(&path, SCRIPT_BYTES_MAX + 1)?;
    let is_whole = text.len() as u64 <= SCRIPT_BYTES_MAX;
    let Some(text) = repaired(&text, for_shell).filter(|_| is_whole) else { return Ok(()) };
    // The script itself may be read-only.
    let new = path.with_file_name(".bessemer-script");
    let mut file = File::create_new(&new)?;
    file.write_all(&text)?;
    file.set_permissions(fs::metadata(&path)?.permissions())?;
    fs::rename(new, path)
}

/// The name of the line ends in `text` that a shell cannot read, if any.
fn foreign_line_ends(text: &[u8]) -> Option<&'static str> {
    has_crlf(text).then_some("Windows (CRLF)").or(is_cr_only(text).then_some("CR-only"))
}

/// After a failure with exit code `status`: a script with CRLF or CR line ends that the command
/// line names, or that a shell script on the command line names, and the name of those line ends.
/// Paths are relative to `dir`.
pub(crate) fn line_end_suspect(
    dir: &Path,
    words: &[String],
    status: i32,
) -> Option<(String, &'static str)> {
    let mut names = mentions(&words.join(" "));
    let mut next = 0;
    while let Some(name) = names.get(next).filter(|_| next < MENTIONS_MAX).cloned() {
        next += 1;
        let Ok(head) = read(&dir.join(&name), HEAD_BYTES) else { continue };
        let Some(line) = shebang(&head).or_else(|| interpreter(runtime_of_extension(&name)?))
        else {
            continue;
        };
        if is_shell(runtime_of_words(&line)) {
            let text = read(&dir.join(&name), SCRIPT_BYTES_MAX).unwrap_or_default();
            if let Some(ends) = foreign_line_ends(&text) {
                return Some((name, ends));
            }
            let more = mentions(&String::from_utf8_lossy(&text));
            let more: Vec<String> = more.into_iter().filter(|one| !names.contains(one)).collect();
            names.extend(more);
        } else if matches!(status, 126 | 127)
            && head.starts_with(b"#!")
            && let Some(ends) = foreign_line_ends(&head)
        {
            // Other interpreters read CRLF, but the kernel does not find them.
            return Some((name, ends));
        }
    }
    None
}

/// Words of shell text that look like file names. `$DIR/lib.sh` also yields `lib.sh`.
fn mentions(text: &str) -> Vec<String> {
    let words = text.split(|c: char| c.is_whitespace() || "\"'`;&|()<>=".contains(c));
    let paths = words.filter(|word| word.contains(['.', '/']) && word.len() <= 200);
    let relative = paths.map(|word| match word.split_once('/') {
        Some((first, rest)) if first.starts_with('$') => [rest, ""],
        Some(("", rest)) => [word, rest],
        _ => [word, ""],
    });
    let names = relative.flatten().filter(|name| !name.is_empty() && !name.starts_with("/dev/"));
    names.take(MENTIONS_MAX).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shebang_lines_name_a_runtime() {
        let of = |head: &[u8]| runtime_of_words(&shebang(head)?);
        assert_eq!(of(b"#!/bin/bash -eu\n"), Some("bash"));
        assert_eq!(of(b"\xEF\xBB\xBF#! /usr/bin/env python3.12\r\n"), Some("python"));
        assert_eq!(of(b"#!/usr/bin/env -S A=1 node --no-warnings\n"), Some("node"));
        assert_eq!(of(b"#!/usr/bin/awk -f\n"), None);
        assert_eq!(shebang(b"#!\necho\n"), None);
        assert_eq!(shebang(b"echo\n#!/bin/sh\n"), None);
    }

    #[test]
    fn only_uniform_crlf_shell_scripts_are_converted() {
        let of = |text: &[u8], for_shell| repaired(text, for_shell);
        assert_eq!(of(b"a\r\nb\rc\r\nd", true).unwrap(), b"a\nb\rc\nd");
        assert_eq!(of(b"\xEF\xBB\xBFa\r\n", true).unwrap(), b"a\n");
        assert_eq!(of(b"a\r\nb\n", true), None);
        assert_eq!(of(b"a\r\n\0\r\n", true), None);
        assert_eq!(of(b"a\r\n", false), None);
        assert_eq!(of(b"\xEF\xBB\xBF#!node\r\n", false).unwrap(), b"#!node\r\n");
        assert_eq!(of(b"\xEF\xBB\xBFprint()\n", false), None);
    }
}
