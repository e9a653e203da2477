//! The oracle: every command on plain lists, without rows, codecs or entries.
//!
//! Not here: what an operation of a client is (`checks`), ranges of single values and MACs of
//! reservation ids: those two are taken over from what was told.
//! Invariants: a position is larger than any before it; log time falls only by a rewind; a command that is
//! refused has changed nothing.
//! Source: reliability 2, "second oracle" (TigerBeetle's executable model); the commands' own docs.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bessemer_model::limits::{
    BODY_BYTES_MAX, DEAD_LETTER_MOVES_MAX, PROJECT_RETRY_KEYS_MAX, RESERVE_BYTES_MAX,
    RESERVE_COUNT_MAX, RETRY_KEY_LIFE, SHORT_KEY_LIFE, TIMERS_PER_BATCH_MAX,
};
use bessemer_model::rejection::{Named, Quotum};
use bessemer_model::{
    ClusterCommand, ClusterVersion, CodeName, Command, GroupId, MessageId, Millis, Outcome,
    ProjectId, QueueName, Quota, Rejection, Request, SecurityCommand, TokenId, Usage,
};

mod changes;
mod commands;
mod egress;
mod maintenance;
mod moves;
mod post;
mod queue;
mod reserves;
mod routing;
mod security;
mod settings;
mod work;

pub use egress::Egress;
pub use queue::{ENDLESS, Hold, Message, Queue, Rank};
pub use security::Security;
pub use work::Code;

/// What a request came to.
pub type Told = Result<Outcome, Rejection>;

#[derive(Clone, Debug, Default)]
pub struct Project {
    pub queues: BTreeMap<QueueName, Rc<Queue>>,
    pub quota: Quota,
    pub tokens: BTreeSet<TokenId>,
    pub codes: BTreeMap<CodeName, Code>,
    /// Ciphertexts by name.
    pub secrets: BTreeMap<Box<str>, Vec<u8>>,
    /// Ciphertexts by registry.
    pub logins: BTreeMap<Box<str>, Vec<u8>>,
    /// Ciphertexts by id, of those `tokens` that are access keys.
    pub access_keys: BTreeMap<TokenId, Vec<u8>>,
    /// It has used push queues, alerts or chains, so `queues` is not kept: see `routing.rs`.
    is_opaque: bool,
    /// Tells it from an earlier one of its id.
    number: u64,
    /// Outcomes of keyed requests, with what was asked.
    retries: BTreeMap<String, ([u8; 16], Outcome)>,
    /// The keys of `retries` that are short-lived.
    short_keys: BTreeSet<String>,
    /// Those of outbox rows, with their ends.
    outbox_keys: BTreeMap<String, Millis>,
    /// Deduplication ids count as short-lived keys until then, even if their queue is gone.
    deduplication_ends: BTreeSet<(Millis, MessageId)>,
}

impl Project {
    fn queue_mut(&mut self, name: &QueueName) -> Result<&mut Queue, Rejection> {
        let queue = self.queues.get_mut(name).map(Rc::make_mut);
        queue.ok_or_else(|| Rejection::QueueMissing { queue: name.clone() })
    }

    pub fn usage(&self) -> Usage {
        Usage {
            bytes: self.queues.values().map(|queue| queue.bytes).sum(),
            messages: self.queues.values().map(|queue| queue.messages.len() as u64).sum(),
            queues: self.queues.len() as u64,
            retry_keys: (self.retries.len() - self.short_keys.len() - self.outbox_keys.len())
                as u64,
            outbox_keys: self.outbox_keys.len() as u64,
            short_keys: (self.short_keys.len() + self.deduplication_ends.len()) as u64,
            tokens: self.tokens.len() as u64,
        }
    }
}

/// Log time, the newest numbers, and what the request under way may still give and move.
#[derive(Clone, Copy, Debug, Default)]
struct Counters {
    /// In the id of every message.
    group: GroupId,
    now: Millis,
    sequence: u64,
    generation: u64,
    burials: u64,
    /// Of the rejection with which the log answered the current request.
    told_code: Option<&'static str>,
    /// An opaque project may use up numbers of both kinds.
    has_gaps: bool,
    /// The current request came through the IronMQ API.
    is_ironmq: bool,
    /// The current request is applied at cluster version 7 or later.
    is_at_version_7: bool,
    messages_left: u32,
    bytes_left: u64,
    moves_left: u32,
}

