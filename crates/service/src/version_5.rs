//! Removes the values that cluster version 5 would refuse, and that it can do without.
//!
//! Invariant: the hash of an idempotency key never covers these values. A request that is repeated
//! after `cluster upgrade` therefore has the hash that was stored before.

use bessemer_engine::encode_request;
use bessemer_model::push::{Subscriber, SubscribersPatch};
use bessemer_model::work::task_group::TaskGroupCommand;
use bessemer_model::work::{CodeSettings, NewTask};
use bessemer_model::{Command, Request, WorkCommand};

/// The SDKs add these options by themselves. A repeat may lack them at any version, for example
/// because a submit has an early id only inside a transaction.
pub(crate) fn lower_task(NewTask { options, .. }: &mut NewTask) {
    (options.inherited_key, options.early_id, options.is_checked) = Default::default();
}

pub(crate) fn lower_group(command: &mut TaskGroupCommand) {
    if let TaskGroupCommand::Create { group, .. } = command {
        group.callback_options = Default::default();
    }
    if let TaskGroupCommand::Create { members, .. } | TaskGroupCommand::Add { members, .. } =
        command
    {
        members.iter_mut().for_each(|member| lower_task(&mut member.task));
    }
}

/// Version 5 cannot tell these values from omitted ones.
pub(crate) fn lower_settings(CodeSettings { scheduling, .. }: &mut CodeSettings) {
    scheduling.retries.take_if(|retries| *retries == 0);
    if scheduling.is_pinned() {
        scheduling.revision_policy = None;
    }
}

/// At version 5, a subscriber acknowledges later unless it says otherwise.
fn lower_subscriber(subscriber: &mut Subscriber) {
    subscriber.delivered_on_202.take_if(|on| !*on);
}

pub(crate) fn lower(command: &mut Command) {
    match command {
        Command::Transaction { commands } => commands.iter_mut().for_each(lower),
        Command::PutQueue { patch, .. } => {
            if let Some(SubscribersPatch::Add(given) | SubscribersPatch::Replace(given)) =
                patch.push.as_mut().and_then(|push| push.subscribers.as_mut())
            {
                given.iter_mut().for_each(lower_subscriber);
            }
        }
        Command::Work(WorkCommand::SubmitTasks { tasks }) => tasks.iter_mut().for_each(lower_task),
        Command::Work(WorkCommand::TaskGroup(command)) => lower_group(command),
        Command::Work(WorkCommand::PutCode { settings, .. }) => lower_settings(settings),
        _ => {}
    }
}

/// Whether `lower` may change it. The other commands, such as posts, are hashed without a copy.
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

/// The hash of the request as version 5 would get it.
pub(crate) fn hash(request: &Request) -> blake3::Hash {
    if !is_affected(&request.command) {
        return blake3::hash(&encode_request(request));
    }
    let mut request = request.clone();
    lower(&mut request.command);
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
    fn commands(name: &str, is_v6: bool) -> [Command; 4] {
        let inherited_key = if is_v6 { "customer" } else { "" }.into();
        let task = NewTask {
            code: CodeName::new(name),
            payload: Vec::new(),
            priority: None,
            timeout: Millis::from_secs(60),
            delay: Millis::ZERO,
            pool: PoolName::inherited(),
            label: "".into(),
            trace: None,
            options: TaskOptions { inherited_key, is_checked: is_v6, ..TaskOptions::default() },
        };
        let members = vec![NewMember { name: "first".into(), task: task.clone() }];
        let add = TaskGroupCommand::Add { group: GroupRef::named("g"), members, seal: false };

        let mut settings = Box::<CodeSettings>::default();
        settings.scheduling.retries = is_v6.then_some(0);
        let upload = Box::default();

        let mut subscriber = Subscriber::new(name, "http://receiver.test");
        subscriber.delivered_on_202 = is_v6.then_some(false);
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
    fn a_request_that_is_repeated_after_the_upgrade_has_the_same_hash() {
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
