//! Post: appends messages in order, making the queue if it is missing.
//!
//! Not here: the queue's own rules (`screen.rs`); waking who waits (an effect).
//! Source: ironmq-v3.md 4.1, 3.8.
//! Invariant: the ids of stored messages grow in the order of the request, and no two messages ever
//! have the same id.

use bessemer_model::limits::{
    DELAY_MAX, LONG_TIME_MAX, POST_COUNT_MAX, QUEUE_NAME_BYTES_MAX, SHORT_KEYS_MAX,
};
use bessemer_model::rejection::{Counted, Named, Quotum};
use bessemer_model::{
    ClusterVersion, MessageId, MessageOptions, Millis, NewMessage, Outcome, Position, Posted,
    ProjectId, QueueName, Rejection, Rules, StoreId,
};
use bessemer_seam::kv::Table;
use bessemer_seam::mutants::{self, Mutant};

use crate::codec::message::encode_extras;
use crate::fault::{Fault, Refusal};
use crate::push::unique_id;
use crate::queue::arrive::{Arrival, arrive};
use crate::queue::defaults::Defaults;
use crate::queue::screen::{Screened, Target, screen};
use crate::queue::{check_length, deduplication, store};
use crate::state::{OpenProject, OpenQueue, State};
use crate::stats::messages::{Event, count_in};
use crate::tables::lineage::{Child, Provenance};
use crate::tables::message::{self, Details};
use crate::task::children;

/// `Command::PostMessages`.
pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    queue: QueueName,
    messages: Vec<NewMessage>,
) -> Result<Outcome, Refusal> {
    let post = check(state, project, queue, messages, None)?;
    let id = |posted: Posted| posted.id().expect("a refused message rejects the whole post");
    Ok(Outcome::Posted { ids: change(state, post)?.into_iter().map(id).collect() })
}

/// `QueueCommand::Post`.
pub(crate) fn apply_each(
    state: &mut State,
    project: &ProjectId,
    queue: QueueName,
    messages: Vec<NewMessage>,
    rules: Rules,
) -> Result<Outcome, Refusal> {
    let post = check(state, project, queue, messages, Some(rules))?;
    Ok(Outcome::PostedEach { results: change(state, post)? })
}

struct Post {
    project: OpenProject,
    name: QueueName,
    /// `None`: to be made.
    queue: Option<OpenQueue>,
    /// Without duplicates and refused ones.
    messages: Vec<NewMessage>,
    screened: Screened,
}

/// `rules` is `None` for an all-or-none post.
fn check(
    state: &State,
    project: &ProjectId,
    name: QueueName,
    mut messages: Vec<NewMessage>,
    rules: Option<Rules>,
) -> Result<Post, Refusal> {
    let project = state.project(project)?;
    check_length(Named::QueueName, name.as_str(), QUEUE_NAME_BYTES_MAX)?;
    let (count, count_max) = (messages.len() as u64, POST_COUNT_MAX as u64);
    if count > count_max {
        let what = Counted::Messages;
        return Err(Rejection::CountOutOfRange { what, count, count_max }.into());
    }
    for message in &messages {
        message.extras.check_version(state.core.cluster.version)?;
        message.check(if rules.is_some() { LONG_TIME_MAX } else { DELAY_MAX })?;
    }
    let queue = state.find_queue(&project, &name)?;
    if queue.is_none() && rules == Some(Rules::Sqs) {
        return Err(Rejection::QueueMissing { queue: name }.into());
    }
    let (store, options) = match &queue {
        Some(queue) => (queue.row.store, queue.row.settings.options),
        None => (StoreId(state.core.next_store), Default::default()),
    };
    let screened = screen(state, &Target { name: &name, store, options }, rules, &mut messages)?;
    let (usage, quota) = (&project.row.usage, &project.row.quota);
    if queue.is_none() && usage.queues >= quota.queues_max {
        return Err(over(Quotum::Queues, quota.queues_max));
    }
    if !messages.is_empty() && usage.messages + messages.len() as u64 > quota.messages_max {
        return Err(over(Quotum::Messages, quota.messages_max));
    }
    let body_bytes: u64 = messages.iter().map(size).sum();
    if body_bytes > 0 && usage.bytes + body_bytes > quota.bytes_max {
        return Err(over(Quotum::Bytes, quota.bytes_max));
    }
    if !deduplication::has_room(&project, screened.new_ids.len()) {
        return Err(over(Quotum::ShortKeys, SHORT_KEYS_MAX));
    }
    Ok(Post { project, name, queue, messages, screened })
}

