//! Planted bugs: what the simulation and its checks must find, or they are worth nothing.
//!
//! Not here: the bugs themselves. Those whose place is in openraft are patches of a copy of it
//! (`tools/simulator/mutants`, `.ci/mutants.sh`). Each other one sits where such a bug would sit, as `if mutants::on(…)`;
//! without the feature `mutants` that is the constant `false`, and nothing of it is compiled.
//! At most one is chosen, per thread, at run time; a whole process is told by `BESSEMER_MUTANT`. Two guards keep them out
//! of a program people run: no build without debug assertions has the feature, and the crate `bessemer` refuses it
//! unless it is asked for by name.

#[cfg(all(feature = "mutants", not(debug_assertions)))]
compile_error!("the feature `mutants` plants bugs: it is for those who look for them");

use std::fmt;
use std::str::FromStr;

/// The bugs are compiled in.
pub const COMPILED: bool = cfg!(feature = "mutants");

/// What is known of a mutant.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct About {
    pub mutant: Mutant,
    /// How it is chosen.
    pub name: &'static str,
    /// The file it sits in.
    pub place: &'static str,
    /// What it does, in one line.
    pub what: &'static str,
    /// The incident of a peer it is like; empty when it is like none in particular.
    pub like: &'static str,
}

macro_rules! mutants {
    ($($mutant:ident $name:literal $place:literal $what:literal $like:literal;)*) => {
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum Mutant {
            $(#[doc = $what] $mutant,)*
        }

        /// All of them, those that are like an incident first.
        pub const ALL: &[About] = &[$(About {
            mutant: Mutant::$mutant,
            name: $name,
            place: $place,
            what: $what,
            like: $like,
        },)*];
    };
}

mutants! {
    NatsLazyFsync "nats-lazy-fsync" "log/writer.rs"
        "Appends count as durable at once; the device is asked now and then."
        "NATS JetStream 2.12.1: fsync every two minutes by default; 131,418 acked messages lost";
    NatsDamagedRecordSkipped "nats-damaged-record-skipped" "log/recover.rs"
        "A damaged record, and all after it, is taken for a torn tail."
        "NATS JetStream 2.12.1: a flipped bit on one node lost 679,153 acked messages";
    NatsRottenSnapshot "nats-rotten-snapshot" "replica/snapshots/snapshot_receive.rs"
        "A snapshot is installed without a look at its sums."
        "NATS JetStream 2.12.1: a damaged snapshot let a stream be deleted";
    RabbitmqNackRedelivery "rabbitmq-nack-redelivery" "engine/queue/release.rs"
        "A release by a reservation that is over gives the message of its new holder back."
        "RabbitMQ 3.3 (2014): redelivery after a nack broke mutual exclusion";
    RabbitmqDuplicateOnRetry "rabbitmq-duplicate-on-retry" "engine/apply/retry.rs"
        "A keyed request that comes again is done again."
        "RabbitMQ: a publisher that repeats an unconfirmed publish makes a second message";
    EtcdLockWithoutFencing "etcd-lock-without-fencing" "engine/queue/reservation.rs"
        "A reservation id is believed though a newer one was given."
        "etcd 3.4.3 (2020): locks are no mutual exclusion without fencing";
    EtcdHalfApplied "etcd-13766-half-applied" "engine/engine.rs"
        "The applied index is written before the rest of the rows."
        "etcd 3.5.0 to 3.5.2 (issue 13766): the consistent index ran ahead of the data";
    RedisRaftStaleRead "redisraft-stale-read" "replica/applied/reads.rs"
        "A leader answers reads without asking whether it still leads."
        "Redis-Raft (2020): stale reads in healthy clusters";
    RedpandaResentPart "redpanda-3039-resent-part" "engine/engine.rs"
        "A part of a lane that was sent again is applied again."
        "Redpanda 21.10.1 (issue 3039): duplicates after a retry";
    KafkaTornTransaction "kafka-torn-transaction" "engine/apply/transaction.rs"
        "A transaction that is refused keeps what its other commands did."
        "Kafka (KIP-890): torn transactions";
    PostgresFsyncgate "postgres-fsyncgate" "log/writer.rs"
        "A failed sync is taken for a done one."
        "PostgreSQL (2018): a second fsync answers for pages the kernel has dropped";
    TigerbeetleScanSkips "tigerbeetle-scan-skips" "engine/state/overlay.rs"
        "A scan leaves out the row after a deleted one."
        "TigerBeetle 0.16.11 (2025): queries left out rows";
    Openraft1220 "openraft-1220-vote" "replica/net/server.rs"
        "A vote is granted to whoever asks, whatever log it has."
        "openraft 0.10.0-alpha.2 (1220): votes granted wrongly, data lost at Databend";
    Openraft1808 "openraft-1808-stale-membership" "openraft/raft_state/membership_state"
        "A snapshot that covers an uncommitted membership leaves it in force."
        "openraft before 0.9.25 (1808): disjoint quorums, committed entries lost";
    Openraft2116 "openraft-2116-apply-swept" "replica/net/server.rs, snapshot_receive.rs"
        "Commits go on while a snapshot comes in."
        "openraft (2116): an entry is applied that a snapshot has swept away";
    OpenraftRestoredLeader "openraft-restored-leader" "openraft/engine"
        "A leader that comes back leads on, with a shorter log."
        "openraft (2167): a restored leader reuses log ids of entries sent before they were durable";
    LearnerCountedInQuorum "learner-counted-in-quorum" "openraft/membership"
        "What a learner holds counts towards a majority of voters." "";
    VoteNotSynced "vote-not-synced" "replica/raft/log_store.rs"
        "A vote is cast before it is durable." "";
    PurgePastFlush "purge-past-flush" "replica/raft/log_store.rs"
        "The log is purged up to what is committed, not to what would survive a crash." "";
    CommitsWhatItHolds "commits-what-it-holds" "replica/net/server.rs"
        "A follower takes all entries it was sent for committed." "";
    ReadBeforeApplied "read-before-applied" "replica/replica.rs"
        "A read does not wait until its index is applied here." "";
    ReadJoinsRunningRound "read-joins-running-round" "replica/applied/reads.rs"
        "A read is confirmed by a round that began before it." "";
    StampFromWallClock "stamp-from-wall-clock" "replica/proposals/intake.rs"
        "Entries are stamped by the leader's wall clock." "";
    SnapshotWithoutKeyedOutcomes "snapshot-without-keyed-outcomes" "replica/raft/state_machine.rs"
        "A node forgets the outcomes of keyed requests when it installs a snapshot." "";
    MembershipNotKept "membership-not-kept" "replica/raft/state_machine.rs"
        "A change of the membership is not written to the state." "";
    TimeoutToldAsNotDone "timeout-told-as-not-done" "replica/replica.rs"
        "A request whose patience ended is called not done, whatever becomes of it." "";
    SkippedToldAsNotDone "skipped-told-as-not-done" "replica/proposals/proposer.rs"
        "Requests that a snapshot holds are called not done." "";
    WipedNodeAdmitted "wiped-node-admitted" "replica/net/peers.rs"
        "A node that lost its disk is let in under its old id." "";
    HashMapOrderInApply "hash-map-order-in-apply" "engine/queue/post.rs"
        "Messages of one post enter in the order of a hash map." "";
    WindowInfluencesRow "window-influences-row" "engine/queue/reserve.rs"
        "A reserve that finds its window cold takes a generation more." "";
    TimerPassedUnsettled "timer-passed-unsettled" "engine/apply/settle.rs"
        "Log time goes on though timers are left." "";
    LogTimeFalls "log-time-falls" "engine/apply/settle.rs"
        "A stamp below the log time turns it back." "";
    ReadyFromTooHigh "ready-from-too-high" "engine/state/mod.rs"
        "A message that comes back is before the place where a cold window begins to read." "";
    OrderingKeyIgnored "ordering-key-ignored" "engine/queue/arrive.rs"
        "A message is ready though an older one of its key is there." "";
    DeadLetterTooEarly "dead-letter-too-early" "engine/queue/dead_letter.rs"
        "A message dies one reservation before its time." "";
    TouchDoesNotExtend "touch-does-not-extend" "engine/queue/touch.rs"
        "A touch is answered, and the reservation ends when it would have ended." "";
    DelayCutToSeconds "delay-cut-to-seconds" "engine/queue/arrive.rs"
        "The end of a delay is cut down to a whole second." "";
    PriorityIgnored "priority-ignored" "engine/queue/placement.rs"
        "A ready message is indexed as if it had the default priority." "";
    RunSkipsHeld "run-skips-held" "engine/queue/reserve.rs"
        "A receive from a FIFO queue continues past a message that another consumer holds." "";
    ReturnedGroupStaysFirst "returned-group-stays-first" "engine/queue/rotation.rs"
        "A FIFO group that an SQS consumer returns keeps its position, and starves the others." "";
    DuplicateStored "duplicate-stored" "engine/queue/screen.rs"
        "A deduplication id is compared only within its own post." "";
    SupersededHandleDeletes "superseded-handle-deletes" "engine/queue/change.rs"
        "An old receipt handle is accepted for a message that has a new holder." "";
    WaitsOnFirstQueue "waits-on-first-queue" "service/reserve_any.rs"
        "A wait on several queues is woken only by the first of them." "";
    BodyLeftBehind "body-left-behind" "engine/queue/depart.rs"
        "The body of a removed message stays." "";
    OverlayForgetsBelow "overlay-forgets-below" "engine/state/overlay.rs"
        "A row that is put and deleted within one commit comes back as it was before." "";
    LateJoinReplaces "late-join-replaces" "engine/runner/join.rs"
        "What comes late of a runner's start before takes the place of the present one." "";
    LateReportAccepted "late-report-accepted" "engine/runner/report.rs"
        "What a runner says of an attempt that it lost counts for the present one." "";
    SlotFiredByTwo "slot-fired-by-two" "engine/schedule/fire.rs"
        "A slot comes once more, as if two leaders had brought it about." "";
    SlotCutToSeconds "slot-cut-to-seconds" "engine/schedule/create.rs"
        "The first slot is cut down to a whole second." "";
    PlanCountsTwice "plan-counts-twice" "engine/schedule/plan.rs"
        "Slots that were planned already are planned once more." "";
    OverlapSeenTooLate "overlap-seen-too-late" "engine/schedule/overlap.rs"
        "A slot makes its task though the one before has not ended." "";
    LimitOffByOne "limit-off-by-one" "engine/tables/code.rs"
        "One more task of a code runs than may." "";
    KeyLimitOffByOne "key-limit-off-by-one" "engine/tables/task_key.rs"
        "A key runs one task more than its concurrency limit." "";
    SharedPermitLost "shared-permit-lost" "engine/limit/permits.rs"
        "A task that ran before does not count towards its shared limit." "";
    FailuresKeptAsSuccesses "failures-kept-as-successes" "engine/task/history/function.rs"
        "A failed task expires after the retention of successes." "";
    TryKeptAlone "try-kept-alone" "engine/task/history.rs"
        "Each try of a job expires on its own." "";
    DeletionForgetsOnce "deletion-forgets-once" "engine/task/once.rs"
        "The once value of a deleted task creates a second task." "";
    QueueWorkerSkipsRate "queue-worker-skips-rate" "engine/code/limits.rs"
        "The start of a queue worker's task does not count towards the rate limit." "";
    RetrySkipsKeyRate "retry-skips-key-rate" "engine/task/keys.rs"
        "The start of a retry does not count towards its key's rate limit." "";
    LostAttemptKeepsPermit "lost-attempt-keeps-permit" "engine/task/keys.rs"
        "A lost attempt never returns its key's permit." "";
    CountedOnceItRuns "counted-once-it-runs" "engine/task/life.rs"
        "A task counts towards the limit of its code only when its worker has begun." "";
    ProjectLimitOffByOne "project-limit-off-by-one" "engine/tables/usage.rs"
        "One more task of a project runs than may." "";
    MemoryNotCounted "memory-not-counted" "engine/runner/resources.rs"
        "The memory that a runner's tasks request counts as free." "";
    OnlyMemoryCounted "only-memory-counted" "engine/runner/resources.rs"
        "The CPUs, disk and devices that a runner's tasks request count as free." "";
    BatchResultsShifted "batch-results-shifted" "engine/task/batch.rs"
        "Each task of a batch gets the result of the next one." "";
    SuspendedJobNotSuperseded "suspended-job-not-superseded" "engine/task/supersede.rs"
        "A job that waits for a signal goes on although a newer job has superseded it." "";
    LimitedTaskAssignedAhead "limited-task-assigned-ahead" "engine/runner/ahead.rs"
        "A task whose function has a limit is assigned ahead." "";
    StaleReturnAccepted "stale-return-accepted" "engine/runner/ahead.rs"
        "A repeated return takes back a later assignment of the same task." "";
    AheadWaitsBehindLongTask "ahead-waits-behind-long-task" "runner/attempt/turn.rs"
        "A task that was assigned ahead waits for its place without a deadline."
        "Celery: a prefetched task waits behind a long one while other workers idle";
    LostTaskSharesAgain "lost-task-shares-again" "engine/tables/task.rs"
        "A task whose shared instance died joins another shared slot." "";
    UnconfirmedTaskFails "unconfirmed-task-fails" "engine/runner/grace.rs"
        "An at_most_once task fails with its runner, although that never confirmed its start." "";
    GraceNotApplied "grace-not-applied" "runner/runner.rs"
        "A runner that reconnects after its lease has expired stops the attempts with a grace." "";
    GraceEndsTooSoon "grace-ends-too-soon" "duties/liveness.rs"
        "The cluster runs a task again while its disconnected runner is within its grace." "";
    DefaultGraceIgnored "default-grace-ignored" "engine/runner/grace.rs"
        "The cluster gives up an attempt with the lease, although it has a default grace." "";
    StepForgotten "step-forgotten" "engine/task/life.rs"
        "An automatic retry gets an empty journal, and runs saved steps again." "";
    StreamItemRepeated "stream-item-repeated" "engine/stream/append.rs"
        "An append that overlaps an earlier one stores its items again." "";
    WaitEndsTwice "wait-ends-twice" "engine/step/mod.rs"
        "A signal overwrites the outcome of a wait." "";
    SlotsNotCounted "slots-not-counted" "engine/tables/runner.rs, duties/placer.rs"
        "A runner that is full counts as free." "";
    RefillOfUnavailableNode "refill-of-unavailable-node" "engine/runner/refill.rs"
        "The engine assigns tasks to the runner of a node that the leader cannot reach." "";
    ReservedSlotTaken "reserved-slot-taken" "engine/pool/standing.rs, duties/placer.rs"
        "A project takes a slot of a pool that another has reserved." "";
    ContainerOfAnotherProject "container-of-another-project" "runner/containers/parked.rs"
        "Tasks of all projects have the same containers, and the same network." "";
    ContainerOfOldRevision "container-of-old-revision" "runner/containers/parked.rs"
        "A new revision of a code has containers of the one before." "";
    UsedContainerNotCleared "used-container-not-cleared" "runner/containers/boxes.rs"
        "A worker finds the files of the one before it." "";
    CapabilitiesKept "capabilities-kept" "runner/containers/boxes.rs"
        "A worker may have the capabilities that an engine gives." "";
    ProcessesUnbounded "processes-unbounded" "runner/containers/boxes.rs"
        "A worker in a container may begin any number of processes." "";
    WorkerIsRoot "worker-is-root" "runner/containers/boxes.rs"
        "A worker in a container is root there." "";
    HealthCheckRuns "health-check-runs" "runner/containers/boxes.rs"
        "What an image looks after its health with runs beside a container that waits." "";
    MetadataReachable "metadata-reachable" "runner/containers/networks.rs"
        "Workers reach the addresses at which clouds tell a machine's secrets." "";
    NetworkRemovedUnderWorker "network-removed-under-worker" "runner/containers/mod.rs"
        "Who tidies up removes the network that a worker has." "";
    OthersContainersRemoved "others-containers-removed" "runner/containers/mod.rs"
        "A runner removes the containers of its neighbor." "";
    LeaseKeptTooLong "lease-kept-too-long" "runner/runner.rs"
        "A runner that is not heard lets its tasks run for three leases." "";
    LeaseOfTwoLeaders "lease-of-two-leaders" "duties/desk.rs"
        "A node that reaches no majority renews its runner's lease by itself." "";
    RunnerLostTooSoon "runner-lost-too-soon" "duties/liveness.rs"
        "A runner is lost while its lease lasts." "";
    NewLeaderLosesAll "new-leader-loses-all" "duties/liveness.rs"
        "Who begins to lead takes every runner for silent." "";
    BootNotCompared "boot-not-compared" "engine/runner/join.rs"
        "A runner that was restarted has its tasks still." "";
    AttemptBeginsAgain "attempt-begins-again" "runner/runner.rs"
        "A runner that has joined again forgets what it has begun." "";
    FoundBeginsAgain "found-begins-again" "runner/attempt.rs"
        "A worker that a restarted runner finds is started once more." "";
    SealRepeatsCallback "seal-repeats-callback" "engine/task_group/add.rs"
        "Sealing a complete task group creates its callback again." "";
    CallbackBeforeRetry "callback-before-retry" "engine/task_group/members.rs"
        "A member of a task group counts as failed although a retry follows." "";
    CancelChangesEnd "cancel-changes-the-end" "engine/task/cancel.rs"
        "A task that has ended can still be cancelled." "";
    LostWithItsRunner "lost-with-its-runner" "engine/task/life.rs"
        "A task whose runner is lost waits, and is not in line." "";
    AckedWhenItBegins "acked-when-it-begins" "engine/runner/assign_messages.rs"
        "A message is acknowledged when its task begins, not when that is complete." "";
    AnothersMessageAcked "anothers-message-acked" "engine/task/source.rs"
        "A task that is complete acknowledges its message though that is another's now." "";
    UndoAfterDelivery "undo-after-delivery" "service/delivery.rs"
        "A reserve is taken back though its reply was written." "";
    StaleReadByDefault "stale-read-by-default" "service/service.rs"
        "A read that asks for the current state gets the node's own." "";
    SyncBeforeDurable "sync-before-durable" "simulator/world/disk.rs"
        "Most syncs of the device return before anything is durable." "";
    WrongByteInState "wrong-byte-in-state" "simulator/world/state.rs"
        "Now and then a body changes by one bit on its way into the state of one node." "";
    NamesNotSynced "names-not-synced" "storage/files.rs"
        "Files are durable, and their names are not."
        "ALICE (2014): LevelDB, ZooKeeper and others lost what they had renamed";
    SyncedNowAndThen "synced-now-and-then" "storage/disk.rs"
        "Of twenty syncs of the log one asks the device." "";
    StateLogsItself "state-logs-itself" "storage/state/kv.rs"
        "RocksDB writes a log of its own beside ours." "";
    DiskNeverLow "disk-never-low" "storage/disk.rs"
        "A device always has room." "";
    ClockOfTheWall "clock-of-the-wall" "host/tokio_runtime.rs"
        "Time goes on as the wall clock does." "";
    GuardWithoutEnd "guard-without-end" "runner/process/worker.rs"
        "Guards are told of no end: a worker runs on when its runner is not heard any more." "";
    GroupsStay "groups-stay" "runner/process/cgroups.rs"
        "Control groups of tasks that have ended stay." "";
    WorkersForgotten "workers-forgotten" "runner/process/mod.rs"
        "A runner that begins anew does not look for what runs." "";
}

/// Begins the place of a mutant that is a patch of openraft.
pub const IN_LIBRARY: &str = "openraft/";
/// The same for those that need an engine of containers: the simulation has none (`tests/containers.py`).
const IN_CONTAINERS: &str = "runner/containers/";

/// The same for those that need real machines: what the simulation has instead is without them (`jepsen/planted.py`).
const ON_MACHINES: [&str; 3] = ["storage/", "host/", "runner/process/"];

impl About {
    /// Whether the simulation can find it.
    pub fn is_simulated(&self) -> bool {
        let elsewhere = ON_MACHINES.iter().chain([&IN_CONTAINERS]);
        !elsewhere.into_iter().any(|place| self.place.starts_with(place))
    }
}

impl Mutant {
    pub fn about(self) -> &'static About {
        ALL.iter().find(|about| about.mutant == self).expect("the list holds every mutant")
    }
}

