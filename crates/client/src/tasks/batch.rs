//! Calls a function that has `batch` with a list of items, and gives each item its own outcome.
//!
//! Invariant: there is exactly one outcome for each item, in the order of the items. An item that
//! cannot be read affects no other item.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::attempt::Attempt;
use super::context::Delivery;
use super::payload::{self, Input, Message};
use super::router::{Function, encode_result, invalid_arguments};
use super::run::{Outcome, call, check_size, message_failure, result_for_reader, task_input};
use super::{Context, Failure};

/// The variable that marks an event as a list of tasks. A payload's shape never does.
pub(super) const BATCH_VARIABLE: &str = "BESSEMER_BATCH";

/// What the function of a [`BatchTask`](super::BatchTask) returns: one entry for each item, in the
/// same order. An inner error fails its item, and the outer error fails all items.
pub type BatchResult<R = ()> = Result<Vec<Result<R, Failure>>, Failure>;

/// Describes one item of a batch. [`Context::items`] returns it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct BatchItem {
    /// The id of the item's task. For a queue's message, it is the id of the running task.
    pub task_id: String,
    /// The id of the item's job or message, which is the same in every retry.
    pub original_id: String,
    /// The number of earlier tries, or of earlier deliveries of a message.
    pub retry: u32,
    /// The number of retries that remain. It is `None` for a message.
    pub retries_left: Option<u32>,
}

pub(super) struct Item {
    info: BatchItem,
    /// The error says why the item could not be read.
    input: Result<Input, String>,
}

impl Item {
    /// `variable` looks up the variables of the item's own task.
    pub fn of_task<'a>(variable: impl Fn(&str) -> Option<&'a str>, event: Value) -> Item {
        let number = |name| variable(name)?.parse().ok();
        let task_id = variable("TASK_ID").unwrap_or_default();
        let info = BatchItem {
            task_id: task_id.to_owned(),
            original_id: variable("TASK_ORIGINAL_ID").unwrap_or(task_id).to_owned(),
            retry: number("TASK_RETRY").unwrap_or(0),
            retries_left: number("TASK_RETRIES_LEFT"),
        };
        Item { info, input: Ok(task_input(variable, event)) }
    }

    fn of_message(attempt: &Attempt, message: Message) -> Item {
        let task_id = attempt.task_id().to_owned();
        let Message { id: original_id, retry, body } = message;
        let info = BatchItem { task_id, original_id, retry, retries_left: None };
        Item { info, input: Ok(Input::Message(body)) }
    }

    /// Reads an entry of a batch event, and returns its task's variables too.
    fn of_entry(entry: &str) -> (Item, Value) {
        let mut entry = match serde_json::from_str::<serde_json::Map<_, _>>(entry) {
            Ok(fields) => Value::Object(fields),
            Err(error) => {
                let input = Err(format!("the item cannot be read: {error}"));
                return (Item { info: BatchItem::default(), input }, Value::Null);
            }
        };
        let binary = entry["event_base64"].as_str().and_then(|text| STANDARD.decode(text).ok());
        let event = binary.map_or_else(|| entry["event"].take(), |bytes| payload::parse(&bytes));
        let variables = entry["variables"].take();
        (Item::of_task(|name| variables[name].as_str(), event), variables)
    }
}

pub(super) type BatchFunction<S> = Function<S, Vec<Item>, Vec<Outcome>>;