/// State of one group after the requests that were applied so far.
#[derive(Clone, Debug, Default)]
pub struct Model {
    pub projects: BTreeMap<ProjectId, Project>,
    /// More came due at this very moment than one entry settles: the log may still be behind.
    pub doubtful: bool,
    pub security: Security,
    pub egress: Egress,
    version: ClusterVersion,
    projects_made: u64,
    counters: Counters,
    issued: BTreeMap<ProjectId, changes::Issued>,
    work: work::Work,
    maintenance: maintenance::Maintenance,
    /// Keeps the outcomes of what makes and ends projects; has no queues. Its number is 0.
    group: Project,
    /// When each keyed outcome is forgotten, by number of its project.
    retry_ends: BTreeSet<(Millis, u64, String)>,
}

impl Model {
    /// The state of `group` before its first request.
    pub fn of(group: GroupId) -> Model {
        Model { counters: Counters { group, ..Counters::default() }, ..Model::default() }
    }

    /// Applies `request` at `log_time`, and says what it must have come to.
    ///
    /// `told` is what the log answered. Two things of it are taken over: MACs of reservation ids,
    /// and refusals of single values that are out of the range they name.
    /// Cost: logarithmic in what is stored for each message that is named or given; a transaction
    /// copies the queues it changes.
    pub fn apply(&mut self, log_time: Millis, request: &Request, told: &Told) -> Told {
        self.settle(log_time);
        let Request { project: id, retry, origin, command } = request;
        request.check_version(self.version)?;
        self.counters.is_at_version_7 = self.version >= ClusterVersion::V7;
        self.counters.is_ironmq = origin.as_ref().is_some_and(|origin| origin.is_ironmq);
        if let Some(attempt) = origin.as_ref().and_then(|origin| origin.attempt) {
            self.security.doubt_if_superseding(id, attempt.task);
            self.security.settle_doubt(attempt, told);
            self.fence(id, attempt)?;
        }
        let of_group = matches!(
            command,
            Command::CreateProject { .. }
                | Command::DeleteProject
                | Command::Security(
                    SecurityCommand::CreateOperator { .. } | SecurityCommand::RevokeOperator { .. }
                )
        );
        let keyed = retry.as_ref().map(|retry| match of_group {
            true => (format!("{id} {}", retry.key), retry.request_hash),
            false => (retry.key.to_string(), retry.request_hash),
        });
        let keeper = if of_group { Some(&self.group) } else { self.projects.get(id) };
        let keeper = keeper.filter(|_| keyed.is_some());
        if let (Some((key, asked)), Some(keeper)) = (&keyed, keeper)
            && let Some((hash, outcome)) = keeper.retries.get(key)
        {
            return if hash == asked {
                Ok(outcome.clone())
            } else {
                Err(Rejection::RetryKeyMismatch)
            };
        }
        // Of work only what it does to queues is judged here: refusals are taken as they are.
        let is_work = matches!(command, Command::Work(_));
        // The fence has passed, so this rejection is wrong: any other result reports that.
        let is_fenced = matches!(told, Err(Rejection::AttemptEnded { .. }));
        // A step or an append names its attempt itself, and the simulator's checkers judge that.
        use bessemer_model::WorkCommand::{AppendStream, Step};
        let names_attempt = matches!(command, Command::Work(Step(_) | AppendStream(_)));
        if is_fenced && is_work && !names_attempt {
            return Ok(Outcome::Done);
        }
        if matches!(told, Err(refusal) if is_work || is_range_refusal(refusal)) {
            return told.clone();
        }
        let mut is_short = retry.as_ref().is_some_and(|key| key.is_generated());
        let is_outbox = !of_group && retry.as_ref().is_some_and(|key| key.is_of_outbox());
        if let Some(keeper) = keeper.filter(|_| !is_short && !is_outbox) {
            let own = keeper.quota.retry_keys_max;
            let limit = if of_group { PROJECT_RETRY_KEYS_MAX } else { own };
            match within(Quotum::RetryKeys, keeper.usage().retry_keys, 1, limit) {
                Err(_) if !command.adds_work() => is_short = true,
                room => room?,
            }
        }
        self.counters.told_code = told.as_ref().err().map(Rejection::code);
        let mut outcome = match self.is_taken_over(id, command, told) {
            true => told.clone()?,
            false => {
                self.command(id, command, told.as_ref().ok()).map_err(|it| worded(it, told))?
            }
        };
        changes::issue(self.issued.entry(id.clone()).or_default(), command, &outcome);
        self.maintenance.apply(command, &mut outcome);
        self.security.audit.extend(origin.iter().flat_map(|origin| origin.audit.iter().cloned()));
        let keeper = if of_group { Some(&mut self.group) } else { self.projects.get_mut(id) };
        if let (Some((key, asked)), Some(keeper)) = (keyed, keeper) {
            keeper.retries.insert(key.clone(), (asked, outcome.clone()));
            keeper.short_keys.extend(is_short.then(|| key.clone()));
            let life = if is_short { SHORT_KEY_LIFE } else { RETRY_KEY_LIFE };
            let until = self.counters.now.after(life);
            keeper.outbox_keys.extend(is_outbox.then(|| (key.clone(), until)));
            self.retry_ends.insert((until, keeper.number, key));
        }
        if let Command::Work(bessemer_model::WorkCommand::ReportOutbox(report)) = command {
            report.deleted_keys.iter().for_each(|key| self.release_key(id, key));
        }
        Ok(outcome)
    }

