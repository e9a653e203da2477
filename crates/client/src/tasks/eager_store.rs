//! The journal and the stream of one job in the test mode, where no cluster keeps them.

use std::collections::{BTreeSet, HashMap};
use std::sync::Mutex;
use std::time::SystemTime;

use bessemer_client_core::milliseconds;

use super::{Failure, lock};
use crate::latest::{
    AppendStreamRequest, ListStepsResponse, Step, StepKind, StepState, StreamEvent,
    StreamEventKind, TaskState,
};

// These are the cluster's limits.
const JOURNAL_BYTES_MAX: usize = 32 << 20;
const STREAM_BYTES_MAX: usize = 8 << 20;

pub(super) struct EagerStore {
    job_id: String,
    function: String,
    /// The JSON value of each signal that the test supplies.
    signals: HashMap<String, String>,
    steps: Mutex<Vec<Step>>,
    stream: Mutex<Stream>,
}

#[derive(Default)]
struct Stream {
    events: Vec<StreamEvent>,
    bytes: usize,
    /// The offset of the current attempt's next item.
    offset: u64,
    /// The steps whose items no restart has replaced. The empty name stands for no step.
    emitting_steps: BTreeSet<String>,
}

impl EagerStore {
    pub fn new(job_id: &str, function: &str, signals: HashMap<String, String>) -> EagerStore {
        let (job_id, function) = (job_id.to_owned(), function.to_owned());
        EagerStore { job_id, function, signals, steps: Mutex::default(), stream: Mutex::default() }
    }

    pub fn list_steps(&self) -> ListStepsResponse {
        ListStepsResponse::default().with_run(&self.job_id).with_steps(lock(&self.steps).clone())
    }

    pub fn save_step(&self, name: &str, value: String) -> Result<Step, Failure> {
        let step = Step::default().with_name(name).with_kind(StepKind::Step);
        self.store(step.with_state(StepState::Done).with_value(value))
    }

    /// Ends the wait at once.
    pub fn wait(&self, name: &str, kind: StepKind) -> Result<Step, Failure> {
        let step = Step::default().with_name(name).with_kind(kind).with_state(StepState::Done);
        self.store(match (kind, self.signals.get(name)) {
            (StepKind::Signal, Some(value)) => step.with_value(value),
            (StepKind::Signal, None) => step.with_state(StepState::TimedOut),
            _ => step,
        })
    }

    fn store(&self, step: Step) -> Result<Step, Failure> {
        let mut steps = lock(&self.steps);
        let bytes = steps.iter().chain([&step]).map(|step| step.name.len() + step.value().len());
        if bytes.sum::<usize>() > JOURNAL_BYTES_MAX {
            let why = format!(
                "Cannot save {:?}, because a job's steps may have {JOURNAL_BYTES_MAX} bytes in \
                 all. Store large data elsewhere, and return its key",
                step.name
            );
            return Err(Failure::fatal("StepError", why));
        }
        steps.push(step.clone());
        Ok(step)
    }

    /// Records a restart if the new attempt replaces any item.
    pub fn start_attempt(&self) {
        let (steps, mut stream) = (lock(&self.steps), lock(&self.stream));
        let count = stream.emitting_steps.len();
        stream.emitting_steps.retain(|name| steps.iter().any(|step| step.name == *name));
        stream.offset = 0;
        if stream.emitting_steps.len() < count {
            let restart = event(StreamEventKind::Restart);
            let restart = restart.with_keep_steps(&stream.emitting_steps);
            self.record(&mut stream, restart);
        }
    }

    /// Returns whether the stream is full.
    pub fn append(&self, request: AppendStreamRequest) -> bool {
        let mut stream = lock(&self.stream);
        if request.offset > stream.offset {
            let gap = event(StreamEventKind::Gap).with_count(request.offset - stream.offset);
            self.record(&mut stream, gap);
        }
        stream.offset = request.offset + request.items.len() as u64;
        for item in request.items {
            stream.bytes += item.value.len() + item.step.len();
            if stream.bytes > STREAM_BYTES_MAX {
                self.record(&mut stream, event(StreamEventKind::Gap));
                return true;
            }
            stream.emitting_steps.insert(item.step.clone());
            let stored = event(StreamEventKind::Item).with_value(item.value).with_step(item.step);
            self.record(&mut stream, stored);
        }
        false
    }

    pub fn progress(&self, percent: u32, message: &str) {
        let progress = event(StreamEventKind::Progress).with_percent(percent);
        self.record(&mut lock(&self.stream), progress.with_message(message));
    }

    /// Ends the stream, and returns its events.
    pub fn end(&self, state: TaskState) -> Vec<StreamEvent> {
        let mut stream = lock(&self.stream);
        self.record(&mut stream, event(StreamEventKind::End).with_state(state));
        std::mem::take(&mut stream.events)
    }

    fn record(&self, stream: &mut Stream, event: StreamEvent) {
        let now = milliseconds(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default());
        let event = event.with_cursor((stream.events.len() + 1).to_string()).with_at_ms(now);
        stream.events.push(event.with_task(&self.job_id).with_code(&self.function));
    }
}

fn event(kind: StreamEventKind) -> StreamEvent {
    StreamEvent::default().with_kind(kind)
}
