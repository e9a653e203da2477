//! Finds out how an application starts: its command, or its interpreter, SDK and modules.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use bessemer_deploy::build::python::Python;
use bessemer_deploy::build::{Language, Source, invalid, node, read};
use rustix::fs::{Access, access};

pub const DJANGO_SETTINGS: &str = "DJANGO_SETTINGS_MODULE";
/// The SDK's module that loads a Celery application.
pub const CELERY_MODULE: &str = "bessemer.celery._entry";

/// How an application's processes start.
pub struct Launch {
    /// Absolute.
    pub dir: PathBuf,
    /// The command, or the interpreter and its options.
    pub words: Vec<String>,
    /// `None` for a command.
    pub modules: Option<Modules>,
    /// `defaults.env` of the manifest.
    pub env: Vec<(String, String)>,
}

/// What the built-in loader imports.
pub struct Modules {
    /// In the order of their import.
    pub names: Vec<String>,
    /// The interpreter's arguments that run the SDK's `describe`, before the names.
    pub describe: Vec<String>,
}

/// Whether a word after `--` names a module's file instead of a program. Scripts that were written
/// before workers had commands may have put their modules there.
pub fn is_module(word: &str) -> bool {
    let runs = |path: &Path| path.is_file() && access(path, Access::EXEC_OK).is_ok();
    let path = std::env::var_os("PATH").unwrap_or_default();
    let is_program = match word.contains('/') {
        true => runs(word.as_ref()),
        false => std::env::split_paths(&path).any(|dir| runs(&dir.join(word))),
    };
    let (_, extension) = word.rsplit_once('.').unwrap_or_default();
    let is_source = ["py", "js", "mjs", "cjs", "ts", "mts", "cts"].contains(&extension);
    let is_python = has_python_module(Path::new(""), word);
    !is_program && (is_python || (is_source && Path::new(word).is_file()))
}

fn has_python_module(dir: &Path, name: &str) -> bool {
    let path = dir.join(name.replace('.', "/"));
    path.with_extension("py").is_file() || path.join("__init__.py").is_file()
}

/// Refuses a program, or a source file of another language, that would be taken for Python.
fn refuse_foreign_file(dir: &Path, name: &str) -> anyhow::Result<()> {
    let (path, mut start) = (dir.join(name), [0; 4]);
    if !path.is_file() || name.ends_with(".py") || has_python_module(dir, name) {
        return Ok(());
    }
    let is_read = File::open(path).and_then(|mut file| file.read_exact(&mut start)).is_ok();
    // A script without an extension may have the name of the installed package that it starts.
    if !(name.contains(['.', '/']) || (is_read && start == *b"\x7fELF")) {
        return Ok(());
    }
    Err(invalid(format!(
        "{name} is not a Python or Node module. If it is a program that speaks the worker \
         protocol, give the command that starts it, as in `bessemer worker -- COMMAND`"
    )))
}

/// In a Node project, a missing Python SDK usually means that the module's path is wrong.
fn explain_missing_python(dir: &Path, name: &str, error: anyhow::Error) -> anyhow::Error {
    let is_python = name.starts_with("bessemer.") || name.ends_with(".py");
    match dir.join("package.json").is_file() && !is_python && !has_python_module(dir, name) {
        true => invalid(format!(
            "{name} is not the path of a Node module. If it is a Python module: {error:#}"
        )),
        false => error,
    }
}

impl Launch {
    /// Blocks. `python` replaces the search for an interpreter.
    pub fn find(
        source: &Source,
        python: Option<&Path>,
        command: &[String],
    ) -> anyhow::Result<Launch> {
        let dir = source.dir.canonicalize();
        let dir = dir.map_err(|error| invalid(format!("cannot open {:?}: {error}", source.dir)))?;
        let (mut modules, env) = (source.modules.clone(), Vec::from_iter(source.env.clone()));
        if !command.is_empty() {
            return Ok(Launch { dir, words: command.to_vec(), modules: None, env });
        }
        let text = |path: &Path| path.display().to_string();
        let is_celery = modules.first().is_some_and(|module| module == CELERY_MODULE);
        if python.is_none()
            && !is_celery
            && !modules.is_empty()
            && source.language()? == Language::Node
        {
            let describe = vec![text(&node::find_sdk(source)?.join("lib/describe.js"))];
            let modules = Some(Modules { names: modules, describe });
            return Ok(Launch { dir, words: vec!["node".into()], modules, env });
        }
        modules.iter().try_for_each(|name| refuse_foreign_file(&dir, name))?;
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
                     --celery APP. For a program that calls `serve`, give its command after --",
                ));
            }
            (false, false) => {}
        }
        let program = match python {
            Some(name) if name.iter().count() == 1 => name.to_owned(),
            // Resolving links would leave the virtual environment.
            Some(path) => std::path::absolute(path)?,
            None => {
                let explain = |error| explain_missing_python(&dir, &modules[0], error);
                Python::find(&source.dir, true).map_err(explain)?.program
            }
        };
        // Bytecode would be written to the application, and could hide an edit within one second.
        let words = vec![text(&program), "-B".into()];
        let describe = vec!["-m".into(), "bessemer.describe".into()];
        Ok(Launch { dir, words, modules: Some(Modules { names: modules, describe }), env })
    }
}
