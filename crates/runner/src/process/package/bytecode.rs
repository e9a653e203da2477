//! The Python bytecode of a cached package: which interpreter needs it, and its files.
//!
//! Not here: running the interpreter (`compiler.rs`). `compile.py` describes its output.
//! Invariant: that output is untrusted. It can only add bounded files to `__pycache__` directories,
//!   and only tasks that would run the same interpreter get them.

use std::fs;
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use bessemer_model::work::Program;
use bessemer_shim::script::{runtime_of_program, runtime_of_words, shebang_of};
use tokio::sync::watch;
use tokio::time::Instant;

use super::cache::{Entry, Layer, locked};
use crate::process::files::{create_dir_for_all, write_for_all};
use crate::process::program::Launch;

const CACHE_DIR: &str = "__pycache__";
/// The variables of a code package that choose its interpreter or its bytecode.
const VARIABLES: [&str; 4] = ["PATH", "LD_LIBRARY_PATH", "PYENV_VERSION", "PYTHONOPTIMIZE"];
/// With one of these, a code package asks for no `__pycache__` among its files.
const OPT_OUTS: [&str; 2] = ["PYTHONDONTWRITEBYTECODE", "PYTHONPYCACHEPREFIX"];
/// Of one package. Tasks with further interpreters compile for themselves.
const BUILDS_MAX: usize = 16;
const RECORD_BYTES_MAX: usize = 16 << 20;
const OUTPUT_BYTES_MAX: u64 = 512 << 20;

/// All that decides which bytecode a package compiles to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Interpreter {
    /// The program, and its `-O` options.
    pub words: Vec<String>,
    pub env: Vec<(Box<str>, Box<str>)>,
    /// As in `Launch`.
    pub root: Option<PathBuf>,
    pub bin_dir: Option<PathBuf>,
    pub image_id: Option<String>,
    /// Otherwise only directories that Python itself would give a `__pycache__`: a program that
    /// predates the cache may list the others.
    pub compiles_all: bool,
}

impl Interpreter {
    /// The one that `program` is likely to start, unless there is nothing to gain. Python ignores
    /// the bytecode of another version, so a wrong guess is harmless.
    pub fn of(
        entry: &Entry,
        settings: &Program,
        program: &Launch,
        image_id: Option<&str>,
    ) -> Option<Interpreter> {
        let sources = entry.layout.python_sources;
        let is_set = |wanted: &&str| {
            settings.env.iter().any(|(name, value)| **name == **wanted && !value.is_empty())
        };
        if sources == 0 || entry.key.is_none() || OPT_OUTS.iter().any(is_set) {
            return None;
        }
        let line = program.plain.as_ref().unwrap_or(&program.words);
        let shebang = shebang_of(&entry.task(), line.first()?).unwrap_or_default();
        let is_separator = |char: char| char.is_whitespace() || ";&|()'\"".contains(char);
        let words = shebang.iter().chain(line).flat_map(|word| word.split(is_separator));
        let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
        // A script is never read from bytecode, and an instance compiles its one module once.
        if sources == 1 && words.iter().any(|word| word.ends_with(".py")) {
            return None;
        }
        let env = settings.env.iter().filter(|(name, _)| VARIABLES.contains(&&**name));
        Some(Interpreter {
            words: python_in(&words)?,
            env: env.cloned().collect(),
            root: program.root.clone(),
            bin_dir: program.bin_dir.clone(),
            image_id: image_id.map(str::to_owned),
            compiles_all: settings.warm,
        })
    }
}

/// As `Interpreter::words`; `None` for a command line of another language, or one that opts out.
fn python_in(words: &[&str]) -> Option<Vec<String>> {
    let mut assignments = words.iter().filter_map(|word| word.split_once('='));
    if assignments.any(|(name, _)| OPT_OUTS.contains(&name)) {
        return None;
    }
    let is_python = |word: &&str| {
        let is_pip = word.rsplit('/').next().is_some_and(|name| name.starts_with("pip"));
        runtime_of_program(word) == Some("python") && !is_pip && !word.contains(['=', '$'])
    };
    let mut rest = words.iter().copied().skip_while(|word| !is_python(word));
    let Some(program) = rest.next() else {
        let may_start_it = matches!(runtime_of_words(words), None | Some("sh" | "bash" | "python"));
        return may_start_it.then(|| vec!["python3".to_owned()]);
    };
    let options: Vec<&str> = rest.take_while(|word| word.starts_with('-')).collect();
    if options.iter().any(|word| word.contains('B') && !word.starts_with("-W")) {
        return None;
    }
    let levels = options.into_iter().filter(|word| ["-O", "-OO"].contains(word));
    Some([program].into_iter().chain(levels).map(str::to_owned).collect())
}

/// One compilation. Its sender is dropped when it ends, with or without a layer.
#[derive(Clone)]
pub(super) struct Build {
    pub requested_at: Instant,
    pub layer: watch::Receiver<Option<Arc<Layer>>>,
}

pub(super) enum Lookup {
    Known(Build),
    /// The caller compiles, and sends the result.
    New(watch::Sender<Option<Arc<Layer>>>),
    TooMany,
}

/// The compilations of one package.
#[derive(Default)]
pub(super) struct Builds(Mutex<Vec<(Interpreter, Build)>>);

