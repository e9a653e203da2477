//! `bessemer cluster drill`: bounded, recorded traffic in a temporary project, checked at the end.
//!
//! Not here: the rules that are checked (crate `history`), and the flags (crate `cli`).
//! Invariant: no fault that a correct cluster tolerates leads to the verdict `violation`. Each
//! module's header gives its part of that argument.

mod chart;
mod client;
mod describe;
mod html;
mod judge;
mod messages;
mod project;
mod report;
mod sightings;
mod state;
mod tasks;
mod timeline;
mod watch;

use std::time::Duration;

use bessemer_connection::access::Target;
use bessemer_connection::exit::{Exit, code_of, ended};
use bessemer_connection::session::Session;
use bessemer_wire_core::v1::{GetStatusRequest, ListRunnersRequest};
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::project::Project;
pub use crate::report::{Report, Verdict};
use crate::state::Drill;
use crate::timeline::clock;

/// The longest drill. It bounds the memory of the history, and the data in the cluster.
pub const DURATION_MAX: Duration = Duration::from_secs(2 * 3600);
/// How long the cluster gets to deliver what is left once the traffic has ended.
const FINISH_WAIT: Duration = Duration::from_secs(120);
/// The same after a signal: shorter than the 30 s after which supervisors usually kill.
const INTERRUPTED_WAIT: Duration = Duration::from_secs(20);
const PROGRESS_PERIOD: Duration = Duration::from_secs(10);
const TICK: Duration = Duration::from_millis(100);

#[derive(Clone, Debug)]
pub struct Options {
    /// How long the traffic runs; at most `DURATION_MAX`.
    pub duration: Duration,
    pub transfers_leader: bool,
    /// The pool of the tasks, which must have an active runner. `None`: the default pool, if it has one.
    pub pool: Option<String>,
    /// The container image of the tasks. `None`: the runners' default.
    pub image: Option<String>,
}

/// Runs a drill, and passes each line of progress to `say`. SIGINT and SIGTERM end it early.
///
/// Fails only before the traffic starts. Whatever happens later is in the report.
pub async fn run(target: &Target, options: &Options, say: &dyn Fn(&str)) -> anyhow::Result<Report> {
    let token = target.admin_token()?;
    let mut session = target.session_with(&token);
    let task_limit = preflight(&mut session, options).await?;
    let mut signals = Signals::new()?;
    let project = Project::new(session);
    if let Err(error) = project.create(options, task_limit, say).await {
        project.remove(say).await;
        return Err(error.context("cannot prepare the drill's project"));
    }
    let drill = Drill::new(target, token, project.id.clone(), options, say);
    drill.say(&format!(
        "running for {} in project {}; cause your faults now, or press Ctrl-C to finish early",
        clock(state::millis(options.duration)),
        project.id
    ));
    let work = async { tokio::join!(messages::run(&drill), tasks::run(&drill, task_limit)) };
    tokio::select! {
        _ = work => {}
        () = watch::run(&drill) => {}
        () = supervise(&drill, &mut signals) => {}
    }
    let mut report = judge::report(drill, task_limit);
    report.project_removed = tokio::select! {
        is_removed = project.remove(say) => is_removed,
        () = signals.next() => false,
    };
    Ok(report)
}

/// Refuses what cannot work, and returns a concurrency limit that the pool's slots can exceed.
async fn preflight(session: &mut Session, options: &Options) -> anyhow::Result<u32> {
    let status =
        session.call(GetStatusRequest {}).await.map_err(|error| match code_of(&error) {
            Exit::Unauthorized | Exit::Forbidden => {
                error.context("a drill needs an operator token, because it creates a project")
            }
            _ => error,
        })?;
    if options.transfers_leader && status.members.iter().filter(|it| it.voter).count() < 2 {
        let why = "this cluster has only one voter, so it cannot transfer leadership. Omit \
                   --transfer-leader";
        return Err(ended(Exit::Usage, why));
    }
    let runners = session.call(ListRunnersRequest::default()).await?.runners;
    match (tasks::slots(&runners, options), &options.pool) {
        (0, Some(pool)) => Err(ended(
            Exit::Usage,
            format!("pool {pool:?} has no active runner. `bessemer runner list` shows the pools"),
        )),
        (0..=2, _) => Ok(1),
        _ => Ok(2),
    }
}

/// Reports progress and outages. Returns when the drill must stop waiting for the cluster.
async fn supervise(drill: &Drill<'_>, signals: &mut Signals) {
    let mut give_up_at = drill.options.duration + FINISH_WAIT;
    let (mut progress_at, mut was_running) = (PROGRESS_PERIOD, true);
    while drill.elapsed() < give_up_at && drill.record.borrow().aborted.is_none() {
        tokio::select! {
            () = tokio::time::sleep(TICK) => {}
            () = signals.next() => {
                if std::mem::replace(&mut drill.record.borrow_mut().was_interrupted, true) {
                    return;
                }
                drill.stop_traffic();
                give_up_at = give_up_at.min(drill.elapsed() + INTERRUPTED_WAIT);
                drill.say("interrupted; a second Ctrl-C ends the wait for the remaining work");
            }
        }
        drill.observe(|timeline, now_ms| timeline.tick(now_ms));
        if was_running && !drill.is_running() {
            was_running = false;
            let wait_s = give_up_at.saturating_sub(drill.elapsed()).as_secs_f64();
            drill.say(&format!(
                "traffic has ended; waiting up to {wait_s:.0} s for the remaining messages and tasks"
            ));
        }
        if drill.elapsed() >= progress_at {
            progress_at += PROGRESS_PERIOD;
            drill.say(&drill.progress());
        }
    }
}

struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    fn new() -> std::io::Result<Signals> {
        let (interrupt, terminate) = (SignalKind::interrupt(), SignalKind::terminate());
        Ok(Signals { interrupt: signal(interrupt)?, terminate: signal(terminate)? })
    }

    async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}
