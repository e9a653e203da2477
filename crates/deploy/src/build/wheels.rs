//! Installs Python requirements with pip or uv, and removes what differs between installations.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use bessemer_package::{Files, pack_files};
use serde_json::json;

use super::cache::{self, Key};
use super::locks;
use super::platform::{Platform, minor_version};
use super::python::Python;
use super::requirements::{Line, Requirements};
use super::{errors, has_extension, invalid, run, select, shown};
use crate::syntax::requirements::leading_name;

/// The start of the SDK's wheel and metadata names.
const SDK: &str = concat!("bessemer-", env!("CARGO_PKG_VERSION"));
/// Metadata about the installer, or with paths of this machine.
const LOCAL_METADATA: [&str; 5] =
    ["INSTALLER", "REQUESTED", "direct_url.json", "uv_cache.json", "uv_build.json"];
/// Variables that change what a name resolves to.
pub const INDEX_VARIABLES: [&str; 9] = [
    "PIP_INDEX_URL",
    "PIP_EXTRA_INDEX_URL",
    "PIP_FIND_LINKS",
    "PIP_CONSTRAINT",
    "UV_INDEX",
    "UV_DEFAULT_INDEX",
    "UV_INDEX_URL",
    "UV_EXTRA_INDEX_URL",
    "UV_FIND_LINKS",
];

/// The runners' platform and Python version.
#[derive(Clone, Copy)]
pub struct Target<'a> {
    pub platform: Platform,
    pub version: &'a str,
}

#[derive(Default)]
pub struct Installed {
    pub files: Files,
    /// A distribution that is specific to the platform.
    pub compiled: Option<String>,
    /// Whether a dependency requires the SDK.
    pub needs_sdk: bool,
}

/// Installs `wanted`, which was read from `list`. Without a target, it installs for `python`.
pub fn install(
    python: &Python,
    list: &Path,
    wanted: &Requirements,
    target: Option<Target>,
) -> anyhow::Result<Installed> {
    let label = match target {
        Some(Target { platform, version }) => format!("Python {version} on {platform}"),
        None => format!("this machine (Python {} on {})", python.version, python.system),
    };
    let origin = |line: Option<&Line>| line.map_or_else(|| shown(list), |line| line.origin.clone());
    let dir = cache::entry(&key(&label, wanted)?, |work| {
        // Each tool has its own index settings, so use the one that manages the environment.
        let uses_pip = python.has_pip && wanted.lock.is_none();
        let tool = if uses_pip { "pip" } else { "uv" };
        let note = target.filter(|it| wanted.lock.is_none() && it.full_version() != it.version);
        let note = note.map(|it| format!(", which selects releases for {}", it.full_version()));
        eprintln!("installing {} for {label} with {tool}{}", shown(list), note.unwrap_or_default());
        let install = |wanted: &Requirements, work: &Path| -> anyhow::Result<PathBuf> {
            let to = work.join("installed");
            fs::create_dir_all(&to)?;
            let mut command =
                if uses_pip { pip(python, target, work)? } else { uv(python, target, wanted) };
            command.args(wanted.is_complete.then_some("--no-deps")).arg("--target").arg(&to);
            if let Some(lock) = wanted.lock.as_ref().filter(|lock| lock.pins_index()) {
                command.arg("-r").arg(lock.write_pylock(work)?);
                command.envs(locks::member_indexes(wanted).map(|all| ("UV_INDEX", all)));
            } else {
                write_inputs(wanted, work)?;
                command.arg("-r").arg(work.join("requirements.txt"));
            }
            let output = run(command.current_dir(&wanted.dir))?;
            if output.status.success() {
                return Ok(to);
            }
            let errors = errors(&output);
            let line = wanted.culprit(&errors, &String::from_utf8_lossy(&output.stdout));
            let name = line.map(|line| &*line.name).filter(|name| !name.is_empty());
            Err(invalid(format!(
                "{}: cannot install {} for {label}.{} {tool} reports:\n{errors}",
                origin(line),
                name.unwrap_or("the dependencies"),
                hints(&errors, target),
            )))
        };
        let parts = if uses_pip { wanted.split_by_hashes() } else { vec![wanted.clone()] };
        let to = install(&parts[0], work)?;
        if let Some(rest) = parts.get(1) {
            // pip does not add to a directory that exists, such as that of a namespace package.
            select::installed(&install(rest, &work.join("rest"))?, "", &[])?.copy_to(&to)?;
        }
        normalize(&to)?;
        Ok(to)
    })?;
    let mut compiled = None;
    for metadata in metadata_dirs(&dir)? {
        let wheel = fs::read_to_string(metadata.join("WHEEL")).unwrap_or_default();
        let tags: Vec<&str> = wheel.lines().filter_map(|line| line.strip_prefix("Tag: ")).collect();
        if tags.iter().all(|tag| tag.ends_with("-any")) {
            continue;
        }
        let name = metadata.file_name().unwrap_or_default().to_string_lossy();
        let name = leading_name(name.split('-').next().unwrap_or_default());
        // pip builds a directory or a git URL for this machine, whatever the target.
        if target.is_some_and(|target| !tags.iter().any(|tag| target.accepts(tag))) {
            let origin = origin(wanted.lines.iter().find(|line| line.name == name));
            let tag = tags[0];
            return Err(invalid(format!(
                "{origin}: {name} was built for {tag}; give a wheel for {label}"
            )));
        }
        compiled.get_or_insert(name);
    }
    let needs_sdk = dir.join(format!("{SDK}.dist-info")).exists();
    Ok(Installed {
        files: select::installed(&dir, "", &["/.lock".to_owned()])?,
        compiled,
        needs_sdk,
    })
}

