//! What the definitions of all commands share.

use bessemer_connection::access::Access;
use bessemer_connection::exit::{Exit, ended};
use clap::Subcommand;

/// The end of a command's help. Each of `lines` is a command line without `bessemer`.
pub fn examples(lines: &[&str]) -> String {
    format!("Examples:\n  bessemer {}", lines.join("\n  bessemer "))
}

/// Refuses a variable that has swallowed the following lines of an environment file. Those may hold
/// a token, which an error about the value would print.
pub fn check_environment() -> anyhow::Result<()> {
    for (name, value) in std::env::vars_os() {
        let (name, value) = (name.to_string_lossy(), value.to_string_lossy());
        if name.starts_with("BESSEMER_") && value.contains("\rBESSEMER_") {
            let why = format!(
                "{name} contains further variables, because the file that sets them has CR line \
                 ends. Convert that file to LF"
            );
            return Err(ended(Exit::Usage, why));
        }
    }
    Ok(())
}

/// A client command and the options all of them share.
#[derive(Debug, clap::Args)]
pub struct With<C: Subcommand> {
    #[command(subcommand)]
    pub command: C,
    #[command(flatten)]
    pub access: Access,
}
