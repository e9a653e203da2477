//! The countable devices of a machine, and which of them are in use.
//!
//! Invariant: a worker runs with a device only while its container has the device's lease. A
//! container that waits for a worker has none, because only its init process runs.

use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use bessemer_model::limits::RUNNER_DEVICES_MAX;
use bessemer_model::work::application::check_identifier;
use bessemer_model::work::{DeviceRequest, Resource, Resources};
use bessemer_shim::DeviceLock;

/// The setting `task_devices`.
#[derive(Clone, Debug, Default)]
pub struct HostDevices {
    devices: Vec<Device>,
    /// Whether the machine has any, also in the parts of other runners.
    is_declared: bool,
    /// Whether the engine supports CDI, once that is known.
    has_cdi: OnceLock<bool>,
}

#[derive(Clone, Debug)]
struct Device {
    kind: Box<str>,
    /// A path, or a name of the Container Device Interface (CDI).
    source: String,
    /// The log says that it is absent.
    is_reported: Arc<AtomicBool>,
}

/// Devices that nobody else gets until this is dropped.
#[derive(Debug, Default)]
pub(crate) struct DeviceLease {
    sources: Vec<String>,
    locks: Vec<DeviceLock>,
}

pub(super) fn is_path(source: &str) -> bool {
    source.starts_with('/')
}

/// The group of the device file at `source`; `None` if there is none.
pub(super) fn group_of(source: &str) -> Option<u32> {
    let metadata = std::fs::metadata(source).ok().filter(|_| is_path(source))?;
    let kind = metadata.file_type();
    (kind.is_char_device() || kind.is_block_device()).then(|| metadata.gid())
}

/// Whether it has the form `VENDOR/CLASS=NAME`, and stands for one device.
fn is_cdi_name(source: &str) -> bool {
    let parts = source.split_once('/').and_then(|(_, rest)| rest.split_once('='));
    parts.is_some_and(|(class, name)| !class.is_empty() && !["", "all"].contains(&name))
}

