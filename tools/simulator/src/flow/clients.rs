//! Users who submit, cancel and retry tasks, build groups, and change limits meanwhile.

use std::time::Duration;

use bessemer_engine::read_work::{self, Page, TaskView};
use bessemer_model::limits::DELAY_MAX;
use bessemer_model::push::Destination;
use bessemer_model::work::task_group::{GroupRef, NewGroup, NewMember, TaskGroupCommand};
use bessemer_model::work::{CodeRef, End, LimitsPatch, Priority, Rate, TaskState, Unique};
use bessemer_model::{
    CodeName, Command, Millis, NewMessage, PoolName, QueueName, Request, RetryKey, TaskId,
    WorkCommand,
};
use serde_json::json;

use super::{CALLBACK, Client, KEYED, LARGE, QUEUED, RATED, new_task, project};
use crate::seed::Rng;

const KEYS: [&str; 6] = ["a", "a", "b", "b", "c", ""];
/// Each exceeds every delay.
const EXPIRES_MS: [Option<u64>; 6] = [None, None, None, None, Some(750), Some(3_000)];
/// Starts the name of a group with `callback_on_success`.
const CONDITIONAL: &str = "if-";
/// The newest tasks, of which one is cancelled or retried.
const RECENT_TASKS: usize = 40;

/// If `has_next`, the callback starts another group.
pub(super) fn new_group(name: &str, has_next: bool) -> NewGroup {
    let then = Destination::code(CodeName::new(CALLBACK), PoolName::inherited());
    let payload = if has_next { "next" } else { "" }.into();
    NewGroup {
        callback_options: Default::default(),
        name: name.into(),
        then: Some(then),
        payload,
        callback_on_success: name.starts_with(CONDITIONAL),
        seal_within: DELAY_MAX,
        trace: None,
    }
}

/// An unnamed member, which may add another.
pub(super) fn new_member(group: &str, id: &str, rng: &mut Rng) -> NewMember {
    let (key, spawns) = (*rng.pick(&KEYS), rng.chance(200_000));
    let expires = *rng.pick(&EXPIRES_MS);
    let payload =
        json!({"id": id, "expires": expires, "group": group, "key": key, "spawns": spawns});
    let code = *rng.pick(&[KEYED, KEYED, RATED, LARGE]);
    NewMember { name: "".into(), task: new_task(code, &payload) }
}

impl Client {
    pub(super) async fn add_work(mut self, until: Duration) {
        while self.workload.sim.now() < until {
            let limited = *self.rng.pick(&[KEYED, RATED, QUEUED]);
            match self.rng.below(20) {
                0..4 => self.submit().await,
                4..8 => self.submit_unique().await,
                8..10 => self.post().await,
                10..14 => self.build_group().await,
                14..16 => self.cancel().await,
                16 => self.retry().await,
                17 => self.pause(limited).await,
                _ => self.change_limits(limited).await,
            }
            self.sleep(400).await;
        }
    }

    pub(super) async fn change_limits(&mut self, code: &str) {
        let rng = &mut self.rng;
        let key_concurrency = *rng.pick(&[Some(1), Some(1), Some(2), Some(2), Some(3), None]);
        let mut rate = |low, high| {
            let (count, burst) = (rng.between(low, high) as u32, *rng.pick(&[1, 1, 2]));
            rng.chance(900_000).then_some(Rate { count, period: Millis(1_000), burst })
        };
        let patch = LimitsPatch {
            key_concurrency: Some(key_concurrency),
            rate: (code != KEYED).then(|| rate(3, 7)),
            key_rate: (code == RATED).then(|| rate(1, 3)),
            ..LimitsPatch::default()
        };
        let code = CodeRef::Name(CodeName::new(code));
        self.work(WorkCommand::SetCodeLimits { code, patch, policy: Default::default() }).await;
    }

    fn id(&self) -> String {
        self.workload.uid().to_string()
    }

    async fn submit(&mut self) {
        let code = *self.rng.pick(&[KEYED, KEYED, RATED, RATED, QUEUED, LARGE]);
        let key = *self.rng.pick(&KEYS);
        let tasks = (0..self.rng.between(1, 5)).map(|_| {
            let (spawns, expires) = (self.rng.chance(100_000), *self.rng.pick(&EXPIRES_MS));
            let payload =
                json!({"id": self.id(), "key": key, "spawns": spawns, "expires": expires});
            let mut task = new_task(code, &payload);
            task.priority = Some(*self.rng.pick(&Priority::ALL));
            task.delay = Millis(*self.rng.pick(&[0, 0, 0, 700]));
            task
        });
        let tasks = tasks.collect();
        self.work(WorkCommand::SubmitTasks { tasks }).await;
    }