    /// The outbox has deleted the key's row.
    fn release_key(&mut self, id: &ProjectId, key: &str) {
        let Some(project) = self.projects.get_mut(id) else { return };
        let Some(until) = project.outbox_keys.get_mut(key) else { return };
        self.retry_ends.remove(&(*until, project.number, key.to_owned()));
        let released = self.counters.now.after(bessemer_model::work::outbox::RELEASED_KEY_LIFE);
        *until = released.min(*until);
        self.retry_ends.insert((*until, project.number, key.to_owned()));
    }

    /// Whether `log_time` is before that of a request already applied, which no log has.
    pub fn is_behind(&self, log_time: Millis) -> bool {
        log_time < self.counters.now
    }

    /// Moves log time on and does all that is due.
    pub(crate) fn settle(&mut self, log_time: Millis) {
        self.doubtful &= log_time <= self.counters.now;
        let now = self.counters.now.max(log_time);
        self.counters.now = now;
        let queues = self.projects.values_mut().flat_map(|project| project.queues.values_mut());
        let mut settled: Vec<Millis> =
            queues.flat_map(|queue| Rc::make_mut(queue).settle(now)).collect();
        for project in self.projects.values_mut() {
            let ends = &mut project.deduplication_ends;
            while ends.first().is_some_and(|(until, _)| *until <= now) {
                settled.extend(ends.pop_first().map(|(until, _)| until));
            }
        }
        while self.retry_ends.first().is_some_and(|end| end.0 <= now)
            && let Some((until, number, key)) = self.retry_ends.pop_first()
        {
            settled.push(until);
            let mut keepers = self.projects.values_mut().chain([&mut self.group]);
            if let Some(keeper) = keepers.find(|keeper| keeper.number == number) {
                keeper.retries.remove(&key);
                keeper.short_keys.remove(&key);
                keeper.outbox_keys.remove(&key);
            }
        }
        self.doubtful |= settled.len() >= TIMERS_PER_BATCH_MAX && settled.contains(&now);
    }

