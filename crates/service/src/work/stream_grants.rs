//! Grants: signed texts that let a browser read the stream of one job until they expire.
//!
//! Nothing is stored. The MAC's key is derived from the secret of the project's Raft group, so
//! every node verifies a grant, and none can be revoked except by deleting its job.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bessemer_model::limits::{STREAM_URL_TTL_MAX, STREAM_URL_TTL_MIN};
use bessemer_model::units::TimeSpan;
use bessemer_model::{Millis, ProjectId, Rejection, TaskId};
use subtle::ConstantTimeEq;

use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service};

const PURPOSE: &str = "bessemer 2027-01-08 stream grant";
const MAC_BYTES: usize = 20;

/// The right to read one stream. Outside this crate, only `Service::verify_stream_grant` gives one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StreamGrant {
    pub(super) project: ProjectId,
    pub(super) job: TaskId,
    pub(super) children: bool,
    /// By the nodes' wall clocks.
    expires_at: Millis,
}

impl StreamGrant {
    fn claims(&self) -> Vec<u8> {
        let (job, expires_at) = (self.job.0.to_be_bytes(), self.expires_at.0.to_be_bytes());
        [&job[..], &expires_at, &[self.children.into()], self.project.as_str().as_bytes()].concat()
    }

    fn mac(&self, key: &[u8; 32]) -> [u8; MAC_BYTES] {
        let hash = blake3::keyed_hash(key, &self.claims());
        *hash.as_bytes().first_chunk().expect("a hash has 32 bytes")
    }

    pub(crate) fn text(&self, mac: &[u8; MAC_BYTES]) -> String {
        URL_SAFE_NO_PAD.encode([&mac[..], &self.claims()].concat())
    }

    /// What a text claims, and its MAC. Neither is verified.
    pub(crate) fn parse(text: &str) -> Option<(StreamGrant, [u8; MAC_BYTES])> {
        let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let (mac, rest) = bytes.split_first_chunk()?;
        let (job, rest) = rest.split_first_chunk()?;
        let (expires_at, rest) = rest.split_first_chunk()?;
        let (children, project) = rest.split_first().filter(|(flag, _)| **flag <= 1)?;
        let grant = StreamGrant {
            project: ProjectId::new(str::from_utf8(project).ok()?),
            job: TaskId(u64::from_be_bytes(*job)),
            children: *children == 1,
            expires_at: Millis(u64::from_be_bytes(*expires_at)),
        };
        Some((grant, *mac))
    }
}

impl Service {
    /// A grant for the job of `task`, as text for a URL, and when it expires. Its holder sees all
    /// children, so `children` needs a caller who may read every task.
    pub async fn grant_stream(
        &self,
        caller: &Caller,
        project: &ProjectId,
        task: TaskId,
        children: bool,
        ttl: Millis,
    ) -> Result<(String, Millis), ServiceError> {
        caller.may_read_some(project, Freshness::Current)?;
        if children {
            caller.may_read(project, Freshness::Current)?;
        }
        if !(STREAM_URL_TTL_MIN..=STREAM_URL_TTL_MAX).contains(&ttl) {
            let (min, max) = (TimeSpan(STREAM_URL_TTL_MIN), TimeSpan(STREAM_URL_TTL_MAX));
            let why = format!("The URL's ttl_ms is {}; it must be from {min} to {max}", ttl.0);
            return Err(Rejection::StreamInvalid { why: why.into() }.into());
        }
        self.catch_up_for(project, Freshness::Current).await?;
        let job = self.look(project, |rows| self.stream_job(rows, Some(caller), project, task))?.id;
        let expires_at = Millis(self.runtime.wall_ms()).after(ttl);
        let grant = StreamGrant { project: project.clone(), job, children, expires_at };
        let key = self.derived_key(project, PURPOSE).await?;
        Ok((grant.text(&grant.mac(&key)), expires_at))
    }

    /// Refuses: `Unauthorized` for a text that this cluster has not signed, or that has expired.
    pub async fn verify_stream_grant(&self, text: &str) -> Result<StreamGrant, ServiceError> {
        let (grant, mac) = StreamGrant::parse(text).ok_or(ServiceError::Unauthorized)?;
        let key = self.derived_key(&grant.project, PURPOSE).await?;
        if !bool::from(grant.mac(&key).ct_eq(&mac)) {
            return Err(ServiceError::Unauthorized);
        }
        self.time_left(&grant).map(|_| grant)
    }

    /// The time until a grant expires. Refuses: `Unauthorized` after that.
    pub(super) fn time_left(&self, grant: &StreamGrant) -> Result<Duration, ServiceError> {
        match grant.expires_at.0.saturating_sub(self.runtime.wall_ms()) {
            0 => Err(ServiceError::Unauthorized),
            ms => Ok(Duration::from_millis(ms)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mac_covers_every_byte_of_a_grant() {
        let (key, project) = ([7; 32], ProjectId::new("shop"));
        let grant = StreamGrant { project, job: TaskId(5), children: false, expires_at: Millis(9) };
        let is_valid = |bytes: &[u8]| {
            let parsed = StreamGrant::parse(&URL_SAFE_NO_PAD.encode(bytes));
            parsed.is_some_and(|(grant, mac)| grant.mac(&key) == mac)
        };
        let text = grant.text(&grant.mac(&key));
        assert_eq!(StreamGrant::parse(&text), Some((grant.clone(), grant.mac(&key))));
        let bytes = URL_SAFE_NO_PAD.decode(text).unwrap();
        for at in 0..bytes.len() {
            assert!(!is_valid(&bytes[..at]), "cut at {at}");
            for bit in 0..8 {
                let mut changed = bytes.clone();
                changed[at] ^= 1 << bit;
                assert!(!is_valid(&changed), "bit {bit} of byte {at}");
            }
        }
    }
}
