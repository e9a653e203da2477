//! What a task runs, as the command line says it: for an upload, and for a run on this machine.

use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::Context;
use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::terminal::warn;
use bessemer_deploy::packing::{has_shebang, pack_error};
use bessemer_model::work::{CodeSettings, Cpus, DeviceRequest, Mount, Program, Volumes};
use bessemer_model::{ProjectId, runtimes};
use bessemer_package::{Entry, open_zip, pack, pack_contents};
use clap::builder::NonEmptyStringValueParser;

use super::missing_dependencies;

/// What the file that a folder starts with is usually called.
const ENTRY_STEMS: [&str; 5] = ["run", "main", "__main__", "index", "worker"];

#[derive(Debug, clap::Args)]
pub struct What {
    /// Files and directories to pack, or one zip file. Packing omits .env and .git, and stops at a
    /// private key, a token or a git-ignored file until .bessemerignore excludes or includes it.
    files: Vec<PathBuf>,
    /// Shell command to run. Default: the first file, or the entry point of a directory.
    #[arg(long)]
    command: Option<String>,
    /// The command as separate arguments, as in `-- python3 main.py --fast`.
    #[arg(last = true, conflicts_with = "command")]
    words: Vec<String>,
    /// Python or Node function to call for each task, in a process that stays alive. A command gets
    /// it as $_HANDLER.
    #[arg(long, value_name = "MODULE.FUNCTION", value_parser = NonEmptyStringValueParser::new())]
    handler: Option<String>,
    /// Keep the process alive. The command, the image or the package's `bootstrap` must be a client
    /// of the AWS Lambda Runtime API.
    #[arg(long)]
    warm: bool,
    /// Give each instance a private /tmp, and end Node handlers by AWS Lambda's rules.
    #[arg(long)]
    lambda_compat: bool,
    /// Runtime of the first file: sh, python, node, ruby, php, java or binary. Default: inferred
    /// from its `#!` line or extension. With a command, it selects the image or stack.
    #[arg(long)]
    runtime: Option<String>,
    /// Stack that provides the root or image, such as ruby-2.1.
    #[arg(long)]
    stack: Option<String>,
    /// Container image. Without files or a command, the image's entry point runs.
    #[arg(long)]
    image: Option<String>,
    /// Let tasks write to the root file system of their container.
    #[arg(long)]
    writable_root: bool,
    /// Environment variable of the task. Repeatable.
    #[arg(long, value_name = "NAME=VALUE")]
    env: Vec<String>,
    /// Text file whose contents the task reads from $CONFIG_FILE.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Memory limit per task in MiB. A task waits for a runner that has this much left. Default:
    /// the limit of the pool or runner, initially 1024.
    #[arg(long, value_name = "MIB")]
    memory_mib: Option<u32>,
    /// CPU cores per task, such as 2 or 0.5. A task waits for a runner that has this many left, and
    /// cannot use more. Default: it shares the runner's cores.
    #[arg(long, value_name = "CORES")]
    cpus: Option<Cpus>,
    /// Disk limit per task in MiB. A task waits for a runner that has this much left. Default: the
    /// limit of the pool or runner, initially 4096.
    #[arg(long, value_name = "MIB")]
    disk_mib: Option<u32>,
    /// Size of a container's /dev/shm in MiB, which counts as memory. Default: 64.
    #[arg(long, value_name = "MIB")]
    shm_mib: Option<u32>,
    /// Mount a volume from the runner's task_volumes, as in media:/data. Repeatable.
    #[arg(long = "volume", value_name = "NAME:PATH[:ro]")]
    volumes: Vec<Mount>,
    /// Give each task its own devices from the runner's task_devices, as in gpu=1. Repeatable.
    #[arg(long = "device", value_name = "NAME=COUNT")]
    devices: Vec<DeviceRequest>,
}

/// A code as the command line describes it.
pub struct Packed {
    pub settings: CodeSettings,
    /// The zip; `None` without files.
    pub package: Option<File>,
    /// What was printed as warnings while packing.
    pub warnings: Vec<String>,
    /// The previous runtime must not be kept: it was inferred and the file now has a `#!` line, or
    /// the handler's file is in another language.
    pub drops_runtime: bool,
}

/// What the newest revision starts, for an upload.
pub struct Previous {
    pub command: String,
    pub file_name: String,
    pub runtime: String,
    /// Empty if the upload drops it.
    pub handler: String,
    pub warm: bool,
}

impl What {
    /// Whether it names another program than the command or handler of `previous`.
    pub fn replaces(&self, previous: &Previous) -> bool {
        if self.handler.is_some() || self.warm {
            return false;
        }
        if self.command.is_some() || !self.words.is_empty() {
            return previous.command.is_empty() && !previous.handler.is_empty();
        }
        let start = format!("{} {}", previous.command, previous.handler);
        let is_script =
            |path: &PathBuf| path.is_file() && (runtime_of(path).is_some() || has_shebang(path));
        let is_named = |path: &PathBuf| {
            let mut words =
                start.split(|char: char| !char.is_alphanumeric() && !"_-".contains(char));
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            words.any(|word| name.split('.').next() == Some(word))
        };
        !start.trim().is_empty()
            && self.files.first().is_some_and(is_script)
            && !self.files.iter().any(is_named)
    }

