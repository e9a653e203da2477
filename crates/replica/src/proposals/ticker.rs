//! The leader's own commands: the group's first entry, time that passes, garbage.
//!
//! Not here: what they do (engine). Each is found from the state, so a lost one comes again, and
//! two leaders' ticks are harmless.

use std::sync::Arc;
use std::time::Duration;

use bessemer_engine::entry::encode_part;
use bessemer_model::{Command, LogIndex, ProjectId, Request};
use futures_util::future::select;

use crate::applied::progress::Applied;
use crate::event::unless;
use crate::shared::Shared;
use crate::world::World;

/// A command that was not seen applied after this long is proposed again.
const AGAIN_MS: u64 = 1_000;
/// Longest sleep: also finds leadership and work that nobody told of.
const LOOK_MS: u64 = 200;

/// The last command proposed, and the state it was proposed from.
struct Proposed {
    generation: u64,
    applied: LogIndex,
    at: Duration,
}

/// Proposes what the state asks for, as long as the replica lives.
pub(crate) async fn run<W: World>(shared: Arc<Shared<W>>) {
    let mut last: Option<Proposed> = None;
    loop {
        let listener = shared.progress.needs_ticker.listen();
        let pause = match unless(&shared.stop, look(&shared, &mut last)).await {
            Some(pause) => pause,
            None => return,
        };
        let wait = select(listener, shared.runtime.sleep(pause));
        if unless(&shared.stop, wait).await.is_none() {
            return;
        }
    }
}

/// Proposes one command if one is due; gives how long to wait before the next look.
async fn look<W: World>(shared: &Arc<Shared<W>>, last: &mut Option<Proposed>) -> Duration {
    let pause = Duration::from_millis(LOOK_MS);
    let Some(generation) = shared.intake.generation() else { return pause };
    let applied = shared.progress.get();
    let now = shared.runtime.elapsed();
    let under_way = last.as_ref().is_some_and(|last| {
        last.generation == generation
            && last.applied == applied.index
            && now.saturating_sub(last.at) < Duration::from_millis(AGAIN_MS)
    });
    if under_way {
        return pause;
    }
    let command = match applied.initialized {
        true => due(shared, &applied),
        false => Some(init(shared).await),
    };
    let Some(command) = command else {
        return until_due(shared, &applied).min(pause);
    };
    let request = Request { project: ProjectId::new(""), retry: None, origin: None, command };
    *last = Some(Proposed { generation, applied: applied.index, at: shared.runtime.elapsed() });
    shared.intake.push(generation, encode_part(None, &[request]).into()).await;
    pause
}

/// The group's first command. No request is accepted before it is applied (`lane::serving`).
async fn init<W: World>(shared: &Arc<Shared<W>>) -> Command {
    let mut secret = [0; 32];
    for bytes in secret.chunks_exact_mut(8) {
        bytes.copy_from_slice(&shared.runtime.random().to_be_bytes());
    }
    Command::InitGroup {
        cluster_version: crate::cluster::versions::initial(shared).await.0,
        secret,
    }
}

fn due<W: World>(shared: &Shared<W>, applied: &Applied) -> Option<Command> {
    let now = shared.steering.log_time(shared.runtime.elapsed(), applied);
    let stale = now.0.saturating_sub(applied.log_time.0) >= shared.options.idle_tick_ms;
    if stale || applied.next_due.is_some_and(|due| due <= now) {
        return Some(Command::Tick);
    }
    applied.garbage_left.then_some(Command::Sweep)
}

fn until_due<W: World>(shared: &Shared<W>, applied: &Applied) -> Duration {
    let Some(due) = applied.next_due else { return Duration::MAX };
    let now = shared.steering.log_time(shared.runtime.elapsed(), applied);
    Duration::from_millis(due.0.saturating_sub(now.0).max(1))
}
