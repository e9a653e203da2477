//! Init: the worker's parent, and of all that it leaves behind. Process 1 of its name space, if it has one:
//! when it ends, all others in there end. Without one, it kills its descendants when its guard is gone.

use std::ffi::CString;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;
use std::thread;
use std::time::Duration;

use rustix::fs::{Access, FlockOperation, Mode, access, flock};
use rustix::mount::{
    MountFlags, MountPropagationFlags, mount, mount_bind, mount_bind_recursive, mount_change,
    mount_remount,
};
use rustix::process::{
    Pid, Resource, Rlimit, Signal, WaitOptions, chroot, getpid, getrlimit, kill_process,
    set_child_subreaper, set_parent_process_death_signal, setrlimit, test_kill_process, umask,
    wait,
};
use rustix::stdio::dup2_stderr;

use crate::forked::WaitingWorker;
use crate::launch::Launch;
use crate::protocol::{How, Isolation, Order, Said, Spec, boot_time, tell};
use crate::{boxed, descendants, isolation, private_tmp, python_path, script, sigterm, stack_wait};

/// Where a worker finds its files, in a name space of its own. Source: ironworker-v2.md section 7.
pub(crate) const HOME: &str = "/mnt";

/// One in this program's life: a container that is used again runs the program anew.
static WORKER: OnceLock<Pid> = OnceLock::new();
/// As `Order::Serves`.
static SERVING: OnceLock<Pid> = OnceLock::new();

/// As process 1 of a PID namespace.
pub(crate) fn run_contained(groups: &[&str]) -> io::Result<()> {
    set_parent_process_death_signal(Some(Signal::KILL))?;
    run(true, groups)
}

/// Without a PID namespace. It outlives a killed guard until all its descendants are gone, and
/// shares the lock on `alive`, so that a restarted runner waits for that.
pub(crate) fn run_open(alive: &Path, groups: &[&str]) -> io::Result<()> {
    // If this process is stopped, it must still see that its input has closed.
    set_parent_process_death_signal(Some(Signal::CONT))?;
    let lock = File::open(alive)?;
    flock(&lock, FlockOperation::LockShared)?;
    let served = run(false, groups);
    descendants::kill_all().and(served)
}

/// As `run_open`, in a fork of a preloaded application whose child is the worker.
pub(crate) fn run_forked(worker: &str, release: &str) -> io::Result<()> {
    set_child_subreaper(Some(getpid()))?;
    let served = WaitingWorker::adopt(worker, release).and_then(|worker| {
        serve_with(Ok(()), false, |spec, home| {
            let dir = spec.application.as_ref().ok_or("Only an application can be preloaded")?;
            let (mut command, released_at) = (Command::new(""), boot_time());
            enter_application(&mut command, spec, dir);
            let worker = worker.release(&command);
            let worker =
                worker.map_err(|error| format!("The forked process has exited: {error}"))?;
            Ok((worker, home.join("task"), released_at))
        })
    });
    descendants::kill_all().and(served)
}

fn run(contained: bool, groups: &[&str]) -> io::Result<()> {
    // Without a PID namespace, orphans would go to the guard.
    set_child_subreaper(Some(getpid()))?;
    // Before there is a worker, who would wait for it. Groups are on the machine's own root.
    let joined = groups
        .iter()
        .try_for_each(|group| std::fs::write(Path::new(group).join("cgroup.procs"), "0"));
    serve(joined, contained)
}

/// Waits for what is to be run, and runs it, unless it could not be `bounded`.
pub(crate) fn serve(bounded: io::Result<()>, contained: bool) -> io::Result<()> {
    serve_with(bounded, contained, start)
}