/// Remedies for an installer's failure, each after a space.
fn hints(errors: &str, target: Option<Target>) -> String {
    let (errors, mut hints) = (errors.to_lowercase(), String::new());
    let has = |signs: &[&str]| signs.iter().any(|sign| errors.contains(sign));
    if has(&["no matching", "wheels", "--no-build"]) {
        hints.push_str(
            " Every dependency needs a wheel for it. If one is pure Python and has none, add its \
             name to package.build_from_source; see docs/code/dependencies.md.",
        );
    }
    if let Some(target) = target.filter(|it| it.full_version() != it.version)
        && has(&["different python", "python>"])
    {
        let (version, full) = (target.version, target.full_version());
        hints.push_str(&format!(
            " {version} is read as {full}; set package.python_version to the runners' full version."
        ));
    }
    hints
}

impl Target<'_> {
    /// The version as installers read it.
    fn full_version(self) -> String {
        let has_patch = minor_version(self.version) != self.version;
        format!("{}{}", self.version, if has_patch { "" } else { ".0" })
    }

    /// Whether a wheel tag has this system, processor and Python ABI.
    fn accepts(self, tag: &str) -> bool {
        let own = format!("-cp{}", minor_version(self.version).replace('.', ""));
        ["-none-", "-abi3-", &own].iter().any(|abi| tag.contains(abi))
            && tag.contains("linux")
            && tag.contains(self.platform.architecture)
    }
}

fn key(label: &str, wanted: &Requirements) -> anyhow::Result<Key> {
    let mut key = Key::new(label);
    key.add(wanted.lines.len().to_le_bytes());
    key.add(format!("{} {:?}", wanted.is_complete, wanted.from_source));
    key.add(wanted.lock.as_ref().filter(|lock| lock.pins_index()).map_or("", |lock| &lock.text));
    for name in INDEX_VARIABLES {
        key.add(std::env::var(name).unwrap_or_default());
    }
    for line in wanted.lines.iter().chain(&wanted.constraints) {
        key.add(&line.text);
        // Installers expand `${NAME}`.
        for (name, _) in line.text.split("${").skip(1).filter_map(|rest| rest.split_once('}')) {
            key.add(std::env::var(name).unwrap_or_default());
        }
        if let Some((_, path)) = &line.local {
            key.add_path(path)?;
        }
    }
    Ok(key)
}

fn pip(python: &Python, target: Option<Target>, work: &Path) -> anyhow::Result<Command> {
    let mut markers = json!({});
    let mut flags = Vec::new();
    if let Some(target @ Target { platform, version }) = target {
        markers = json!({
            "sys_platform": "linux",
            "platform_system": "Linux",
            "platform_machine": platform.architecture,
            "python_version": minor_version(version),
            "python_full_version": target.full_version(),
        });
        flags.extend(["--only-binary=:all:".to_owned(), format!("--python-version={version}")]);
        flags.extend(platform.wheel_tags().iter().map(|tag| format!("--platform={tag}")));
    }
    let script = work.join("cross_pip.py");
    fs::write(&script, include_str!("cross_pip.py"))?;
    let mut command = Command::new(&python.program);
    command.arg(script).arg(markers.to_string()).arg("install").args(flags);
    command.args(["--no-compile", "--no-input", "--prefer-binary", "--no-warn-conflicts"]);
    command.args(["--no-user", "--disable-pip-version-check"]).env("PIP_REQUIRE_VIRTUALENV", "0");
    Ok(command)
}