impl fmt::Display for Mutant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.about().name)
    }
}

impl FromStr for Mutant {
    type Err = String;

    /// By its name.
    fn from_str(text: &str) -> Result<Mutant, String> {
        let found = ALL.iter().find(|about| about.name == text);
        found.map(|about| about.mutant).ok_or_else(|| {
            let names: Vec<&str> = ALL.iter().map(|about| about.name).collect();
            format!("one of {}", names.join(", "))
        })
    }
}

/// Whether `mutant` is chosen in this thread.
#[cfg(not(feature = "mutants"))]
pub const fn on(_mutant: Mutant) -> bool {
    false
}

#[cfg(feature = "mutants")]
pub use planted::{choose, on, on_but_every, shuffle, strikes};

#[cfg(not(feature = "mutants"))]
pub use absent::{choose, on_but_every, shuffle, strikes};

/// What takes the place of the choice where nothing is planted.
#[cfg(not(feature = "mutants"))]
mod absent {
    use super::Mutant;

    /// Panics when one is chosen: it is not there.
    pub fn choose(mutant: Option<Mutant>) {
        assert!(mutant.is_none(), "{mutant:?} is not compiled in: build with --features mutants");
    }

    pub const fn on_but_every(_mutant: Mutant, _every: u64) -> bool {
        false
    }

