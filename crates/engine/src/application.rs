//! Updates and deletes application records.
//!
//! Invariants: a lock is taken from another deploy only after it has expired, and that deploy can
//! then not renew it. A resource has at most one owner. A renewal reads and writes one record.

pub(crate) mod lookup;

use std::collections::BTreeSet;

use bessemer_model::limits::{
    APPLICATION_REGISTRATIONS_MAX, APPLICATION_RESOURCES_MAX, APPLICATIONS_MAX,
};
use bessemer_model::message::shortened;
use bessemer_model::rejection::Quotum;
use bessemer_model::work::application::{ApplicationUpdate, check_resource_count};
use bessemer_model::{Millis, Outcome, ProjectId, Rejection};
use bessemer_seam::kv::{KvRead, Table};

use crate::deployment;
use crate::fault::{Fault, Refusal};
use crate::state::State;
use crate::tables::application::{self, ApplicationRow};
use crate::tables::{end_of, read};

/// An update that may be applied, with the keys of the resources whose owner changes.
struct Checked {
    project: u64,
    row: ApplicationRow,
    added: BTreeSet<Vec<u8>>,
    removed: BTreeSet<Vec<u8>>,
}

pub(crate) fn update(
    state: &mut State,
    project: &ProjectId,
    update: ApplicationUpdate,
) -> Result<Outcome, Refusal> {
    let checked = check(state, project, &update)?;
    change(state, checked, update)?;
    Ok(Outcome::Done)
}

fn check(
    state: &State,
    project: &ProjectId,
    update: &ApplicationUpdate,
) -> Result<Checked, Refusal> {
    let project = state.project(project)?.row.number;
    update.check()?;
    let known = find(state, project, &update.name)?;
    let is_new = known.is_none();
    let row = ApplicationRow { name: update.name.clone(), ..known.unwrap_or_default() };
    if row.lock_id != update.lock_id {
        if update.renew {
            return Err(Rejection::ApplicationLockLost { application: row.name }.into());
        }
        check_unlocked(state, &row)?;
    }
    let owner_of = |key: &[u8]| state.rows.get(Table::Row, key).map_err(Fault::from);
    let (mut added, mut removed) = (BTreeSet::new(), BTreeSet::new());
    for resource in &update.disown {
        let key = application::owner_key(project, resource);
        if owner_of(&key)?.is_some_and(|owner| owner == row.name.as_bytes()) {
            removed.insert(key);
        }
    }
    for resource in &update.own {
        let key = application::owner_key(project, resource);
        match owner_of(&key)? {
            None => added.insert(key),
            Some(owner) if owner == row.name.as_bytes() => removed.remove(&key),
            Some(owner) => {
                let application = String::from_utf8_lossy(&owner).into();
                let resource = resource.to_string().into();
                return Err(Rejection::ResourceOwned { resource, application }.into());
            }
        };
    }
    if is_new || !added.is_empty() {
        let all = lookup::rows(&state.rows, project)?;
        if is_new && all.len() >= APPLICATIONS_MAX {
            let (what, limit) = (Quotum::Applications, APPLICATIONS_MAX as u64);
            return Err(Rejection::OverQuota { what, limit }.into());
        }
        let owned: usize = all.iter().map(|row| row.resources as usize).sum();
        check_resource_count(owned + added.len() - removed.len())?;
    }
    Ok(Checked { project, row, added, removed })
}

fn change(state: &mut State, checked: Checked, update: ApplicationUpdate) -> Result<(), Fault> {
    let Checked { project, mut row, added, removed } = checked;
    assert!(removed.len() <= row.resources as usize, "an application counts its resources");
    row.resources = row.resources + added.len() as u32 - removed.len() as u32;
    for key in removed {
        state.rows.delete(Table::Row, key);
    }
    for key in added {
        state.rows.put(Table::Row, key, row.name.as_bytes().to_vec());
    }
    if !update.renew {
        (row.holder, row.locked_at) = (update.holder.clone(), state.now());
    }
    deployment::record(state, project, &mut row, &update)?;
    if !update.registration.is_empty() {
        row.registrations.retain(|known| *known != update.registration);
        if row.registrations.len() >= APPLICATION_REGISTRATIONS_MAX {
            row.registrations.remove(0);
        }
        row.registrations.push(update.registration);
    }
    row.environment = update.environment.unwrap_or(row.environment);
    (row.lock_id, row.locked_until) = match update.lock_for {
        Millis::ZERO => Default::default(),
        length => (update.lock_id, state.now().after(length)),
    };
    let key = application::key(project, &row.name);
    if row.lock_id.is_empty() && row.resources == 0 {
        deployment::delete_all(state, project, &row.name)?;
        state.rows.delete(Table::Row, key);
    } else {
        state.rows.put(Table::Row, key, row.encode());
    }
    Ok(())
}

pub(crate) fn delete(
    state: &mut State,
    project: &ProjectId,
    name: &str,
) -> Result<Outcome, Refusal> {
    let project = state.project(project)?.row.number;
    let missing = || Rejection::ApplicationMissing { application: shortened(name).into() };
    let row = find(state, project, name)?.ok_or_else(missing)?;
    check_unlocked(state, &row)?;
    remove(state, project, &row)?;
    Ok(Outcome::Done)
}

fn remove(state: &mut State, project: u64, row: &ApplicationRow) -> Result<(), Fault> {
    let from = application::owners_prefix(project);
    let mut owned =
        state.rows.list(Table::Row, &from, &end_of(&from), APPLICATION_RESOURCES_MAX)?;
    owned.retain(|(_, owner)| owner == row.name.as_bytes());
    assert_eq!(owned.len(), row.resources as usize, "an application counts its resources");
    for (key, _) in owned {
        state.rows.delete(Table::Row, key);
    }
    state.rows.delete(Table::Row, application::key(project, &row.name));
    deployment::delete_all(state, project, &row.name)
}

pub(crate) fn find(
    state: &State,
    project: u64,
    name: &str,
) -> Result<Option<ApplicationRow>, Fault> {
    read(&state.rows, Table::Row, &application::key(project, name), ApplicationRow::decode)
}

fn check_unlocked(state: &State, row: &ApplicationRow) -> Result<(), Rejection> {
    if row.locked_until <= state.now() {
        return Ok(());
    }
    Err(Rejection::ApplicationLocked { application: row.name.clone(), holder: row.holder.clone() })
}
