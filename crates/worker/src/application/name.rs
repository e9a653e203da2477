//! Names an application that has neither a manifest nor `--app`.
//!
//! Invariant: the name does not depend on the directory's path, which differs between releases and
//! machines.

use std::path::Path;

use bessemer_deploy::build::{document, read};

use super::launch::{DJANGO_SETTINGS, Launch};
use super::version::release_name;

/// The application of every such worker before release 0.6, and of one that offers no name.
pub const UNNAMED: &str = "worker";

/// The name of the project, or else of the Django project, the first module or the program.
pub fn derive(launch: &Launch, celery: Option<&str>) -> String {
    let name = project(launch).or_else(|| match &launch.modules {
        Some(modules) => {
            let is_django = modules.names[0].starts_with("bessemer.django.");
            let own = modules.names.iter().find(|name| !name.starts_with("bessemer."));
            let module = celery.map(str::to_owned).or_else(|| django(launch).filter(|_| is_django));
            module.or(own.cloned()).map(|name| match is_node(launch) {
                true => stem(&name),
                false => top_package(&name),
            })
        }
        None => {
            let file = launch.words.iter().rfind(|word| launch.dir.join(word).is_file());
            file.or(launch.words.first()).map(|word| stem(word))
        }
    });
    name.map(|name| release_name(&name)).filter(|it| !it.is_empty()).unwrap_or(UNNAMED.into())
}

fn is_node(launch: &Launch) -> bool {
    launch.modules.is_some() && launch.words[0] == "node"
}

/// A Python project may have a `package.json` for its assets, so the language chooses the file.
fn project(launch: &Launch) -> Option<String> {
    let name = |file: &str, pointer: &str| {
        Some(document(&launch.dir.join(file)).pointer(pointer)?.as_str()?.to_owned())
    };
    let python =
        || name("pyproject.toml", "/project/name").or(name("pyproject.toml", "/tool/poetry/name"));
    let node = || name("package.json", "/name");
    let go = || {
        let text = read(&launch.dir.join("go.mod")).ok()?;
        Some(text.lines().find_map(|line| line.strip_prefix("module "))?.to_owned())
    };
    match &launch.modules {
        Some(_) if is_node(launch) => node(),
        Some(_) => python(),
        None => python().or_else(|| name("Cargo.toml", "/package/name")).or_else(go).or_else(node),
    }
}

/// The module of a Django project's settings.
fn django(launch: &Launch) -> Option<String> {
    std::env::var(DJANGO_SETTINGS).ok().or_else(|| {
        let script = read(&launch.dir.join("manage.py")).ok()?;
        let (_, after) = script.split_once(DJANGO_SETTINGS)?;
        after.lines().take(2).collect::<String>().split(['"', '\'']).nth(2).map(str::to_owned)
    })
}

fn stem(path: &str) -> String {
    Path::new(path).file_stem().unwrap_or_default().to_string_lossy().into_owned()
}

fn top_package(module: &str) -> String {
    module.split(['.', '/', ':']).find(|part| !part.is_empty()).unwrap_or_default().to_owned()
}