    pub const fn shuffle<T>(_mutant: Mutant, _items: &mut [T]) {}

    pub const fn strikes() -> u64 {
        0
    }
}

#[cfg(feature = "mutants")]
mod planted {
    use std::cell::Cell;
    use std::sync::OnceLock;

    use super::Mutant;

    /// Names the mutant of each thread that chooses none.
    const OF_PROCESS: &str = "BESSEMER_MUTANT";

    fn of_process() -> Option<Mutant> {
        static NAMED: OnceLock<Option<Mutant>> = OnceLock::new();
        let named = || std::env::var(OF_PROCESS).ok().map(|name| name.parse().expect("a mutant"));
        *NAMED.get_or_init(named)
    }

    thread_local! {
        static CHOSEN: Cell<Option<Mutant>> = Cell::new(of_process());
        static STRIKES: Cell<u64> = const { Cell::new(0) };
    }

    /// Chooses the mutant of this thread, or none, and begins to count its strikes.
    pub fn choose(mutant: Option<Mutant>) {
        CHOSEN.set(mutant);
        STRIKES.set(0);
    }

    /// How often the chosen mutant had its way since it was chosen: one that never had is no proof
    /// against the checks.
    pub fn strikes() -> u64 {
        STRIKES.get()
    }

    /// Whether `mutant` is chosen in this thread.
    pub fn on(mutant: Mutant) -> bool {
        let on = CHOSEN.get() == Some(mutant);
        STRIKES.set(STRIKES.get() + u64::from(on));
        on
    }

