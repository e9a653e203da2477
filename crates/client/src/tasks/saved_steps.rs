//! The steps and waits that earlier attempts have saved, read in pages.
//!
//! Invariant: besides a short value for each step, it holds the values of at most `PAGES_MAX`
//! pages, and none that it has handed out. Any other value is read again when it is needed.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use tokio::sync::Mutex;

use super::Failure;
use super::attempt::Attempt;
use crate::Error;
use crate::latest::{self, Step};

/// The length of one round of a request. Rounds are repeated for as long as the attempt runs.
pub(super) const ROUND_TIMEOUT: Duration = Duration::from_secs(30);
/// A page has about 1 MiB. Concurrent steps are saved out of order, so several pages are kept.
const PAGES_MAX: usize = 4;
/// A preview ends with this if it is cut. No JSON text does.
const CUT_MARK: char = '…';
/// The size up to which a preview has the whole value.
const SHORT_VALUE_BYTES_MAX: usize = 200;

pub(super) struct SavedSteps {
    pub run: String,
    steps: HashMap<String, SavedStep>,
    /// The long values of the latest pages by their step's name, oldest page first.
    pages: Mutex<VecDeque<HashMap<String, String>>>,
}

pub(super) struct SavedStep {
    /// It lacks its value if `page` is set.
    pub step: Step,
    /// For a long value, the cursor from which to read it.
    page: Option<String>,
}

impl SavedSteps {
    /// Reads the first page whole, which usually is the only one, and previews of the others.
    pub async fn read(attempt: &Attempt) -> Result<SavedSteps, Error> {
        let (mut steps, mut values, mut cursor) = (HashMap::new(), HashMap::new(), String::new());
        loop {
            let page = list(attempt, &cursor, !cursor.is_empty()).await?;
            for mut step in page.steps {
                let long = step.value.take_if(|value| is_long(value));
                let page = long.is_some().then(|| cursor.clone());
                if let Some(value) = long.filter(|value| !value.ends_with(CUT_MARK)) {
                    values.insert(step.name.clone(), value);
                }
                steps.insert(step.name.clone(), SavedStep { step, page });
            }
            let Some(next) = page.next else {
                let (run, pages) = (page.run, Mutex::new([values].into()));
                return Ok(SavedSteps { run, steps, pages });
            };
            cursor = next;
        }
    }

    pub fn count(&self) -> usize {
        self.steps.len()
    }

    pub fn get(&self, name: &str) -> Option<&SavedStep> {
        self.steps.get(name)
    }

    /// Returns the step with its value.
    pub async fn load(&self, attempt: &Attempt, saved: &SavedStep) -> Result<Step, Failure> {
        let SavedStep { step, page: Some(cursor) } = saved else { return Ok(saved.step.clone()) };
        let (mut pages, mut next) = (self.pages.lock().await, Some(cursor.clone()));
        loop {
            if let Some(value) = pages.iter_mut().find_map(|values| values.remove(&step.name)) {
                return Ok(step.clone().with_value(value));
            }
            // A page can end earlier than it did, if a wait in it has got its value since.
            let missing = || format!("The saved step {:?} is no longer stored", step.name);
            let cursor = next.ok_or_else(|| Failure::plain("StepError", missing()))?;
            pages.retain(|values| !values.is_empty());
            if pages.len() >= PAGES_MAX {
                pages.pop_front();
            }
            let page = list(attempt, &cursor, false).await?;
            let values = page.steps.into_iter().filter_map(|step| Some((step.name, step.value?)));
            pages.push_back(values.filter(|(_, value)| is_long(value)).collect());
            next = page.next;
        }
    }
}

fn is_long(value: &str) -> bool {
    value.len() > SHORT_VALUE_BYTES_MAX || value.ends_with(CUT_MARK)
}

async fn list(
    attempt: &Attempt,
    cursor: &str,
    is_preview: bool,
) -> Result<latest::ListStepsResponse, Error> {
    if let Some(job) = &attempt.eager {
        return Ok(job.list_steps());
    }
    let project = attempt.project()?;
    // Only the steps of earlier attempts are needed, which even a stale read has.
    let request = latest::ListStepsRequest::default()
        .with_stale(true)
        .with_project(project.id())
        .with_task(attempt.task_id())
        .with_previous(cursor)
        .with_preview(is_preview);
    project.call_through_outages(request, ROUND_TIMEOUT).await
}