    fn command(&mut self, id: &ProjectId, command: &Command, told: Option<&Outcome>) -> Told {
        let taken = |token| self.projects.values().any(|other| other.tokens.contains(token));
        match command {
            Command::Tick | Command::Sweep => return Ok(Outcome::Done),
            Command::Security(command) => return self.security_command(id, command),
            Command::Egress(command) => return self.egress_command(id, command),
            Command::Work(command) => match told {
                Some(Outcome::Work(told)) => {
                    self.track_attempts(id, command, told);
                    return Ok(Outcome::Work(self.work(id, command, told)));
                }
                Some(told) => {
                    self.work_done(id, command);
                    return Ok(told.clone());
                }
                None => unreachable!("refusals of work were taken over"),
            },
            Command::InitGroup { .. } if self.version != ClusterVersion::default() => {
                return Err(Rejection::GroupInitialized);
            }
            Command::InitGroup { cluster_version, .. } => {
                self.version = ClusterVersion(*cluster_version);
                assert!(self.version.is_served(), "the oracle knows only the served versions");
                return Ok(Outcome::Done);
            }
            Command::Cluster(command) => {
                match *command {
                    ClusterCommand::Upgrade { to } => self.version = self.version.max(to),
                    ClusterCommand::RewindClock { to } => {
                        self.counters.now = self.counters.now.min(to)
                    }
                    ClusterCommand::Configure { .. } => {} // No queue depends on the lease.
                    ClusterCommand::Pause { .. } => {}     // See `maintenance`.
                }
                return Ok(Outcome::Done);
            }
            Command::CreateProject { .. } if self.projects.contains_key(id) => {
                return Err(Rejection::ProjectExists { project: id.clone() });
            }
            Command::CreateProject { quota, .. } => {
                self.projects_made += 1;
                let (quota, number) = (*quota, self.projects_made);
                self.projects.insert(id.clone(), Project { quota, number, ..Project::default() });
                return Ok(Outcome::ProjectCreated { id: id.clone() });
            }
            Command::CreateToken { token }
                if self.projects.contains_key(id) && taken(&token.id) =>
            {
                return Err(Rejection::TokenExists { token: token.id.clone() });
            }
            _ => {} // Asked of the project, below.
        }
        let Some(of) = self.projects.get_mut(id) else {
            return Err(Rejection::ProjectMissing { project: id.clone() });
        };
        match command {
            Command::DeleteProject => {
                self.projects.remove(id);
                self.egress.sources.remove(id);
                Ok(Outcome::Done)
            }
            Command::UpdateQuota { patch } => {
                of.quota = patch.apply_to(of.quota);
                Ok(Outcome::QuotaUpdated { quota: of.quota })
            }
            Command::CreateToken { token } => {
                within(Quotum::Tokens, of.tokens.len() as u64, 1, of.quota.tokens_max)?;
                of.tokens.insert(token.id.clone());
                Ok(Outcome::TokenCreated { id: token.id.clone() })
            }
            Command::RevokeToken { id } if of.tokens.remove(id) => {
                of.access_keys.remove(id);
                Ok(Outcome::Done)
            }
            Command::RevokeToken { id } => Err(Rejection::TokenMissing { token: id.clone() }),
            Command::Routing(command) => self.counters.routing(of, command, told),
            Command::Queue(command) => {
                let issued = self.issued.entry(id.clone()).or_default();
                self.counters.queue_command(of, command, issued, told)
            }
            command => self.counters.request(of, command, told),
        }
    }
}

/// Refuses what would make `used` larger than `limit`; nothing more is always allowed.
fn within(what: Quotum, used: u64, more: u64, limit: u64) -> Result<(), Rejection> {
    if more > 0 && used + more > limit { Err(Rejection::OverQuota { what, limit }) } else { Ok(()) }
}

/// The model predicts the kind of these rejections, and takes their wording from the log.
fn worded(expected: Rejection, told: &Told) -> Rejection {
    use Rejection::{QueueDiffers, QueueTypeFixed, SecretInvalid, SettingInvalid};
    let has_text = matches!(
        expected,
        SettingInvalid { .. } | SecretInvalid { .. } | QueueDiffers { .. } | QueueTypeFixed { .. }
    );
    match told {
        Err(told) if has_text && told.code() == expected.code() => told.clone(),
        _ => expected,
    }
}

/// Whether the refusal is of one value, and that value is out of the range it names.
fn is_range_refusal(refusal: &Rejection) -> bool {
    match refusal {
        // A queue's own size limit is state.
        Rejection::LengthOutOfRange { what: Named::Body, bytes_max, .. }
            if *bytes_max < BODY_BYTES_MAX as u64 =>
        {
            false
        }
        Rejection::LengthOutOfRange { bytes, bytes_max, .. } => *bytes == 0 || bytes > bytes_max,
        Rejection::CountOutOfRange { count, count_max, .. } => *count == 0 || count > count_max,
        Rejection::TimeOutOfRange { given, min, max, .. } => given < min || given > max,
        _ => false, // Decided by state: the model's own affair.
    }
}