/// Bytes of its body and its extras.
pub(crate) fn size(message: &NewMessage) -> u64 {
    message.bytes()
}

fn over(what: Quotum, limit: u64) -> Refusal {
    Rejection::OverQuota { what, limit }.into()
}

fn change(state: &mut State, post: Post) -> Result<Vec<Posted>, Fault> {
    let Post { mut project, name, queue, mut messages, screened } = post;
    mutants::shuffle(Mutant::HashMapOrderInApply, &mut messages);
    let mut queue = match queue {
        Some(queue) => queue,
        None => {
            let settings = Defaults::of_request(state, &project.id, Rules::Native).settings();
            store::make_queue(state, &mut project, name, settings)
        }
    };
    if let Some(node) = state.proposer.filter(|_| project.row.quota.posts_per_s_max != 0) {
        state.effects.count_rate_limit_used(&project.id, node, screened.results.len() as u64);
    }
    let stored = screened.results.iter().filter(|result| matches!(result, Posted::Stored(_)));
    for (new, expected) in messages.into_iter().zip(stored.clone()) {
        let provenance = Provenance { started_by: children::parent(state), redrive: None };
        let details = Details { provenance, ..Details::default() };
        let id = add(state, &mut project, &mut queue, new, details)?;
        assert!(*expected == Posted::Stored(id), "stored messages get consecutive ids");
    }
    let ids = stored.filter_map(|posted| posted.id());
    children::created(state, ids.map(|id| Child::Message(queue.name.clone(), id)))?;
    let duplicates = screened.results.iter().filter(|it| matches!(it, Posted::Duplicate(_)));
    queue.row.flow.deduplicated += duplicates.count() as u64;
    for (key, id) in screened.new_ids {
        deduplication::remember(state, &mut project, &mut queue, key, id);
    }
    state.save_queue(&project, &mut queue);
    state.save_project(&project);
    Ok(screened.results)
}

/// Appends one message and counts it, without looking at the quota or at `screen.rs`. If `details`
/// has `original_bytes`, the caller writes that row. The caller saves queue and project.
pub(crate) fn add(
    state: &mut State,
    project: &mut OpenProject,
    queue: &mut OpenQueue,
    new: NewMessage,
    details: Details,
) -> Result<MessageId, Fault> {
    let sequence = state.core.next_sequence;
    state.core.next_sequence += 1;
    let id = MessageId::new(state.group, sequence);
    let posted_at = state.is_at_least(ClusterVersion::V2).then(|| state.now());
    let has_extras = !new.extras.is_empty();
    let body_bytes = size(&new) + details.original_bytes.unwrap_or(0);
    let MessageOptions { priority, time_to_run, never_expires, overrides_delay, labels } =
        new.options;
    let settings = &queue.row.settings;
    let has_own_delay = new.delay > Millis::ZERO || overrides_delay && !settings.options.fifo;
    let life = if never_expires { Some(Millis::NEVER) } else { new.expiration };
    let arrival = Arrival {
        id,
        position: Position(sequence),
        body_bytes,
        delay: if has_own_delay { new.delay } else { settings.options.delay },
        life: life.unwrap_or(settings.message_life()),
        ordering_key: new.ordering_key,
        reserved_count: 0,
        moved_from: None,
        details: Details {
            posted_at,
            has_extras,
            priority,
            time_to_run,
            never_expires,
            labels,
            push_nonce: unique_id::nonce(state, queue),
            ..details
        },
    };
    count_in(state, project, queue, Event::Posted);
    project.row.usage.messages += 1;
    project.row.usage.bytes += arrival.body_bytes;
    state.rows.insert(Table::Body, message::body_key(id), new.body);
    if has_extras {
        state.rows.insert(Table::Body, message::extras_key(id), encode_extras(&new.extras));
    }
    arrive(state, &project.id, queue, arrival)?;
    Ok(id)
}
