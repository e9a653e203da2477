//! Writes a code package to the log, part by part.
//!
//! Invariant: one part is in memory at a time.

use std::future::ready;
use std::time::Duration;

use bessemer_engine::read_work;
use bessemer_model::limits::{GENERATED_KEY_PREFIX, PACKAGE_PART_BYTES};
use bessemer_model::{NotDone, PackageId, ProjectId, Rejection, WorkCommand, WorkOutcome};
use bessemer_seam::BoxFuture;

use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service, mismatched};

/// How often a part of a package is sent whose outcome is unknown: it is kept once.
const PART_TRIES: usize = 5;
/// After a part an upload rests for so many times as long as that took, up to the longest: disks
/// that are busy with packages keep all others waiting.
const PART_RESTS: u32 = 3;
const REST_MAX: Duration = Duration::from_millis(100);

/// An uploaded package, wherever the caller keeps it.
pub trait PackageSource: Sync {
    fn bytes(&self) -> u64;

    /// The BLAKE3 hash of all its bytes.
    fn digest(&self) -> [u8; 32];

    /// The `length` bytes at `offset`; the range lies within the package.
    fn read(&self, offset: u64, length: usize) -> BoxFuture<'_, Result<Vec<u8>, NotDone>>;
}

impl PackageSource for Vec<u8> {
    fn bytes(&self) -> u64 {
        self.len() as u64
    }

    fn digest(&self) -> [u8; 32] {
        blake3::hash(self).into()
    }

    fn read(&self, offset: u64, length: usize) -> BoxFuture<'_, Result<Vec<u8>, NotDone>> {
        Box::pin(ready(Ok(self[offset as usize..][..length].to_vec())))
    }
}

impl Service {
    /// Waits until local reads of `project` are as fresh as that.
    pub async fn catch_up_for(
        &self,
        project: &ProjectId,
        freshness: Freshness,
    ) -> Result<(), ServiceError> {
        self.catch_up(self.groups.of_project(project), freshness).await
    }

    /// The idempotency key of the package that an upload under `key` begins with. It is short-lived
    /// if `key` is.
    fn package_key(key: &str) -> String {
        let derived = format!("package/{}", blake3::hash(key.as_bytes()).to_hex());
        let prefix = if key.starts_with(GENERATED_KEY_PREFIX) { GENERATED_KEY_PREFIX } else { "" };
        format!("{prefix}{derived}")
    }

    /// Hands a package to the log, part by part, in a quarter of the time. One that no code takes is forgotten.
    /// Under the caller's key, so that it is the same package when the request comes again.
    /// Skips the parts that are stored, by an earlier or a concurrent upload of the same bytes.
    pub(super) async fn upload(
        &self,
        caller: &Caller,
        project: &ProjectId,
        package: &dyn PackageSource,
        key: Option<&str>,
    ) -> Result<PackageId, ServiceError> {
        let bytes = package.bytes();
        let begin = WorkCommand::BeginPackage { digest: package.digest(), bytes };
        let key = key.map(Self::package_key);
        let begun = self.work(caller, project, begin, key.as_deref()).await?;
        let WorkOutcome::PackageBegun { id } = begun else { mismatched("BeginPackage") };
        let mut rest = Duration::ZERO;
        for part in 0..bytes.div_ceil(PACKAGE_PART_BYTES) {
            if !rest.is_zero() {
                self.runtime.sleep(std::mem::take(&mut rest)).await;
            }
            let stored = self.look(project, |rows| read_work::package(rows, id))?;
            if stored.is_some_and(|stored| part < u64::from(stored.parts)) {
                continue;
            }
            let offset = part * PACKAGE_PART_BYTES;
            let read = package.read(offset, PACKAGE_PART_BYTES.min(bytes - offset) as usize).await;
            let data = read.map_err(ServiceError::NotDone)?;
            let (sent, mut tries_left) = (self.runtime.elapsed(), PART_TRIES);
            loop {
                let (part, bytes) = (part as u32, data.clone());
                let append = WorkCommand::AppendPackage { package: id, part, bytes };
                tries_left -= 1;
                match self.do_work(caller, project, append, None).await {
                    Err(ServiceError::Unknown) if tries_left > 0 => {}
                    // Gone since it was put: that answers, or refuses.
                    Err(ServiceError::Rejected(Rejection::PackageMissing { .. })) => return Ok(id),
                    result => break result?,
                }
            }
            rest = REST_MAX.min(PART_RESTS * (self.runtime.elapsed() - sent));
        }
        Ok(id)
    }
}
