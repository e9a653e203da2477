//! The amounts that tasks request and runners offer: memory, CPU, disk and devices. Placement and
//! the engine count all of them alike. Everything but memory needs cluster version 6.

use std::fmt;
use std::str::FromStr;

use crate::limits::{CODE_DEVICE_KINDS_MAX, RUNNER_DEVICES_MAX, TASK_CPUS_MAX};
use crate::work::Program;
use crate::work::application::check_identifier;
use crate::work::pool::TaskLimits;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Resource {
    /// In MiB.
    Memory,
    /// In thousandths of a core.
    Cpu,
    /// In MiB.
    Disk,
    /// Devices of the kind with this name.
    Device(Box<str>),
}

impl Resource {
    /// An amount of it, for the user.
    pub fn describe(&self, amount: u32) -> String {
        let plural = |is_one| if is_one { "" } else { "s" };
        match self {
            Resource::Memory => format!("{amount} MiB of memory"),
            Resource::Cpu => format!("{} CPU{}", Cpus(amount), plural(amount == Cpus::ONE.0)),
            Resource::Disk => format!("{amount} MiB of disk"),
            Resource::Device(kind) => format!("{amount} {kind} device{}", plural(amount == 1)),
        }
    }
}

/// Amounts by ascending resource, none of which is 0.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Resources(Vec<(Resource, u32)>);

impl Resources {
    pub fn memory(mib: u32) -> Resources {
        Resources::from_iter([(Resource::Memory, mib)])
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Resource, u32)> {
        self.0.iter().map(|(resource, amount)| (resource, *amount))
    }

    pub fn get(&self, resource: &Resource) -> u32 {
        self.iter().find(|(own, _)| *own == resource).map_or(0, |(_, amount)| amount)
    }

    pub fn memory_mib(&self) -> u32 {
        self.get(&Resource::Memory)
    }

    /// The amounts that need cluster version 6.
    pub fn beyond_memory(&self) -> &[(Resource, u32)] {
        &self.0[usize::from(self.memory_mib() > 0)..]
    }

    /// The kinds of devices, with their counts.
    pub fn devices(&self) -> impl Iterator<Item = (&str, u32)> {
        self.iter().filter_map(|(resource, count)| match resource {
            Resource::Device(kind) => Some((&**kind, count)),
            _ => None,
        })
    }

    pub fn set(&mut self, resource: &Resource, amount: u32) {
        match (self.0.binary_search_by(|(own, _)| own.cmp(resource)), amount) {
            (Ok(index), 0) => drop(self.0.remove(index)),
            (Ok(index), _) => self.0[index].1 = amount,
            (Err(_), 0) => {}
            (Err(index), _) => self.0.insert(index, (resource.clone(), amount)),
        }
    }

    pub fn add(&mut self, other: &Resources) {
        for (resource, amount) in other.iter() {
            self.set(resource, self.get(resource).saturating_add(amount));
        }
    }

    /// What is left after `other`, which may exceed it.
    pub fn without(&self, other: &Resources) -> Resources {
        let left = |(resource, amount): (&Resource, u32)| {
            (resource.clone(), amount.saturating_sub(other.get(resource)))
        };
        self.iter().map(left).collect()
    }

    /// The first of its amounts that exceeds that of `available`.
    pub fn first_above(&self, available: &Resources) -> Option<(&Resource, u32)> {
        self.iter().find(|(resource, amount)| *amount > available.get(resource))
    }

    pub fn fits_in(&self, available: &Resources) -> bool {
        self.first_above(available).is_none()
    }
}

/// Adds up the amounts of each resource.
impl FromIterator<(Resource, u32)> for Resources {
    fn from_iter<T: IntoIterator<Item = (Resource, u32)>>(amounts: T) -> Resources {
        let mut sum = Resources::default();
        for (resource, amount) in amounts {
            sum.set(&resource, sum.get(&resource).saturating_add(amount));
        }
        sum
    }
}

/// What a runner offers to the tasks that request resources.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RunnerResources {
    /// For all of them together.
    pub total: Resources,
    /// Its operator's limits per task, as far as they are configured.
    pub task_max: TaskLimits,
    pub task_cpus_max: Option<Cpus>,
}

impl RunnerResources {
    /// The offer of a runner that has no other resource.
    pub fn memory(total_mib: u32, task_mib_max: Option<u32>) -> RunnerResources {
        let task_max = TaskLimits { memory_mib: task_mib_max, disk_mib: None };
        RunnerResources { total: Resources::memory(total_mib), task_max, task_cpus_max: None }
    }

    /// The part that cluster version 5 knows.
    pub fn only_memory(&self) -> RunnerResources {
        RunnerResources::memory(self.total.memory_mib(), self.task_max.memory_mib)
    }

    /// The most that one task may request. The limits of its `pool` replace `task_max`.
    pub fn largest(&self, pool: TaskLimits) -> Resources {
        let TaskLimits { memory_mib, disk_mib } = pool.or(self.task_max);
        let capped = |(resource, total): (&Resource, u32)| {
            let limit = match resource {
                Resource::Memory => memory_mib,
                Resource::Cpu => self.task_cpus_max.map(|cpus| cpus.0),
                Resource::Disk => disk_mib,
                Resource::Device(_) => None,
            };
            (resource.clone(), total.min(limit.unwrap_or(u32::MAX)))
        };
        self.total.iter().map(capped).collect()
    }
}

/// CPU cores, in thousandths.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Cpus(pub u32);