fn serve_with(
    bounded: io::Result<()>,
    contained: bool,
    start: impl FnOnce(&Spec, &Path) -> Result<(Pid, PathBuf, Duration), String>,
) -> io::Result<()> {
    let mut line = String::new();
    if io::stdin().read_line(&mut line)? == 0 {
        // There is nothing to run any more.
        return Ok(());
    }
    let spec: Spec = serde_json::from_str(&line)?;
    let is_boxed = spec.container.is_some();
    let grace = Duration::from_millis(spec.grace_ms);
    // The runner's own umask keeps its data private.
    if spec.application.is_none() {
        umask(Mode::WGRP | Mode::WOTH);
    }
    let bounded = bounded.and_then(|()| bound(&spec)).map_err(|error| no("limits", &error));
    let started = bounded.and_then(|()| enter_sandbox(&spec, contained)).and_then(|home| {
        // After the change of user, which affects one thread. Before the worker: a thread counts as
        // one of its processes, and it may take all of those at once.
        let loader = spec.warm.as_ref().and_then(|warm| warm.loader.clone());
        let obeying =
            thread::Builder::new().spawn(move || obey(is_boxed, contained, grace, loader));
        obeying.map_err(|error| no("limits", &error))?;
        start(&spec, &home)
    });
    let (worker, dir, spawned_at) = match started {
        Ok((worker, dir, at)) => (*WORKER.get_or_init(|| worker), dir, at),
        Err(why) => return tell(&mut io::stdout(), &Said::Ended(How::NotStarted(why))),
    };
    tell(&mut io::stdout(), &Said::RunsFrom(spawned_at))?;
    let mut how = wait_for(worker)?;
    // A wrapper such as `sh` dies of a supervisor's SIGTERM, while the process that it has started
    // finishes its tasks. That process is now a descendant of this one.
    if let Some(serving) =
        SERVING.get().filter(|it| **it != worker && test_kill_process(**it).is_ok())
    {
        how = wait_for(*serving).unwrap_or(how);
    }
    if let How::Exited(status @ 1..) = how
        && let Some((name, ends)) = script::line_end_suspect(&dir, &spec.program, status)
    {
        let hint = format!("{name} has {ends} line ends, a likely cause; convert it to LF");
        tell(&mut io::stdout(), &Said::Hint(hint))?;
    }
    // The guard waits for the output to close. If this fails, its deadline ends that wait.
    if let Ok(nothing) = File::options().write(true).open("/dev/null") {
        let _ = dup2_stderr(nothing);
    }
    tell(&mut io::stdout(), &Said::Ended(how))?;
    // Exiting would kill the remaining processes. The guard decides how long they get.
    while let Ok(_) | Err(rustix::io::Errno::INTR) = wait(WaitOptions::empty()) {}
    // The guard of a reused container may be gone already.
    let _ = tell(&mut io::stdout(), &Said::AllExited);
    if is_boxed {
        // Its guard ends it, and with it whatever the worker left behind; or has it rest.
        loop {
            thread::park();
        }
    }
    Ok(())
}