    /// Reads the settings, packs the files into a temporary file, and prints warnings.
    pub fn pack(&self, previous: Option<&Previous>) -> anyhow::Result<Packed> {
        if let Some(file) = self.files.iter().find(|file| file.symlink_metadata().is_err()) {
            let file = file.display();
            let why = format!("{file} does not exist; to run it as a command, put it after --");
            return Err(ended(Exit::Usage, why));
        }
        let mut settings = self.settings()?;
        let (mut contents_of, mut drops_runtime) = (None, false);
        // A handler replaces the command of a code that was not warm.
        let keeps_command = previous.is_some_and(|previous| {
            !previous.command.is_empty() && (previous.warm || self.handler.is_none())
        });
        let handler = self.handler.as_ref().or(previous.map(|previous| &previous.handler));
        let handler = handler.map_or("", String::as_str);
        let has_entry = |folder: &Path| Entry::in_folder(folder, handler) != Entry::Missing;
        match self.files.first() {
            _ if !settings.program.command.is_empty() || keeps_command => {}
            None if previous.is_some() || self.image.is_some() || !handler.is_empty() => {}
            None => return Err(ended(Exit::Usage, "give files, --command, `-- words` or --image")),
            // `Entry::complete` finds what to run in the package.
            Some(first)
                if !handler.is_empty() || (self.warm && (is_zip(first) || has_entry(first))) =>
            {
                contents_of = (self.files.len() == 1 && has_entry(first)).then_some(&**first);
                let loaders = (
                    runtime_of(first).and_then(runtimes::loader_of),
                    previous.and_then(|previous| runtimes::loader_of(&previous.runtime)),
                );
                drops_runtime = matches!(loaders, (Some(new), Some(old)) if new != old);
            }
            Some(first) => {
                (contents_of, drops_runtime) = self.choose_file(first, previous, &mut settings)?
            }
        }
        let (package, mut warnings) = match &self.files[..] {
            [] => (None, Vec::new()),
            [one] if is_zip(one) => (Some(open_zip(one).map_err(pack_error)?), Vec::new()),
            files => {
                let zip = tempfile::tempfile().context("cannot create a temporary file")?;
                let packed = match contents_of {
                    Some(folder) => pack_contents(folder, &zip),
                    None => pack(files, &zip),
                };
                let warnings = packed.map_err(pack_error)?;
                (Some(zip), warnings)
            }
        };
        // An image or a stack may provide the dependencies.
        if let (Some(zip), None, None) = (&package, &self.image, &self.stack) {
            let script = self.files.first().filter(|first| first.is_file() && !is_zip(first));
            warnings.extend(missing_dependencies::warning(zip, script.map(PathBuf::as_path)));
        }
        warnings.iter().for_each(|warning| warn(warning));
        Ok(Packed { settings, package, warnings, drops_runtime })
    }

    /// The settings that options give.
    fn settings(&self) -> anyhow::Result<CodeSettings> {
        let mut env = Vec::new();
        for pair in &self.env {
            let (name, value) = pair
                .split_once('=')
                .ok_or_else(|| ended(Exit::Usage, format!("--env {pair:?} is not NAME=VALUE")))?;
            env.push((name.into(), value.into()));
        }
        env.sort();
        let config = match &self.config {
            Some(path) => bessemer_connection::text::read_file(path)
                .with_context(|| format!("cannot read {}", path.display()))?,
            None => String::new(),
        };
        let text = |option: &Option<String>| option.as_deref().unwrap_or_default().into();
        let mut devices = self.devices.clone();
        devices.sort();
        let program = Program {
            command: self.command.clone().unwrap_or_else(|| joined(&self.words)).into(),
            runtime: text(&self.runtime),
            stack: text(&self.stack),
            image: text(&self.image),
            writable_root: self.writable_root,
            warm: self.warm,
            lambda_compat: self.lambda_compat,
            handler: text(&self.handler),
            env,
            config: config.into(),
            memory_mib: self.memory_mib,
            cpus: self.cpus,
            disk_mib: self.disk_mib,
            shm_mib: self.shm_mib,
            devices,
            // The cluster fills in the project.
            volumes: Volumes::new(ProjectId::new(""), self.volumes.clone()),
            ..Program::default()
        };
        let volumes = program.volumes.iter().try_for_each(|volumes| volumes.check());
        volumes.and(program.check_resources()).map_err(|why| ended(Exit::Usage, why))?;
        Ok(CodeSettings { program, ..CodeSettings::default() })
    }

