//! The first process of a container, which waits there for a worker; and for another one after that, where workers of
//! one code may have a container one after the other.
//!
//! Invariants: it ends when its guard is gone or never comes, and the container with it; of a worker nothing but
//!   files is left for the next one, and those its runner removes.

use std::convert::Infallible;
use std::fs::{self, File, remove_file};
use std::io::{self, ErrorKind};
use std::os::unix::net::UnixListener;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, exit};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{
    DumpableBehavior, Pid, Signal, WaitOptions, getpid, kill_process, set_dumpable_behavior, wait,
};
use rustix::stdio::{dup2_stderr, dup2_stdin, dup2_stdout};

use crate::ancestor::{INIT_SOCKET, OUTPUT};
use crate::init::{HOME, serve};
use crate::protocol::{Said, tell};
use crate::relay::send_sockets;

/// Its runner may have ended meanwhile.
const GUARD_COMES_WITHIN: Duration = Duration::from_secs(60);

/// For processes that were killed to be gone.
const OTHERS_END_WITHIN: Duration = Duration::from_millis(500);
/// Where workers share what is in memory, beside their own directory.
const SHARED: [&str; 2] = ["/dev/shm", "/dev/mqueue"];

/// A guard has come.
static MET: AtomicBool = AtomicBool::new(false);

pub(crate) fn run() -> io::Result<()> {
    // The worker is of the same user, and is to leave it alone.
    set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
    thread::spawn(|| {
        thread::sleep(GUARD_COMES_WITHIN);
        if !MET.load(Ordering::Relaxed) {
            exit(1);
        }
    });
    let home = Path::new(HOME);
    // A worker before may have had a file of this name.
    let _ = remove_file(home.join(INIT_SOCKET));
    let (guard, _) = UnixListener::bind(home.join(INIT_SOCKET))?.accept()?;
    MET.store(true, Ordering::Relaxed);
    dup2_stdin(&guard)?;
    dup2_stdout(&guard)?;
    dup2_stderr(File::options().write(true).open(home.join(OUTPUT))?)?;
    send_sockets(&guard)?;
    drop(guard);
    serve(Ok(()), false)
}

/// Ends all else that runs here, and begins anew: the next guard finds what the first one did.
pub(crate) fn rest() -> ! {
    let Err(error) = begin_anew();
    let _ = tell(&mut io::stdout(), &Said::NotReusable(error.to_string()));
    // It ends with this.
    exit(1)
}

fn begin_anew() -> io::Result<Infallible> {
    end_others()?;
    SHARED.iter().try_for_each(|dir| clear(Path::new(dir)))?;
    // Nobody here can remove those, and they count as memory of the next worker.
    for kind in ["shm", "sem", "msg"] {
        let listed = fs::read_to_string(format!("/proc/sysvipc/{kind}")).unwrap_or_default();
        if listed.lines().count() > 1 {
            return Err(io::Error::other("the task left System V IPC objects behind"));
        }
    }
    let nothing = File::options().read(true).write(true).open("/dev/null")?;
    tell(&mut io::stdout(), &Said::Rests)?;
    dup2_stdin(&nothing)?;
    dup2_stdout(&nothing)?;
    let mut words = std::env::args_os();
    let program = words.next().ok_or(ErrorKind::NotFound)?;
    Err(Command::new(program).args(words).exec())
}

/// Ends every other process of this name space.
fn end_others() -> io::Result<()> {
    let (own, until) = (getpid(), Instant::now() + OTHERS_END_WITHIN);
    while Instant::now() < until {
        let mut is_alone = true;
        for entry in fs::read_dir("/proc")? {
            let id = entry?.file_name().to_str().and_then(|name| name.parse().ok());
            if let Some(other) = id.and_then(Pid::from_raw).filter(|other| *other != own) {
                is_alone = false;
                // It may have ended by itself.
                let _ = kill_process(other, Signal::KILL);
            }
        }
        while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
        if is_alone {
            return Ok(());
        }
        thread::yield_now();
    }
    Err(ErrorKind::TimedOut.into())
}

/// Removes all that is in a directory, if there is such a one.
fn clear(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir).into_iter().flatten() {
        let entry = entry?;
        match entry.file_type()?.is_dir() {
            true => fs::remove_dir_all(entry.path())?,
            false => remove_file(entry.path())?,
        }
    }
    Ok(())
}
