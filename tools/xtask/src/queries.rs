//! Keeps the engine's API queries out of the code that changes replicated state.
//!
//! If a command called a query, an edit to that query could make two releases compute different
//! states from one log. A function that both need belongs in the `lookup` module of its noun.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::Finding;
use crate::source;
use crate::workspace::Workspace;

const FOLDER: &str = "queries";
const ADVICE: &str = "a command or lookup must not import a query, because replicated state would \
                      depend on it; move the function to the `lookup` module of its noun";

pub fn check(workspace: &Workspace) -> Result<Vec<Finding>> {
    let engine = workspace.crates.iter().find(|package| package.short == "engine");
    let engine = engine.context("the workspace has no crate `engine`")?;
    let (root, paths) = (engine.folder.join("src"), engine.sources("src")?);
    let modules: BTreeSet<&str> = paths
        .iter()
        .filter_map(|path| path.strip_prefix(root.join(FOLDER)).ok()?.iter().next()?.to_str())
        .map(|name| name.trim_end_matches(".rs"))
        .collect();
    ensure!(!modules.is_empty(), "{}/src/{FOLDER} has no modules", engine.path());
    let mut findings = Vec::new();
    for path in &paths {
        let text = fs::read_to_string(path)?;
        for line in query_imports(path.strip_prefix(&root)?, &text, &modules) {
            findings.push(Finding::new(format!("{}:{line}", workspace.shown(path)), ADVICE));
        }
    }
    Ok(findings)
}

/// The lines on which the file at `path`, relative to `src`, names a query although it must not.
/// The crate's root exports the query `modules`, so a path through the root counts as well.
fn query_imports(path: &Path, text: &str, modules: &BTreeSet<&str>) -> BTreeSet<usize> {
    if path.starts_with(FOLDER) || path == Path::new("lib.rs") || source::is_test_file(path) {
        return BTreeSet::new();
    }
    let depth = path.iter().filter(|part| *part != "mod.rs").count();
    let roots = ["crate".to_owned(), vec!["super"; depth].join("::")];
    let code = source::product_code(text);
    let mut lines = BTreeSet::from_iter(source::lines_with(&code, FOLDER));
    for name in modules.iter().chain(&["*"]) {
        for root in &roots {
            lines.extend(source::lines_with(&code, &format!("{root}::{name}")));
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(path: &str, text: &str) -> Vec<usize> {
        let modules = BTreeSet::from(["read", "read_work"]);
        Vec::from_iter(query_imports(Path::new(path), text, &modules))
    }

    #[test]
    fn a_command_or_lookup_must_not_import_a_query() {
        for (path, line) in [
            ("queue/post.rs", "use crate::queries::read_work::task;"),
            ("queue/lookup.rs", "use crate::read_work::task;"),
            ("queue/post.rs", "use crate::{fault, read};"),
            ("queue/post.rs", "use crate::{fault, queries::read};"),
            ("queue/post.rs", "use crate::*;"),
            ("queue/post.rs", "fn f() { crate::read::peek(); }"),
            ("queue/post.rs", "use super::super::read_work;"),
            ("queue/mod.rs", "use super::read_work;"),
            ("notify.rs", "use super::read;"),
        ] {
            assert_eq!(lines(path, &format!("//! Header.\n{line}\n")), [2], "{path}: {line}");
        }
    }

    #[test]
    fn queries_tests_and_functions_of_the_same_name_are_allowed() {
        for (path, text) in [
            ("queries/read.rs", "use crate::queries::read_work;"),
            ("lib.rs", "pub use queries::*;"),
            ("task_group/tests.rs", "use crate::read_work;"),
            ("queue/post.rs", "#[cfg(test)]\nmod tests {\n    use crate::read_work;\n}"),
            (
                "queue/post.rs",
                "// The queries use crate::read.\nuse crate::tables::{end_of, read};",
            ),
            ("tables/queue.rs", "use super::read;"),
        ] {
            assert!(lines(path, text).is_empty(), "{path}: {text}");
        }
    }
}
