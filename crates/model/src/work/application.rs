//! Applications: the resources that a deploy created, and its lock. They need cluster version 3.
//!
//! Both are advisory: they keep no other command from changing a resource.

use std::fmt;
use std::str::FromStr;

use crate::ids::CodeName;
use crate::limits::{
    APPLICATION_LOCK_MAX, APPLICATION_RESOURCES_MAX, APPLICATION_TEXT_BYTES_MAX,
    IDENTIFIER_BYTES_MAX, RESOURCE_NAME_BYTES_MAX,
};
use crate::message::shortened;
use crate::rejection::{Quotum, Rejection};
use crate::units::Millis;
use crate::work::deployment::DeploymentReport;

/// Stored as its position. Only append.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ResourceKind {
    Code,
    Queue,
    Subscriber,
    Schedule,
    Route,
    /// The pause of a queue or a schedule that left the manifest, which a later release may end. A
    /// pause by hand has no owner. Needs cluster version 6.
    Pause,
}

impl ResourceKind {
    pub const ALL: [Self; 6] =
        [Self::Code, Self::Queue, Self::Subscriber, Self::Schedule, Self::Route, Self::Pause];

    pub fn name(self) -> &'static str {
        match self {
            ResourceKind::Code => "code",
            ResourceKind::Queue => "queue",
            ResourceKind::Subscriber => "subscriber",
            ResourceKind::Schedule => "schedule",
            ResourceKind::Route => "route",
            ResourceKind::Pause => "pause",
        }
    }
}

impl FromStr for ResourceKind {
    type Err = Rejection;

    fn from_str(text: &str) -> Result<Self, Rejection> {
        Self::ALL.into_iter().find(|kind| kind.name() == text).ok_or_else(|| {
            let (text, all) = (shortened(text), Self::ALL.map(Self::name).join(", "));
            Rejection::setting(format!("Unknown resource kind {text:?}. Use one of {all}"))
        })
    }
}

/// A name that at most one application of a project owns. The resource need not exist.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct OwnedResource {
    pub kind: ResourceKind,
    /// `QUEUE/NAME` for a subscriber, `METHOD PATH` for a route, and `KIND NAME` for a pause.
    pub name: Box<str>,
}

impl OwnedResource {
    pub fn code(name: &CodeName) -> OwnedResource {
        OwnedResource { kind: ResourceKind::Code, name: name.as_str().into() }
    }

    /// What an application owns while it has paused this resource. A route or a subscriber needs
    /// none, because no command pauses those by hand.
    pub fn pause(&self) -> Option<OwnedResource> {
        matches!(self.kind, ResourceKind::Queue | ResourceKind::Schedule)
            .then(|| OwnedResource { kind: ResourceKind::Pause, name: self.to_string().into() })
    }
}

impl fmt::Display for OwnedResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind.name(), self.name)
    }
}

/// Takes, renews or releases an application's lock, and changes its record.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ApplicationUpdate {
    pub name: Box<str>,
    pub lock_id: Box<str>,
    /// Ignored with `renew`.
    pub holder: Box<str>,
    /// From now. 0 releases the lock.
    pub lock_for: Millis,
    /// Requires `lock_id` to be the latest lock, and not released. It may have expired.
    pub renew: bool,
    /// `None` keeps it.
    pub environment: Option<Box<str>>,
    pub own: Vec<OwnedResource>,
    /// Ignored if it is in `own`, or is not the application's.
    pub disown: Vec<OwnedResource>,
    /// A digest of what a worker registered; empty for none. Needs cluster version 4.
    pub registration: Box<str>,
    /// Writes this lock's entry in the history. Needs cluster version 4.
    pub deployment: Option<DeploymentReport>,
}

impl ApplicationUpdate {
    /// Whether it names a `ResourceKind::Pause`.
    pub fn names_pause(&self) -> bool {
        let changed = self.deployment.iter().flat_map(|it| &it.changes).map(|it| &it.resource);
        self.own.iter().chain(&self.disown).chain(changed).any(|it| it.kind == ResourceKind::Pause)
    }

    /// Checks the bounds of every field: `SettingInvalid`, `OverQuota`.
    pub fn check(&self) -> Result<(), Rejection> {
        check_identifier("application name", &self.name)?;
        let length = |what: &str, text: &str, min: usize, max: usize| match text.len() {
            bytes if (min..=max).contains(&bytes) => Ok(()),
            bytes => Err(Rejection::setting(format!(
                "The {what} has {bytes} bytes; it must have {min} to {max}"
            ))),
        };
        let environment = self.environment.as_deref().unwrap_or_default();
        length("lock id", &self.lock_id, 1, IDENTIFIER_BYTES_MAX)?;
        length("registration", &self.registration, 0, IDENTIFIER_BYTES_MAX)?;
        length("holder", &self.holder, 0, APPLICATION_TEXT_BYTES_MAX)?;
        length("environment", environment, 0, APPLICATION_TEXT_BYTES_MAX)?;
        if self.lock_for > APPLICATION_LOCK_MAX {
            let why = format!("A lock lasts at most {APPLICATION_LOCK_MAX}. Renew it instead");
            return Err(Rejection::setting(why));
        }
        self.deployment.iter().try_for_each(DeploymentReport::check)?;
        check_resource_count(self.own.len().max(self.disown.len()))?;
        let mut all = self.own.iter().chain(&self.disown);
        all.try_for_each(|one| length("resource name", &one.name, 1, RESOURCE_NAME_BYTES_MAX))
    }
}

/// Refuses more owned resources than a project may have: `OverQuota`.
pub fn check_resource_count(count: usize) -> Result<(), Rejection> {
    let (what, limit) = (Quotum::ApplicationResources, APPLICATION_RESOURCES_MAX as u64);
    if count as u64 > limit { Err(Rejection::OverQuota { what, limit }) } else { Ok(()) }
}

/// Refuses text that cannot be a URL's path segment as it is: `SettingInvalid`.
pub fn check_identifier(what: &str, text: &str) -> Result<(), Rejection> {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    if is_plain && text.len() <= IDENTIFIER_BYTES_MAX && text.bytes().any(|byte| byte != b'.') {
        return Ok(());
    }
    Err(Rejection::setting(format!(
        "Invalid {what} {:?}. Use 1 to {IDENTIFIER_BYTES_MAX} letters, digits, '.', '_' and '-', \
         and not only dots",
        shortened(text)
    )))
}
