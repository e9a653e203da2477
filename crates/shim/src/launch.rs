//! Resolves a task's program to the words that are executed, in the file system that the worker
//! sees: a plain command runs without a shell, and a script runs under its `#!` line.
//!
//! Not here: which program a code package has (crate `runner`); the environment (`init.rs`).

use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};

use crate::protocol::Spec;
use crate::script::{self, HEAD_BYTES, base_name, is_shell, runtime_of_words};

/// What `execvp` searches when `PATH` is unset.
const DEFAULT_PATH: &str = "/bin:/usr/bin";
/// Shell builtins that also exist as programs, with different behavior.
const BUILTINS: [&str; 14] = [
    "cd", "command", "echo", "false", "kill", "printf", "pwd", "read", "test", "time", "true",
    "ulimit", "umask", "wait",
];

/// Where a worker starts.
pub(crate) struct Launch<'a> {
    spec: &'a Spec,
    task_dir: PathBuf,
    /// The working directory.
    pub dir: PathBuf,
    path: String,
}

impl<'a> Launch<'a> {
    pub fn new(spec: &'a Spec, task_dir: PathBuf) -> Launch<'a> {
        let own = spec.env.iter().rfind(|(name, _)| name == "PATH").map(|(_, path)| path.clone());
        let of_image = || spec.container.as_ref().and_then(|_| std::env::var("PATH").ok());
        let path = own.or_else(of_image).unwrap_or_else(|| DEFAULT_PATH.to_owned());
        let dir = match spec.in_package {
            true => task_dir.clone(),
            false => std::env::current_dir().unwrap_or_else(|_| "/".into()),
        };
        Launch { spec, task_dir, dir, path }
    }

    /// The words to execute, or a message for the user.
    pub fn words(&self) -> Result<Vec<String>, String> {
        let mut words = self.without_shell().to_vec();
        let Some(program) = words.first().cloned() else {
            return Err("There is nothing to run".to_owned());
        };
        let interpreter = if program.contains('/') { self.interpreter(&program)? } else { vec![] };
        let script = match interpreter.is_empty() {
            true => script_argument(&words),
            false => Some(program),
        };
        words.splice(..0, interpreter);
        if let Some(script) = script {
            let (runtime, path) = (runtime_of_words(&words), self.dir.join(&script));
            let for_shell = is_shell(runtime);
            let head = script::read(&path, HEAD_BYTES).unwrap_or_default();
            // Perl reads UTF-16, and most languages read CR as a line end.
            if for_shell || matches!(runtime, Some("python" | "node" | "ruby")) {
                refuse_utf16(&script, &head)?;
            }
            if for_shell {
                refuse_cr_lines(&script, &path, &head)?;
            }
            // The interpreter reports a missing script, and a failure names remaining CRLF.
            let _ = script::repair(&self.task_dir, &path, for_shell);
        }
        Ok(words)
    }

    /// The words of a plain command if a shell would add nothing, or if there is no shell.
    fn without_shell(&self) -> &[String] {
        let Some(plain @ [program, ..]) = self.spec.plain.as_deref() else {
            return &self.spec.program;
        };
        let is_found = match program.contains('/') {
            true => self.dir.join(program).is_file(),
            false => !BUILTINS.contains(&&**program) && self.exists(program),
        };
        if is_found || !self.exists("sh") { plain } else { &self.spec.program }
    }

    /// Whether `program`, a path or a name on `PATH`, can be executed.
    fn exists(&self, program: &str) -> bool {
        let runs = |path: &Path| access(path, Access::EXEC_OK).is_ok() && path.is_file();
        match program.contains('/') {
            true => runs(&self.dir.join(program)),
            false => self.path.split(':').any(|dir| runs(&self.dir.join(dir).join(program))),
        }
    }

    /// The words that go before `file`; none for a binary.
    fn interpreter(&self, file: &str) -> Result<Vec<String>, String> {
        let path = self.dir.join(file);
        if path.is_dir() {
            return Err(format!("{file} is a directory. Upload the code with a command."));
        }
        // Executing it reports what is wrong. A binary need not be readable.
        let Ok(head) = script::read(&path, HEAD_BYTES) else { return Ok(Vec::new()) };
        if let Some(line) = script::shebang(&head) {
            refuse_cr_lines(file, &path, &head)?;
            return self.resolve(file, line);
        }
        refuse_utf16(file, &head)?;
        let is_binary = head.starts_with(b"\x7FELF") || head.contains(&0);
        let runtime = match script::runtime_of_extension(file) {
            Some("java") => "java",
            _ if is_binary => "binary",
            runtime => runtime.unwrap_or("sh"),
        };
        Ok(script::interpreter(runtime).unwrap_or_default())
    }

    /// Replaces the interpreter of a `#!` line with one that exists here.
    fn resolve(&self, file: &str, mut line: Vec<String>) -> Result<Vec<String>, String> {
        if base_name(&line[0]) == "env" && line.len() > 1 {
            let splits = line[1] == "-S";
            let rest = line[1 + usize::from(splits)..].to_vec();
            let is_simple =
                rest.first().is_some_and(|word| !word.starts_with('-') && !word.contains('='));
            if splits && rest.iter().any(|word| word.contains(['"', '\'', '\\', '$'])) {
                line.truncate(2);
                line.push(rest.join(" "));
            } else if is_simple {
                line = rest;
            } else {
                line.splice(1.., rest);
            }
        }
        let (named, name) = (&*line[0], base_name(&line[0]));
        let alias = match name {
            "python" => "python3",
            "nodejs" => "node",
            "node" => "nodejs",
            same => same,
        };
        let Some(found) = [named, name, alias].into_iter().find(|program| self.exists(program))
        else {
            let (place, remedy) = match self.spec.container {
                Some(_) => ("in the task's image", "Choose an image that has it"),
                None => ("on this runner", "Install it there"),
            };
            return Err(format!(
                "The #! line of {file} names {named}, but there is no {name} {place}. {remedy}, \
                 or upload the code with a runtime."
            ));
        };
        line[0] = found.to_owned();
        Ok(line)
    }
}

fn refuse_utf16(file: &str, head: &[u8]) -> Result<(), String> {
    if head.starts_with(b"\xFF\xFE") || head.starts_with(b"\xFE\xFF") {
        return Err(format!("{file} is encoded as UTF-16. Save it as UTF-8."));
    }
    Ok(())
}

/// Such a script would do nothing and succeed if it began with a comment.
fn refuse_cr_lines(file: &str, path: &Path, head: &[u8]) -> Result<(), String> {
    if script::has_cr_lines(path, head) {
        return Err(format!("{file} has CR-only line ends. Convert it to LF."));
    }
    Ok(())
}

/// The script in a command line such as `bash -e run.sh`.
fn script_argument(words: &[String]) -> Option<String> {
    let (program, arguments) = words.split_first()?;
    script::runtime_of_program(program)?;
    let script = arguments.iter().find(|word| *word == "-c" || !word.starts_with('-'))?;
    (script != "-c").then(|| script.clone())
}