fn uv(python: &Python, target: Option<Target>, wanted: &Requirements) -> Command {
    let mut command = Command::new("uv");
    command.args([
        "pip",
        "install",
        "--quiet",
        "--color=never",
        "--link-mode=copy",
        "--no-sources",
    ]);
    command.arg("--python").arg(&python.program);
    if let Some(Target { platform, version }) = target {
        command.args(["--python-version", version, "--python-platform", &platform.uv_name()]);
        let built = wanted.lines.iter().filter(|line| line.is_source() && !line.name.is_empty());
        let built = built.map(|line| &line.name).chain(&wanted.from_source);
        command.arg("--only-binary=:all:").args(built.map(|name| format!("--no-binary={name}")));
    }
    command
}

/// Writes `requirements.txt`, whose line numbers are those of `wanted.lines`, and what it refers to.
fn write_inputs(wanted: &Requirements, work: &Path) -> anyhow::Result<()> {
    let mut lines = Vec::new();
    for (index, line) in wanted.lines.iter().enumerate() {
        lines.push(match &line.local {
            // Building writes into the directory.
            Some((text, path)) if line.is_source() && path.is_dir() => {
                let copy = work.join(format!("library-{index}"));
                select::library(path)?.copy_to(&copy)?;
                let is_url = text.starts_with("file:");
                line.text.replacen(
                    text,
                    &if is_url { url(&copy) } else { copy.display().to_string() },
                    1,
                )
            }
            Some((_, path)) if line.is_option() => format!("--find-links {}", url(path)),
            _ => line.text.clone(),
        });
    }
    // On its command line, pip refuses this option together with a platform.
    lines.extend(wanted.from_source.iter().map(|name| format!("--no-binary {name}")));
    lines.push("-c constraints.txt\n".to_owned());
    fs::write(work.join("requirements.txt"), lines.join("\n"))?;
    let mut lines: Vec<String> = wanted.constraints.iter().map(|line| line.text.clone()).collect();
    lines.push(format!("bessemer @ {}\n", url(&empty_sdk(work)?)));
    Ok(fs::write(work.join("constraints.txt"), lines.join("\n"))?)
}

/// A wheel without code. It satisfies libraries that require the SDK, so that the installer does
/// not look that name up in a registry.
fn empty_sdk(work: &Path) -> anyhow::Result<PathBuf> {
    let metadata = work.join(format!("sdk/{SDK}.dist-info"));
    fs::create_dir_all(&metadata)?;
    let version = env!("CARGO_PKG_VERSION");
    let about = format!("Metadata-Version: 2.1\nName: bessemer\nVersion: {version}\n");
    fs::write(metadata.join("METADATA"), about)?;
    let format = "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n";
    fs::write(metadata.join("WHEEL"), format)?;
    fs::write(metadata.join("RECORD"), "")?;
    let wheel = work.join(format!("{SDK}-py3-none-any.whl"));
    pack_files(&select::installed(&work.join("sdk"), "", &[])?, &File::create(&wheel)?)?;
    Ok(wheel)
}

fn url(path: &Path) -> String {
    let encoded: String =
        form_urlencoded::byte_serialize(path.as_os_str().as_encoded_bytes()).collect();
    format!("file://{}", encoded.replace("%2F", "/").replace('+', "%20"))
}

fn metadata_dirs(dir: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let paths = fs::read_dir(dir)?.flatten().map(|entry| entry.path());
    let mut dirs: Vec<PathBuf> = paths.filter(|path| has_extension(path, "dist-info")).collect();
    dirs.sort();
    Ok(dirs)
}

fn normalize(dir: &Path) -> anyhow::Result<()> {
    // Scripts name this machine's interpreter.
    for entry in fs::read_dir(dir.join("bin")).into_iter().flatten().flatten() {
        if fs::read(entry.path()).is_ok_and(|bytes| bytes.starts_with(b"#!")) {
            fs::remove_file(entry.path())?;
        }
    }
    for metadata in metadata_dirs(dir)? {
        for path in LOCAL_METADATA.map(|name| metadata.join(name)) {
            if path.exists() {
                fs::remove_file(path)?;
            }
        }
        let record = fs::read_to_string(metadata.join("RECORD")).unwrap_or_default();
        let rows = record.lines().map(|row| row.trim_start_matches("../"));
        let exists = |row: &&str| row.split_once(',').is_some_and(|row| dir.join(row.0).is_file());
        let mut rows: Vec<String> = rows.filter(exists).map(|row| format!("{row}\n")).collect();
        // Installers fill in the empty SDK's record differently.
        rows.retain(|row| !row.starts_with(SDK));
        rows.sort();
        fs::write(metadata.join("RECORD"), rows.concat())?;
    }
    Ok(())
}
