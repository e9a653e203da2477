//! Frees package storage for an upload by deleting unused revisions. From cluster version 4.
//!
//! Invariants: a code's newest revision stays, as does one that an unfinished task needs; nothing
//! is deleted unless that frees enough. The search reads about `WORK_ROWS_MAX` rows and
//! `WORK_BYTES_MAX` bytes at most, and the largest storage quota bounds the parts that are deleted.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_model::limits::{CODES_MAX, WORK_BYTES_MAX, WORK_ROWS_MAX};
use bessemer_model::{ClusterVersion, CodeId, Millis, PackageId};
use bessemer_seam::kv::{KvRead, Table};

use crate::code::delete::forget_revision;
use crate::code::lookup::{is_needed, revisions_kept};
use crate::deployment::rollback_revisions;
use crate::fault::Fault;
use crate::package::life;
use crate::paging::{Page, each};
use crate::state::State;
use crate::tables::code::{self, RevisionRow};
use crate::tables::timer::Timer;
use crate::tables::{number_at, stats};

/// A package, and the unused revisions that have it.
pub(super) struct Unused {
    package: PackageId,
    revisions: Vec<(CodeId, u32)>,
    /// When the newest of them was created.
    deployed_at: Millis,
}

/// The least recently deployed packages that free `bytes`. `None` if there are too few.
pub(super) fn choose(
    state: &State,
    project: u64,
    bytes: u64,
) -> Result<Option<Vec<Unused>>, Fault> {
    if !state.is_at_least(ClusterVersion::V4) {
        return Ok(None);
    }
    let mut candidates = unused(state, project)?;
    // What a rollback needs goes last, but it must not block the deploy of a fix.
    let wanted = rollback_revisions(state, project)?;
    let is_wanted = |one: &Unused| one.revisions.iter().any(|it| wanted.contains(it));
    candidates.sort_by_cached_key(|one| (is_wanted(one), one.deployed_at));
    let (mut oldest, mut freed) = (Vec::new(), 0);
    for one in candidates {
        let row = life::found(state, one.package)?;
        // Otherwise another revision or an upload in progress keeps it.
        if row.revisions as usize == one.revisions.len() && row.until.is_none() {
            freed += row.bytes;
            oldest.push((one, row.bytes));
        }
        if freed >= bytes {
            break;
        }
    }
    let Some(mut surplus) = freed.checked_sub(bytes) else { return Ok(None) };
    // Small packages stay if the large ones free enough.
    let mut chosen = Vec::new();
    for (one, size) in oldest.into_iter().rev() {
        match surplus.checked_sub(size) {
            Some(rest) => surplus = rest,
            None => chosen.push(one),
        }
    }
    Ok(Some(chosen))
}

/// A deleted code has no name, but keeps its statistics until its last task ends.
fn codes(state: &State, project: u64) -> Result<BTreeSet<u64>, Fault> {
    let (page, mut ids) = (Page::first(2 * CODES_MAX as usize), Vec::new());
    let (names, counted) = (code::names(project), stats::code_prefix(project));
    each(&state.rows, Table::Row, &names, &page, &mut |_, id| ids.push(number_at(id, 0)))?;
    each(&state.rows, Table::Row, &counted, &page, &mut |key, _| {
        ids.push(number_at(key, counted.len()));
    })?;
    ids.into_iter().collect()
}

fn unused(state: &State, project: u64) -> Result<Vec<Unused>, Fault> {
    let (mut found, mut rows, mut bytes) = (BTreeMap::new(), 0, 0);
    for id in codes(state, project)?.into_iter().map(CodeId) {
        if rows >= WORK_ROWS_MAX || bytes >= WORK_BYTES_MAX {
            break;
        }
        let Some(open) = state.find_code(id)? else { continue };
        let kept = revisions_kept(&state.rows, id)?;
        rows += kept.len();
        for revision in kept.into_iter().rev().skip(1) {
            let key = code::revision_key(id, revision);
            let value = state.rows.get(Table::Row, &key)?;
            let value = value.ok_or_else(|| Fault::corrupt("a revision is missing", &key))?;
            bytes += value.len();
            let row = RevisionRow::decode(&value)?;
            if let Some(package) = row.settings.program.package
                && !is_needed(&state.rows, (id, &open.row), revision)?
            {
                let first = Unused { package, revisions: Vec::new(), deployed_at: Millis::ZERO };
                let one = found.entry(package.0).or_insert(first);
                one.revisions.push((id, revision));
                one.deployed_at = one.deployed_at.max(row.created_at);
            }
        }
    }
    Ok(found.into_values().collect())
}

/// Deletes the packages without waiting for their timers, so that usage never exceeds the quota.
pub(super) fn delete(state: &mut State, chosen: Vec<Unused>) -> Result<(), Fault> {
    let mut changed = BTreeSet::new();
    for Unused { package, revisions, .. } in chosen {
        for (id, revision) in revisions {
            forget_revision(state, id, revision)?;
            changed.insert(id);
        }
        let due = life::found(state, package)?.until.expect("its last revision is gone");
        life::remove(state, &Timer::Package { due, package }, package, usize::MAX)?;
    }
    for id in changed {
        let found = state.find_code(id)?;
        let mut code =
            found.ok_or_else(|| Fault::corrupt("a revision has no code", code::key(id)))?;
        code.row.oldest = *revisions_kept(&state.rows, id)?.first().expect("the newest stays");
        state.save_code(&code)?;
    }
    Ok(())
}
