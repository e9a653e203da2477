//! Pools: runners by name. What each is to do, and the rule by which some of its slots are a project's own.

use std::collections::BTreeMap;

use crate::ids::ProjectId;
use crate::units::Millis;

/// What a pool is to do beyond taking tasks.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PoolSettings {
    /// Slots that no other project can take: each project once, 0..=`POOL_PROJECTS_MAX` of them.
    pub reserved: Vec<Reserved>,
    /// How soon a task is to begin once it is in line, `START_WITHIN_MIN..=START_WITHIN_MAX`; `None` for no such aim.
    /// Where slots are reserved, it is for the tasks of those projects.
    pub start_within: Option<Millis>,
    pub limits: TaskLimits,
    /// The only project whose tasks it runs. In a command, `None` keeps the present restriction, so
    /// that no client lifts one by omission, and an empty id lifts it.
    pub project_only: Option<ProjectId>,
}

/// What each task of a pool may take of its machine, in MiB; `None` leaves it to the runner that has the task.
/// Source: `memory` and `disk` of a cluster, ironworker-v2.md section 6.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct TaskLimits {
    /// `TASK_MEMORY_MIB_MIN..=TASK_MIB_MAX`, swap included.
    pub memory_mib: Option<u32>,
    /// 1..=`TASK_MIB_MAX`, of its own directory.
    pub disk_mib: Option<u32>,
}

impl TaskLimits {
    /// These, and `other`'s where there are none.
    pub fn or(self, other: TaskLimits) -> TaskLimits {
        let memory_mib = self.memory_mib.or(other.memory_mib);
        TaskLimits { memory_mib, disk_mib: self.disk_mib.or(other.disk_mib) }
    }

    /// With the memory and disk that a code package requests, as far as these limits allow.
    pub fn with_requested(self, program: &super::Program) -> TaskLimits {
        let least = |own: Option<u32>, requested| own.into_iter().chain(requested).min();
        TaskLimits {
            memory_mib: least(self.memory_mib, program.memory_mib),
            disk_mib: least(self.disk_mib, program.disk_mib),
        }
    }

    pub fn memory_bytes(&self) -> Option<u64> {
        self.memory_mib.map(|mib| u64::from(mib) << 20)
    }

    pub fn disk_bytes(&self) -> Option<u64> {
        self.disk_mib.map(|mib| u64::from(mib) << 20)
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reserved {
    pub project: ProjectId,
    /// 0 keeps none.
    pub slots: u32,
}

/// A pool while slots are given out. Counts the runners that serve it alone: those that serve others, too, keep
/// nothing for anybody.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Standing {
    pub free: u64,
    /// Of projects that have reserved some, by number.
    pub projects: BTreeMap<u64, Part>,
}

/// What a project has of a pool.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Part {
    pub reserved: u64,
    pub running: u64,
}

impl Part {
    /// Slots that it may ask for at any time.
    fn owed(&self) -> u64 {
        self.reserved.saturating_sub(self.running)
    }
}

impl Standing {
    /// Whether a task of `project` may take a slot: one of its own, or one that nobody may ask for.
    pub fn admits(&self, project: u64) -> bool {
        self.owes(project) || self.free > self.kept_from(project)
    }

    /// Free slots that the next task of `project` must leave to others; none while it has one of its own.
    pub fn kept_from(&self, project: u64) -> u64 {
        if self.owes(project) { 0 } else { self.projects.values().map(Part::owed).sum() }
    }

    /// Whether `project` would get one of its slots again if it gave that up.
    pub fn may_keep(&self, project: u64) -> bool {
        self.projects.get(&project).is_some_and(|part| part.running <= part.reserved)
            || self.free >= self.projects.values().map(Part::owed).sum()
    }

    /// The pool after `project` has given up a slot.
    pub fn without_slot_of(&self, project: u64) -> Standing {
        let mut projects = self.projects.clone();
        projects.entry(project).and_modify(|part| part.running = part.running.saturating_sub(1));
        Standing { free: self.free + 1, projects }
    }

    fn owes(&self, project: u64) -> bool {
        self.projects.get(&project).is_some_and(|part| part.owed() > 0)
    }

    pub fn take(&mut self, project: u64) {
        self.free = self.free.saturating_sub(1);
        if let Some(part) = self.projects.get_mut(&project) {
            part.running += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_reserved_is_left_to_its_project() {
        let part = |reserved, running| Part { reserved, running };
        let projects = BTreeMap::from([(1, part(2, 0)), (2, part(1, 1))]);
        let mut pool = Standing { free: 4, projects };
        // Two are left beside those of the first project.
        for project in [2, 3] {
            assert!(pool.admits(project));
            pool.take(project);
        }
        assert!(!pool.admits(2) && !pool.admits(3) && pool.admits(1));
        pool.take(1);
        assert!(!pool.admits(3) && pool.admits(1));
        pool.take(1);
        assert!(!pool.admits(1), "it has all that it reserved, and nothing is free");
    }
}
