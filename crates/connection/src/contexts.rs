//! The file of named contexts: saved URLs, tokens and a project for each cluster.
//!
//! Not here: when a context applies (`access.rs`).
//! Invariants: the file has mode 0600 and is replaced atomically; no error quotes its contents.

use std::collections::BTreeMap;
use std::fs::{DirBuilder, File};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

use anyhow::Context as _;
use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};

use super::cluster_file::write_private;
use crate::exit::{Exit, ended};

const FILE_NAME: &str = "contexts.toml";

#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Contexts {
    pub current: Option<String>,
    pub contexts: BTreeMap<String, Context>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Context {
    pub urls: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca_file: Option<PathBuf>,
    pub project: Option<String>,
    pub token: Option<String>,
    pub token_file: Option<PathBuf>,
    pub admin_token: Option<String>,
    pub admin_token_file: Option<PathBuf>,
}

fn dir() -> Option<PathBuf> {
    let from = |name: &str| std::env::var_os(name).map(PathBuf::from).filter(|p| p.is_absolute());
    let config = from("XDG_CONFIG_HOME").or_else(|| Some(from("HOME")?.join(".config")))?;
    Some(config.join("bessemer"))
}

impl Contexts {
    /// Empty if there is no file.
    pub fn read() -> anyhow::Result<Contexts> {
        let Some(path) = dir().map(|dir| dir.join(FILE_NAME)) else { return Ok(Self::default()) };
        let text = match crate::text::read_file(&path) {
            Err(e) if matches!(e.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                String::new()
            }
            read => read.with_context(|| format!("cannot read {}", path.display()))?,
        };
        crate::toml_text::parse(&text).map_err(|error| {
            let before = text.bytes().take(error.span().map_or(0, |span| span.start));
            let line = 1 + before.filter(|byte| *byte == b'\n').count();
            let why = format!("{} is invalid at line {line}; fix or delete it", path.display());
            ended(Exit::Usage, why)
        })
    }

    /// Reads the file, applies `change` and writes it back, under a lock.
    pub fn update(change: impl FnOnce(&mut Contexts) -> anyhow::Result<()>) -> anyhow::Result<()> {
        let dir = dir().ok_or_else(|| ended(Exit::Usage, "set XDG_CONFIG_HOME or HOME"))?;
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&dir);
        let lock = created.and_then(|()| File::open(&dir));
        let lock = lock.with_context(|| format!("cannot create {}", dir.display()))?;
        flock(&lock, FlockOperation::LockExclusive).context("cannot lock the contexts")?;
        let mut contexts = Contexts::read()?;
        change(&mut contexts)?;
        write_private(&dir.join(FILE_NAME), toml::to_string(&contexts)?.as_bytes())
    }

    pub fn get(&self, name: &str) -> anyhow::Result<&Context> {
        let why = || format!("context {name:?} not found; `bessemer context list` shows all");
        self.contexts.get(name).ok_or_else(|| ended(Exit::Usage, why()))
    }
}
