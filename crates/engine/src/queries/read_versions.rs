//! Reads the versions of a project's workers.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_model::limits::CODES_MAX;
use bessemer_model::work::worker::FunctionId;
use bessemer_model::work::worker_version::VersionId;
use bessemer_model::{CodeName, PoolName, RunnerId};
use bessemer_seam::kv::{KvRead, Table};

use crate::code::lookup::function_id;
use crate::fault::Fault;
use crate::paging::{Page, each};
use crate::runner::lookup::RunnerView;
pub use crate::runner::lookup::versions::{find, of_project};
pub use crate::tables::worker_version::VersionRow;
use crate::tables::{code, read, runner};

/// Which of a project's workers has which of its registered functions.
pub struct Coverage<'a> {
    /// By name.
    names: Vec<CodeName>,
    /// The functions of each worker, as ascending indexes of `names`.
    workers: BTreeMap<&'a RunnerId, (&'a RunnerView, Vec<usize>)>,
}

impl<'a> Coverage<'a> {
    /// Reads one row for each worker, and the names of the project's code packages.
    pub fn read(
        view: &dyn KvRead,
        project: u64,
        workers: &'a [RunnerView],
    ) -> Result<Coverage<'a>, Fault> {
        let (prefix, mut names) = (code::name_key(project, &CodeName::new("")), Vec::new());
        each(view, Table::Row, &prefix, &Page::first(CODES_MAX as usize), &mut |key, _| {
            names.push(CodeName::new(&*String::from_utf8_lossy(&key[prefix.len()..])));
        })?;
        let indexes: BTreeMap<FunctionId, usize> = names.iter().map(function_id).zip(0..).collect();
        let registered = |bytes: &[u8]| {
            let ids = runner::decode_functions(bytes)?.iter();
            Ok(Vec::from_iter(ids.filter_map(|id| indexes.get(id).copied())))
        };
        let mut all = BTreeMap::new();
        for worker in workers {
            let key = runner::functions_key(&worker.id);
            let mut own = read(view, Table::Row, &key, registered)?.unwrap_or_default();
            own.sort_unstable();
            all.insert(&worker.id, (worker, own));
        }
        Ok(Coverage { names, workers: all })
    }

    /// By name.
    pub fn functions(&self, worker: &RunnerId) -> impl ExactSizeIterator<Item = &CodeName> {
        let own = self.workers.get(worker).map_or(&[][..], |(_, own)| own);
        own.iter().map(|at| &self.names[*at])
    }

    /// The functions of the version's workers for which, in one of their pools, no worker of
    /// another version takes tasks. By name.
    pub fn exclusive_functions(&self, version: &VersionId) -> Vec<&CodeName> {
        let live = self.workers.values().filter(|(worker, _)| !worker.lost);
        let (own, others): (Vec<_>, Vec<_>) =
            live.partition(|(worker, _)| worker.version() == Some(version));
        // Workers of one release are alike, so this leaves few distinct pairs.
        let pairs = |all: &[&(&'a RunnerView, Vec<usize>)]| -> BTreeSet<(&PoolName, Vec<usize>)> {
            let each =
                all.iter().flat_map(|(it, own)| it.pools.iter().map(move |pool| (pool, own)));
            BTreeSet::from_iter(each).into_iter().map(|(pool, own)| (pool, own.clone())).collect()
        };
        let others = Vec::from_iter(others.into_iter().filter(|(worker, _)| worker.offered() > 0));
        let (served, mut exclusive) = (pairs(&others), BTreeSet::new());
        for (pool, functions) in pairs(&own) {
            let same_pool = Vec::from_iter(served.iter().filter(|(other, _)| *other == pool));
            let is_served = |at: &usize| same_pool.iter().any(|it| it.1.binary_search(at).is_ok());
            exclusive.extend(functions.into_iter().filter(|at| !is_served(at)));
        }
        exclusive.into_iter().map(|at| &self.names[at]).collect()
    }
}
