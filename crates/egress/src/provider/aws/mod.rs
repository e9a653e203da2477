//! Provider `aws`: the holder associates an Elastic IP with one of its private addresses.
//!
//! `AssociateAddress` has no fencing token, so a late call of a previous holder wins. Every
//! `attach` therefore reads the association, and restores it if it points elsewhere.
//!
//! Reads can be minutes old, so only an accepted `AssociateAddress` shows that the address is here.
//! Every claim starts with one, and repeats it with backoff until a read agrees.
//!
//! Invariants: an association always names its private address; it never displaces another public
//! address; nothing is allocated, released or disassociated.

mod account;
mod ec2;
mod metadata;
pub(crate) mod query;

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout_at};

use self::account::Account;
use self::ec2::Target;
use super::links::Link;
use super::{AttachError, AwsOptions, Pair};

/// Limits all requests of one `attach`.
const ATTACH_TIMEOUT: Duration = Duration::from_secs(15);
/// Pauses before the first reads of a new association, which also give it time to take effect.
const CONFIRM_PAUSES_MS: [u64; 5] = [0, 250, 500, 1_000, 2_000];
/// How long reads may contradict an accepted association.
const READ_LAG_MAX: Duration = Duration::from_secs(600);
/// The time until an association that no read shows is first repeated. It then doubles.
const REPEAT_PAUSE_MIN: Duration = Duration::from_secs(10);
/// The time without requests for a pair after its first failure. It doubles up to the maximum.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(20);

pub struct Aws {
    account: Account,
    pairs: Mutex<BTreeMap<Pair, Claim>>,
}

/// What is known about a pair since this machine became its holder.
#[derive(Clone, Default)]
struct Claim {
    accepted: Option<Association>,
    /// Of the last `attach`.
    failure: Option<Failure>,
}

#[derive(Clone)]
struct Association {
    mac: String,
    target: Target,
    accepted_at: Instant,
    /// `None` once a read has shown it.
    repeat_at: Option<Instant>,
}

#[derive(Clone)]
struct Failure {
    error: AttachError,
    backoff: Duration,
    retry_at: Instant,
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
        let Claim { accepted, failure } = self.pairs().get(&pair).cloned().unwrap_or_default();
        let backoff = match failure {
            Some(last) if Instant::now() < last.retry_at => return Err(last.error),
            Some(last) => BACKOFF_MAX.min(last.backoff * 2),
            None => BACKOFF_MIN,
        };
        let known = accepted.filter(|known| known.mac == mac);
        let result = self.reconcile(pair, &mac, known.clone(), lease_end).await;
        let claim = match result.clone() {
            Ok(accepted) => Claim { accepted: Some(accepted), failure: None },
            Err(error) => Claim {
                accepted: known.filter(|_| error.is_unknown),
                failure: Some(Failure {
                    error,
                    backoff,
                    retry_at: Instant::now() + jitter(backoff),
                }),
            },
        };
        self.pairs().insert(pair, claim);
        result.map(drop)
    }

    pub(super) fn forget(&self, pair: Pair) {
        self.pairs().remove(&pair);
    }

    /// Takes one request if EC2 shows `known`.
    async fn reconcile(
        &self,
        pair: Pair,
        mac: &str,
        known: Option<Association>,
        lease_end: Instant,
    ) -> Result<Association, AttachError> {
        let deadline = Instant::now() + ATTACH_TIMEOUT;
        let may_lag = known.as_ref().is_some_and(|it| it.accepted_at.elapsed() < READ_LAG_MAX);
        let address = until(deadline, ec2::describe_address(&self.account, pair.public)).await;
        let address = address.map_err(AttachError::unknown)?.ok_or_else(|| AttachError {
            message: format!(
                "{} is not an Elastic IP of this AWS account and region. Allocate it, or correct \
                 egress_addresses or egress_aws_region",
                pair.public
            ),
            is_unknown: may_lag,
        })?;
        let may_be_here = match &known {
            Some(known) if address.target.as_ref() == Some(&known.target) => {
                return Ok(Association { repeat_at: None, ..known.clone() });
            }
            Some(Association { repeat_at: Some(_), .. }) if !may_lag => {
                return Err(AttachError::detached(format!(
                    "EC2 accepted the association of {} with {}, but does not show it after {} \
                     minutes. Check whether something else moves the address",
                    pair.public,
                    pair.local,
                    READ_LAG_MAX.as_secs() / 60
                )));
            }
            Some(known) if known.repeat_at.is_some_and(|at| Instant::now() < at) => {
                return Ok(known.clone());
            }
            Some(known) => known.repeat_at.is_some(),
            None => address.target.as_ref().is_some_and(|target| target.private == pair.local),
        };
        let found = until(deadline, ec2::find_private(&self.account, mac, pair.local)).await;
        let found = found.map_err(|message| AttachError { message, is_unknown: may_be_here })?;
        let target = usable(found, pair, mac).map_err(AttachError::detached)?;
        let unseen = known.filter(|known| known.repeat_at.is_some());
        let is_unknown = unseen.is_some() || address.target.as_ref() == Some(&target);
        let sent = until(deadline, ec2::associate(&self.account, &address, &target, lease_end));
        sent.await.map_err(|message| AttachError { message, is_unknown })?;
        tracing::info!(
            address = %pair.public,
            private_address = %pair.local,
            interface = target.interface_id,
            previous_interface = address.target.as_ref().map(|old| old.interface_id.as_str()),
            "associated an Elastic IP"
        );
        let accepted_at = unseen.as_ref().map_or_else(Instant::now, |known| known.accepted_at);
        let is_shown =
            unseen.is_none() && until(deadline, self.confirm(pair, &target)).await == Ok(true);
        let pause = accepted_at.elapsed().max(REPEAT_PAUSE_MIN);
        let repeat_at = (!is_shown).then(|| Instant::now() + pause);
        Ok(Association { mac: mac.to_owned(), target, accepted_at, repeat_at })
    }

    /// Whether a read shows the association within a few seconds.
    async fn confirm(&self, pair: Pair, target: &Target) -> Result<bool, String> {
        for pause_ms in CONFIRM_PAUSES_MS {
            sleep(Duration::from_millis(pause_ms)).await;
            let seen = ec2::describe_address(&self.account, pair.public).await?;
            if seen.is_some_and(|seen| seen.target.as_ref() == Some(target)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn pairs(&self) -> MutexGuard<'_, BTreeMap<Pair, Claim>> {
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
