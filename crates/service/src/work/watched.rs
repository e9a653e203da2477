//! Who waits on this node for news of a task, a task group or a reference.
//!
//! Not here: what is new. Who is woken looks at the state, and looks by himself now and then: hints may be
//! lost.
//! Invariant: a task is listed exactly as long as somebody watches it.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bessemer_model::TaskId;
use bessemer_model::work::task_group::TaskGroupId;

use crate::bell::Bell;
use crate::race::race;
use crate::service::Service;

/// How often who waits looks without a hint. One row each time.
const LOOK_PERIOD: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    Task(TaskId),
    /// The stream of the job with this first try, and those of its children.
    Stream(TaskId),
    Group(TaskGroupId),
    /// A project's number and the hash of a name. A collision costs one more read.
    Reference(u64, u64),
}

impl Subject {
    pub fn reference(project: u64, name: &str) -> Subject {
        let mut hasher = DefaultHasher::new();
        name.hash(&mut hasher);
        Subject::Reference(project, hasher.finish())
    }
}

impl From<TaskId> for Subject {
    fn from(id: TaskId) -> Subject {
        Subject::Task(id)
    }
}

impl From<TaskGroupId> for Subject {
    fn from(id: TaskGroupId) -> Subject {
        Subject::Group(id)
    }
}

/// All that are watched on one node.
#[derive(Default)]
pub(crate) struct Watched {
    tasks: Mutex<BTreeMap<Subject, Vec<Arc<Bell<()>>>>>,
}

/// Hears of its subjects, until it is dropped.
pub(crate) struct Watch {
    watched: Arc<Watched>,
    subjects: BTreeSet<Subject>,
    bell: Arc<Bell<()>>,
}

impl Watched {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Subject, Vec<Arc<Bell<()>>>>> {
        self.tasks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Who watches first, and then looks, misses nothing.
    pub fn watch(self: &Arc<Self>, subject: impl Into<Subject>) -> Watch {
        self.watch_all(BTreeSet::from([subject.into()]))
    }

    pub fn watch_all(self: &Arc<Self>, subjects: BTreeSet<Subject>) -> Watch {
        let (mut tasks, bell) = (self.lock(), Arc::<Bell<()>>::default());
        for subject in &subjects {
            tasks.entry(*subject).or_default().push(bell.clone());
        }
        Watch { watched: self.clone(), subjects, bell }
    }

    pub fn changed(&self, subject: impl Into<Subject>) {
        if let Some(bells) = self.lock().get(&subject.into()) {
            bells.iter().for_each(|bell| bell.ring(()));
        }
    }

    /// Hints were lost, or the node stops: everybody looks.
    pub fn changed_all(&self) {
        self.lock().values().flatten().for_each(|bell| bell.ring(()));
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let mut tasks = self.watched.lock();
        for subject in &self.subjects {
            let Some(bells) = tasks.get_mut(subject) else { continue };
            bells.retain(|bell| !Arc::ptr_eq(bell, &self.bell));
            if bells.is_empty() {
                tasks.remove(subject);
            }
        }
    }
}

impl Service {
    /// Waits until it is time to look at the task again: there is news, or `left` is over.
    pub(crate) async fn news(&self, watch: &Watch, left: Duration) {
        let mut alarm = self.runtime.sleep(left.min(LOOK_PERIOD));
        race(pin!(watch.bell.rung()), alarm.as_mut()).await;
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Poll, Waker};

    use super::*;

    fn heard(watch: &Watch) -> bool {
        let mut news = pin!(watch.bell.rung());
        news.as_mut().poll(&mut Context::from_waker(Waker::noop())) == Poll::Ready(())
    }

    #[test]
    fn everybody_hears_of_his_task_once_and_is_forgotten() {
        let watched = Arc::new(Watched::default());
        let [one, same, other] = [1, 1, 2].map(|task| watched.watch(TaskId(task)));
        watched.changed(TaskId(1));
        watched.changed(TaskId(1));
        assert!(heard(&one) && heard(&same) && !heard(&other) && !heard(&one));
        drop(one);
        watched.changed_all();
        assert!(heard(&same) && heard(&other));
        drop((same, other));
        assert!(watched.lock().is_empty());
    }
}
