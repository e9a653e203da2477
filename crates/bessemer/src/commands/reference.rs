//! `bessemer completions`, `bessemer man`, and the hidden `bessemer reference`.
//!
//! All output is derived from the clap tree and the configuration key tables.

mod cli_page;
mod config_page;

use std::path::PathBuf;

use anyhow::Context;
use clap::CommandFactory;
use clap_complete::Shell;

use super::output;
use crate::cli::Cli;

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

#[derive(Debug, clap::Subcommand)]
pub enum ReferenceCommand {
    /// Same as `bessemer completions`.
    Completions(CompletionsArgs),
    /// Same as `bessemer man`.
    Man(ManArgs),
    /// Print the CLI reference as Markdown.
    #[command(after_help = "Example:\n  bessemer reference cli")]
    Cli,
    /// Print the configuration reference as Markdown.
    #[command(after_help = "Example:\n  bessemer reference configuration")]
    Configuration,
}

pub fn run(command: &ReferenceCommand) -> anyhow::Result<()> {
    let page = match command {
        ReferenceCommand::Completions(args) => return completions(args),
        ReferenceCommand::Man(args) => return man(args),
        ReferenceCommand::Cli => cli_page::render(Cli::command()),
        ReferenceCommand::Configuration => config_page::render()?,
    };
    output::print(page.trim_end());
    Ok(())
}

pub fn completions(args: &CompletionsArgs) -> anyhow::Result<()> {
    // Buffered, because the generator panics if its output is closed.
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Cli::command(), "bessemer", &mut script);
    output::print(String::from_utf8(script)?.trim_end());
    Ok(())
}

pub fn man(ManArgs { dir }: &ManArgs) -> anyhow::Result<()> {
    std::fs::create_dir_all(dir)
        .and_then(|()| clap_mangen::generate_to(Cli::command(), dir))
        .with_context(|| format!("cannot write man pages to {}", dir.display()))
}

/// Plain text with code spans, as the content of a Markdown table cell.
fn cell(text: &str) -> String {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ").replace('|', "\\|");
    let escape = |(index, part): (usize, &str)| match index % 2 {
        0 => part.replace('<', "&lt;").replace('*', "\\*").replace('$', "\\$"),
        _ => part.to_owned(),
    };
    text.split('`').enumerate().map(escape).collect::<Vec<_>>().join("`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_escape_markup_outside_code_spans() {
        assert_eq!(cell("a|b\n <c> * `<d>|*`"), "a\\|b &lt;c> \\* `<d>\\|*`");
    }
}
