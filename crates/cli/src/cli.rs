//! What the definitions of all commands share.

use clap::Subcommand;

use crate::client::access::Access;

/// The end of a command's help. Each of `lines` is a command line without `bessemer`.
pub fn examples(lines: &[&str]) -> String {
    format!("Examples:\n  bessemer {}", lines.join("\n  bessemer "))
}

/// A client command and the options all of them share.
#[derive(Debug, clap::Args)]
pub struct With<C: Subcommand> {
    #[command(subcommand)]
    pub command: C,
    #[command(flatten)]
    pub access: Access,
}
