//! The hash with which an idempotency key recognizes its request.
//!
//! Invariant: the hash of a request never changes, because the cluster stores it, and the nodes of
//! two releases compute it during an upgrade. So it omits what `normalize` removes.

use bessemer_engine::encode_request;
use bessemer_model::push::{Subscriber, SubscribersPatch};
use bessemer_model::work::task_group::TaskGroupCommand;
use bessemer_model::work::{CodeSettings, NewTask};
use bessemer_model::{Command, Request, WorkCommand};

/// The SDKs add these options by themselves. A repeat may lack them, for example because a submit
/// has an early id only inside a transaction.
fn normalize_task(NewTask { options, .. }: &mut NewTask) {
    (options.inherited_key, options.early_id, options.is_checked) = Default::default();
}

fn normalize_group(command: &mut TaskGroupCommand) {
    if let TaskGroupCommand::Create { group, .. } = command {
        group.callback_options = Default::default();
    }
    if let TaskGroupCommand::Create { members, .. } | TaskGroupCommand::Add { members, .. } =
        command
    {
        members.iter_mut().for_each(|member| normalize_task(&mut member.task));
    }
}

fn normalize_settings(CodeSettings { scheduling, .. }: &mut CodeSettings) {
    scheduling.retries.take_if(|retries| *retries == 0);
    if scheduling.is_pinned() {
        scheduling.revision_policy = None;
    }
}

fn normalize_subscriber(subscriber: &mut Subscriber) {
    subscriber.delivered_on_202.take_if(|on| !*on);
}

/// Apart from the options of tasks, it removes values that cluster version 5 could not express.
fn normalize(command: &mut Command) {
    match command {
        Command::Transaction { commands } => commands.iter_mut().for_each(normalize),
        Command::PutQueue { patch, .. } => {
            if let Some(SubscribersPatch::Add(given) | SubscribersPatch::Replace(given)) =
                patch.push.as_mut().and_then(|push| push.subscribers.as_mut())
            {
                given.iter_mut().for_each(normalize_subscriber);
            }
        }
        Command::Work(WorkCommand::SubmitTasks { tasks }) => {
            tasks.iter_mut().for_each(normalize_task)
        }
        Command::Work(WorkCommand::TaskGroup(command)) => normalize_group(command),
        Command::Work(WorkCommand::PutCode { settings, .. }) => normalize_settings(settings),
        _ => {}
    }
}

/// Whether `normalize` may change it. The other commands, such as posts, are hashed without a copy.
fn is_affected(command: &Command) -> bool {
    match command {
        Command::Transaction { commands } => commands.iter().any(is_affected),
        Command::PutQueue { .. }
        | Command::Work(
            WorkCommand::SubmitTasks { .. }
            | WorkCommand::TaskGroup(_)
            | WorkCommand::PutCode { .. },
        ) => true,
        _ => false,
    }
}

pub(crate) fn hash(request: &Request) -> blake3::Hash {
    if !is_affected(&request.command) {
        return blake3::hash(&encode_request(request));
    }
    let mut request = request.clone();
    normalize(&mut request.command);
    blake3::hash(&encode_request(&request))
}

#[cfg(test)]
mod tests {
    use bessemer_model::push::PushPatch;
    use bessemer_model::work::TaskOptions;
    use bessemer_model::work::task_group::{GroupRef, NewMember};
    use bessemer_model::{CodeName, Millis, PoolName, ProjectId, QueueName, QueuePatch};

    use super::*;
    use crate::service::keyed;

    /// One command of each affected kind, all about `name`.
    fn commands(name: &str, has_omitted_values: bool) -> [Command; 4] {
        let inherited_key = if has_omitted_values { "customer" } else { "" }.into();
        let task = NewTask {
            code: CodeName::new(name),
            payload: Vec::new(),
            priority: None,
            timeout: Millis::from_secs(60),
            delay: Millis::ZERO,
            pool: PoolName::inherited(),
            label: "".into(),
            trace: None,
            options: TaskOptions {
                inherited_key,
                is_checked: has_omitted_values,
                ..TaskOptions::default()
            },
        };
        let members = vec![NewMember { name: "first".into(), task: task.clone() }];
        let add = TaskGroupCommand::Add { group: GroupRef::named("g"), members, seal: false };

        let mut settings = Box::<CodeSettings>::default();
        settings.scheduling.retries = has_omitted_values.then_some(0);
        let upload = Box::default();

        let mut subscriber = Subscriber::new(name, "http://receiver.test");
        subscriber.delivered_on_202 = has_omitted_values.then_some(false);
        let subscribers = Some(SubscribersPatch::Add(vec![subscriber]));
        let push = Some(Box::new(PushPatch { subscribers, ..PushPatch::default() }));
        let patch = QueuePatch { push, ..QueuePatch::default() };
        let put_queue = Command::PutQueue { queue: QueueName::new("q"), patch };
        [
            Command::Work(WorkCommand::SubmitTasks { tasks: vec![task] }),
            Command::Work(WorkCommand::TaskGroup(Box::new(add))),
            Command::Work(WorkCommand::PutCode { name: CodeName::new(name), settings, upload }),
            Command::Transaction { commands: vec![put_queue] },
        ]
    }

    #[test]
    fn the_hash_ignores_the_omitted_values_and_the_command_keeps_them() {
        let request = |command: &Command| keyed(&ProjectId::new("p"), command.clone(), Some("key"));
        let (before, after, other) =
            (commands("a", false), commands("a", true), commands("b", true));
        for ((before, after), other) in before.iter().zip(&after).zip(&other) {
            assert_eq!(request(before).retry, request(after).retry, "{after:?}");
            assert_ne!(request(after).retry, request(other).retry, "{after:?}");
            assert_eq!(request(after).command, *after);
        }
    }
}
