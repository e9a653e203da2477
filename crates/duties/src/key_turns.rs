//! Makes keys take turns across a project's functions in a round of the placer.
//!
//! Placement prefers older tasks. So the tasks of one project, priority and pool get ages that
//! express their order, as `read_waiting::in_turns` gives them.

use std::collections::BTreeMap;

use bessemer_engine::Fault;
use bessemer_engine::read_waiting::{self, Contender, Startable};
use bessemer_model::{CodeId, PoolName, TaskId};
use bessemer_placement::{Code, Runner, Waiting};
use bessemer_seam::kv::KvRead;

/// What a view does not say of the tasks of code packages with keys, each with its real pool.
pub(crate) struct KeyTurns(BTreeMap<TaskId, (Contender, PoolName)>);

impl KeyTurns {
    pub fn of(codes: &[Startable]) -> KeyTurns {
        let mut known = BTreeMap::new();
        for code in codes.iter().filter(|code| code.tasks.iter().any(|it| it.turn.is_some())) {
            for task in &code.tasks {
                let (id, since, turn) = (task.id, task.waits_since, task.turn);
                known.insert(
                    id,
                    (Contender { id, code: code.code, since, turn }, task.pool.clone()),
                );
            }
        }
        KeyTurns(known)
    }

    /// Only the tasks that one of `runners` may take count.
    pub fn apply(
        &self,
        rows: &dyn KvRead,
        runners: &[Runner],
        codes: &mut BTreeMap<CodeId, Code>,
    ) -> Result<(), Fault> {
        if self.0.is_empty() {
            return Ok(());
        }
        let mut groups = BTreeMap::<_, Vec<(CodeId, &mut Waiting)>>::new();
        for (id, Code { project, tasks, .. }) in codes {
            for task in tasks.iter_mut().filter(|task| runners.iter().any(|it| it.serves(task))) {
                let group = (*project, task.priority, task.pool.clone());
                groups.entry(group).or_default().push((*id, task));
            }
        }
        for ((project, priority, _), mut tasks) in groups {
            let Some((_, pool)) = tasks.iter().find_map(|(_, task)| self.0.get(&task.id)) else {
                continue;
            };
            let contenders = tasks.iter().map(|(code, task)| match self.0.get(&task.id) {
                Some((known, _)) => *known,
                None => {
                    Contender { id: task.id, code: *code, since: task.in_line_since, turn: None }
                }
            });
            let ages =
                read_waiting::in_turns(rows, (project, priority, pool), contenders.collect())?;
            tasks.iter_mut().for_each(|(_, task)| task.in_line_since = ages[&task.id]);
        }
        Ok(())
    }
}