impl HostDevices {
    /// Each entry is `KIND=SOURCE`, and is one device. The error is for the operator.
    pub fn parse<'a>(entries: impl IntoIterator<Item = &'a str>) -> Result<HostDevices, String> {
        let mut devices: Vec<Device> = Vec::new();
        for entry in entries {
            let parts = entry.split_once('=').filter(|(_, it)| is_path(it) || is_cdi_name(it));
            let (kind, source) = parts.ok_or_else(|| {
                format!(
                    "{entry:?} does not name one device, as gpu=/dev/dri/renderD128 and \
                     gpu=nvidia.com/gpu=0 do"
                )
            })?;
            check_identifier("device name", kind).map_err(|why| why.to_string())?;
            if devices.iter().any(|it| DeviceLock::path(&it.source) == DeviceLock::path(source)) {
                return Err(format!("the device {source} is listed twice"));
            }
            let (kind, source) = (kind.into(), source.to_owned());
            devices.push(Device { kind, source, is_reported: Arc::default() });
        }
        if devices.len() > RUNNER_DEVICES_MAX as usize {
            return Err(format!("there are more than {RUNNER_DEVICES_MAX} entries"));
        }
        Ok(HostDevices { is_declared: !devices.is_empty(), devices, ..HostDevices::default() })
    }

    /// Keeps those that belong to the runner of one of so many Raft groups.
    pub fn divide(&mut self, group: usize, groups: usize) {
        let mut indexes = 0..;
        self.devices.sort_by(|a, b| a.kind.cmp(&b.kind));
        self.devices.retain(|_| indexes.next().is_some_and(|index| index % groups == group));
    }

    pub(super) fn is_declared(&self) -> bool {
        self.is_declared
    }

    pub(super) fn note_engine(&self, has_cdi: bool) {
        self.has_cdi.get_or_init(|| has_cdi);
    }

    /// Why a device cannot be used. The engine finds out whether a CDI name exists only when it
    /// starts a container.
    fn absence(&self, Device { source, .. }: &Device) -> Option<String> {
        let why = if is_path(source) && group_of(source).is_none() {
            "there is no device file at that path".to_owned()
        } else if !is_path(source) && self.has_cdi.get() == Some(&false) {
            "the container engine has no CDI support. Use Docker 25 or later with the feature cdi, \
             and restart"
                .to_owned()
        } else {
            format!("its lock file cannot be opened: {}", DeviceLock::open(source).err()?)
        };
        Some(format!("the device {source} is absent, because {why}"))
    }

    /// A sentence for each device that cannot be used now.
    pub fn absences(&self) -> Vec<String> {
        self.devices.iter().filter_map(|device| self.absence(device)).collect()
    }

    fn present(&self) -> impl Iterator<Item = &Device> {
        self.devices.iter().filter(|device| {
            let absence = self.absence(device);
            let is_reported = device.is_reported.swap(absence.is_some(), Ordering::Relaxed);
            if let Some(why) = absence.as_ref().filter(|_| !is_reported) {
                tracing::warn!("{why}");
            }
            absence.is_none()
        })
    }

    pub(crate) fn total(&self) -> Resources {
        self.present().map(|device| (Resource::Device(device.kind.clone()), 1)).collect()
    }

    /// Takes all of `wanted`, or nothing. The error is a request that cannot be met now.
    pub(crate) fn acquire<'a>(
        &self,
        wanted: &'a [DeviceRequest],
    ) -> Result<DeviceLease, &'a DeviceRequest> {
        let mut lease = DeviceLease::default();
        for request in wanted {
            let all = self.present().filter(|it| it.kind == request.kind);
            let free =
                all.filter_map(|it| Some((it.source.clone(), DeviceLock::take(&it.source)?)));
            let (sources, locks): (Vec<_>, Vec<_>) = free.take(request.count as usize).unzip();
            if sources.len() < request.count as usize {
                return Err(request);
            }
            lease.sources.extend(sources);
            lease.locks.extend(locks);
        }
        Ok(lease)
    }
}

impl DeviceLease {
    /// That of a worker that an earlier start of the runner has left. Its guard has the locks too.
    pub fn adopt(sources: &[String]) -> DeviceLease {
        let locks = sources.iter().filter_map(|source| DeviceLock::join(source).ok()).collect();
        DeviceLease { sources: sources.to_vec(), locks }
    }

    pub fn sources(&self) -> &[String] {
        &self.sources
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_device_has_one_lease_and_a_missing_one_is_not_offered() {
        let entries = ["a=/dev/null", "a=/dev/none", "a=v.test/c=0", "b=/dev/zero", "b=/dev"];
        let devices = HostDevices::parse(entries).unwrap();
        assert_eq!(Vec::from_iter(devices.total().devices()), [("a", 2), ("b", 1)]);
        let without_cdi = devices.clone();
        without_cdi.note_engine(false);
        assert_eq!(without_cdi.absences().len(), 3);
        let acquire = |texts: &[&str]| {
            devices.acquire(&Vec::from_iter(texts.iter().map(|it| it.parse().unwrap()))).ok()
        };
        let adopted = DeviceLease::adopt(&["/dev/null".to_owned()]);
        assert!(acquire(&["b", "a=2"]).is_none());
        let both = acquire(&["b", "a"]).unwrap();
        assert_eq!(both.sources(), ["/dev/zero", "v.test/c=0"]);
        assert!(acquire(&["a"]).is_none());
        drop(adopted);
        assert_eq!(acquire(&["a"]).unwrap().sources(), ["/dev/null"]);
    }

    #[test]
    fn each_entry_is_one_device() {
        for entries in [
            &["gpu"][..],
            &["gpu=0"],
            &["gpu=nvidia.com/gpu=all"],
            &["a=/dev/null", "b=/dev/./null"],
        ] {
            assert!(HostDevices::parse(entries.iter().copied()).is_err(), "{entries:?}");
        }
    }
}
