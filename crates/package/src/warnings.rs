//! Warnings about a package that is valid, but probably not what its author meant.

use std::collections::BTreeSet;

use crate::archive::Kind;
use crate::entry::Entry;
use crate::private::is_env_file;
use crate::shown;
use crate::start::Start;
use crate::tree::{Id, Leads, Tree};

// The CLI packs neither unasked, but a zip can come from any client.
const GIT: &str = "The package contains .git/, the history of a repository, which every reader of \
    the project can download";
const ENV: &str = "The package contains a .env file, which every reader of the project can \
    download. If it holds secrets, rotate them, and upload the package without it";

/// Python and Node can run a folder that has one of these.
const FOLDER_ENTRY_POINTS: [&str; 3] = ["__main__.py", "index.js", "package.json"];

/// The warning for a file or folder that is rarely meant to be uploaded.
fn private(name: &str, is_folder: bool) -> Option<&'static str> {
    if is_folder { (name == ".git").then_some(GIT) } else { is_env_file(name).then_some(ENV) }
}

/// All warnings about the part of `tree` below `root`. `pythons` are links and their targets.
pub(crate) fn all(tree: &Tree, root: Id, start: &Start, pythons: &[(String, &str)]) -> Vec<String> {
    let nodes = tree.below(root);
    let private = nodes.iter().filter_map(|id| private(&tree.nodes[*id].name, tree.is_folder(*id)));
    let private: BTreeSet<&str> = private.collect();
    let mut warnings: Vec<String> = private.into_iter().map(str::to_owned).collect();
    if let Some((link, target)) = pythons.first() {
        warnings.push(format!(
            "{} links to {}: the virtualenv works only where that is the same Python version",
            shown(link),
            shown(target)
        ));
    }
    let uses_loader = start.command.is_empty() && !start.handler.is_empty();
    if uses_loader && !Entry::below(tree, root, &start.handler).is_module() {
        warnings.push(format!(
            "The module of the handler {} is not in the package, so it must be installed where \
             tasks run",
            shown(&start.handler)
        ));
    }
    let file_name = &*start.file_name;
    let is_run = start.command.is_empty() && !file_name.is_empty();
    let found = is_run.then(|| tree.find(root, file_name));
    if let Some(Leads::To(id)) = found
        && tree.is_folder(id)
        && !FOLDER_ENTRY_POINTS.iter().any(|name| tree.child(id, name).is_some())
    {
        let folder = shown(file_name);
        warnings.push(format!("The file to run, {folder}, is a folder; name a file in it"));
    }
    if found == Some(Leads::Nowhere) {
        let name = file_name.rsplit('/').next().unwrap_or(file_name);
        let is_meant = |id: &&Id| {
            &*tree.nodes[**id].name == name && !matches!(tree.nodes[**id].kind, Kind::Folder)
        };
        let hint = nodes.iter().find(is_meant).map(|id| shown(&tree.path(root, *id)));
        let hint = hint.map(|path| format!("; there is {path}")).unwrap_or_default();
        warnings
            .push(format!("The file to run, {}, is not in the package{hint}", shown(file_name)));
    }
    warnings
}
