//! Rules for single files: a header, a bounded length, and words that never reach the main line.

use std::fs;

use anyhow::Result;

use crate::Finding;
use crate::source;
use crate::workspace::Workspace;

/// No file is longer. The goal is 60 to 250 lines.
const LINES_MAX: usize = 700;

/// Never in any code, tests included.
const NEVER: &[(&str, &str)] = &[
    ("todo!", "implement it, or return an error"),
    ("unimplemented!", "implement it, or return an error"),
    ("dbg!", "remove the debug output"),
    ("allow(dead_code)", "remove the code"),
    ("allow(clippy", "fix the lint warning"),
    ("allow(unused", "remove what is unused"),
];

/// The only reasons for which a test may be ignored. Each names what runs the test instead.
const IGNORE_REASONS: &[&str] = &[
    "needs a container engine: tests/containers.py runs it",
    "child process of another test",
    "nothing is planted: ./dev mutants runs this",
];

/// Never in product code.
const NEVER_IN_PRODUCT: &[(&str, &str)] =
    &[(".unwrap()", "use expect(\"why it cannot fail\") or return the error")];

/// Never in a comment, nor anywhere else.
const NEVER_IN_TEXT: &[&str] = &["FIXME", "XXX", "TODO"];

/// Folders of a crate that hold Rust.
const PARTS: &[&str] = &["src", "tests", "examples", "benches"];

pub fn check(workspace: &Workspace) -> Result<Vec<Finding>> {
    let mut findings = Vec::new();
    for package in &workspace.crates {
        let ratchet = package.rules.as_ref().and_then(|rules| rules.lines_longest_file);
        let lines_max = ratchet.unwrap_or(LINES_MAX).min(LINES_MAX);
        for part in PARTS {
            for path in package.sources(part)? {
                // This file names the words it forbids.
                let rules_themselves = package.short == "xtask" && path.ends_with("src/files.rs");
                let text = fs::read_to_string(&path)?;
                let shown = workspace.shown(&path);
                findings.extend(header(&shown, &text));
                findings.extend(length(&shown, &text, lines_max));
                let has_tests = text.contains("#[test]") || text.contains("#[tokio::test");
                if has_tests && package.untested.iter().any(|root| path.starts_with(root)) {
                    let what = "has tests that never run; remove `test = false` from Cargo.toml";
                    findings.push(Finding::new(&shown, what));
                }
                if !rules_themselves {
                    let product = *part == "src" && !source::is_test_file(&path);
                    findings.extend(words(&shown, product, &text));
                }
            }
        }
    }
    Ok(findings)
}

/// One line about how long files are, and the five longest.
pub fn sizes(workspace: &Workspace) -> Result<String> {
    let mut lengths = Vec::new();
    for package in &workspace.crates {
        for part in PARTS {
            for path in package.sources(part)? {
                lengths.push((fs::read_to_string(&path)?.lines().count(), workspace.shown(&path)));
            }
        }
    }
    lengths.sort();
    if lengths.is_empty() {
        return Ok("no files".to_owned());
    }
    let at = |percent: usize| lengths[(lengths.len() - 1) * percent / 100].0;
    let longest: Vec<String> =
        lengths.iter().rev().take(5).map(|(lines, path)| format!("{path} {lines}")).collect();
    Ok(format!(
        "{} files, {} lines; median {}, p95 {}; longest: {}",
        lengths.len(),
        lengths.iter().map(|(lines, _)| lines).sum::<usize>(),
        at(50),
        at(95),
        longest.join(", ")
    ))
}

fn header(shown: &str, text: &str) -> Option<Finding> {
    let first = text.lines().find(|line| !line.trim().is_empty() && !line.starts_with("#!"))?;
    if first.starts_with("//!") {
        return None;
    }
    Some(Finding::new(shown, "does not start with a //! header"))
}

fn length(shown: &str, text: &str, lines_max: usize) -> Option<Finding> {
    let lines = text.lines().count();
    if lines <= lines_max {
        return None;
    }
    Some(Finding::new(shown, format!("has {lines} lines, over the limit of {lines_max}; split it")))
}

fn words(shown: &str, product: bool, text: &str) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut find = |code: &str, word: &str, advice: &str| {
        for (number, line) in code.lines().enumerate() {
            if line.contains(word) {
                let place = format!("{shown}:{}", number + 1);
                findings.push(Finding::new(place, format!("{word}: {advice}")));
            }
        }
    };
    let code = source::code_only(text);
    for (word, advice) in NEVER {
        find(&code, word, advice);
    }
    if product {
        let product = source::product_code(text);
        for (word, advice) in NEVER_IN_PRODUCT {
            find(&product, word, advice);
        }
    }
    for word in NEVER_IN_TEXT {
        find(text, word, "finish it, or file an issue");
    }
    findings.extend(ignored_tests(shown, &code, text));
    findings
}

/// Tests that are ignored, also through `cfg_attr`, and that nothing else runs.
fn ignored_tests(shown: &str, code: &str, text: &str) -> Vec<Finding> {
    let ignores = |line: &str| {
        line.contains("#[ignore") || (line.contains("#[cfg_attr(") && line.contains(", ignore"))
    };
    let is_run = |line: &str| IGNORE_REASONS.iter().any(|reason| line.contains(reason));
    let lines = code.lines().zip(text.lines()).enumerate();
    lines
        .filter(|(_, (code, text))| ignores(code) && !is_run(text))
        .map(|(number, _)| {
            let advice = "ignored test: assert the current behavior, and note that it is wrong";
            Finding::new(format!("{shown}:{}", number + 1), advice)
        })
        .collect()
}