/// Erases the types of `function`, which gets only the items that can be decoded.
pub(super) fn erase<S, I, R, F, Fut>(name: &'static str, function: F) -> BatchFunction<S>
where
    I: DeserializeOwned,
    R: Serialize,
    F: Fn(Context<S>, Vec<I>) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = BatchResult<R>> + Send + 'static,
{
    Arc::new(move |mut context, items| {
        let (mut values, mut infos, mut refusals) = (Vec::new(), Vec::new(), Vec::new());
        for Item { info, input } in items {
            match input.and_then(payload::decode_item) {
                Ok(value) => {
                    values.push(value);
                    infos.push(info);
                    refusals.push(None);
                }
                Err(why) => refusals.push(Some(invalid_arguments(name, &why))),
            }
        }
        let count = values.len();
        context.items = Some(infos.into());
        let running = (count > 0).then(|| function(context, values));
        Box::pin(async move {
            let returned = match running {
                Some(running) => running.await,
                None => Ok(Vec::new()),
            };
            let outcomes = match encode_results(name, count, returned) {
                Ok(outcomes) => outcomes,
                Err(failure) if count == refusals.len() => return Err(failure),
                // A failure of the whole call would retry the items that were refused.
                Err(failure) => vec![Err(failure); count],
            };
            let mut outcomes = outcomes.into_iter();
            let merged = refusals.into_iter().map(|refusal| match refusal {
                Some(failure) => Err(failure),
                None => outcomes.next().expect("each decoded item has an outcome"),
            });
            Ok(merged.collect())
        })
    })
}

fn encode_results<R: Serialize>(
    name: &str,
    count: usize,
    returned: BatchResult<R>,
) -> Result<Vec<Outcome>, Failure> {
    let results = returned?;
    if results.len() != count {
        let why = format!(
            "{name} got a list of {count} and returned a list of {}. Return one result or error \
             for each item",
            results.len()
        );
        return Err(Failure::fatal("InvalidResult", why));
    }
    Ok(results.into_iter().map(|result| encode_result(name, &result?)).collect())
}

/// Runs the tasks of a batch event, and returns the list of their results and errors.
pub(super) async fn run_tasks(
    attempt: &Arc<Attempt>,
    function: &BatchFunction<()>,
    body: Vec<u8>,
) -> Outcome {
    // Parsing all entries at once would fail for all if one is nested too deeply, or has a number
    // or an escape that Rust cannot represent.
    let entries = bessemer_json_text::items(&body)
        .ok_or_else(|| Failure::plain("InvalidEvent", "The event of a batch is not a JSON list"))?;
    let (items, variables): (Vec<_>, Vec<_>) = entries.into_iter().map(Item::of_entry).unzip();
    drop(body);
    let outcomes = call(attempt, function, None, items).await?;
    let entries = outcomes.into_iter().zip(variables).map(|(outcome, variables)| {
        let variable = |name: &str| variables[name].as_str();
        match outcome.and_then(|result| check_size(result_for_reader(variable, result))) {
            Ok(result) => format!(r#"{{"result":{result}}}"#),
            Err(failure) => json!({"error": failure.to_json()}).to_string(),
        }
    });
    Ok(format!("[{}]", entries.collect::<Vec<_>>().join(",")))
}

/// Runs an ordinary event: all messages of a queue trigger in one call, or a task as a list of one.
pub(super) async fn run_event(
    attempt: &Arc<Attempt>,
    function: &BatchFunction<()>,
    event: Value,
) -> Outcome {
    let only = |mut outcomes: Vec<Outcome>| outcomes.pop().expect("the item has an outcome");
    let messages = payload::messages(&event);
    let Some(first) = messages.first() else {
        let variable = |name: &str| attempt.variable(name);
        let items = vec![Item::of_task(variable, event)];
        let result = only(call(attempt, function, None, items).await?)?;
        return Ok(result_for_reader(variable, result));
    };
    let delivery = Delivery { message_id: first.id.clone(), retry: first.retry };
    let ids: Vec<String> = messages.iter().map(|message| message.id.clone()).collect();
    let items = messages.into_iter().map(|message| Item::of_message(attempt, message)).collect();
    let outcomes = call(attempt, function, Some(delivery), items).await?;
    if ids.len() == 1 {
        // The cluster would read an item's result as a list of failed messages.
        return only(outcomes).map(|_| Value::Null.to_string());
    }
    let failed = ids.iter().zip(outcomes).filter_map(|(id, outcome)| Some((id, outcome.err()?)));
    let failures: Vec<_> = failed.map(|(id, why)| message_failure(attempt, id, &why)).collect();
    Ok(json!({"batchItemFailures": failures}).to_string())
}

impl<S> Context<S> {
    /// In the function of a [`BatchTask`](super::BatchTask), describes each item of its list, in
    /// the same order. Elsewhere it is empty.
    pub fn items(&self) -> &[BatchItem] {
        self.items.as_deref().unwrap_or_default()
    }

    /// Fails with the type `kind` if the function runs a batch.
    pub(super) fn refuse_in_batch(&self, kind: &str, call: &str) -> Result<(), Failure> {
        if self.items.is_none() {
            return Ok(());
        }
        let why = format!(
            "{call} cannot be used in {}, because one call of a function that has batch serves \
             several jobs. Move it to a function without batch",
            self.attempt.function
        );
        Err(Failure::fatal(kind, why))
    }
}
