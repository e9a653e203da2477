//! The two processes around each worker. The *guard* ends it when it must end, though whoever started it
//! hangs or is gone; *init* is the worker's first ancestor, in name spaces of its own where that is
//! allowed, or the first process of a container.
//!
//! Not here: what is to be run, and what becomes of it (`runner`).
//! Invariants: a worker never outlives its guard's last deadline; when a guard has ended, nothing that
//!   its worker began runs any more; a guard whose runner is gone ends at once, unless its worker lasts: then
//!   a runner that begins anew finds it (`files.rs`).

mod ancestor;
mod boxed;
mod descendants;
mod device_lock;
mod disk;
mod fence;
pub mod files;
mod forked;
pub mod framing;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod grace;
mod guard;
mod init;
mod isolation;
mod keeper;
mod launch;
pub mod layers;
pub mod limits;
mod links;
mod mask;
mod metadata;
mod meter;
pub mod netlink;
mod network;
mod output;
mod overlay;
mod private_tmp;
mod protocol;
mod python_path;
mod relay;
pub mod script;
mod sigterm;
mod stack_wait;
pub mod warm;
mod wire;

use std::ffi::OsString;
use std::process::ExitCode;

pub use ancestor::INIT_SOCKET;
use ancestor::Place;
pub use descendants::{resident_kib, resident_kib_of};
pub use device_lock::DeviceLock;
pub use forked::{Forked, ForkedInit, listen_for_guards};
pub use grace::Grace;
pub use metadata::{allow_metadata, block_metadata};
pub use meter::Used;
pub use network::NETWORK_HELD;
pub use overlay::probe_overlays;
pub use protocol::{How, Isolation, Order, Private, Relay, Route, Said, Spec, boot_ms, boot_time};
pub use relay::{ROUTES_MAX, port_placeholder};
pub use warm::protocol::{
    Announcement, Answer, Assigned, Body, Invocation, Progress, Record, Warm, is_json,
};

/// Runs one of the two processes; `args` are what follows the program's name. For the program alone, which
/// starts itself so.
pub fn main(args: &[OsString]) -> ExitCode {
    let words: Vec<&str> = args.iter().filter_map(|word| word.to_str()).collect();
    let result = match words[..] {
        ["init", "contained", ref groups @ ..] => init::run_contained(groups),
        ["init", "open", alive, ref groups @ ..] => init::run_open(alive.as_ref(), groups),
        ["init", "forked", worker, release] => init::run_forked(worker, release),
        ["keep", ..] => keeper::run(&args[1..]),
        ["init", "boxed"] => boxed::run(),
        ["probe", uid, gid] => return isolation::report(isolation::probe(uid, gid)),
        ["probe", "inside", uid, gid] => {
            return isolation::report(isolation::probe_inside(uid, gid));
        }
        ["network"] => network::run(),
        ["links", which, bridge, until_ms] => links::remove(which, bridge, until_ms),
        ["guard", alive, "--box", home] => guard::run(alive.as_ref(), Place::Box(home.as_ref())),
        ["guard", alive, "--local"] => guard::run(alive.as_ref(), Place::Local),
        ["guard", alive, "--forked", dir] => {
            guard::run(alive.as_ref(), Place::Forked(dir.as_ref()))
        }
        ["guard", alive, ref groups @ ..] => guard::run(alive.as_ref(), Place::Groups(groups)),
        _ => {
            eprintln!("this program is internal to the runner; do not run it directly");
            return ExitCode::from(2);
        }
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("the shim failed: {error}");
            ExitCode::FAILURE
        }
    }
}
