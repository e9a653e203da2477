//! Inspects a built package: which CPU it needs, and whether it cannot start.
//!
//! Invariant: none of the application's code runs.

use std::path::Path;
use std::process::Command;

use bessemer_model::work::{Architecture, CodeSettings};
use bessemer_package::{Files, Item};

use super::platform::{Platform, minor_version};
use super::{
    NODE_EXTENSIONS, NODE_FILE, PYTHON_FILES, Source, cache, distributions, document,
    has_extension, has_path, read, shown,
};
use crate::syntax::requirements::{logical_lines, name_of};

/// npm's names of the architectures.
const NODE_CPUS: [&str; 2] = ["x64", "arm64"];

/// The target's architecture, if a native dependency was installed. The application's own files do
/// not count, because nothing says what they were built for.
pub fn required_architecture(source: &Source, files: &Files) -> Option<Architecture> {
    let installed = cache::root().ok()?.canonicalize().ok()?;
    let has_native = files.0.iter().any(|(name, item)| match item {
        Item::File(path) => path.starts_with(&installed) && is_native(files, name, path),
        Item::Link(_) => false,
    });
    let target = Platform::of(source).ok().filter(|_| has_native)?;
    recorded(target.architecture, source.platform.is_some())
}

/// ARM64 is recorded only if the manifest names it. Deploys from an ARM machine to x86-64 runners
/// must keep working where compiled code is optional, as in PyYAML.
fn recorded(architecture: &str, is_named: bool) -> Option<Architecture> {
    architecture.parse().ok().filter(|_| is_named || architecture == "x86_64")
}

/// Whether the file `name`, which is at `path`, shows that its dependency needs one architecture.
fn is_native(files: &Files, name: &Path, path: &Path) -> bool {
    if name.ends_with("WHEEL") {
        let is_specific = |line: &str| line.starts_with("Tag: ") && !line.ends_with("-any");
        read(path).is_ok_and(|text| text.lines().any(is_specific))
    } else if name.ends_with(NODE_FILE) {
        let listed = document(path)["cpu"].as_array().cloned().unwrap_or_default();
        NODE_CPUS.into_iter().filter(|cpu| listed.iter().any(|it| it == cpu)).count() == 1
    } else {
        let has_both = |dir: &Path| {
            dir.ends_with("prebuilds")
                && NODE_CPUS.iter().all(|cpu| has_path(files, &dir.join(format!("linux-{cpu}"))))
        };
        has_extension(name, "node") && !name.ancestors().any(has_both)
    }
}

/// Why the handler or the file of a `[code]` table would fail to start.
pub fn start_faults(source: &Source, files: &Files, start: &CodeSettings) -> Vec<String> {
    let mut faults = Vec::new();
    let mut program = start.program.file_name.to_string();
    if start.program.uses_loader()
        && let Some((name, path, function)) = find_handler(files, start)
    {
        let fault = match has_extension(Path::new(&name), "py") {
            true => python_fault(source, path, function),
            false => (read(path).is_ok_and(|text| !may_export(&text, function)))
                .then(|| format!("does not export {function}")),
        };
        let handler = &start.program.handler;
        faults.extend(fault.map(|why| format!("the handler {handler} cannot start: {name} {why}")));
        program = name;
    }
    if source.installs() {
        faults.extend(uninstalled(source, files, Path::new(program.trim_start_matches("./"))));
    }
    faults
}

/// The module's name in the package, its path on this machine, and what it must define.
fn find_handler<'a>(
    files: &'a Files,
    start: &'a CodeSettings,
) -> Option<(String, &'a Path, &'a str)> {
    let handler = start.program.handler.trim_start_matches("./");
    let mut candidates = Vec::new();
    if start.program.runtime.starts_with("python") {
        let (module, function) = handler.rsplit_once('.')?;
        for module in ["", "src/"].map(|top| format!("{top}{}", module.replace('.', "/"))) {
            candidates.extend(["/__init__", ""].map(|end| (format!("{module}{end}.py"), function)));
        }
    } else {
        for (dot, _) in handler.rmatch_indices('.') {
            let (module, function) = (&handler[..dot], handler[dot + 1..].split('.').next()?);
            candidates.extend(NODE_EXTENSIONS.map(|end| (format!("{module}.{end}"), function)));
            candidates.push((format!("{module}/index.js"), function));
        }
    }
    candidates.into_iter().find_map(|(name, function)| match files.0.get(Path::new(&name))? {
        Item::File(path) => Some((name, path.as_path(), function)),
        Item::Link(_) => None,
    })
}

