//! The items of `attention` about the task history, and about the disks that it can fill.

use bessemer_duties::deciding_disk;
use bessemer_engine::read_history::{self, FunctionHistory};
use bessemer_engine::{Fault, read_work};
use bessemer_model::units::ByteSize;

use super::attention::{AttentionKind, QUOTA_PERCENT_MIN, Search};

const RAISE_QUOTA: &str =
    "An operator raises history_bytes_max or history_tasks_max with `bessemer project quota`.";

impl Search<'_> {
    pub(super) fn history(&mut self) -> Result<(), Fault> {
        let mut functions = read_history::by_function(self.view, &self.of.project, self.now)?;
        functions.retain(|function| self.of.caller.sees(function.name.as_str()));
        functions.iter().for_each(|function| self.retention(function));
        self.disks(&functions)?;
        let load = read_history::load(self.view, &self.of.project)?;
        let (used, limit) = (load.once_values, load.once_values_max);
        if u128::from(used) * 100 >= u128::from(limit) * QUOTA_PERCENT_MIN
            && self.of.caller.may_read_cluster().is_ok()
        {
            let detail = format!(
                "{used} of {limit} in use. Beyond it, `once` values of deleted jobs are forgotten \
                 early, and no longer prevent duplicates. {RAISE_QUOTA}"
            );
            self.add((AttentionKind::Quota, "once_values"), used, None, detail);
        }
        Ok(())
    }

    /// A full history is normal, unless it loses failures or jobs with a chosen retention.
    fn retention(&mut self, function: &FunctionHistory) {
        let FunctionHistory { name, successes, failures, has_lost_failures, .. } = function;
        let cut = [("failed", failures), ("successful", successes)]
            .into_iter()
            .find(|(_, kept)| kept.is_chosen && kept.cut_to.is_some());
        let (kept, detail) = match cut {
            _ if *has_lost_failures => (
                failures,
                "Unresolved failures were evicted, because they filled half of a history quota. \
                 Retry or delete the remaining ones."
                    .to_owned(),
            ),
            Some((kind, kept)) => (
                kept,
                format!(
                    "A history quota or a nearly full disk deletes {kind} tasks before the \
                     retention that the function has chosen."
                ),
            ),
            None => return,
        };
        let detail = format!("{detail} {RAISE_QUOTA}");
        self.add((AttentionKind::RetentionCut, name.as_str()), kept.tasks, kept.cut_to, detail);
    }

    /// Every caller gets this item, because it explains why that caller's submits are refused.
    fn disks(&mut self, functions: &[FunctionHistory]) -> Result<(), Fault> {
        let consensus = &self.of.service.groups.of_project(&self.of.project).consensus;
        let is_low = consensus.status().disk_low
            || deciding_disk(&consensus.report()).is_some_and(|disk| disk.is_low);
        if !is_low {
            return Ok(());
        }
        let mut detail =
            "Submits and posts are refused, because the disks are nearly full.".to_owned();
        let mut count = 0;
        if self.of.caller.may_read_cluster().is_ok() {
            count = read_work::history(self.view, &self.of.project)?.bytes;
            detail += &format!(" This project's task history holds {}.", ByteSize(count));
        }
        let bytes =
            |function: &&FunctionHistory| function.successes.bytes + function.failures.bytes;
        let name = functions.iter().max_by_key(bytes).map_or("NAME", |it| it.name.as_str());
        detail += &format!(
            " Delete finished tasks with `bessemer task delete --all --function {name}`, consume \
             or delete messages, or add disk space."
        );
        self.add((AttentionKind::DiskFull, self.of.project.as_str()), count, None, detail);
        Ok(())
    }
}
