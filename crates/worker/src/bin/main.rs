//! The client and the worker in one small program, which is shipped statically linked under the
//! name `bessemer`.

use std::process::ExitCode;

use bessemer_cli::standalone::{self, Addition};
use bessemer_connection::exit;
use bessemer_worker::WorkerArgs;
use clap::{ArgMatches, Args, Command, FromArgMatches};

fn main() -> ExitCode {
    let args: Vec<_> = std::env::args_os().collect();
    if args.get(1).is_some_and(|first| first == "shim") {
        return bessemer_shim::main(&args[2..]);
    }
    resolve_without_plugins();
    let commit = option_env!("BESSEMER_BUILD_COMMIT").unwrap_or("unknown");
    let version = format!("{} (commit {commit}, client and worker)", env!("CARGO_PKG_VERSION"));
    let command = WorkerArgs::augment_args(Command::new("worker"));
    exit::report(standalone::run(&args, version.leak(), Some(Addition { command, run })))
}

fn run(matches: &ArgMatches) -> anyhow::Result<()> {
    // Unlike its path, this still works after an upgrade has replaced the file.
    bessemer_worker::run(&WorkerArgs::from_arg_matches(matches)?, || Ok("/proc/self/exe".into()))
}

/// A static glibc would load the machine's NSS plugins, which may belong to another glibc and crash.
/// The lookups in `/etc/hosts` and DNS are built in.
fn resolve_without_plugins() {
    #[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
    {
        use std::ffi::{c_char, c_int};
        unsafe extern "C" {
            fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
        }
        // SAFETY: both strings are terminated, and no other thread exists yet.
        unsafe { __nss_configure_lookup(c"hosts".as_ptr(), c"files dns".as_ptr()) };
    }
}
