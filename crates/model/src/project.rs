//! Projects: the unit of isolation, of quotas, and of sharding.

use crate::capacity::Capacity;
use crate::cluster::ClusterVersion;
use crate::limits::{
    HISTORY_BYTES_CEILING, HISTORY_BYTES_DEFAULT, HISTORY_TASKS_CEILING, HISTORY_TASKS_DEFAULT,
    PACKAGE_BYTES_CEILING, PACKAGE_BYTES_DEFAULT, PACKAGES_PER_QUOTA, RUN_TIME_CEILING,
    RUN_TIME_DEFAULT, SCHEDULES_CEILING, SCHEDULES_DEFAULT, TASK_TIMEOUT_DEFAULT,
    WEBHOOK_BYTES_CEILING, WEBHOOK_BYTES_DEFAULT, WORK_TEXT_BYTES_MAX,
};
use crate::rejection::{Counted, Rejection};
use crate::units::Millis;

/// What a project may hold and do. Over a bound, a growing command is rejected with `OverQuota`;
/// acks, deletes and releases always go on. Source: design P12.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Quota {
    /// Bytes of message bodies.
    pub bytes_max: u64,
    pub messages_max: u64,
    pub queues_max: u64,
    /// Outcomes kept for keyed requests (24 h of log time each).
    pub retry_keys_max: u64,
    pub tokens_max: u64,
    /// Long polls that wait at once, on one node.
    pub waiters_max: u64,
    /// Messages posted per second, over all nodes; excess posts are delayed. 0 disables the limit.
    pub posts_per_s_max: u64,
    /// Longest timeout of a task.
    pub run_time_ms_max: u64,
    /// Bytes of a webhook's body, after decompression.
    pub webhook_bytes_max: u64,
    /// Bytes of one code package.
    pub package_bytes_max: u64,
    /// Schedules that have not ended.
    pub schedules_max: u64,
    /// Finished tasks that are kept. Over it, old ones are deleted and nothing is rejected.
    pub history_tasks_max: u64,
    /// The same for the bytes of their payloads, logs and results.
    pub history_bytes_max: u64,
    pub capacity: Capacity,
}

impl Default for Quota {
    fn default() -> Self {
        Quota {
            bytes_max: 16 << 30,
            messages_max: 10_000_000,
            queues_max: 10_000,
            retry_keys_max: 1_000_000,
            tokens_max: 1_000,
            waiters_max: 20_000,
            posts_per_s_max: 0,
            run_time_ms_max: RUN_TIME_DEFAULT.0,
            webhook_bytes_max: WEBHOOK_BYTES_DEFAULT,
            package_bytes_max: PACKAGE_BYTES_DEFAULT,
            schedules_max: SCHEDULES_DEFAULT,
            history_tasks_max: HISTORY_TASKS_DEFAULT,
            history_bytes_max: HISTORY_BYTES_DEFAULT,
            capacity: Capacity::default(),
        }
    }
}

impl Quota {
    /// What a project gets whose creator sets no limit. `default` is part of the stored format.
    pub fn of_new_project() -> Quota {
        Quota { schedules_max: SCHEDULES_CEILING, ..Quota::default() }
    }

    /// The limits that apply at a cluster version. Version 1 has lower, fixed ones for tasks.
    pub fn in_force(self, version: ClusterVersion) -> Quota {
        if version >= ClusterVersion::V5 {
            let history_tasks_max =
                self.capacity.history_tasks(self.history_tasks_max, self.history_bytes_max);
            return Quota { history_tasks_max, ..self };
        }
        if version >= ClusterVersion::V2 {
            return self;
        }
        let webhook_bytes_max = WORK_TEXT_BYTES_MAX as u64;
        Quota { run_time_ms_max: TASK_TIMEOUT_DEFAULT.0, webhook_bytes_max, ..self }
    }

    /// The default timeout under `/2`, and of every task below cluster version 6.
    pub fn task_timeout_default(&self) -> Millis {
        TASK_TIMEOUT_DEFAULT.min(Millis(self.run_time_ms_max))
    }

    /// Bytes of all packages of the project together.
    pub fn packages_bytes_max(&self) -> u64 {
        self.package_bytes_max.max(PACKAGE_BYTES_DEFAULT) * PACKAGES_PER_QUOTA
    }

    /// Whether a limit that cluster version 2 added differs from its default.
    pub fn needs_version_2(&self) -> bool {
        let added = |quota: &Quota| (quota.posts_per_s_max, quota.task_limits());
        added(self) != added(&Quota::default())
    }

    /// Whether a limit that cluster version 3 added differs from its default.
    pub fn needs_version_3(&self) -> bool {
        self.history_limits() != Quota::default().history_limits()
    }

