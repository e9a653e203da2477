//! Makes a Python project importable whose packages are not at its top.
//!
//! Those in `src` are linked, like an editable install, which needs no tool and keeps `--watch`
//! fast. Anything else is left to the project's build backend.

use std::path::{Path, PathBuf};
use std::process::Command;

use bessemer_package::{Files, Item};

use super::imports::LINKED_SRC;
use super::python::Python;
use super::requirements::Requirements;
use super::wheels::{self, Target};
use super::{
    PYPROJECT, Source, distributions, document, has_extension, has_path, invalid, link, read,
};
use crate::syntax::requirements::leading_name;

fn is_installable(dir: &Path) -> bool {
    let project = document(&dir.join(PYPROJECT));
    project["build-system"].is_object()
        || project["tool"]["uv"]["package"] == true
        || dir.join("setup.py").is_file()
}

fn has_module(files: &Files, path: &Path) -> bool {
    has_path(files, path) || files.0.contains_key(&path.with_extension("py"))
}

/// Links the packages and modules in `src` whose names are free. Returns whether there are any.
pub fn link_src(source: &Source, own: &mut Files, installed: &Files) -> bool {
    let src = Path::new("src");
    let is_package = |dir: &Path| own.0.contains_key(&dir.join("__init__.py"));
    let is_imported =
        source.modules.iter().any(|name| name.split(['.', '/']).next() == Some("src"));
    if is_imported || !has_path(own, src) || !is_installable(&source.dir) {
        return false;
    }
    let mut links = Files::default();
    let modules = own.0.keys().filter(|name| has_extension(name, "py"));
    for name in modules.filter_map(|name| name.strip_prefix(src).ok()) {
        let mut path = PathBuf::new();
        for part in name.iter().take_while(|part| *part != "__init__.py") {
            path.push(part);
            let module = path.with_extension("");
            if !has_module(own, &module) && !has_module(installed, &module) {
                links.0.insert(path.clone(), link(&path, &src.join(&path)));
                break;
            }
            // Only a directory without `__init__.py` can be shared.
            let taken = [path.clone(), path.with_extension("py"), path.join("__init__.py")];
            let is_taken = |files: &Files| taken.iter().any(|name| files.0.contains_key(name));
            if is_taken(own) || is_taken(installed) || is_package(&src.join(&path)) {
                break;
            }
        }
    }
    for name in standard_modules().split_whitespace() {
        links.0.retain(|path, _| path.with_extension("") != Path::new(name));
    }
    let is_linked = !links.0.is_empty();
    own.0.extend(links.0);
    if is_linked {
        own.0.insert(LINKED_SRC.into(), link(Path::new(LINKED_SRC), src));
    }
    is_linked
}

/// The names that an installed project could not hide. Empty without Python 3.10 or later.
fn standard_modules() -> String {
    let code = "import sys; print(*sys.stdlib_module_names)";
    let output = Command::new("python3").args(["-I", "-S", "-c", code]).output();
    output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default()
}

/// Adds to `own` what an installation of the project would make importable.
pub fn add(
    source: &Source,
    python: &Python,
    target: Target,
    own: &mut Files,
    installed: &Files,
) -> anyhow::Result<()> {
    let original = own.clone();
    let is_linked = link_src(source, own, installed);
    let file = source.dir.join(PYPROJECT);
    let name = leading_name(document(&file)["project"]["name"].as_str().unwrap_or_default());
    let is_installed = distributions(installed).contains_key(&name);
    if is_installed || !source.installs() || !is_installable(&source.dir) {
        return Ok(());
    }
    let mut tops = source.modules.iter().filter_map(|name| name.split(['.', '/']).next());
    let lacks_module =
        tops.any(|top| !has_module(own, Path::new(top)) && !has_module(installed, Path::new(top)));
    let needs_build = lacks_module || (is_linked && reads_metadata(own));
    if !needs_build {
        return Ok(());
    }
    // The copy lacks the excluded files.
    let copy = tempfile::tempdir()?;
    original.copy_to(copy.path())?;
    let wanted = Requirements::of_project(&file, copy.path())?;
    let mut built = wheels::install(python, &file, &wanted, Some(target)).map_err(|error| {
        let need = if lacks_module { "modules" } else { "metadata" };
        invalid(format!(
            "{error:#}\nThe project must be built for its {need}. Fix the build, or install it \
             where tasks run and set dependencies = \"none\"."
        ))
    })?;
    let is_linked = |name: &Path| name.ancestors().any(|name| own.0.contains_key(name));
    built.files.0.retain(|name, _| !is_linked(name));
    own.0.extend(built.files.0);
    Ok(())
}

/// Whether the code in `src` may ask for its own version or entry points.
fn reads_metadata(own: &Files) -> bool {
    let signs = ["importlib.metadata", "importlib_metadata", "importlib import metadata"];
    own.0.iter().any(|(name, item)| match item {
        Item::File(path) if name.starts_with("src") && has_extension(name, "py") => {
            read(path).is_ok_and(|text| signs.iter().any(|sign| text.contains(sign)))
        }
        _ => false,
    })
}
