//! Which attempts may run in the same instance.

use std::sync::Arc;

use bessemer_model::work::{Job, Program, Sensitive, TaskLimits, WarmVersion};
use bessemer_package::{Layout, Start};

use super::loader::Loader;
use crate::containers::Bind;

/// All that an instance keeps from its start.
#[derive(Clone)]
pub(super) struct Identity {
    project: u64,
    /// Its image has no digest, and its handler is `*` if a loader can call any.
    program: Program,
    secrets: Vec<(Box<str>, Sensitive)>,
    limits: TaskLimits,
    /// Of the image, once it is known. A local image has none.
    digest: Option<Box<str>>,
    /// That of the job that it was created from.
    handler: Box<str>,
    /// Of the package, once it is unpacked.
    pub layout: Option<Arc<Layout>>,
    /// What its volumes were at its start. It would keep writing to an unmounted file system.
    pub binds: Vec<Bind>,
    /// One for each code package whose tasks it ran.
    pub versions: Vec<WarmVersion>,
}

impl Identity {
    pub fn of(job: &Job) -> Identity {
        let (image, digest) = match job.program.image.split_once('@') {
            Some((image, digest)) => (image.into(), Some(digest.into())),
            None => (job.program.image.clone(), None),
        };
        let has_loader = matches!(Loader::of(&job.program), Ok(Some(_)));
        let program = Program {
            image,
            handler: if has_loader { "*" } else { "" }.into(),
            instance_concurrency: job.program.instance_concurrency.filter(|count| *count > 1),
            ..job.program.clone()
        };
        let versions = vec![job.warm.as_ref().map(|warm| warm.version).unwrap_or_default()];
        let (project, secrets, limits) = (job.project, job.secrets.clone(), job.limits);
        let handler = job.program.handler.clone();
        let (layout, binds) = (None, Vec::new());
        Identity { project, program, secrets, limits, digest, handler, layout, binds, versions }
    }

    /// That of the job that it was created from.
    pub fn version(&self) -> WarmVersion {
        self.versions[0]
    }

    /// What its code package declares; 0 for nothing.
    pub fn memory_mib(&self) -> u64 {
        self.program.memory_mib.unwrap_or(0).into()
    }

    pub fn has_device(&self, kind: &str) -> bool {
        self.program.devices.iter().any(|request| *request.kind == *kind)
    }

    /// Records the image, as `NAME@DIGEST`, that the instance was started from.
    pub fn pin(&mut self, image: &str) {
        self.digest = image.split_once('@').map(|(_, digest)| digest.into());
    }

    /// Whether an instance with this identity may run the job of `wanted`.
    pub fn serves(&self, wanted: &Identity) -> bool {
        let version = wanted.version();
        let is_current = match self.versions.iter().find(|known| known.code == version.code) {
            Some(known) => {
                *known == version && (wanted.digest.is_none() || wanted.digest == self.digest)
            }
            // Only a loader can switch functions. Without a digest, the image may be another build.
            None => {
                !self.program.handler.is_empty()
                    && wanted.digest == self.digest
                    && (self.digest.is_some() || self.program.image.is_empty())
            }
        };
        is_current
            && (self.project, self.limits) == (wanted.project, wanted.limits)
            && (&self.program, &self.secrets) == (&wanted.program, &wanted.secrets)
            && (self.versions.contains(&version) || self.has_root_of(wanted))
    }

    /// A handler's name decides whether the zip's top folder is dropped.
    fn has_root_of(&self, wanted: &Identity) -> bool {
        let start = Start { handler: wanted.handler.clone(), ..Start::of(&wanted.program) };
        self.layout.as_ref().is_none_or(|layout| layout.fits(&start))
    }

    pub fn add(&mut self, version: WarmVersion) {
        if !self.versions.contains(&version) {
            self.versions.push(version);
        }
    }
}

#[cfg(test)]
mod tests {
    use bessemer_model::work::WarmJob;
    use bessemer_model::{CodeId, CodeName, Millis, PackageId, TaskId};

    use super::*;

    fn identity(code: u64, stamp: u64, change: fn(&mut Job)) -> Identity {
        let (handler, runtime) = (format!("app.f{code}").into(), "python".into());
        let program = Program { handler, runtime, ..Default::default() };
        let mut job = Job::new(TaskId(1), CodeName::new("a"), program, Millis(1));
        let version = WarmVersion { code: CodeId(code), stamp };
        job.warm = Some(Box::new(WarmJob { version, ..WarmJob::default() }));
        change(&mut job);
        Identity::of(&job)
    }

    #[test]
    fn functions_share_an_instance_only_if_their_processes_would_be_equal() {
        let instance = identity(1, 1, |_| ());
        assert!(instance.serves(&identity(2, 7, |_| ())));
        assert!(!instance.serves(&identity(1, 2, |_| ())), "a new revision");
        let changes: [fn(&mut Job); 5] = [
            |job| job.project = 2,
            |job| job.program.package = Some(PackageId(9)),
            |job| job.program.env.push(("A".into(), "1".into())),
            |job| job.secrets.push(("A".into(), Sensitive("1".into()))),
            |job| job.program.image = "app@sha256:1".into(),
        ];
        for change in changes {
            assert!(!instance.serves(&identity(2, 7, change)));
            assert!(identity(1, 1, change).serves(&identity(2, 7, change)));
        }
    }

    #[test]
    fn a_command_or_an_image_without_a_digest_serves_one_code_package() {
        let changes: [fn(&mut Job); 2] =
            [|job| job.program.command = "./app".into(), |job| job.program.image = "app".into()];
        for change in changes {
            assert!(identity(1, 1, change).serves(&identity(1, 1, change)));
            assert!(!identity(1, 1, change).serves(&identity(2, 1, change)));
        }
    }
}