/// `None` also if this machine has no Python.
fn python_fault(source: &Source, path: &Path, function: &str) -> Option<String> {
    let mut python = Command::new("python3");
    python.args(["-I", "-S", "-c", include_str!("check_handler.py")]).arg(path).arg(function);
    let fault = String::from_utf8(python.output().ok()?.stdout).ok()?.trim().to_owned();
    // Another version has another syntax.
    let is_other_version = source.python_version.as_ref().is_some_and(|version| {
        fault.contains(" Python ") && !fault.contains(&format!(" {} ", minor_version(version)))
    });
    (!fault.is_empty() && !is_other_version).then_some(fault)
}

/// False only if a JavaScript module has no computed exports, and none with this name.
fn may_export(text: &str, name: &str) -> bool {
    let lines = text.lines().map(str::trim);
    let lines = lines.map(|line| match line.starts_with("/*") || line.starts_with('*') {
        true => line.split_once("*/").map_or("", |(_, code)| code),
        false => line,
    });
    let code = Vec::from_iter(lines.filter(|line| !line.starts_with("//"))).join("\n");
    let dense: String = code.split_whitespace().collect();
    let is_computed = dense.split("exports").skip(1).any(|rest| match rest.strip_prefix("={") {
        Some(members) => members.contains("...") || members.contains("]:"),
        None => !rest.starts_with('.') && !rest.starts_with(",\"__esModule"),
    });
    let mut words = code.split(|char: char| !char.is_alphanumeric() && !"_$".contains(char));
    is_computed
        || ["export*", "exportdefault"].iter().any(|form| dense.contains(form))
        || (code.contains("export") && words.any(|word| word == name))
}

/// A fault if the dependency file nearest to `program` lists something that the package lacks.
fn uninstalled(source: &Source, files: &Files, program: &Path) -> Option<String> {
    let is_node = NODE_EXTENSIONS.iter().any(|extension| has_extension(program, extension));
    let usual: &[&str] = if is_node { &[NODE_FILE] } else { &PYTHON_FILES };
    let dirs = || program.ancestors().skip(1);
    let mut lists = dirs().flat_map(|dir| usual.iter().map(move |name| dir.join(name)));
    let list = lists.find(|list| source.dir.join(list).is_file())?;
    let is_replaced = source.dependencies.is_some() && list.iter().count() == 1;
    if is_replaced || !(is_node || has_extension(program, "py")) {
        return None;
    }
    let path = source.dir.join(&list);
    let missing = if is_node {
        let has =
            |name: &str| dirs().any(|dir| has_path(files, &dir.join("node_modules").join(name)));
        document(&path)["dependencies"].as_object()?.keys().find(|name| !has(name))?.clone()
    } else {
        let lines: Vec<String> = match has_extension(&path, "toml") {
            true => {
                serde_json::from_value(document(&path)["project"]["dependencies"].clone()).ok()?
            }
            false => logical_lines(&read(&path).ok()?).into_iter().map(|line| line.1).collect(),
        };
        let installed = distributions(files);
        // A marker may exclude the runners.
        let mut names = lines.iter().filter(|line| !line.contains(';')).map(|line| name_of(line));
        names.find(|name| match name.as_str() {
            "" | "bessemer-server" | "bessemer-worker" => false,
            "bessemer" => !has_path(files, Path::new(name)),
            _ => !installed.contains_key(name),
        })?
    };
    Some(format!(
        "{} lists {missing}, which is not in the package; set package.dependencies = {list:?}, or \
         \"none\" if the runners have it",
        shown(&path)
    ))
}

#[cfg(test)]
mod tests {
    use super::recorded;

    #[test]
    fn an_arm_machine_restricts_placement_only_if_the_manifest_names_the_platform() {
        let name = |cpu, is_named| recorded(cpu, is_named).map(|it| it.to_string());
        assert_eq!(name("aarch64", false), None);
        assert_eq!(name("aarch64", true).as_deref(), Some("aarch64"));
        assert_eq!(name("x86_64", false).as_deref(), Some("x86_64"));
    }
}
