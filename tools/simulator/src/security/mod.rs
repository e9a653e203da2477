//! Secrets, key rotation, scoped and operator tokens, and task tokens under faults.
//!
//! Not here: whether the log fences an attempt; the oracle replays that.
//! This file holds what the workload was told, for `checks` to compare with the cluster.

pub mod checks;
pub mod operator;
pub mod sign_ins;
pub mod worker;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bessemer_duties::{EncryptionKey, Keyring};
use bessemer_history::event::Tenant;
use bessemer_model::NodeId;

use crate::proofs::Proofs;

/// Shared by the operator, the workers and the nodes. Cheap to clone.
#[derive(Clone, Default)]
pub struct Ledger(Arc<Mutex<Entries>>);

#[derive(Default)]
struct Entries {
    /// Every node's `encryption_key_file`, newest first.
    keys: Vec<EncryptionKey>,
    /// Of each node's newest process.
    keyrings: BTreeMap<NodeId, Keyring>,
    secrets: BTreeMap<(Tenant, Box<str>), Values>,
    /// Each change has its own client address. True if it was acknowledged.
    changes: BTreeMap<Arc<str>, bool>,
    /// Tokens whose state is known, and whether each is valid.
    tokens: BTreeMap<String, bool>,
    /// Operator tasks that have not finished.
    running: u32,
    proofs: Proofs,
    violations: Vec<String>,
}

/// What was sent for one secret.
#[derive(Default)]
struct Values {
    sent: BTreeSet<Box<str>>,
    /// Those that were not acknowledged, and so may take effect at any time.
    unknown: BTreeSet<Box<str>>,
    /// The newest that was.
    acknowledged: Option<Box<str>>,
}

impl Ledger {
    fn lock(&self) -> MutexGuard<'_, Entries> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Gives a starting node the key file, and its later changes.
    pub fn load_keys(&self, node: NodeId, keyring: &Keyring) {
        let mut entries = self.lock();
        keyring.replace(entries.keys.clone());
        entries.keyrings.insert(node, keyring.clone());
    }

    /// Edits the key file, which all nodes reload at once.
    fn edit_keys(&self, edit: impl FnOnce(&mut Vec<EncryptionKey>)) {
        let mut entries = self.lock();
        edit(&mut entries.keys);
        entries.keyrings.values().for_each(|keyring| keyring.replace(entries.keys.clone()));
    }

    fn count(&self, proof: &'static str) {
        *self.lock().proofs.entry(proof).or_default() += 1;
    }

    fn blame(&self, violation: String) {
        self.lock().violations.push(violation);
    }

    /// What happened how often, and the violations.
    pub fn findings(&self) -> (Proofs, Vec<String>) {
        let entries = self.lock();
        (entries.proofs.clone(), entries.violations.clone())
    }
}
