//! The built-in loaders, which call Python and Node handlers.
//!
//! Most of their files belong to the SDKs, whose `serve` runs the same code.

mod node;
mod python;

use bessemer_model::work::Program;
use bessemer_shim::script::{family, runtime_of_extension, runtime_of_program};

/// A client of the worker protocol that needs only its language's standard library.
pub(super) struct Loader {
    runtime: &'static str,
    /// Paths and contents, starting with the entry file.
    pub files: &'static [(&'static str, &'static str)],
}

static LOADERS: [Loader; 2] = [
    Loader { runtime: "python", files: python::FILES },
    Loader { runtime: "node", files: node::FILES },
];

impl Loader {
    /// `None` if the code package brings its own client.
    pub fn of(settings: &Program) -> Result<Option<&'static Loader>, String> {
        let Program { handler, command, runtime, file_name, stack, .. } = settings;
        if handler.is_empty() || !command.is_empty() {
            return Ok(None);
        }
        let language = runtime_of_program(family(runtime))
            .or_else(|| runtime_of_extension(file_name))
            .or_else(|| runtime_of_program(family(stack)));
        let loader = LOADERS.iter().find(|loader| Some(loader.runtime) == language);
        loader.map(Some).ok_or_else(|| {
            format!(
                "The handler {handler} needs the runtime python or node, or a command that starts \
                 a client of the Lambda Runtime API"
            )
        })
    }

    pub fn entry(&self) -> &'static str {
        self.files[0].0
    }

    /// Makes it the entry file.
    pub fn apply(&self, settings: &mut Program) {
        settings.file_name = self.entry().into();
        if settings.runtime.is_empty() {
            settings.runtime = self.runtime.into();
        }
    }
}
