//! Shows a cached package in a worker's home through an overlay mount.
//!
//! The overlay covers the whole home, which is also its upper directory. So the worker can rename
//! files between its package, `$TMPDIR` and `$RESULT_FILE`, and the runner finds them in the home.
//! Invariant: it is attached only in the worker's mount namespace, and disappears with that.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::thread;

use rustix::fs::{AtFlags, CWD, FlockOperation, Mode, OFlags, StatVfsMountFlags};
use rustix::fs::{flock, fstatvfs, openat, renameat, statat};
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, MountPropagationFlags, MoveMountFlags, UnmountFlags,
    fsconfig_create, fsconfig_set_flag, fsconfig_set_string, fsmount, fsopen, mount_bind,
    mount_change, move_mount, unmount,
};
use rustix::thread::{
    ThreadNameSpaceType, UnshareFlags, move_into_thread_name_spaces, unshare_unsafe,
};

use crate::ancestor::Init;
use crate::init::HOME;
use crate::protocol::Spec;

/// The kernel's scratch directory, beside the home.
const WORK_DIR: &str = "overlay";
/// Where a container also has the home's `tmp`.
const TMP: &str = "/tmp";
const DETACH: UnmountFlags = UnmountFlags::DETACH.union(UnmountFlags::NOFOLLOW);

pub(crate) struct Overlay {
    mount: OwnedFd,
    /// Locked, so that no runner removes them.
    _layers: Vec<File>,
}

/// Fails unless this process can create overlays in the empty directory `dir`. Leaves files there.
pub fn probe_overlays(dir: &Path) -> io::Result<()> {
    let (layer, home) = (dir.join("layer"), dir.join("home"));
    fs::create_dir_all(layer.join("old"))?;
    fs::create_dir(&home)?;
    let Overlay { mount, .. } = Overlay::create(&[layer], &home)?;
    // A file system without extended attributes can be mounted, but fails this.
    Ok(renameat(&mount, "old", &mount, "new")?)
}

impl Overlay {
    /// Gives the worker its package before it starts: mounted, or else copied.
    pub fn provide(spec: &Spec, init: &Init) -> io::Result<Option<Overlay>> {
        if spec.layers.dirs.is_empty() {
            return Ok(None);
        }
        let mounted = Overlay::create(&spec.layers.dirs, &spec.home).and_then(|overlay| {
            match spec.container {
                Some(_) => overlay.attach_in_container(&spec.home, init),
                None => overlay.attach_for_process(&spec.home, init),
            }?;
            Ok(Some(overlay))
        });
        mounted.or_else(|_| spec.layers.copy_into(&spec.home).map(|()| None))
    }

    /// The home as the worker sees it, for this process.
    pub fn merged(&self) -> PathBuf {
        PathBuf::from(path_of(&self.mount)).join(".")
    }

    /// Restores the mounts that a container started with, for its next worker.
    pub fn detach(init: &Init) -> io::Result<()> {
        in_namespace(init, |_| Ok([TMP, HOME].iter().try_for_each(|dir| unmount(*dir, DETACH))?))
    }

    fn create(layers: &[PathBuf], home: &Path) -> io::Result<Overlay> {
        let layers = layers.iter().map(File::open).collect::<io::Result<Vec<_>>>()?;
        layers.iter().try_for_each(|layer| flock(layer, FlockOperation::NonBlockingLockShared))?;
        let work = home.with_file_name(WORK_DIR);
        fs::create_dir(&work)?;
        let (upper, work) = (File::open(home)?, File::open(work)?);
        let context = fsopen("overlay", FsOpenFlags::FSOPEN_CLOEXEC)?;
        for (key, value) in [
            ("source", "overlay"),
            ("lowerdir", &layers.iter().map(path_of).collect::<Vec<_>>().join(":")),
            ("upperdir", &path_of(&upper)),
            ("workdir", &path_of(&work)),
            // Otherwise renaming a directory of the package fails with EXDEV.
            ("redirect_dir", "on"),
            // The runner reads results from the upper directory, so files there must be complete.
            ("metacopy", "off"),
            // A reused container mounts the same upper directory over other layers.
            ("index", "off"),
        ] {
            fsconfig_set_string(&context, key, value)?;
        }
        // Otherwise each unmount syncs the whole underlying file system. Needs Linux 5.10.
        fsconfig_set_flag(&context, "volatile")?;
        fsconfig_create(&context)?;
        let mount = fsmount(&context, FsMountFlags::FSMOUNT_CLOEXEC, restrictions(&upper)?)?;
        Ok(Overlay { mount, _layers: layers })
    }

