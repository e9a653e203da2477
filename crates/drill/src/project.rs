//! The drill's temporary project, and the removal of those that killed drills have left.
//!
//! Invariant: a project is removed only if both its id and its name have a drill's exact form, and
//! its drill has certainly ended. Either the deadline in the name has passed, or this machine has
//! the drill's lock file and nobody holds the lock.

use std::fs::{self, File};
use std::path::PathBuf;
use std::time::Duration;

use bessemer_connection::exit::has_code;
use bessemer_connection::random::random_hex;
use bessemer_connection::session::Session;
use bessemer_wire_core::v1::{
    CreateProjectRequest, DeleteProjectRequest, GetStatusRequest, ListProjectsRequest,
    PutCodeRequest, PutQueueRequest, QueuePatch,
};
use chrono::DateTime;
use rustix::fs::{FlockOperation, flock};

use crate::report::utc;
use crate::state::{millis, wall_clock_ms};
use crate::{Options, messages, tasks};

const ID_PREFIX: &str = "bessemer-drill-";
const ID_RANDOM_BYTES: usize = 8;
const NAME_PREFIX: &str = "Temporary project of a drill, until ";
/// Added to the traffic's duration for the deadline. It covers the setup and the final wait.
const DEADLINE_MARGIN: Duration = Duration::from_secs(600);
const PER_PAGE: u32 = 100;

pub struct Project {
    pub id: String,
    session: Session,
    /// Held for as long as this drill runs. Without it, only the deadline frees the project.
    _lock: Option<File>,
}

impl Project {
    pub fn new(session: Session) -> Project {
        let id = format!("{ID_PREFIX}{}", random_hex::<ID_RANDOM_BYTES>());
        Project { session: session.in_project_with_id(&id), _lock: lock(&id), id }
    }

    /// Creates the project with its queues and its code package, and removes abandoned ones.
    pub async fn create(
        &self,
        options: &Options,
        task_limit: u32,
        say: &dyn Fn(&str),
    ) -> anyhow::Result<()> {
        let mut session = self.session.clone();
        let now_ms = session.call(GetStatusRequest {}).await?.log_time_ms.max(wall_clock_ms());
        let deadline_ms = now_ms + millis(options.duration + DEADLINE_MARGIN);
        let (id, name) = (Some(self.id.clone()), format!("{NAME_PREFIX}{}", utc(deadline_ms)));
        session.call(CreateProjectRequest { id, name, ..Default::default() }).await?;
        for (queue, _) in messages::QUEUES {
            let settings = Some(QueuePatch { never_expire: Some(true), ..Default::default() });
            let queue = queue.to_owned();
            session.call(PutQueueRequest { queue, settings, ..Default::default() }).await?;
        }
        let (code, settings) = (tasks::CODE.to_owned(), Some(tasks::settings(options, task_limit)));
        session.call(PutCodeRequest { code, settings, ..Default::default() }).await?;
        self.remove_abandoned(session, say).await
    }

    /// Returns whether the project is gone.
    pub async fn remove(&self, say: &dyn Fn(&str)) -> bool {
        let Err(error) = remove(&self.session, &self.id).await else { return true };
        let id = &self.id;
        say(&format!(
            "warning: cannot remove project {id}: {error}. The next drill removes it, and so does \
             `bessemer project delete {id}`"
        ));
        false
    }

    async fn remove_abandoned(
        &self,
        mut session: Session,
        say: &dyn Fn(&str),
    ) -> anyhow::Result<()> {
        // One wrong clock must not end another operator's drill.
        let now_ms = session.call(GetStatusRequest {}).await?.log_time_ms.min(wall_clock_ms());
        let mut previous = ID_PREFIX.to_owned();
        loop {
            let request = ListProjectsRequest { previous, per_page: PER_PAGE, stale: false };
            let page = session.call(request).await?.projects;
            for project in page.iter().filter(|project| project.id != self.id) {
                let id = &project.id;
                let Some(deadline_ms) = deadline_ms(id, project.name.as_deref()) else { continue };
                if deadline_ms < now_ms || is_unlocked(id) {
                    remove(&session, id).await?;
                    say(&format!("removed project {id}, which an earlier drill had left"));
                } else {
                    let until = utc(deadline_ms);
                    say(&format!("keeping project {id}, whose drill may run until {until}"));
                }
            }
            match page.last().filter(|last| last.id.starts_with(ID_PREFIX)) {
                Some(last) => previous = last.id.clone(),
                None => return Ok(()),
            }
        }
    }
}

async fn remove(session: &Session, id: &str) -> anyhow::Result<()> {
    match session.clone().in_project_with_id(id).call(DeleteProjectRequest::default()).await {
        Err(error) if !has_code(&error, "ProjectMissing") => Err(error),
        Ok(_) | Err(_) => {
            let _ = fs::remove_file(lock_path(id));
            Ok(())
        }
    }
}

/// When the drill of a project has certainly ended. `None` if it is not a drill's project.
fn deadline_ms(id: &str, name: Option<&str>) -> Option<u64> {
    let random = id.strip_prefix(ID_PREFIX)?;
    let is_random = random.len() == 2 * ID_RANDOM_BYTES
        && random.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    let deadline = DateTime::parse_from_rfc3339(name?.strip_prefix(NAME_PREFIX)?).ok()?;
    u64::try_from(deadline.timestamp_millis()).ok().filter(|_| is_random)
}

fn lock_path(id: &str) -> PathBuf {
    std::env::temp_dir().join(format!("{id}.lock"))
}

fn lock(id: &str) -> Option<File> {
    let file = File::create_new(lock_path(id)).ok()?;
    if flock(&file, FlockOperation::NonBlockingLockExclusive).is_err() {
        let _ = fs::remove_file(lock_path(id));
        return None;
    }
    Some(file)
}

/// Whether the project's drill ran on this machine, and its process is gone.
fn is_unlocked(id: &str) -> bool {
    let path = lock_path(id);
    let file = path.is_file().then(|| File::open(&path).ok()).flatten();
    file.is_some_and(|file| flock(&file, FlockOperation::NonBlockingLockShared).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_drills_id_with_a_drills_name_has_a_deadline() {
        let (id, name) =
            ("bessemer-drill-0123456789abcdef", format!("{NAME_PREFIX}{}", utc(7_000)));
        assert_eq!(deadline_ms(id, Some(&name)), Some(7_000));
        for other in
            ["bessemer-drill-", "bessemer-drill-production-queue", &format!("{id}0"), &id[1..]]
        {
            assert_eq!(deadline_ms(other, Some(&name)), None, "{other}");
        }
        for other in [None, Some("drill"), Some(NAME_PREFIX), Some(&format!("{name}!"))] {
            assert_eq!(deadline_ms(id, other), None, "{other:?}");
        }
    }

    #[test]
    fn a_lock_is_free_only_after_its_holder_has_ended() {
        let id = format!("{ID_PREFIX}{}", random_hex::<ID_RANDOM_BYTES>());
        assert!(!is_unlocked(&id), "a drill on another machine");
        let held = lock(&id).unwrap();
        assert!(!is_unlocked(&id));
        drop(held);
        assert!(is_unlocked(&id));
        fs::remove_file(lock_path(&id)).unwrap();
    }
}
