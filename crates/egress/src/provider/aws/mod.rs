//! Provider `aws`: the holder associates an Elastic IP with one of its private addresses.
//!
//! `AssociateAddress` has no fencing token, so a late call of a previous holder wins. Every
//! `attach` therefore reads the association, and restores it if it points elsewhere.
//!
//! Invariants: an association always names its private address; it never displaces another public
//! address; nothing is allocated, released or disassociated.

mod account;
mod ec2;
mod metadata;
mod query;

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout_at};

use self::account::Account;
use self::ec2::{ElasticIp, Target};
use super::links::Link;
use super::{AttachError, AwsOptions, Pair};

/// Limits all requests of one `attach`.
const ATTACH_TIMEOUT: Duration = Duration::from_secs(15);
/// Pauses before each read that confirms an association. EC2's reads are eventually consistent.
const CONFIRM_PAUSES_MS: [u64; 5] = [0, 250, 500, 1_000, 2_000];
/// The time without requests for a pair after its first failure. It doubles up to the maximum.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(20);

pub struct Aws {
    account: Account,
    pairs: Mutex<BTreeMap<Pair, Outcome>>,
}

/// How the last `attach` of a pair ended.
#[derive(Clone)]
enum Outcome {
    Attached { mac: String, target: Target },
    Failed { error: AttachError, backoff: Duration, retry_at: Instant },
}

impl Aws {
    pub(super) fn new(options: AwsOptions) -> Result<Aws, String> {
        Ok(Aws { account: Account::new(options)?, pairs: Mutex::default() })
    }

    /// `link` has the pair's local address. During a backoff, this repeats the last error.
    pub(super) async fn attach(
        &self,
        pair: Pair,
        link: &Link,
        lease_end: Instant,
    ) -> Result<(), AttachError> {
        let mac = link.mac.clone().ok_or_else(|| {
            AttachError::detached(format!(
                "The address {} is on {}, which has no MAC address. Move it to the EC2 network \
                 interface that it is assigned to",
                pair.local, link.name
            ))
        })?;
        let last = self.pairs().get(&pair).cloned();
        let (known, backoff) = match last {
            Some(Outcome::Failed { error, retry_at, .. }) if Instant::now() < retry_at => {
                return Err(error);
            }
            Some(Outcome::Failed { backoff, .. }) => (None, BACKOFF_MAX.min(backoff * 2)),
            Some(Outcome::Attached { mac: old, target }) if old == mac => {
                (Some(target), BACKOFF_MIN)
            }
            _ => (None, BACKOFF_MIN),
        };
        let (outcome, result) = match self.reconcile(pair, &mac, known, lease_end).await {
            Ok(target) => (Outcome::Attached { mac, target }, Ok(())),
            Err(error) => {
                let retry_at = Instant::now() + jitter(backoff);
                (Outcome::Failed { error: error.clone(), backoff, retry_at }, Err(error))
            }
        };
        self.pairs().insert(pair, outcome);
        result
    }

    pub(super) fn forget(&self, pair: Pair) {
        self.pairs().remove(&pair);
    }

    /// Returns where the address points. If that is still `known`, it takes one request.
    async fn reconcile(
        &self,
        pair: Pair,
        mac: &str,
        known: Option<Target>,
        lease_end: Instant,
    ) -> Result<Target, AttachError> {
        let deadline = Instant::now() + ATTACH_TIMEOUT;
        let address = until(deadline, ec2::describe_address(&self.account, pair.public)).await;
        let address = address.map_err(AttachError::unknown)?.ok_or_else(|| {
            AttachError::detached(format!(
                "{} is not an Elastic IP of this AWS account and region. Allocate it, or correct \
                 egress_addresses or egress_aws_region",
                pair.public
            ))
        })?;
        let may_be_here = match (&address.target, known) {
            (Some(target), Some(known)) if *target == known => return Ok(known),
            (Some(target), None) => target.private == pair.local,
            _ => false,
        };
        let found = until(deadline, ec2::find_private(&self.account, mac, pair.local)).await;
        let found = found.map_err(|message| AttachError { message, is_unknown: may_be_here })?;
        let target = usable(found, pair, mac).map_err(AttachError::detached)?;
        if address.target.as_ref() != Some(&target) {
            let moved = until(deadline, self.move_here(pair, &address, &target, lease_end)).await;
            moved.map_err(AttachError::detached)?;
        }
        Ok(target)
    }

    async fn move_here(
        &self,
        pair: Pair,
        address: &ElasticIp,
        target: &Target,
        lease_end: Instant,
    ) -> Result<(), String> {
        ec2::associate(&self.account, address, target, lease_end).await?;
        tracing::info!(
            address = %pair.public,
            private_address = %pair.local,
            interface = target.interface_id,
            previous_interface = address.target.as_ref().map(|old| old.interface_id.as_str()),
            "associated an Elastic IP"
        );
        for pause_ms in CONFIRM_PAUSES_MS {
            sleep(Duration::from_millis(pause_ms)).await;
            let seen = ec2::describe_address(&self.account, pair.public).await?;
            if seen.is_some_and(|seen| seen.target.as_ref() == Some(target)) {
                return Ok(());
            }
        }
        Err(format!(
            "EC2 accepted the association of {} with {}, but does not show it. If this persists, \
             check whether something else moves the address",
            pair.public, pair.local
        ))
    }

    fn pairs(&self) -> MutexGuard<'_, BTreeMap<Pair, Outcome>> {
        self.pairs.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The target for `pair`, unless associating it could give some traffic a wrong source.
fn usable(found: Option<ec2::Private>, pair: Pair, mac: &str) -> Result<Target, String> {
    let Pair { local, public } = pair;
    let found = found.ok_or_else(|| {
        format!(
            "EC2 has no network interface with the MAC address {mac} and the private address \
             {local}. Assign {local} to this machine's interface in EC2"
        )
    })?;
    if found.is_instance_primary {
        return Err(format!(
            "{local} is the instance's primary private address, so all of its traffic would leave \
             from {public}. Use a secondary private address in egress_addresses"
        ));
    }
    match found.public {
        Some(other) if other != public => Err(format!(
            "{local} already has the public address {other}, which {public} would displace. \
             Disassociate it, or use another private address in egress_addresses"
        )),
        _ => Ok(found.target),
    }
}

async fn until<T>(
    deadline: Instant,
    requests: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    timeout_at(deadline, requests).await.unwrap_or_else(|_| {
        Err(format!(
            "AWS did not respond within {} s. Check the route to the EC2 endpoint",
            ATTACH_TIMEOUT.as_secs()
        ))
    })
}

/// A random duration from half of `pause` to all of it, so that machines do not retry in step.
fn jitter(pause: Duration) -> Duration {
    let percent = 50 + RandomState::new().hash_one(()) % 51;
    pause * percent as u32 / 100
}