    fn attach_for_process(&self, home: &Path, init: &Init) -> io::Result<()> {
        let inode = inode(home)?;
        in_namespace(init, |_| {
            require(self::inode(home)? == inode)?;
            mount_change("/", MountPropagationFlags::PRIVATE | MountPropagationFlags::REC)?;
            self.attach(home)
        })
    }

    fn attach_in_container(&self, home: &Path, init: &Init) -> io::Result<()> {
        let inodes = (inode(home)?, inode(home.join("tmp"))?);
        in_namespace(init, |thread| {
            // An image may have links in their place, or volumes below them.
            require((inode(HOME)?, inode(TMP)?) == inodes && !would_hide_mounts(thread)?)?;
            self.attach(HOME.as_ref())?;
            // The overlay would not notice changes through the engine's own mount.
            let bound = mount_bind(Path::new(HOME).join("tmp"), TMP);
            Ok(bound.or_else(|error| unmount(HOME, DETACH).and(Err(error)))?)
        })
    }

    fn attach(&self, at: &Path) -> io::Result<()> {
        Ok(move_mount(&self.mount, "", CWD, at, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH)?)
    }
}

/// A short path without the commas and colons that separate mount options.
fn path_of(file: &impl AsRawFd) -> String {
    format!("/proc/self/fd/{}", file.as_raw_fd())
}

fn inode(path: impl AsRef<Path>) -> io::Result<(u64, u64)> {
    fs::symlink_metadata(path).map(|about| (about.dev(), about.ino()))
}

fn require(is_suitable: bool) -> io::Result<()> {
    is_suitable.then_some(()).ok_or_else(|| io::ErrorKind::Unsupported.into())
}

/// Those of the mount that `dir` is on.
fn restrictions(dir: &File) -> io::Result<MountAttrFlags> {
    let flags = fstatvfs(dir)?.f_flag;
    let all = [
        (StatVfsMountFlags::NOSUID, MountAttrFlags::MOUNT_ATTR_NOSUID),
        (StatVfsMountFlags::NODEV, MountAttrFlags::MOUNT_ATTR_NODEV),
        (StatVfsMountFlags::NOEXEC, MountAttrFlags::MOUNT_ATTR_NOEXEC),
    ];
    Ok(all.into_iter().filter(|(flag, _)| flags.contains(*flag)).map(|(_, kept)| kept).collect())
}

fn would_hide_mounts(thread: &File) -> io::Result<bool> {
    let mut mounts = String::new();
    let file = openat(thread, "mountinfo", OFlags::CLOEXEC, Mode::empty())?;
    File::from(file).read_to_string(&mut mounts)?;
    let mut parents = mounts.lines().filter_map(|line| Path::new(line.split(' ').nth(4)?).parent());
    Ok(parents.any(|parent| parent.starts_with(HOME) || parent.starts_with(TMP)))
}

/// Runs `work` on a thread in init's mount namespace, with that thread's directory in `/proc`.
/// Fails if init has no namespace of its own.
fn in_namespace(init: &Init, work: impl FnOnce(&File) -> io::Result<()> + Send) -> io::Result<()> {
    let init = init.pidfd()?;
    let enter = || {
        let thread = File::open("/proc/thread-self")?;
        let namespace = || statat(&thread, "ns/mnt", AtFlags::empty()).map(|about| about.st_ino);
        let own = namespace()?;
        // SAFETY: file descriptors stay shared between threads.
        unsafe { unshare_unsafe(UnshareFlags::FS) }?;
        move_into_thread_name_spaces(init.as_fd(), ThreadNameSpaceType::MOUNT)?;
        require(namespace()? != own)?;
        work(&thread)
    };
    thread::scope(|scope| {
        let entered = thread::Builder::new().spawn_scoped(scope, enter)?.join();
        entered.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}
