//! Remembers what the entry file of each package asks for, so that only the first task of a package
//! has to unpack it before an image is chosen.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bessemer_model::PackageId;
use bessemer_model::work::Job;
use bessemer_shim::script::Detected;

/// Beyond this many, all are read again.
const ENTRIES_MAX: usize = 1024;

/// Project, package and file name.
type Key = (u64, PackageId, Box<str>);

#[derive(Default)]
pub(crate) struct Entries(Mutex<BTreeMap<Key, Detected>>);

fn key(job: &Job) -> Option<Key> {
    Some((job.project, job.settings.package?, job.settings.file_name.clone()))
}

impl Entries {
    fn known(&self) -> MutexGuard<'_, BTreeMap<Key, Detected>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn get(&self, job: &Job) -> Option<Detected> {
        self.known().get(&key(job)?).copied()
    }

    pub fn insert(&self, job: &Job, detected: Detected) {
        let mut known = self.known();
        if known.len() >= ENTRIES_MAX {
            known.clear();
        }
        known.extend(key(job).map(|key| (key, detected)));
    }
}
