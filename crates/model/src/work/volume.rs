//! Volumes: named directories that machines grant to projects. They need cluster version 6.
//!
//! Invariant: a project names only the volume and the path in its own container.

use std::fmt;
use std::str::FromStr;

use crate::ids::ProjectId;
use crate::limits::CODE_VOLUMES_MAX;
use crate::message::shortened;
use crate::work::application::check_identifier;

const PATH_BYTES_MAX: usize = 255;
/// What the runner or the container engine mounts in every container.
const RESERVED: [&str; 10] = [
    "/.bessemer",
    "/dev",
    "/etc/hostname",
    "/etc/hosts",
    "/etc/passwd",
    "/etc/resolv.conf",
    "/mnt",
    "/proc",
    "/sys",
    "/tmp",
];

/// Whether one of two normalized paths is the other, or is inside it.
pub fn paths_overlap(one: &str, other: &str) -> bool {
    one.split('/').zip(other.split('/')).all(|(own, theirs)| own == theirs)
}

/// A volume in a container. Its text is `NAME:PATH`, or `NAME:PATH:ro`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Mount {
    pub volume: Box<str>,
    pub path: Box<str>,
    /// Otherwise it is writable if the grant is.
    pub is_read_only: bool,
}

impl Mount {
    fn check(&self) -> Result<(), String> {
        check_identifier("volume name", &self.volume).map_err(|why| why.to_string())?;
        let (path, is_name) = (&self.path, |name: &str| !["", ".", ".."].contains(&name));
        let is_normal = path.strip_prefix('/').is_some_and(|rest| rest.split('/').all(is_name))
            && !path.contains(|char: char| char.is_control() || char == ':');
        if !is_normal || path.len() > PATH_BYTES_MAX {
            let path = shortened(path);
            return Err(format!("Invalid path {path:?}. Mount a volume at a path such as /data"));
        }
        RESERVED.iter().find(|reserved| paths_overlap(reserved, path)).map_or(Ok(()), |reserved| {
            Err(format!("Every container has its own {reserved}, so use a path such as /data"))
        })
    }
}

impl FromStr for Mount {
    type Err = String;

    fn from_str(text: &str) -> Result<Mount, String> {
        let (volume, path, is_read_only) = match text.splitn(3, ':').collect::<Vec<_>>()[..] {
            [volume, ..] if volume.contains('/') => {
                let why = "A volume is mounted by its name, and not by a path of the machine. \
                    An operator declares it in task_volumes";
                return Err(why.to_owned());
            }
            [volume, path] | [volume, path, "rw"] => (volume, path, false),
            [volume, path, "ro"] => (volume, path, true),
            _ => return Err("A volume is NAME:PATH or NAME:PATH:ro, as in media:/data".to_owned()),
        };
        let path = path.strip_suffix('/').filter(|it| !it.is_empty()).unwrap_or(path);
        let mount = Mount { volume: volume.into(), path: path.into(), is_read_only };
        mount.check().map(|()| mount)
    }
}

impl fmt::Display for Mount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}{}", self.volume, self.path, if self.is_read_only { ":ro" } else { "" })
    }
}

/// The volumes of a revision.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Volumes {
    /// Whose grants apply. The engine accepts only the revision's own project.
    pub project: ProjectId,
    /// At least one, in ascending order.
    pub mounts: Vec<Mount>,
}

impl Volumes {
    /// `None` without mounts.
    pub fn new(project: ProjectId, mut mounts: Vec<Mount>) -> Option<Box<Volumes>> {
        mounts.sort();
        (!mounts.is_empty()).then(|| Box::new(Volumes { project, mounts }))
    }

    /// The error is for the user.
    pub fn check(&self) -> Result<(), String> {
        if !(1..=CODE_VOLUMES_MAX).contains(&self.mounts.len()) {
            return Err(format!("A task can have at most {CODE_VOLUMES_MAX} volumes"));
        }
        for (index, mount) in self.mounts.iter().enumerate() {
            mount.check()?;
            let mut earlier = self.mounts[..index].iter();
            if let Some(other) = earlier.find(|other| paths_overlap(&other.path, &mount.path)) {
                return Err(format!("The volumes {other} and {mount} overlap. Use separate paths"));
            }
        }
        Ok(())
    }

    /// The first volume that none of `grants` gives to the project.
    pub fn first_missing(&self, grants: &[VolumeGrant]) -> Option<&str> {
        let is_granted = |name: &&str| grants.iter().any(|it| it.admits(name, &self.project));
        self.mounts.iter().map(|mount| &*mount.volume).find(|name| !is_granted(name))
    }
}

/// A machine lets a project mount one of its volumes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct VolumeGrant {
    pub volume: Box<str>,
    /// `None` for every project.
    pub project: Option<ProjectId>,
}

impl VolumeGrant {
    pub fn admits(&self, volume: &str, project: &ProjectId) -> bool {
        *self.volume == *volume && self.project.as_ref().is_none_or(|own| own == project)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(texts: &[&str]) -> Result<String, String> {
        let mounts = texts.iter().map(|text| text.parse()).collect::<Result<_, _>>()?;
        let volumes = Volumes::new(ProjectId::new("p"), mounts).unwrap();
        volumes.check()?;
        Ok(Vec::from_iter(volumes.mounts.iter().map(Mount::to_string)).join(" "))
    }

    #[test]
    fn a_project_names_no_host_path_and_covers_nothing_of_the_runner() {
        let valid = checked(&["b:/data/:rw", "a:/database:ro", "c:/tmpfiles"]);
        assert_eq!(valid.as_deref(), Ok("a:/database:ro b:/data c:/tmpfiles"));
        for (text, why) in [
            ("/etc:/data", "not by a path"),
            ("..:/data", "Invalid volume name"),
            ("a", "NAME:PATH"),
            ("a:/data:z", "NAME:PATH"),
            ("a:data", "Invalid path"),
            ("a:/", "Invalid path"),
            ("a:/data/../mnt", "Invalid path"),
            ("a:/mnt/task", "its own /mnt"),
            ("a:/etc", "its own /etc/hostname"),
        ] {
            assert!(checked(&[text]).unwrap_err().contains(why), "{text}");
        }
        assert!(checked(&["a:/data", "b:/data/b"]).unwrap_err().contains("overlap"));
    }
}
