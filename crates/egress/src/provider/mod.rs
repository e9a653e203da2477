//! Providers: how traffic for a public address comes to arrive at this machine.
//!
//! Invariant: no provider starts a change after the caller's lease has ended. A change that was
//! started in time can still take effect late, so the holder keeps calling [`Attacher::attach`].

pub(crate) mod aws;
mod links;
mod local;
mod program;

use std::net::Ipv4Addr;
use std::time::Duration;

use tokio::time::Instant;

pub use links::host_addresses;

/// An address of this machine, and the address that others see when it is the source.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Pair {
    pub local: Ipv4Addr,
    pub public: Ipv4Addr,
}

/// The `egress_aws_*` settings. Each defaults to the standard environment variables.
#[derive(Clone, Debug, Default)]
pub struct AwsOptions {
    pub region: Option<String>,
    pub endpoint: Option<String>,
    pub metadata_endpoint: Option<String>,
}

/// Why [`Attacher::attach`] failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AttachError {
    /// For the operator. Contains no credentials.
    pub message: String,
    /// The provider could not be asked, so an address that was attached may still be. Otherwise
    /// the address was found not to be attached.
    pub is_unknown: bool,
}

impl AttachError {
    fn unknown(message: String) -> AttachError {
        AttachError { message, is_unknown: true }
    }

    fn detached(message: String) -> AttachError {
        AttachError { message, is_unknown: false }
    }
}

/// The provider of this machine's addresses. Calls for different pairs may run concurrently.
pub enum Attacher {
    Fixed,
    Local(local::Local),
    Aws(Box<aws::Aws>),
}

impl Attacher {
    /// Provider `static`: the operator has attached the addresses.
    pub fn fixed() -> Attacher {
        Attacher::Fixed
    }

    /// Provider `local`. Without `interface`, it uses the one whose subnet contains the address.
    pub fn local(interface: Option<String>) -> Attacher {
        Attacher::Local(local::Local::new(interface))
    }

    /// Provider `aws`. Reads the environment and does no I/O. Fails on an invalid setting, or if
    /// credentials or the region have no source.
    pub fn aws(options: AwsOptions) -> Result<Attacher, String> {
        Ok(Attacher::Aws(Box::new(aws::Aws::new(options)?)))
    }

    /// Whether this machine could hold the pair. Changes nothing, and makes no remote call.
    pub async fn check(&self, pair: Pair) -> Result<(), String> {
        match self {
            Attacher::Fixed | Attacher::Aws(_) => {
                links::owner(&links::list().await?, pair.local).map(drop)
            }
            Attacher::Local(local) => local.check(pair.local).await,
        }
    }

    /// Makes the address arrive here, if it does not. Idempotent, and takes at most 20 s.
    ///
    /// Call it only under a lease, and at least every [`Attacher::period`] while holding the
    /// address. It starts no change after `lease_left`, and a `local` address expires by then.
    pub async fn attach(&self, pair: Pair, lease_left: Duration) -> Result<(), AttachError> {
        let lease_end = Instant::now() + lease_left;
        let links = links::list().await.map_err(AttachError::unknown)?;
        let owner = || links::owner(&links, pair.local).map_err(AttachError::detached);
        match self {
            Attacher::Fixed => owner().map(drop),
            Attacher::Local(local) => local.attach(&links, pair.local, lease_end).await,
            Attacher::Aws(aws) => aws.attach(pair, owner()?, lease_end).await,
        }
    }

    /// Gives the address up. Idempotent. Only `local` has anything to undo: an Elastic IP stays
    /// associated until the next holder takes it.
    pub async fn detach(&self, pair: Pair) -> Result<(), String> {
        match self {
            Attacher::Fixed => Ok(()),
            Attacher::Local(local) => local.detach(pair.local).await,
            Attacher::Aws(aws) => {
                aws.forget(pair);
                Ok(())
            }
        }
    }

    /// The longest time that a holder should leave between calls of [`Attacher::attach`].
    pub fn period(&self) -> Duration {
        Duration::from_secs(match self {
            Attacher::Local(_) => 1,
            Attacher::Fixed => 5,
            Attacher::Aws(_) => 10,
        })
    }
}