    /// Sets the file to run and its runtime. Returns a folder to pack without its own name, and
    /// `Packed::drops_runtime`.
    fn choose_file<'a>(
        &self,
        first: &'a Path,
        previous: Option<&Previous>,
        settings: &mut CodeSettings,
    ) -> anyhow::Result<(Option<&'a Path>, bool)> {
        let kept = previous.filter(|previous| !previous.file_name.is_empty());
        if is_zip(first) {
            let why = "a zip file has no entry point; give --command";
            return kept.map(|_| (None, false)).ok_or_else(|| ended(Exit::Usage, why));
        }
        let own_name = PathBuf::from(first.file_name().unwrap_or_default());
        let is_folder = first.is_dir() && !self.runs_folder(first);
        let is_alone = is_folder && self.files.len() == 1;
        let (path, name) = if is_folder {
            let prefix = if is_alone { Path::new("") } else { &own_name };
            let known = kept.and_then(|kept| Path::new(&kept.file_name).strip_prefix(prefix).ok());
            let known = known.filter(|name| first.join(name).is_file()).map(Path::to_owned);
            let entry = known.map_or_else(|| entry_point(first), Ok)?;
            (first.join(&entry), prefix.join(entry))
        } else {
            (first.to_owned(), own_name)
        };
        let why = || ended(Exit::Usage, format!("the name of {} is not UTF-8", path.display()));
        settings.program.file_name = name.to_str().ok_or_else(why)?.into();
        let kept = kept.filter(|kept| {
            kept.file_name == *settings.program.file_name && !kept.runtime.is_empty()
        });
        let by_shebang = self.runtime.is_none() && has_shebang(&path);
        if self.runtime.is_none() && kept.is_none() && !by_shebang {
            settings.program.runtime = runtime_of(&path).unwrap_or("binary").into();
        }
        let was_inferred =
            kept.is_some_and(|kept| runtimes::is_implied(&kept.runtime, &kept.file_name));
        Ok((is_alone.then_some(first), by_shebang && was_inferred))
    }

    /// Whether the given runtime starts `folder` itself, as `python3 app` and `node app` do.
    fn runs_folder(&self, folder: &Path) -> bool {
        let markers: &[&str] = match self.runtime.as_deref().unwrap_or_default() {
            runtime if runtime.starts_with("python") => &["__main__.py"],
            runtime if runtime.starts_with("node") => &["index.js", "package.json"],
            _ => &[],
        };
        folder.file_name().is_some() && markers.iter().any(|name| folder.join(name).exists())
    }
}

/// The name of the one file in `folder` that is obviously the program.
fn entry_point(folder: &Path) -> anyhow::Result<PathBuf> {
    let entries = folder.read_dir().with_context(|| format!("cannot read {}", folder.display()))?;
    let is_program = |path: &PathBuf| {
        let is_hidden = path.file_name().is_some_and(|name| name.as_encoded_bytes()[0] == b'.');
        !is_hidden && path.is_file() && (runtime_of(path).is_some() || has_shebang(path))
    };
    let mut programs: Vec<PathBuf> =
        entries.flatten().map(|entry| entry.path()).filter(is_program).collect();
    programs.sort();
    let is_usual = |path: &PathBuf| {
        path.file_stem().is_some_and(|stem| ENTRY_STEMS.iter().any(|usual| stem == *usual))
    };
    if programs.iter().any(is_usual) {
        programs.retain(is_usual);
    }
    let names: Vec<_> = programs.iter().filter_map(|path| path.file_name()).collect();
    let problem = match names[..] {
        [one] => return Ok(one.into()),
        [] => "no script to run".to_owned(),
        [one, two, ..] => {
            format!("several scripts, such as {} and {}", one.display(), two.display())
        }
    };
    let why = format!("the directory {} has {problem}; give --command", folder.display());
    Err(ended(Exit::Usage, why))
}

fn runtime_of(path: &Path) -> Option<&'static str> {
    runtimes::of_extension(&path.file_name()?.to_string_lossy())
}

fn is_zip(path: &Path) -> bool {
    ending(path).eq_ignore_ascii_case("zip") && !path.is_dir()
}

/// Words as the shell parts them again.
fn joined(words: &[String]) -> String {
    let is_plain = |char: char| char.is_ascii_alphanumeric() || "-_./=:,+%@".contains(char);
    let quoted = words.iter().map(|word| match !word.is_empty() && word.chars().all(is_plain) {
        true => word.clone(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    });
    quoted.collect::<Vec<String>>().join(" ")
}

fn ending(path: &Path) -> &str {
    path.extension().and_then(|ending| ending.to_str()).unwrap_or("")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_stay_words() {
        let words = ["echo", "a b", "it's", "", "$HOME"].map(str::to_owned);
        assert_eq!(joined(&words), r"echo 'a b' 'it'\''s' '' '$HOME'");
    }
}
