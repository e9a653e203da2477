//! Finds the interpreter, the SDK and the modules of an application that runs where it is.

use std::path::{Path, PathBuf};

use super::python::Python;
use super::{Language, Source, invalid, node, read};

const DJANGO_SETTINGS: &str = "DJANGO_SETTINGS_MODULE";
/// The SDK's module that loads a Celery application.
pub const CELERY_MODULE: &str = "bessemer.celery._entry";

/// How an application's processes start.
pub struct Launch {
    /// Absolute.
    pub dir: PathBuf,
    /// The program and its options.
    pub interpreter: Vec<String>,
    /// The interpreter's arguments that run the SDK's `describe`, before the modules.
    pub describe: Vec<String>,
    /// In the order of their import.
    pub modules: Vec<String>,
    /// `defaults.env` of the manifest.
    pub env: Vec<(String, String)>,
}

impl Launch {
    /// Blocks. `python` replaces the search for an interpreter.
    pub fn find(source: &Source, python: Option<&Path>) -> anyhow::Result<Launch> {
        let dir = source.dir.canonicalize();
        let dir = dir.map_err(|error| invalid(format!("cannot open {:?}: {error}", source.dir)))?;
        let (mut modules, env) = (source.modules.clone(), Vec::from_iter(source.env.clone()));
        let text = |path: &Path| path.display().to_string();
        let is_celery = modules.first().is_some_and(|module| module == CELERY_MODULE);
        if python.is_none()
            && !is_celery
            && !modules.is_empty()
            && source.language()? == Language::Node
        {
            let describe = vec![text(&node::find_sdk(&dir)?.join("lib/describe.js"))];
            return Ok(Launch { dir, interpreter: vec!["node".into()], describe, modules, env });
        }
        let is_django = std::env::var_os(DJANGO_SETTINGS).is_some()
            || source.env.contains_key(DJANGO_SETTINGS)
            || read(&dir.join("manage.py")).is_ok_and(|text| text.contains(DJANGO_SETTINGS));
        // Celery sets Django up itself.
        match (is_django && !is_celery, modules.is_empty()) {
            (true, true) => modules.push("bessemer.django.discover".into()),
            (true, false) => modules.insert(0, "bessemer.django.setup".into()),
            (false, true) => {
                return Err(invalid(
                    "no module is given. Name those that define the functions, as in `bessemer \
                     worker shop.tasks`, or set package.modules in the manifest. For Celery, give \
                     --celery APP",
                ));
            }
            (false, false) => {}
        }
        let program = match python {
            Some(name) if name.iter().count() == 1 => name.to_owned(),
            // Resolving links would leave the virtual environment.
            Some(path) => std::path::absolute(path)?,
            None => Python::find(&source.dir, true)?.program,
        };
        // Bytecode would be written to the application, and could hide an edit within one second.
        let interpreter = vec![text(&program), "-B".into()];
        let describe = vec!["-m".into(), "bessemer.describe".into()];
        Ok(Launch { dir, interpreter, describe, modules, env })
    }
}
