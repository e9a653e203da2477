//! Invariants of task groups and their members.

use bessemer_model::limits::TASK_GROUP_AGE;
use bessemer_model::work::TaskState;
use bessemer_model::work::task_group::{GroupState, MemberCounts, MemberState};
use bessemer_seam::kv::Table;

use super::Rule;
use super::checker::Checker;
use super::projects::Projects;
use crate::fault::Fault;
use crate::tables::task::{self, TaskRow};
use crate::tables::task_group::{self as keys, GroupLoad, GroupRow, GroupUsage, MemberRow};
use crate::tables::timer::Timer;

const RULE: Rule = Rule::TaskGroups;

pub(super) fn check(checker: &mut Checker<'_>, projects: &Projects) {
    checker.each(Table::Row, b"Og", |checker, key, value| {
        let row = GroupRow::decode(value)?;
        let due = match row.idle_since {
            Some(since) if !row.is_deleted => Some(since.after(TASK_GROUP_AGE)),
            None if !row.is_deleted && row.state == GroupState::Open => Some(row.seal_by),
            _ => row.step.map(|step| step.due),
        };
        if let Some(due) = due {
            checker.require_timer(&Timer::TaskGroup { due, group: row.id });
        }
        if row.is_deleted {
            checker.ensure(due.is_some(), RULE, key, "is deleted and has no next step");
            for index in row.step.map_or(0, |step| step.from)..row.counts.total() {
                claim_member(checker, &row, index)?;
            }
            return Ok(());
        }
        check_listing(checker, &row);
        let is_live = projects.is_live(checker, row.project, RULE, key);
        if is_live {
            check_retry(checker, &row)?;
        }
        check_members(checker, &row, is_live)
    });
    checker.each(Table::Row, b"Ou", |checker, key, value| {
        let usage = GroupUsage::decode(value)?;
        checker.stored(key, &counters(usage.active, false));
        checker.stored(key, &counters(usage.idle, true));
        Ok(())
    });
}

/// A source is kept exactly while its retry copies it, and an unfinished retry has a next step.
fn check_retry(checker: &mut Checker<'_>, row: &GroupRow) -> Result<(), Fault> {
    let is_copying =
        |row: &GroupRow| row.retry.progress.is_some_and(|it| row.counts.total() < it.total);
    let [source, retry] = [&row.retry.of, &row.retry.by].map(|link| {
        link.as_ref().and_then(|it| checker.row(&keys::key(it.id))).map(GroupRow::decode)
    });
    let key = keys::key(row.id);
    let is_needed = retry.transpose()?.is_some_and(|retry| is_copying(&retry));
    let problem = "must be kept exactly while its retry copies it";
    checker.ensure(row.retry.is_being_copied == is_needed, RULE, &key, problem);
    let has_source = source.transpose()?.is_some_and(|source| !source.is_deleted);
    checker.ensure(has_source || !is_copying(row), RULE, &key, "has lost its source");
    let continues = row.retry.progress.is_none() || row.step.is_some();
    checker.ensure(continues, RULE, &key, "is an unfinished retry without a next step");
    Ok(())
}

fn counters(load: GroupLoad, is_idle: bool) -> [(&'static str, u64); 3] {
    let GroupLoad { groups, members, bytes } = load;
    if is_idle {
        [("idle.groups", groups), ("idle.members", members), ("idle.bytes", bytes)]
    } else {
        [("active.groups", groups), ("active.members", members), ("active.bytes", bytes)]
    }
}

fn check_listing(checker: &mut Checker<'_>, row: &GroupRow) {
    let name = keys::name_key(row.project, &row.name);
    checker.require_value(RULE, Table::Row, &name, &row.id.0.to_be_bytes());
    checker.require(RULE, Table::Index, &keys::listed_key(row.project, row.state, row.id));
    if let Some(since) = row.idle_since {
        checker.require(RULE, Table::Index, &keys::idle_key(row.project, since, row.id));
    }
    let is_idle = row.is_idle();
    let load = GroupLoad { groups: 1, members: row.counts.total().into(), bytes: row.bytes };
    checker.count(&keys::usage_key(row.project), &counters(load, is_idle));
}

/// The sweep of a project that is not live deletes its tasks before its groups.
fn check_members(checker: &mut Checker<'_>, row: &GroupRow, is_live: bool) -> Result<(), Fault> {
    let (key, mut counts) = (keys::key(row.id), MemberCounts::default());
    checker.stored(&key, &[("bytes", row.bytes), ("dropped", u64::from(row.results_dropped))]);
    let payload = checker.allow(Table::Body, &keys::payload_key(row.id)).unwrap_or_default();
    checker.count(&key, &[("bytes", payload.len() as u64)]);
    for index in 0..row.counts.total() {
        let Some(member) = claim_member(checker, row, index)? else { continue };
        *counts.of(member.state) += 1;
        let bytes = u64::from(member.result_bytes.unwrap_or(0));
        checker.count(&key, &[("bytes", bytes), ("dropped", u64::from(member.is_result_dropped))]);
        if is_live {
            let found = checker.row(&task::key(member.task)).map(TaskRow::decode).transpose()?;
            let is_open = found.is_some_and(|found| !matches!(found.state, TaskState::Ended(_)));
            let agrees = is_open == (member.state == MemberState::Pending);
            let problem = "must be pending exactly while its task is unfinished";
            checker.ensure(agrees, RULE, &keys::member_key(row.id, index), problem);
        }
    }
    checker.ensure(counts == row.counts, RULE, &key, "miscounts its members");
    let is_stuck = is_live && row.is_due();
    checker.ensure(!is_stuck, RULE, &key, "has not ended with its last member");
    Ok(())
}

fn claim_member(
    checker: &mut Checker<'_>,
    group: &GroupRow,
    index: u32,
) -> Result<Option<MemberRow>, Fault> {
    let Some(value) = checker.require(RULE, Table::Row, &keys::member_key(group.id, index)) else {
        return Ok(None);
    };
    let row = MemberRow::decode(value)?;
    checker.require(RULE, Table::Index, &keys::member_state_key(group.id, row.state, index));
    if row.result_bytes.is_some() {
        checker.require(Rule::Bodies, Table::Body, &keys::result_key(group.id, index));
    }
    if let Some(identity) = row.identity {
        let key = keys::identity_key(group.id, identity);
        checker.require_value(RULE, Table::Row, &key, &u64::from(index).to_be_bytes());
        checker.allow(Table::Row, &keys::occurrences_key(group.id, &identity.digest));
    }
    Ok(Some(row))
}
