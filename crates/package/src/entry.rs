//! Finds what a warm code starts in its package: its handler's module, or Lambda's `bootstrap`.

use std::io::{Read, Seek};
use std::path::Path;

use bessemer_model::runtimes;
use bessemer_model::work::warm::HANDLER_BYTES_MAX;
use bessemer_model::work::{CodeSettings, Program};

use crate::Error;
use crate::archive::Archive;
use crate::start::top_folder;
use crate::tree::{Id, Leads, ROOT, Tree};

const BOOTSTRAP: &str = "bootstrap";
/// What the loaders append to the path of a module.
const PYTHON_ENDINGS: [&str; 3] = [".py", "/__init__.py", ".pyc"];
const NODE_ENDINGS: [&str; 7] = [".js", ".mjs", ".cjs", ".ts", ".mts", ".cts", "/index.js"];

/// What a package has for a handler, which may be empty.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Entry {
    /// The handler's module, for this runtime.
    Module(&'static str),
    /// No such module, but a file `bootstrap`.
    Bootstrap,
    Missing,
}

impl Entry {
    /// Looks at the top of the zip, and then in its only folder.
    pub fn find(zip: impl Read + Seek, handler: &str) -> Result<Entry, Error> {
        let tree = Tree::read(&mut Archive::open(zip)?)?;
        Ok(match (Entry::below(&tree, ROOT, handler), top_folder(&tree)) {
            (Entry::Missing, Some(top)) => Entry::below(&tree, top, handler),
            (found, _) => found,
        })
    }

    /// Looks in a folder that is not packed yet.
    pub fn in_folder(folder: &Path, handler: &str) -> Entry {
        Entry::of(handler, |path| folder.join(path).is_file())
    }

    pub(crate) fn below(tree: &Tree, root: Id, handler: &str) -> Entry {
        Entry::of(
            handler,
            |path| matches!(tree.find(root, path), Leads::To(id) if !tree.is_folder(id)),
        )
    }

    fn of(handler: &str, has_file: impl Fn(&str) -> bool) -> Entry {
        let has = |module: &str, endings: &[&str]| {
            endings.iter().any(|ending| has_file(&format!("{module}{ending}")))
        };
        let handler = if handler.len() <= HANDLER_BYTES_MAX { handler } else { "" };
        // In Node, `a.b.c` may also be the export `b.c` of the module `a`.
        let mut modules = handler.rmatch_indices('.').map(|(dot, _)| &handler[..dot]).peekable();
        if modules.peek().is_some_and(|module| has(&module.replace('.', "/"), &PYTHON_ENDINGS)) {
            Entry::Module("python")
        } else if modules.any(|module| has(module, &NODE_ENDINGS)) {
            Entry::Module("node")
        } else if has_file(BOOTSTRAP) {
            Entry::Bootstrap
        } else {
            Entry::Missing
        }
    }

    pub(crate) fn is_module(self) -> bool {
        matches!(self, Entry::Module(_))
    }

    /// Completes and normalizes the settings of a warm code. `entry` is `None` without a new
    /// package. Fails, with a sentence for the user, if no runner could start them.
    pub fn complete(entry: Option<Entry>, settings: &mut CodeSettings) -> Result<(), String> {
        let is_open = match settings.program.uses_loader() {
            true => runtimes::loader_of(&settings.program.runtime).is_none(),
            false => settings.program.command.is_empty() && settings.program.file_name.is_empty(),
        };
        match entry.filter(|_| is_open) {
            Some(Entry::Module(runtime)) if settings.program.runtime.is_empty() => {
                settings.program.runtime = runtime.into();
            }
            Some(Entry::Bootstrap) => {
                (settings.program.command, settings.program.file_name) =
                    (format!("./{BOOTSTRAP}").into(), "".into());
            }
            _ => {}
        }
        settings.normalize_warm();
        settings.check_warm_limits()?;
        let Program { command, file_name, image, .. } = &settings.program;
        if settings.program.uses_loader() {
            check_loader(entry, settings)
        } else if command.is_empty() && file_name.is_empty() && image.is_empty() {
            Err(format!(
                "Nothing to run. Set a handler, a command or an image, or upload a package with a \
                 file named {BOOTSTRAP}"
            ))
        } else {
            Ok(())
        }
    }
}

fn check_loader(entry: Option<Entry>, settings: &CodeSettings) -> Result<(), String> {
    let Program { handler, runtime, .. } = &settings.program;
    let (module, function) = handler.rsplit_once('.').unwrap_or_default();
    if module.is_empty() || function.is_empty() || function.contains([':', '/']) {
        Err(format!("The handler {handler} is not MODULE.FUNCTION, such as job.handler"))
    } else if runtimes::loader_of(runtime).is_some() {
        Ok(())
    } else if runtime.is_empty() && entry.is_some() {
        Err(format!(
            "The package has no Python or Node module {module} for the handler {handler}. If the \
             image has it, set the runtime to python or node. Other languages need a command"
        ))
    } else {
        Err(format!(
            "The handler {handler} needs the runtime python or node, or a command that starts a \
             client of the Lambda Runtime API"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn completed(handler: &str, files: &[&str]) -> Result<String, String> {
        let mut settings = CodeSettings {
            program: Program { warm: true, handler: handler.into(), ..Default::default() },
            ..Default::default()
        };
        Entry::complete(Some(Entry::of(handler, |path| files.contains(&path))), &mut settings)?;
        Ok(format!("{}{}", settings.program.runtime, settings.program.command))
    }

    #[test]
    fn the_package_decides_what_runs() {
        for (handler, file, expected) in [
            ("app.jobs.send", "app/jobs.py", "python"),
            ("app/jobs.send", "app/jobs/__init__.py", "python"),
            ("dist/a.min.run", "dist/a.min.mjs", "node"),
            ("index.jobs.run", "index.js", "node"),
            ("function.handler", "function.sh", "./bootstrap"),
            ("main", "main.py", "./bootstrap"),
            ("", "job.py", "./bootstrap"),
        ] {
            assert_eq!(completed(handler, &[file, BOOTSTRAP]).unwrap(), expected, "{handler}");
        }
    }

    #[test]
    fn what_cannot_start_is_refused() {
        for (handler, expected) in [
            ("jbo.handler", "no Python or Node module jbo"),
            ("job", "MODULE.FUNCTION"),
            ("job.", "MODULE.FUNCTION"),
            ("job.py:handler", "MODULE.FUNCTION"),
            ("job.a b", "no spaces"),
            ("", "Nothing to run"),
        ] {
            assert!(completed(handler, &["job.py"]).unwrap_err().contains(expected), "{handler}");
        }
    }
}