impl Cpus {
    pub const ONE: Cpus = Cpus(1_000);
    /// The kernel enforces no smaller quota.
    pub const MIN: Cpus = Cpus(10);
    pub const MAX: Cpus = Cpus(TASK_CPUS_MAX * Cpus::ONE.0);

    fn checked(self) -> Result<Cpus, String> {
        let why = || format!("cpus must be a number from {} to {}", Cpus::MIN, Cpus::MAX);
        (Cpus::MIN..=Cpus::MAX).contains(&self).then_some(self).ok_or_else(why)
    }
}

/// Reads a decimal number of cores, and rounds it to thousandths. The error is for the user.
impl FromStr for Cpus {
    type Err = String;

    fn from_str(text: &str) -> Result<Cpus, String> {
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        let is_decimal = whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit());
        let tenths = format!("{whole}{fraction:0<4.4}").parse::<u32>().ok().filter(|_| is_decimal);
        Cpus(tenths.map_or(0, |tenths| tenths.saturating_add(5) / 10)).checked()
    }
}

impl fmt::Display for Cpus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = format!("{}.{:03}", self.0 / Cpus::ONE.0, self.0 % Cpus::ONE.0);
        f.pad(text.trim_end_matches('0').trim_end_matches('.'))
    }
}

/// So many devices of one kind for each task. Its text is `KIND=COUNT`, or `KIND` for one.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct DeviceRequest {
    pub kind: Box<str>,
    pub count: u32,
}

impl DeviceRequest {
    fn check(&self) -> Result<(), String> {
        check_identifier("device name", &self.kind).map_err(|why| why.to_string())?;
        let why = || format!("A device is NAME=COUNT, with a count from 1 to {RUNNER_DEVICES_MAX}");
        (1..=RUNNER_DEVICES_MAX).contains(&self.count).then_some(()).ok_or_else(why)
    }
}

impl FromStr for DeviceRequest {
    type Err = String;

    fn from_str(text: &str) -> Result<DeviceRequest, String> {
        let (kind, count) = text.split_once('=').unwrap_or((text, "1"));
        let request = DeviceRequest { kind: kind.into(), count: count.parse().unwrap_or(0) };
        request.check().map(|()| request)
    }
}

impl fmt::Display for DeviceRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.kind, self.count)
    }
}

impl Program {
    /// What each of its tasks requests.
    pub fn resources(&self) -> Resources {
        let plain = [
            (Resource::Memory, self.memory_mib),
            (Resource::Cpu, self.cpus.map(|cpus| cpus.0)),
            (Resource::Disk, self.disk_mib),
        ];
        let plain = plain.into_iter().filter_map(|(resource, amount)| Some((resource, amount?)));
        let devices = self.devices.iter().map(|it| (Resource::Device(it.kind.clone()), it.count));
        plain.chain(devices).collect()
    }

    /// Whether it has a setting of `resources.rs` or `volume.rs` that cluster version 6 added.
    pub fn has_newer_resources(&self) -> bool {
        self.cpus.is_some()
            || self.disk_mib.or(self.shm_mib).is_some()
            || !self.devices.is_empty()
            || self.volumes.is_some()
    }

    /// Checks `cpus` and `devices`. The error is for the user.
    pub fn check_resources(&self) -> Result<(), String> {
        self.cpus.map(Cpus::checked).transpose()?;
        self.devices.iter().try_for_each(DeviceRequest::check)?;
        if self.devices.len() > CODE_DEVICE_KINDS_MAX {
            return Err(format!(
                "A task can have at most {CODE_DEVICE_KINDS_MAX} kinds of devices"
            ));
        }
        let is_ordered = self.devices.is_sorted_by(|a, b| a.kind < b.kind);
        is_ordered.then_some(()).ok_or_else(|| "A kind of device is listed twice".to_owned())
    }
}

/// What an attempt has used, as far as its runner could measure that. Needs cluster version 6.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct AttemptUsage {
    /// Of its program, or 128 plus the signal that killed it. A handler that responds has none.
    pub exit_code: Option<u32>,
    /// Without the page cache.
    pub peak_memory_kib: Option<u32>,
    pub cpu_ms: Option<u64>,
}

impl AttemptUsage {
    pub fn is_empty(&self) -> bool {
        *self == AttemptUsage::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_read_as_users_write_them() {
        let cpus = |text: &str| text.parse::<Cpus>().ok().map(|it| it.to_string());
        assert_eq!(["20", ".5", "1.23456"].map(|text| cpus(text).unwrap()), ["20", "0.5", "1.235"]);
        assert_eq!(["0", "-1", "NaN", "inf", "1e9", "two"].map(cpus), [const { None }; 6]);
        let device = |text: &str| text.parse::<DeviceRequest>().ok().map(|it| it.to_string());
        assert_eq!(["gpu", "gpu=2"].map(|text| device(text).unwrap()), ["gpu=1", "gpu=2"]);
        assert_eq!(["", "gpu=0", "gpu=", "/dev/null"].map(device), [const { None }; 4]);
    }

    #[test]
    fn a_limit_of_the_pool_replaces_that_of_the_runner_within_its_total() {
        let total = Resources::from_iter([(Resource::Disk, 50), (Resource::Memory, 900)]);
        let task_max = TaskLimits { memory_mib: Some(100), disk_mib: Some(10) };
        let runner = RunnerResources { total, task_max, task_cpus_max: Some(Cpus::ONE) };
        let largest = runner.largest(TaskLimits { memory_mib: None, disk_mib: Some(70) });
        assert_eq!(largest, Resources(vec![(Resource::Memory, 100), (Resource::Disk, 50)]));
    }
}