    /// The same, but for every `every`-th time it is asked.
    pub fn on_but_every(mutant: Mutant, every: u64) -> bool {
        on(mutant) && !strikes().is_multiple_of(every)
    }

    /// Puts `items` into an order that depends on when it is asked, as that of a hash map depends on
    /// the process: the same in every repetition of a run, another on each node.
    pub fn shuffle<T>(mutant: Mutant, items: &mut [T]) {
        if on(mutant) && !items.is_empty() {
            let by = strikes() as usize % items.len();
            items.rotate_left(by);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_are_unique_and_read_back() {
        let names: BTreeSet<&str> = ALL.iter().map(|about| about.name).collect();
        assert_eq!(names.len(), ALL.len());
        for about in ALL {
            assert_eq!(about.name.parse(), Ok(about.mutant));
            assert_eq!(about.mutant.to_string(), about.name);
        }
        assert!("no-such-mutant".parse::<Mutant>().is_err());
    }

    #[test]
    fn at_least_ten_are_like_an_incident() {
        assert!(ALL.iter().filter(|about| !about.like.is_empty()).count() >= 10);
    }

    #[cfg(feature = "mutants")]
    #[test]
    fn one_is_on_when_it_is_chosen() {
        choose(Some(Mutant::NatsLazyFsync));
        assert!(on(Mutant::NatsLazyFsync) && !on(Mutant::VoteNotSynced));
        assert_eq!(strikes(), 1);
        choose(None);
        assert!(!on(Mutant::NatsLazyFsync));
    }
}
