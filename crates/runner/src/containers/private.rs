//! Images that came with a password, and who may have them: projects to which their registry has given them.
//!
//! Invariant: what counts is what an image is, not what it is called: an engine knows it by many names.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::engine::{Engine, Trouble};

/// Begin the lines of the file.
const IMAGE: &str = "image";
const COMING: &str = "coming";

pub(crate) struct Private {
    /// Says the same for the next start.
    file: PathBuf,
    known: Mutex<Known>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Known {
    /// Numbers of projects by the image's id.
    images: BTreeMap<String, BTreeSet<u64>>,
    /// Names of those that are fetched now, or were with an end that nobody knows; and how many times.
    coming: BTreeMap<String, u64>,
}

impl Known {
    fn read(text: &str) -> Known {
        let mut known = Known::default();
        for line in text.lines() {
            let mut words = line.split(' ');
            match (words.next(), words.next()) {
                (Some(IMAGE), Some(id)) => {
                    let projects = words.filter_map(|word| word.parse().ok()).collect();
                    known.images.insert(id.to_owned(), projects);
                }
                (Some(COMING), Some(name)) => {
                    known.coming.insert(name.to_owned(), 1);
                }
                _ => {} // Of a write that was cut off.
            }
        }
        known
    }

    fn text(&self) -> String {
        let image = |(id, projects): (&String, &BTreeSet<u64>)| {
            let projects: String = projects.iter().map(|project| format!(" {project}")).collect();
            format!("{IMAGE} {id}{projects}\n")
        };
        let coming = self.coming.keys().map(|name| format!("{COMING} {name}\n"));
        self.images.iter().map(image).chain(coming).collect()
    }
}

impl Private {
    pub fn open(file: PathBuf) -> Private {
        let known = Known::read(&fs::read_to_string(&file).unwrap_or_default());
        Private { file, known: Mutex::new(known) }
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change(&self, change: impl FnOnce(&mut Known)) {
        let mut known = self.known();
        let before = known.clone();
        change(&mut known);
        if *known == before {
            return;
        }
        let new = self.file.with_extension("new");
        let written = fs::write(&new, known.text()).and_then(|()| fs::rename(&new, &self.file));
        if let Err(error) = written {
            tracing::warn!(%error, "cannot record which images are private");
        }
    }

    /// An image of this name is about to be fetched with a password.
    pub fn comes(&self, name: &str) {
        self.change(|known| *known.coming.entry(name.to_owned()).or_default() += 1);
    }

    /// It has certainly not come that time. Another project may fetch it meanwhile.
    pub fn stays_away(&self, name: &str) {
        self.change(|known| match known.coming.get_mut(name) {
            Some(times @ 2..) => *times -= 1,
            Some(_) | None => drop(known.coming.remove(name)),
        });
    }

    /// It has come for a project.
    pub fn has_come(&self, name: &str, id: &str, project: u64) {
        self.change(|known| {
            known.images.entry(id.to_owned()).or_default().insert(project);
            known.coming.remove(name);
        });
    }

    /// It came without a password.
    pub fn is_public(&self, name: &str, id: &str) {
        self.change(|known| {
            known.images.remove(id);
            known.coming.remove(name);
        });
    }

    /// Whether the project may have an image that is there; not where the engine leaves a doubt.
    pub async fn may_have(&self, engine: &Engine, id: &str, project: u64) -> bool {
        let coming = {
            let known = self.known();
            if let Some(projects) = known.images.get(id) {
                return projects.contains(&project);
            }
            known.coming.clone()
        };
        for name in coming.keys() {
            // There already, and not written down yet.
            match engine.image(name).await {
                Ok(image) if image.id != id => {}
                Err(Trouble::Missing(_)) => {}
                Ok(_) | Err(_) => return false,
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_start_knows_the_same() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("private");
        let private = Private::open(file.clone());
        private.comes("r.io/a:1");
        private.comes("r.io/b:1");
        // Somebody else has asked for the same, with a wrong password.
        private.comes("r.io/b:1");
        private.stays_away("r.io/b:1");
        private.comes("r.io/c:1");
        private.stays_away("r.io/c:1");
        private.has_come("r.io/a:1", "sha256:a", 7);
        private.has_come("r.io/a:1", "sha256:a", 8);
        private.has_come("r.io/d:1", "sha256:d", 8);
        private.is_public("r.io/d:1", "sha256:d");
        let next = Private::open(file);
        assert_eq!(*next.known(), *private.known());
        assert_eq!(next.known().text(), "image sha256:a 7 8\ncoming r.io/b:1\n");
    }
}
