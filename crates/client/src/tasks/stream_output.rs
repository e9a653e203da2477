//! Collects the items of a stream, and discards those that a restart replaces.

use std::collections::HashMap;

use serde_json::Value;

use super::{EventKind, StreamEvent};

/// The items of a job that are still valid. Pass it every event from the stream's start.
///
/// ```no_run
/// # use bessemer_client::tasks::{StreamError, StreamOutput, TaskHandle};
/// # async fn example(handle: TaskHandle<()>) -> Result<(), StreamError> {
/// let (mut stream, mut output) = (handle.stream::<String>(), StreamOutput::new());
/// while let Some(event) = stream.next().await? {
///     output.apply(event);
///     println!("{}", output.text());
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct StreamOutput<T = Value> {
    /// Each value with the step that has emitted it.
    items: Vec<(T, Option<String>)>,
    has_gap: bool,
    children: HashMap<String, StreamOutput<T>>,
}

impl<T> StreamOutput<T> {
    /// Returns an output without items.
    pub fn new() -> StreamOutput<T> {
        StreamOutput { items: Vec::new(), has_gap: false, children: HashMap::new() }
    }

    /// Adds an item, applies a restart, or notes a gap. It ignores other events.
    pub fn apply(&mut self, event: StreamEvent<T>) {
        let job =
            if event.is_child { self.children.entry(event.task_id).or_default() } else { self };
        match event.kind {
            EventKind::Item { value, step } => job.items.push((value, step)),
            EventKind::Gap { .. } => job.has_gap = true,
            EventKind::Restart { keep_steps } => {
                job.items
                    .retain(|(_, step)| step.as_ref().is_some_and(|it| keep_steps.contains(it)));
                // The gap may be inside a step that does not run again.
                job.has_gap &= !keep_steps.is_empty();
            }
            EventKind::Progress { .. } | EventKind::End { .. } => {}
        }
    }

    /// Returns the job's values, oldest first, without those of its children.
    pub fn values(&self) -> impl Iterator<Item = &T> {
        self.items.iter().map(|(value, _)| value)
    }

    /// Returns the values joined without a separator.
    pub fn text(&self) -> String
    where
        T: AsRef<str>,
    {
        self.values().map(AsRef::as_ref).collect()
    }

    /// Returns whether some values may be missing.
    pub fn has_gap(&self) -> bool {
        self.has_gap
    }

    /// Returns the output of the child with this [`task_id`](StreamEvent::task_id), if it has had
    /// an event.
    pub fn child(&self, task_id: &str) -> Option<&StreamOutput<T>> {
        self.children.get(task_id)
    }
}

impl<T> Default for StreamOutput<T> {
    fn default() -> StreamOutput<T> {
        StreamOutput::new()
    }
}

impl<T> FromIterator<StreamEvent<T>> for StreamOutput<T> {
    fn from_iter<I: IntoIterator<Item = StreamEvent<T>>>(events: I) -> StreamOutput<T> {
        let mut output = StreamOutput::new();
        events.into_iter().for_each(|event| output.apply(event));
        output
    }
}
