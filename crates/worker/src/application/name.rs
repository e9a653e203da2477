//! Names an application that has neither a manifest nor `--app`.
//!
//! A name must differ between services, and stay the same between releases and machines. The
//! directory is the least stable source, so it only replaces a name that many services have.

use std::path::Path;

use bessemer_deploy::build::{document, read};

use super::launch::{DJANGO_SETTINGS, Launch};
use super::version::release_name;

/// The application of a worker that offers no name.
const UNNAMED: &str = "worker";

/// Modules and directories that say nothing about the service.
const GENERIC: [&str; 14] = [
    "tasks", "jobs", "worker", "workers", "main", "index", "app", "src", "code", "config", "core",
    "project", "server", "settings",
];
/// Further names that many services have, for example as a directory of their image.
const COMMON: [&str; 8] =
    ["backend", "api", "web", "service", "services", "application", "workspace", "repo"];
/// Directories that hold one release of a service, apart from those that have a digit.
const RELEASES: [&str; 8] =
    ["old", "new", "blue", "green", "current", "next", "previous", "release"];

/// The name of the project, or else of the Django project, the first module or the program.
pub fn derive(launch: &Launch, celery: Option<&str>) -> String {
    let name = project(launch).or_else(|| match program(launch, celery) {
        Some(name) if GENERIC.contains(&&*name) => directory(&launch.dir).or(Some(name)),
        name => name,
    });
    name.map(|name| release_name(&name)).filter(|it| !it.is_empty()).unwrap_or(UNNAMED.into())
}

/// Whether other services of the project are likely to derive the same name.
pub fn is_generic(name: &str) -> bool {
    GENERIC.contains(&name) || COMMON.contains(&name)
}

fn directory(dir: &Path) -> Option<String> {
    let name = dir.canonicalize().ok()?.file_name()?.to_str()?.to_lowercase();
    let is_stable = !name.starts_with("tmp")
        && !name.contains(|char: char| char.is_ascii_digit())
        && !name.split(['-', '_', '.']).any(|word| RELEASES.contains(&word));
    (is_stable && !GENERIC.contains(&&*name)).then_some(name)
}

fn program(launch: &Launch, celery: Option<&str>) -> Option<String> {
    match &launch.modules {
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
    }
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
