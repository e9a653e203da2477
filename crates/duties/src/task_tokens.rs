//! Tokens of attempts: `bsm_task_<task>_<attempt>_<MAC>`.
//!
//! Nothing is stored for one. The MAC is keyed by the Raft group's own secret and by the encryption
//! key, if there is one, so that a copy of the data cannot forge it. The token is valid while the
//! replicated state says that its attempt is the current one.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use bessemer_engine::{Fault, read_security, unshared_secret};
use bessemer_model::{AttemptId, ProjectId};
use bessemer_seam::kv::KvRead;

use crate::keyring::Keyring;

const PREFIX: &str = "bsm_task_";
const PURPOSE: &str = "bessemer 2026-12-29 tokens of attempts";
/// Project ids kept in memory; the cache is emptied when it is full.
const PROJECTS_MAX: usize = 10_000;

/// Issues and verifies the tokens of one group. Clones share their caches of values that never
/// change.
#[derive(Clone)]
pub struct TaskTokens {
    keyring: Keyring,
    key: Arc<OnceLock<[u8; 32]>>,
    projects: Arc<Mutex<BTreeMap<u64, ProjectId>>>,
}

/// A token that is well-formed, but not yet verified.
pub struct TaskToken {
    pub attempt: AttemptId,
    mac: blake3::Hash,
}

impl TaskToken {
    pub fn parse(text: &str) -> Option<TaskToken> {
        let (task, rest) = text.strip_prefix(PREFIX)?.split_once('_')?;
        let (number, mac) = rest.split_once('_')?;
        let attempt = AttemptId { task: task.parse().ok()?, number: number.parse().ok()? };
        Some(TaskToken { attempt, mac: blake3::Hash::from_hex(mac).ok()? })
    }
}

impl TaskTokens {
    pub(crate) fn new(keyring: Keyring) -> TaskTokens {
        TaskTokens { keyring, key: Arc::default(), projects: Arc::default() }
    }

    /// The valid MACs, of which the last is issued. Empty until the group's secret is in `rows`;
    /// only a frozen view is sure to have it.
    fn macs(&self, rows: &dyn KvRead, attempt: AttemptId) -> Result<Vec<blake3::Hash>, Fault> {
        let Some(secret) = self.key(rows)? else { return Ok(Vec::new()) };
        let (task, number) = (attempt.task.0.to_be_bytes(), attempt.number.to_be_bytes());
        let keys = self.keyring.task_token_keys(read_security::active_key(rows)?);
        let mac = |key: &[u8; 32]| blake3::keyed_hash(secret, &[&key[..], &task, &number].concat());
        Ok(keys.iter().map(mac).collect())
    }

    fn key(&self, rows: &dyn KvRead) -> Result<Option<&[u8; 32]>, Fault> {
        if self.key.get().is_none()
            && let Some(key) = unshared_secret(rows, PURPOSE)?
        {
            self.key.get_or_init(|| key);
        }
        Ok(self.key.get())
    }

    /// Whether tokens can be issued and verified from now on.
    pub fn load_key(&self, rows: &dyn KvRead) -> Result<bool, Fault> {
        Ok(self.key(rows)?.is_some())
    }

    pub fn issue(&self, rows: &dyn KvRead, attempt: AttemptId) -> Result<Option<String>, Fault> {
        let AttemptId { task, number } = attempt;
        Ok(self.macs(rows, attempt)?.pop().map(|mac| format!("{PREFIX}{task}_{number}_{mac}")))
    }

    /// Compares in constant time. Says nothing about whether the attempt still runs.
    pub fn is_genuine(&self, rows: &dyn KvRead, token: &TaskToken) -> Result<bool, Fault> {
        Ok(self.macs(rows, token.attempt)?.contains(&token.mac))
    }

    /// The id that the project numbered `number` has or had.
    pub fn project_id(&self, rows: &dyn KvRead, number: u64) -> Result<Option<ProjectId>, Fault> {
        let mut projects = self.projects.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = projects.get(&number) {
            return Ok(Some(known.clone()));
        }
        if projects.len() >= PROJECTS_MAX {
            projects.clear();
        }
        let found = read_security::project_id(rows, number)?;
        projects.extend(found.clone().map(|id| (number, id)));
        Ok(found)
    }
}
