//! Finds the workers that an earlier start of this runner left.
//!
//! Invariant: what is not returned does not run any more, and never starts.

use std::io::{self, ErrorKind};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use bessemer_model::TaskId;
use bessemer_shim::files::{claim, connect, read_assigned, read_exit, read_shared, read_spec};
use bessemer_shim::{Assigned, How, Record, Spec};

use super::files::{Home, blocking};
use super::ground::Ground;
use super::shims::Shim;
use super::warm::adopt_shared;
use super::worker::Worker;
use super::{Processes, leftovers};
use crate::backend::{Found, Place};

/// For the guard of an instance to notice that its runner is gone.
const NOTICES_WITHIN: Duration = Duration::from_secs(2);

/// An attempt that an earlier start has begun, with the way to its guard if that lives.
struct Left {
    task: TaskId,
    attempt: u32,
    home: Home,
    spec: Spec,
    ground: Ground,
    guard: Option<UnixStream>,
    /// If there are any, they are its attempts instead.
    shared: Vec<Record>,
}

/// What runs in a directory, with `Left::shared`.
type Attempts = (Spec, Vec<Record>);

impl Processes {
    /// The attempts that an earlier start has begun and that are not over, and whether these are surely all.
    /// Others are let go, and never begin.
    async fn left(&self) -> io::Result<(Vec<Left>, bool)> {
        let (files, cgroups) = (self.files.clone(), self.cgroups.clone());
        let containers = self.containers.clone();
        blocking(move || {
            let (mut all, mut sure) = (Vec::new(), true);
            for home in files.homes()? {
                match left(home.dir()) {
                    Ok(Some(((spec, shared), guard))) => {
                        let ground = match (&containers, &spec.container) {
                            (Some(containers), Some(name)) => {
                                let (container, groups) = (
                                    containers.again(name, spec.network.as_deref(), &spec.devices),
                                    spec.groups.clone(),
                                );
                                Ground::Container { container, groups, running: None }
                            }
                            _ => Ground::Group(cgroups.again(&spec.groups)),
                        };
                        let task = spec.task.parse().map_err(|_| ErrorKind::InvalidData)?;
                        let attempt = spec.attempt;
                        all.push(Left { task, attempt, home, spec, ground, guard, shared });
                    }
                    Ok(None) => home.let_go(),
                    Err(error) => {
                        tracing::warn!(
                            %error,
                            name = home.name(),
                            "cannot determine whether a task is still running"
                        );
                        sure = false;
                        home.let_go();
                    }
                }
            }
            leftovers::end_processes(&files, &cgroups);
            Ok((all, sure))
        })
        .await
    }

    pub(super) async fn found(&self, boot: u64) -> io::Result<Found> {
        let (left, sure) = self.left().await?;
        let earlier = self.files.read_boot().filter(|_| sure && !left.is_empty());
        let mut places: Vec<(TaskId, u32, Box<dyn Place>)> = Vec::new();
        for Left { task, attempt, home, spec, ground, guard, shared } in left {
            let shim = Shim::found(guard)?;
            if earlier.is_some() {
                let worker = Box::new(Worker::new(shim, spec, home, ground, Duration::ZERO));
                match shared.is_empty() {
                    true => places.push((task, attempt, worker)),
                    false => adopt_shared(worker, shared, &mut places)?,
                }
            } else {
                // Nobody knows any more whose it was, or the machine has started anew.
                shim.end().await;
                home.let_go();
            }
        }
        if let Some(boot) = earlier {
            return Ok(Found { boot, places });
        }
        // Under another number, what it had runs elsewhere at once.
        self.files.wait_until_quiet().await?;
        self.files.write_boot(boot)?;
        Ok(Found { boot, places })
    }
}

/// What an earlier start has begun in the directory of an attempt, if that is not over: what runs, and the way
/// to its guard while that lives. Else it never begins.
fn left(dir: &Path) -> io::Result<Option<(Attempts, Option<UnixStream>)>> {
    if claim(dir)? {
        return Ok(None);
    }
    let guard = match connect(dir) {
        Ok(guard) => Some(guard),
        Err(error)
            if matches!(error.kind(), ErrorKind::ConnectionRefused | ErrorKind::NotFound) =>
        {
            None
        }
        // It may live.
        Err(error) => return Err(error),
    };
    // One that was ended itself has written nothing.
    match read_exit(dir) {
        // Its guard may still be on its way out.
        Some(How::Abandoned | How::Undelivered) if read_shared(dir)?.is_empty() => Ok(None),
        None if guard.is_none() => Ok(None),
        Some(_) | None => Ok(with_attempt(dir, read_spec(dir)?)?.map(|spec| (spec, guard))),
    }
}

/// Adds the attempts that an instance has to its `spec`; `None` if it has none.
fn with_attempt(dir: &Path, spec: Spec) -> io::Result<Option<Attempts>> {
    let began = Instant::now();
    while spec.warm.is_some() {
        match read_assigned(dir) {
            Ok(alone) => {
                let shared = read_shared(dir)?;
                let first = alone.or_else(|| Some(shared.first()?.assigned.clone()));
                let Some(Assigned { task, attempt, timeout_ms }) = first else { return Ok(None) };
                return Ok(Some((Spec { task, attempt, timeout_ms, ..spec }, shared)));
            }
            Err(error) if began.elapsed() > NOTICES_WITHIN => return Err(error),
            Err(_) => thread::sleep(Duration::from_millis(5)),
        }
    }
    Ok(Some((spec, Vec::new())))
}
