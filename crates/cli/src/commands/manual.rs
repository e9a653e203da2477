//! `bessemer completions` and `bessemer man`, derived from the command tree of the program.

use std::path::PathBuf;

use anyhow::Context;
use clap_complete::Shell;

use super::output;

const COMPLETIONS_HELP: &str = "\
Examples:
  source <(bessemer completions bash)
  bessemer completions zsh > ~/.zfunc/_bessemer
  bessemer completions fish > ~/.config/fish/completions/bessemer.fish";

#[derive(Debug, clap::Args)]
#[command(after_help = COMPLETIONS_HELP)]
pub struct CompletionsArgs {
    /// Shell to print the script for.
    shell: Shell,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  bessemer man ~/.local/share/man/man1")]
pub struct ManArgs {
    /// Output directory. It is created if it does not exist.
    dir: PathBuf,
}

pub fn completions(args: &CompletionsArgs, mut tree: clap::Command) -> anyhow::Result<()> {
    // Buffered, because the generator panics if its output is closed.
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut tree, "bessemer", &mut script);
    output::print(String::from_utf8(script)?.trim_end());
    Ok(())
}

pub fn man(ManArgs { dir }: &ManArgs, tree: clap::Command) -> anyhow::Result<()> {
    std::fs::create_dir_all(dir)
        .and_then(|()| clap_mangen::generate_to(tree, dir))
        .with_context(|| format!("cannot write man pages to {}", dir.display()))
}
