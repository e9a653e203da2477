//! Versions of an application's code, as its workers report them. They need cluster version 5.

use std::sync::Arc;

use crate::rejection::Rejection;
use crate::work::application::check_identifier;

/// Identifies a version within its project, as `APPLICATION/NAME`. Both parts are identifiers.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct VersionId(Arc<str>);

impl VersionId {
    /// Rejects: `SettingInvalid`.
    pub fn new(application: &str, name: &str) -> Result<VersionId, Rejection> {
        check_identifier("application name", application)?;
        check_identifier("version", name)?;
        Ok(VersionId([application, "/", name].concat().into()))
    }

    /// The inverse of `as_str`.
    pub fn parse(text: &str) -> Option<VersionId> {
        let (application, name) = text.split_once('/')?;
        check_identifier("application name", application).ok()?;
        check_identifier("version", name).ok().map(|()| VersionId(text.into()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub fn application(&self) -> &str {
        self.parts().0
    }

    /// Unique within the application.
    pub fn name(&self) -> &str {
        self.parts().1
    }

    fn parts(&self) -> (&str, &str) {
        self.0.split_once('/').expect("`new` has joined two parts")
    }
}

/// What a worker reports about its code.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WorkerVersion {
    pub id: VersionId,
    /// Empty if it is unknown, and in a stored runner row.
    pub git_commit: Box<str>,
    /// The entry of the application's `registrations` that has this worker's settings. Empty if it
    /// is unknown. Needs cluster version 7.
    pub registration: Box<str>,
}

impl WorkerVersion {
    /// Rejects: `SettingInvalid`.
    pub fn check(&self) -> Result<(), Rejection> {
        let all = [("git commit", &self.git_commit), ("registration", &self.registration)];
        let mut given = all.into_iter().filter(|(_, text)| !text.is_empty());
        given.try_for_each(|(what, text)| check_identifier(what, text))
    }
}
