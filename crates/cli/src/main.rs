//! The client-only program. `./dev package-client` ships it under the name `bessemer`.

use std::process::ExitCode;

use bessemer_cli::standalone;
use bessemer_connection::exit;

fn main() -> ExitCode {
    let commit = option_env!("BESSEMER_BUILD_COMMIT").unwrap_or("unknown");
    let version = format!("{} (commit {commit}, client only)", env!("CARGO_PKG_VERSION"));
    let args: Vec<_> = std::env::args_os().collect();
    exit::report(standalone::run(&args, version.leak(), None))
}
