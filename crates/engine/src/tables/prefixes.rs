//! The first bytes of every key in the tables `Row` and `Index`.
//!
//! Only this file can create a `Prefix`, so a new kind of row must be registered here. The bytes are
//! stored, and never change. A new kind takes two bytes or more, because single ones are scarce.
//! Invariant: within a table, no prefix starts another entry, so a scan finds only its own kind.

use std::ops::Deref;

/// The start of the keys of one kind of row, or the whole key of a kind that has only one row.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Prefix {
    bytes: &'static [u8],
    is_whole_key: bool,
}

const fn prefix(bytes: &'static str) -> Prefix {
    Prefix { bytes: bytes.as_bytes(), is_whole_key: false }
}

const fn key(bytes: &'static str) -> Prefix {
    Prefix { bytes: bytes.as_bytes(), is_whole_key: true }
}

impl Prefix {
    pub const fn bytes(self) -> &'static [u8] {
        self.bytes
    }

    /// Whether `key` is of this kind.
    #[cfg(feature = "invariants")]
    pub fn matches(self, key: &[u8]) -> bool {
        if self.is_whole_key { key == self.bytes } else { key.starts_with(self.bytes) }
    }
}

impl Deref for Prefix {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.bytes
    }
}

macro_rules! table {
    (mod $table:ident { $($(#[$doc:meta])+ $name:ident = $kind:ident($bytes:literal);)+ }) => {
        pub mod $table {
            use super::Prefix;

            $($(#[$doc])+ pub(crate) const $name: Prefix = super::$kind($bytes);)+

            #[cfg(feature = "invariants")]
            pub const ALL: &[Prefix] = &[$($name),+];
        }
    };
}

table! {
    mod row {
        /// The settings of assignments within an entry.
        REFILL = key("!");
        /// The queues in which a function's tasks wait.
        LINES = prefix("!c");
        /// A key's turns across a project's functions.
        KEY_TURNS = prefix("!k");
        /// A page of the queues of a pool.
        LINE_PAGE = prefix("!p");
        /// A project's round robin of keys.
        ROTATION = prefix("!r");
        /// How far an upgrade has indexed the waiting tasks.
        LINES_UPGRADE = key("!u");
        /// A project's usage of references.
        REFERENCE_USAGE = prefix("#");
        /// A subscription to notifications.
        SUBSCRIPTION = prefix("$");
        /// A reference.
        REFERENCE = prefix("%");
        /// When an operator token was used.
        OPERATOR_TOKEN_TIMES = prefix("&");
        /// A shared limit.
        LIMIT = prefix("(");
        /// A key of a shared limit.
        SHARED_KEY = prefix(")");
        /// A task that was cancelled before its function was registered, and is owed its hooks.
        OWED_HOOKS = prefix("*h");
        /// The task with the latest arguments of a `unique` value with `replace`.
        LATEST_ARGUMENTS = prefix("*l");
        /// A task's journal of steps.
        JOURNAL = prefix("*j");
        /// The name of a step.
        STEP_NAME = prefix("*n");
        /// A job's stream.
        STREAM = prefix("*s");
        /// A step that has written to a stream.
        STREAM_STEP = prefix("*t");
        /// A value of `once` or `supersede`.
        ONCE = prefix("+");
        /// The digest of a `once` value whose task was deleted.
        SPENT_ONCE = prefix("-");
        /// The status of an outbox table.
        OUTBOX = prefix(";");
        /// The name of a shared limit.
        LIMIT_NAME = prefix("<");
        /// The `unique` value of a task.
        UNIQUE = prefix("=");
        /// A runner that has left.
        DEPARTED_RUNNER = prefix(">");
        /// The name of a function that is not registered.
        UNKNOWN_CODE = prefix("?");
        /// A sign-in.
        SIGN_IN = prefix("@");
        /// An application, its resources, its history and its workers' versions.
        APPLICATION = prefix("A");
        /// A package.
        PACKAGE = prefix("B");
        /// The name of a function.
        CODE_NAME = prefix("C");
        /// The outcome of a request with an idempotency key.
        IDEMPOTENCY_KEY = prefix("D");
        /// The name of a schedule.
        SCHEDULE_NAME = prefix("F");
        /// The messages of a deleted queue, which are still to be removed.
        DELETED_STORE = prefix("G");
        /// The head of an ordering key.
        ORDERING_HEAD = prefix("H");
        /// The position of a message that has moved.
        MOVED_MESSAGE = prefix("I");
        /// A task.
        TASK = prefix("J");
        /// A key of a function's tasks.
        TASK_KEY = prefix("K");
        /// A node's proposal stream.
        PROPOSAL_STREAM = prefix("L");
        /// A message.
        MESSAGE = prefix("M");
        /// A runner.
        RUNNER = prefix("N");
        /// How often a task group has equal members.
        GROUP_OCCURRENCES = prefix("Oc");
        /// A task group.
        GROUP = prefix("Og");
        /// The index of a member with an identity.
        GROUP_IDENTITY = prefix("Oi");
        /// A member of a task group.
        GROUP_MEMBER = prefix("Om");
        /// The name of a task group.
        GROUP_NAME = prefix("On");
        /// A project's usage of task groups.
        GROUP_USAGE = prefix("Ou");
        /// A project.
        PROJECT = prefix("P");
        /// A queue.
        QUEUE = prefix("Q");
        /// The rank of a task key by its backlog.
        TASK_KEY_BY_SIZE = prefix("R");
        /// The queue of a message store.
        STORE = prefix("S");
        /// A schedule.
        SCHEDULE = prefix("U");
        /// A revision of a function.
        REVISION = prefix("V");
        /// A deleted project whose rows are still to be removed.
        DELETED_PROJECT = prefix("X");
        /// The size of a project's push statuses.
        PUSH_STATUS_USAGE = prefix("Y");
        /// A project's token.
        PROJECT_TOKEN = prefix("Z");
        /// The totals of a function's finished jobs.
        FUNCTION_HISTORY = prefix("[");
        /// The digests of `SPENT_ONCE`, in the order of their expiry.
        SPENT_ONCE_ORDER = prefix("]");
        /// A worker's functions.
        WORKER_FUNCTIONS = prefix("^");
        /// The id that a submit inside a transaction has returned.
        EARLY_ID = prefix("_");
        /// An audit record.
        AUDIT = prefix("a");
        /// A project's statistics and activity.
        STATS = prefix("b");
        /// A function.
        CODE = prefix("c");
        /// A push delivery.
        PUSH_DELIVERY = prefix("d");
        /// The links between audit records.
        AUDIT_LINK = prefix("e");
        /// The number of the newest audit record.
        AUDIT_NEWEST = key("f");
        /// A project's credentials for a registry.
        REGISTRY_LOGIN = prefix("g");
        /// A subscriber's channel.
        PUSH_CHANNEL = prefix("h");
        /// A message's deduplication id, or a revision's pinned image; their keys differ in length.
        DEDUPLICATION_OR_IMAGE = prefix("i");
        /// A queue's move tasks.
        MOVE_TASKS = prefix("j");
        /// The active encryption key.
        ACTIVE_KEY = key("k");
        /// A queue's annotations.
        ANNOTATIONS = prefix("l");
        /// A project's egress settings.
        PROJECT_EGRESS = prefix("m");
        /// The newest number of a function, task or schedule.
        LAST_NUMBER = key("n");
        /// How far an upgrade has indexed the tasks of messages.
        BY_MESSAGE_UPGRADE = key("n@");
        /// An operator token.
        OPERATOR_TOKEN = prefix("o");
        /// A pool's settings.
        POOL = prefix("p");
        /// The range of a store's push statuses.
        PUSH_STATUS_RANGE = prefix("q");
        /// The egress addresses.
        EGRESS_ADDRESSES = key("r");
        /// A secret.
        SECRET = prefix("s");
        /// A route.
        ROUTE = prefix("t");
        /// A project's schedule.
        PROJECT_SCHEDULE = prefix("u");
        /// The tasks that need a revision.
        REVISION_USERS = prefix("v");
        /// A project's usage of tasks and functions.
        WORK_USAGE = prefix("w");
        /// How far a deleted project's tasks are removed.
        DELETED_PROJECT_CURSOR = prefix("x");
        /// The status of a finished push.
        PUSH_STATUS = prefix("y");
        /// The project of a token.
        TOKEN_PROJECT = prefix("z");
        /// The settings of one key of a function or a shared limit.
        KEY_SETTINGS = prefix("{");
        /// A job with several tries.
        JOB = prefix("}");
        /// The history of a queue's statistics.
        QUEUE_STATS = prefix("~");
    }
}

table! {
    mod index {
        /// The waiting tasks of a pool, in the order in which they start.
        LINE_LIST = prefix("!");
        /// A reference that may be evicted.
        EVICTABLE_REFERENCE = prefix("%");
        /// A chunk of a child's stream.
        CHILD_STREAM = prefix("*");
        /// A message's task.
        TASK_BY_MESSAGE = prefix("@");
        /// A function with a task that may start.
        STARTABLE_CODE = prefix("A");
        /// A waiting task of a key.
        KEY_BACKLOG = prefix("B");
        /// A schedule without a next run.
        UNPLANNED_SCHEDULE = prefix("E");
        /// A finished task, up to cluster version 5.
        ENDED_TASK = prefix("F");
        /// A protected failed task, up to cluster version 5.
        PROTECTED_TASK = prefix("G");
        /// The digest of a package.
        PACKAGE_DIGEST = prefix("H");
        /// A message that waits behind the head of an ordering key.
        ORDERING_WAITER = prefix("K");
        /// The turn of a task key.
        KEY_TURN = prefix("N");
        /// A runner's task.
        RUNNER_TASK = prefix("O");
        /// A message that can be reserved.
        READY_MESSAGE = prefix("R");
        /// A function with a `warm_min`.
        STANDBY_CODE = prefix("S");
        /// A timer.
        TIMER = prefix("T");
        /// A waiting task.
        WAITING_TASK = prefix("W");
        /// A project's task.
        PROJECT_TASK = prefix("Y");
        /// A function's finished job. It extends the key of `row::FUNCTION_HISTORY`.
        FUNCTION_JOB = prefix("[");
        /// A function, by the size of its history.
        FUNCTION_BY_SIZE = prefix("]");
        /// A project's task group.
        GROUP_BY_STATE = prefix("gl");
        /// A member of a task group.
        GROUP_MEMBER_BY_STATE = prefix("gm");
        /// An idle task group.
        IDLE_GROUP = prefix("gr");
        /// A receive attempt.
        RECEIVE_ATTEMPT = prefix("i");
        /// A push queue.
        PUSH_QUEUE = prefix("j");
        /// A message's order by priority, delay or burial.
        MESSAGE_ORDER = prefix("l");
        /// A running move task.
        RUNNING_MOVE = prefix("m");
        /// A queue with a trigger.
        TRIGGER_QUEUE = prefix("q");
        /// A store with push statuses.
        PUSH_STATUS_STORE = prefix("y");
        /// A finished retry of a job.
        FINISHED_RETRY = prefix("}");
        /// A descendant of a job with `supersede`.
        FAMILY_MEMBER = prefix("~f");
        /// A function whose jobs fit no runner.
        UNFIT_CODE = prefix("~u");
    }
}