/// Reaps children until this one has ended. Fails if none is left before that.
fn wait_for(child: Pid) -> io::Result<How> {
    loop {
        match wait(WaitOptions::empty()) {
            Ok(Some((pid, status))) if pid == child => {
                let signaled = How::Signaled(status.terminating_signal().unwrap_or_default());
                return Ok(status.exit_status().map_or(signaled, How::Exited));
            }
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

/// Does what the guard orders once there is a worker, and ends this process when the guard is gone.
fn obey(is_boxed: bool, contained: bool, grace: Duration, loader: Option<String>) {
    let worker = *WORKER.wait();
    for line in io::stdin().lines().map_while(Result::ok) {
        if let Ok(Order::Serves(process)) = serde_json::from_str(&line) {
            Pid::from_raw(process as i32).into_iter().for_each(|pid| _ = SERVING.set(pid));
            continue;
        }
        let serving = SERVING.get().copied();
        if is_boxed && matches!(serde_json::from_str(&line), Ok(Order::Rest)) {
            boxed::rest();
        }
        // Programs other than the loaders ignore SIGURG.
        if matches!(serde_json::from_str(&line), Ok(Order::StopWithStack))
            && kill_process(serving.unwrap_or(worker), Signal::URG).is_ok()
        {
            stack_wait::wait(grace);
        }
        let connected = serving.or_else(|| Some(sigterm::find_loader(worker, loader.as_ref()?)));
        descendants::terminate(worker, grace / 2, || connected.into_iter().for_each(sigterm::stop));
    }
    if !is_boxed && !contained {
        // Nobody is left to receive an error.
        let _ = descendants::kill_all();
    }
    std::process::exit(1);
}

/// Sets up what the worker sees, and its user. Returns the directory that has its files.
fn enter_sandbox(spec: &Spec, contained: bool) -> Result<PathBuf, String> {
    if let Some(isolation) = &spec.isolation {
        let isolated = match contained {
            true => isolate(spec, isolation),
            false => Err(io::Error::other("cannot create namespaces")),
        };
        return isolated.map_err(|error| {
            format!("The runner cannot isolate the task as task_user requires: {error}")
        });
    }
    let is_boxed = spec.container.is_some();
    let mounted = match contained {
        true => mounts(spec),
        false if is_boxed => Ok(HOME.into()),
        false => Err(ErrorKind::Unsupported.into()),
    };
    match (mounted, &spec.root) {
        // Containers and stack roots always have one.
        (mounted, None) if spec.private_tmp && !is_boxed => {
            private_tmp::provide(mounted.as_ref().unwrap_or(&spec.home))
        }
        (Ok(home), _) => Ok(home),
        // Inside a container it may be allowed to have name spaces, and not to mount: then the files are where
        // they are.
        (Err(_), None) => Ok(spec.home.clone()),
        (Err(error), Some(root)) => {
            let root = root.display();
            Err(format!(
                "The runner cannot mount {root} as the task's root ({error}). It must run as root \
                 with permission to mount, and {root} must contain the directories dev, mnt, proc \
                 and tmp. Check runner_stacks (stacks for `bessemer runner`)"
            ))
        }
    }
}

fn isolate(spec: &Spec, isolation: &Isolation) -> io::Result<PathBuf> {
    isolation::close_inherited_files()?;
    let home = mounts(spec)?;
    std::env::set_current_dir("/")?;
    isolation::drop_privileges(isolation.uid, isolation.gid)?;
    Ok(home)
}

/// Starts the worker and returns it with its working directory, or says why not.
fn start(spec: &Spec, home: &Path) -> Result<(Pid, PathBuf, Duration), String> {
    let is_boxed = spec.container.is_some();
    let launch = Launch::new(spec, home.join("task"));
    let mut words =
        if spec.application.is_some() { spec.program.clone() } else { launch.words()? };
    let loader = spec.warm.as_ref().and_then(|warm| warm.loader.as_ref());
    if let Some(word) = words.iter_mut().find(|word| Some(&**word) == loader) {
        *word = home.join(&word).display().to_string();
    }
    let [name, args @ ..] = &words[..] else { return Err("There is nothing to run".into()) };
    let output = || io::stderr().as_fd().try_clone_to_owned().map_err(|error| no("output", &error));
    let payload = File::open(home.join("payload")).map_err(|error| no("payload", &error))?;
    let mut command = Command::new(name);
    command.args(args).stdin(Stdio::from(payload)).stdout(output()?).stderr(output()?);
    command.process_group(0);
    if spec.in_package {
        command.current_dir(&launch.dir);
    }
    match &spec.application {
        Some(dir) => enter_application(&mut command, spec, dir),
        None => describe_task(&mut command, spec, home, &launch.dir),
    }
    // SAFETY: the call between fork and exec neither allocates nor locks.
    unsafe {
        command.pre_exec(|| {
            sigterm::restore();
            // Without name spaces it would outlast this process.
            Ok(set_parent_process_death_signal(Some(Signal::KILL))?)
        });
    }
    // Before `spawn` returns, the worker may have run for any time.
    let spawned_at = boot_time();
    let child = command.spawn().map_err(|error| match error.kind() {
        // What this machine cannot run is given to a shell, which such an image lacks, too.
        ErrorKind::NotFound if is_boxed && name.contains('/') && launch.dir.join(name).exists() => {
            format!(
                "Cannot run {name}: the image is for another CPU architecture, or lacks a \
                 required library or interpreter"
            )
        }
        ErrorKind::NotFound if is_boxed => format!(
            "{name} was not found in the image. Choose another program or image, or include it in \
             the package"
        ),
        ErrorKind::NotFound if spec.application.is_some() => {
            format!("{name} was not found. Install it, add it to PATH, or give its path")
        }
        ErrorKind::NotFound => missing(name),
        // Also the result of searching a `PATH` that has a directory closed to this user.
        ErrorKind::PermissionDenied if spec.isolation.is_some() => format!(
            "{name} was not found, or task_user may not run it. Install it where every user can \
             read it, or include it in the package"
        ),
        _ => format!("Cannot start {name}: {error}"),
    })?;
    Ok((Pid::from_child(&child), launch.dir, spawned_at))
}

/// Keeps the inherited environment. `TASK_DIR` lets the runner find processes that outlive init.
fn enter_application(command: &mut Command, spec: &Spec, dir: &Path) {
    command
        .current_dir(dir)
        .env("PWD", dir)
        .env("PYTHONUNBUFFERED", "1")
        .env("TASK_DIR", spec.home.join("task"))
        .envs(spec.env_files.iter().map(|(name, file)| (name, spec.home.join(file))))
        .envs(spec.env.iter().cloned());
}

/// Sets the worker's environment, and the flags of IronWorker packages.
fn describe_task(command: &mut Command, spec: &Spec, home: &Path, dir: &Path) {
    let is_boxed = spec.container.is_some();
    if !is_boxed {
        command.env_clear();
    }
    // Python buffers output to a pipe, and loses it when the task is stopped.
    if !is_boxed || std::env::var_os("PYTHONUNBUFFERED").is_none() {
        command.env("PYTHONUNBUFFERED", "1");
    }
    for (name, file) in &spec.env_files {
        if !is_boxed || std::env::var_os(name).is_none() {
            command.env(name, home.join(file));
        }
    }
    if let Some(warm) = &spec.warm {
        let root = [("LAMBDA_TASK_ROOT".to_owned(), dir.display().to_string())];
        let defaults = warm.default_env.iter().chain(&root).cloned();
        command.envs(defaults.filter(|(name, _)| !is_boxed || std::env::var_os(name).is_none()));
    }
    let is_readable = |dir: &PathBuf| access(dir, Access::READ_OK | Access::EXEC_OK).is_ok();
    let user_home = spec.user_home.clone().filter(is_readable);
    // The IronWorker libraries crash on a variable that names a missing file.
    let [config, headers] =
        ["config", "headers"].map(|name| Some(home.join(name)).filter(|file| file.exists()));
    command
        .env("HOME", user_home.unwrap_or_else(|| home.join("tmp")))
        .env("PWD", dir)
        .envs(spec.env.iter().map(|(name, value)| (name, value)))
        .env("TASK_ID", &spec.task)
        .env("TASK_ATTEMPT", spec.attempt.to_string())
        .env("TASK_DIR", home.join("task"))
        .env("PAYLOAD_FILE", home.join("payload"))
        .env("TMPDIR", home.join("tmp"))
        .envs(config.iter().map(|file| ("CONFIG_FILE", file)))
        .envs(headers.iter().map(|file| ("HEADERS_FILE", file)))
        .envs(spec.schedule.iter().map(|id| ("SCHEDULE_ID", id)));
    if let Some(path) = python_path::with_hook(spec, &home.join("task")) {
        command.env(python_path::VARIABLE, path);
    }
    if spec.warm.is_some() {
        for name in ["TASK_ID", "TASK_ATTEMPT", "PAYLOAD_FILE"] {
            command.env_remove(name);
        }
    } else if spec.old_flags {
        // The wrappers of IronWorker packages append file names to this without a separator.
        command.arg("-d").arg(home.join("task/")).arg("-e").arg("production");
        command.arg("-id").arg(&spec.task).arg("-payload").arg(home.join("payload"));
        if let Some(file) = config {
            command.arg("-config").arg(file);
        }
        if let Some(id) = &spec.schedule {
            command.arg("-schedule_id").arg(id);
        }
    }
}

fn missing(program: &str) -> String {
    if program.starts_with('.') {
        return format!("{program} is not in the package, or was built for another system");
    }
    let package = match program {
        "node" => "nodejs",
        "java" => "default-jre",
        "mono" => "mono-runtime",
        same => same,
    };
    format!(
        "{program} was not found on this runner. Install it there (apt-get install {package}), \
         set another program in runner_stacks, or include it in the package"
    )
}

/// Open files of a process that does not ask for more: some programs go wrong with more (`select`), or go
/// through all numbers there may be before they start another.
const FILES_USUAL: u64 = 1024;
/// Added for each task that may share an instance.
const FILES_PER_TASK: u64 = 64;

/// Those of the same user that the kernel counts with a task's where there are no groups. It holds root to
/// nothing.
const OTHER_PROCESSES: u64 = 4096;

/// A file may have so many bytes more than a task's directory: who fills that hears of it by name, and no file
/// elsewhere, or without a name, grows for ever.
const FILE_BYTES_MORE: u64 = 4 << 30;

/// Bounds this process, and so all that come from it.
fn bound(spec: &Spec) -> io::Result<()> {
    if spec.application.is_some() {
        return Ok(());
    }
    let bounded = |current, most| Rlimit { current: Some(current), maximum: Some(most) };
    let limit = |resource, most| setrlimit(resource, bounded(most, most));
    // More than this process may have is given to nobody.
    let may_have =
        |resource, wanted| getrlimit(resource).maximum.map_or(wanted, |most| most.min(wanted));
    limit(Resource::Core, 0)?;
    let file_bytes = spec.disk_bytes.saturating_add(FILE_BYTES_MORE);
    limit(Resource::Fsize, may_have(Resource::Fsize, file_bytes))?;
    let files = may_have(Resource::Nofile, spec.files);
    let shared = spec.warm.as_ref().map_or(0, |warm| u64::from(warm.concurrency));
    setrlimit(Resource::Nofile, bounded(files.min(FILES_USUAL + FILES_PER_TASK * shared), files))?;
    // A group without controllers, which only blocks the metadata services, limits nothing.
    let has_limits = |group: &PathBuf| spec.container.is_some() || group.join("pids.max").exists();
    if !spec.groups.iter().any(has_limits) {
        limit(Resource::Data, spec.memory_bytes)?;
        limit(Resource::Nproc, spec.processes + OTHER_PROCESSES)?;
    }
    Ok(())
}

fn no(what: &str, error: &io::Error) -> String {
    format!("The runner cannot open the task's {what}: {error}")
}

/// Shows the task's files at their place, the processes of this name space alone, and the task's root, if it
/// has one.
fn mounts(spec: &Spec) -> io::Result<PathBuf> {
    mount_change("/", MountPropagationFlags::PRIVATE | MountPropagationFlags::REC)?;
    let root = spec.root.as_deref().unwrap_or(Path::new("/"));
    if spec.root.is_some() {
        enter(root, spec.memory_bytes)?;
    }
    let here = |path: &str| root.join(path.trim_start_matches('/'));
    mount("proc", here("/proc"), "proc", MountFlags::NOSUID | MountFlags::NODEV, None)?;
    if let Some(isolation) = &spec.isolation {
        // The task's files are in the data directory, which has no path once it is hidden.
        std::env::set_current_dir(&spec.home)?;
        isolation::hide(isolation, root)?;
        mount_bind(".", here(HOME))?;
        isolation::replace_shared_dirs(spec.root.as_deref(), spec.memory_bytes)?;
    } else {
        mount_bind(&spec.home, here(HOME))?;
    }
    if spec.root.is_some() {
        chroot(root)?;
        std::env::set_current_dir("/")?;
    }
    Ok(HOME.into())
}

/// Makes `root` fit to be one. Many tasks share it: they can write to their own directory and to `/tmp`, which
/// each has for itself.
fn enter(root: &Path, tmp_bytes: u64) -> io::Result<()> {
    mount_bind(root, root)?;
    mount_remount(root, MountFlags::BIND | MountFlags::RDONLY, "")?;
    mount_bind_recursive("/dev", root.join("dev"))?;
    let size = CString::new(format!("size={tmp_bytes}")).expect("digits hold no zero byte");
    let flags = MountFlags::NOSUID | MountFlags::NODEV;
    mount("tmpfs", root.join("tmp"), "tmpfs", flags, Some(&*size))?;
    // How names are found is this machine's business.
    let resolver = "etc/resolv.conf";
    if root.join(resolver).exists() && Path::new("/").join(resolver).exists() {
        mount_bind(Path::new("/").join(resolver), root.join(resolver))?;
    }
    Ok(())
}