    /// Refuses a limit that the cluster cannot support: `CountOutOfRange`.
    pub fn check(&self) -> Result<(), Rejection> {
        let ranges = self.task_limits().into_iter().chain(self.history_limits());
        for (what, count, count_max) in ranges.chain(self.capacity.ranges()) {
            if !(what.min()..=count_max).contains(&count) {
                return Err(Rejection::CountOutOfRange { what, count, count_max });
            }
        }
        Ok(())
    }

    /// Each limit on tasks, with its value and its highest allowed value.
    fn task_limits(&self) -> [(Counted, u64, u64); 4] {
        [
            (Counted::RunTimeQuota, self.run_time_ms_max, RUN_TIME_CEILING.0),
            (Counted::WebhookQuota, self.webhook_bytes_max, WEBHOOK_BYTES_CEILING),
            (Counted::PackageQuota, self.package_bytes_max, PACKAGE_BYTES_CEILING),
            (Counted::SchedulesQuota, self.schedules_max, SCHEDULES_CEILING),
        ]
    }

    fn history_limits(&self) -> [(Counted, u64, u64); 2] {
        [
            (Counted::HistoryTasksQuota, self.history_tasks_max, HISTORY_TASKS_CEILING),
            (Counted::HistoryBytesQuota, self.history_bytes_max, HISTORY_BYTES_CEILING),
        ]
    }
}

/// Changes to a quota; `None` leaves a bound as it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct QuotaPatch {
    pub bytes_max: Option<u64>,
    pub messages_max: Option<u64>,
    pub queues_max: Option<u64>,
    pub retry_keys_max: Option<u64>,
    pub tokens_max: Option<u64>,
    pub waiters_max: Option<u64>,
    pub posts_per_s_max: Option<u64>,
    pub run_time_ms_max: Option<u64>,
    pub webhook_bytes_max: Option<u64>,
    pub package_bytes_max: Option<u64>,
    pub schedules_max: Option<u64>,
    pub history_tasks_max: Option<u64>,
    pub history_bytes_max: Option<u64>,
    pub capacity: Capacity,
}

impl QuotaPatch {
    /// Whether it sets a limit that cluster version 2 added.
    pub fn needs_version_2(&self) -> bool {
        let added = [
            self.posts_per_s_max,
            self.run_time_ms_max,
            self.webhook_bytes_max,
            self.package_bytes_max,
            self.schedules_max,
        ];
        added.iter().any(Option::is_some)
    }

    /// Whether it sets a limit that cluster version 3 added.
    pub fn needs_version_3(&self) -> bool {
        self.history_tasks_max.is_some() || self.history_bytes_max.is_some()
    }

    /// `quota` with the given bounds changed.
    pub fn apply_to(&self, quota: Quota) -> Quota {
        Quota {
            bytes_max: self.bytes_max.unwrap_or(quota.bytes_max),
            messages_max: self.messages_max.unwrap_or(quota.messages_max),
            queues_max: self.queues_max.unwrap_or(quota.queues_max),
            retry_keys_max: self.retry_keys_max.unwrap_or(quota.retry_keys_max),
            tokens_max: self.tokens_max.unwrap_or(quota.tokens_max),
            waiters_max: self.waiters_max.unwrap_or(quota.waiters_max),
            posts_per_s_max: self.posts_per_s_max.unwrap_or(quota.posts_per_s_max),
            run_time_ms_max: self.run_time_ms_max.unwrap_or(quota.run_time_ms_max),
            webhook_bytes_max: self.webhook_bytes_max.unwrap_or(quota.webhook_bytes_max),
            package_bytes_max: self.package_bytes_max.unwrap_or(quota.package_bytes_max),
            schedules_max: self.schedules_max.unwrap_or(quota.schedules_max),
            history_tasks_max: self.history_tasks_max.unwrap_or(quota.history_tasks_max),
            history_bytes_max: self.history_bytes_max.unwrap_or(quota.history_bytes_max),
            capacity: self.capacity.or(quota.capacity),
        }
    }
}

/// What a project holds now; each field is bounded by the field of the same name in `Quota`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Usage {
    pub bytes: u64,
    pub messages: u64,
    pub queues: u64,
    pub retry_keys: u64,
    pub tokens: u64,
    /// Short-lived idempotency keys and deduplication ids: not part of `retry_keys`, and
    /// bounded by `SHORT_KEYS_MAX`.
    pub short_keys: u64,
    /// Keys of outbox rows: part of neither, and bounded by `work::outbox::KEYS_MAX`.
    pub outbox_keys: u64,
}