impl Builds {
    pub fn lookup(&self, interpreter: &Interpreter) -> Lookup {
        let mut builds = locked(&self.0);
        if let Some((_, build)) = builds.iter().find(|(known, _)| known == interpreter) {
            return Lookup::Known(build.clone());
        }
        if builds.len() >= BUILDS_MAX {
            return Lookup::TooMany;
        }
        let (sender, layer) = watch::channel(None);
        builds.push((interpreter.clone(), Build { requested_at: Instant::now(), layer }));
        Lookup::New(sender)
    }

    /// Lets a later task repeat one that produced no layer.
    pub fn forget(&self, interpreter: &Interpreter) {
        locked(&self.0).retain(|(known, _)| known != interpreter);
    }

    pub fn bytes(&self) -> u64 {
        let builds = locked(&self.0);
        builds.iter().filter_map(|(_, build)| Some(build.layer.borrow().as_ref()?.bytes)).sum()
    }
}

/// The relative paths of the Python sources below `root` that can have bytecode. Blocks.
pub(super) fn sources(root: &Path) -> io::Result<Vec<PathBuf>> {
    let (mut sources, mut left) = (Vec::new(), vec![PathBuf::new()]);
    while let Some(dir) = left.pop() {
        let cache = fs::symlink_metadata(root.join(&dir).join(CACHE_DIR));
        let is_taken = cache.is_ok_and(|about| !about.is_dir());
        for entry in fs::read_dir(root.join(&dir))? {
            let entry = entry?;
            let (kind, path) = (entry.file_type()?, dir.join(entry.file_name()));
            if kind.is_dir() && entry.file_name() != CACHE_DIR {
                left.push(path);
            } else if kind.is_file() && !is_taken && path.extension().is_some_and(|it| it == "py") {
                sources.push(path);
            }
        }
    }
    Ok(sources)
}

/// Writes the bytecode in `output` into the empty directory `root`. Of an output that a limit cut
/// short, the complete records are used. Blocks.
pub(super) fn extract(output: impl Read, sources: &[PathBuf], root: &Path) -> io::Result<()> {
    let mut output = output.take(OUTPUT_BYTES_MAX);
    let is_plain = |char: char| char.is_ascii_alphanumeric() || "._-".contains(char);
    let suffix = record(&mut output).and_then(|suffix| String::from_utf8(suffix).ok());
    let suffix = suffix.filter(|suffix| suffix.ends_with(".pyc") && suffix.chars().all(is_plain));
    let suffix = suffix.ok_or(ErrorKind::InvalidData)?;
    let records = std::iter::from_fn(|| record(&mut output));
    for (source, bytecode) in sources.iter().zip(records).filter(|(_, bytes)| !bytes.is_empty()) {
        let dir = root.join(source).with_file_name(CACHE_DIR);
        let missing: Vec<&Path> = dir.ancestors().take_while(|dir| !dir.exists()).collect();
        missing.into_iter().rev().try_for_each(create_dir_for_all)?;
        let mut name = source.file_stem().unwrap_or_default().to_owned();
        name.push(&suffix);
        match write_for_all(&dir.join(name), &bytecode) {
            // The suffix made it too long.
            Err(error) if error.kind() == ErrorKind::InvalidFilename => {}
            written => written?,
        }
    }
    Ok(())
}

fn record(output: &mut impl Read) -> Option<Vec<u8>> {
    let mut length = [0; 4];
    output.read_exact(&mut length).ok()?;
    let length = u32::from_le_bytes(length) as usize;
    let mut record = (length <= RECORD_BYTES_MAX).then(|| vec![0; length])?;
    output.read_exact(&mut record).ok().map(|()| record)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::leftovers::names;

    #[test]
    fn the_interpreter_is_taken_from_the_command_line() {
        for (line, expected) in [
            ("python3.12 -u -OO job.py -O", Some("python3.12 -OO")),
            ("sh -c pip check PYTHONPATH=lib/python venv/bin/python a", Some("venv/bin/python")),
            ("/usr/bin/env python ./job", Some("python")),
            ("sh run.sh", Some("python3")),
            ("node index.js", None),
            ("python3 -uB job.py", None),
            ("python3 job.py -B", Some("python3")),
            ("sh -c PYTHONDONTWRITEBYTECODE=1 python3 job.py", None),
        ] {
            let found = python_in(&line.split(' ').collect::<Vec<_>>());
            assert_eq!(found.map(|words| words.join(" ")).as_deref(), expected);
        }
    }

    fn output(records: &[&str]) -> Vec<u8> {
        let framed = |text: &&str| [&(text.len() as u32).to_le_bytes(), text.as_bytes()].concat();
        records.iter().flat_map(framed).collect()
    }

    #[test]
    fn only_complete_records_with_a_plain_suffix_are_written() {
        let root = tempfile::tempdir().unwrap();
        let sources = ["lib/a.py", "lib/b.py", "lib/c.py"].map(PathBuf::from);
        for bad in [output(&["/../../x.pyc", "a"]), output(&[".py", "a"]), vec![0xff; 8], vec![]] {
            assert!(extract(&bad[..], &sources, root.path()).is_err());
            assert!(names(root.path()).is_empty());
        }
        let whole = output(&[".t.pyc", "", "of b", "of c"]);
        extract(&whole[..whole.len() - 1], &sources, root.path()).unwrap();
        let dir = root.path().join("lib/__pycache__");
        assert_eq!(names(&dir), ["b.t.pyc"]);
        assert_eq!(fs::read(dir.join("b.t.pyc")).unwrap(), b"of b");
    }
}