    async fn submit_unique(&mut self) {
        let value = *self.rng.pick(&["x", "y"]);
        for _ in 0..self.rng.between(1, 4) {
            let key = *self.rng.pick(&["", "c", "d"]);
            let mut task = new_task(KEYED, &json!({"id": self.id(), "key": key, "unique": value}));
            let replace = self.rng.chance(600_000);
            task.options.unique = Some(Unique { value: value.into(), replace, delay_max: None });
            task.delay = Millis(*self.rng.pick(&[0, 0, 300]));
            self.work(WorkCommand::SubmitTasks { tasks: vec![task] }).await;
            self.sleep(200).await;
        }
    }

    async fn post(&mut self) {
        let message = NewMessage { body: b"{}".into(), ..NewMessage::default() };
        let messages = vec![message; self.rng.between(2, 5) as usize];
        self.send(Command::PostMessages { queue: QueueName::new(QUEUED), messages }, None).await;
    }

    async fn pause(&mut self, code: &str) {
        let code = CodeRef::Name(CodeName::new(code));
        self.work(WorkCommand::PauseCode { code: code.clone(), paused: true }).await;
        self.sleep(1_500).await;
        self.work(WorkCommand::PauseCode { code, paused: false }).await;
    }

    /// Creates a group with some of its members. Then cancels it, lets it expire, or twice adds all
    /// members and seals it.
    async fn build_group(&mut self) {
        let prefix = *self.rng.pick(&["", "", CONDITIONAL]);
        let name = format!("{prefix}{}", self.id());
        let members = (0..self.rng.below(4)).map(|number| {
            let id = format!("{name}.{number}");
            NewMember { name: id.as_str().into(), ..new_member(&name, &id, &mut self.rng) }
        });
        let members: Vec<NewMember> = members.collect();
        let first = members[..self.rng.between(0, members.len() as u64) as usize].to_vec();
        let mut group = new_group(&name, self.rng.chance(200_000));
        let seal = first.len() == members.len() && self.rng.chance(500_000);
        let add = TaskGroupCommand::Add { group: GroupRef::named(&name), members, seal: true };
        let rest = match self.rng.below(8) {
            0 => vec![add, TaskGroupCommand::Cancel { group: GroupRef::named(&name) }],
            1 => {
                group.seal_within = Millis(1_000);
                Vec::new()
            }
            _ => vec![add.clone(), add],
        };
        let create = TaskGroupCommand::Create { group, members: first, seal };
        if self.work(WorkCommand::TaskGroup(Box::new(create))).await.is_none() {
            return;
        }
        for command in rest {
            self.sleep(300).await;
            self.work(WorkCommand::TaskGroup(Box::new(command))).await;
        }
    }

    async fn pick(&mut self, wanted: fn(&TaskView) -> bool) -> Option<TaskId> {
        let found = self.read(false, move |rows| {
            let page = Page::first(RECENT_TASKS);
            read_work::list_tasks(rows, &project(), &wanted, &page, RECENT_TASKS)
        });
        let (tasks, _) = found.await.filter(|(tasks, _)| !tasks.is_empty())?;
        Some(self.rng.pick(&tasks).id)
    }

    async fn cancel(&mut self) {
        if let Some(task) = self.pick(|task| task.ended_at.is_none()).await {
            self.work(WorkCommand::CancelTask { task }).await;
        }
    }

    /// Retries the last try of a member. The idempotency key lets only one client do so.
    /// Not in a conditional group: without a callback, the checker cannot tell if the retry counted.
    async fn retry(&mut self) {
        let has_failed = |task: &TaskView| {
            matches!(task.state, TaskState::Ended(End::Error | End::Cancelled))
                && task.again.is_none()
                && task.code_name.as_str() != super::steps::CHILD
                && task.group.as_ref().is_some_and(|link| !link.name.starts_with(CONDITIONAL))
        };
        let Some(task) = self.pick(has_failed).await else { return };
        let retry = Some(RetryKey { key: format!("retry-{task}").into(), request_hash: [0; 16] });
        let command = Command::Work(WorkCommand::RetryTask {
            payload: None,
            task,
            delay: Millis::ZERO,
            pool: None,
            keeps_due: false,
            fresh: false,
        });
        self.propose(Request { project: project(), retry, origin: None, command }).await;
    }
}
