//! The hidden `bessemer reference`.
//!
//! All output is derived from the clap tree and the key tables of configuration and manifest.

mod cli_page;
mod config_page;

use bessemer_cli::commands::manual::{CompletionsArgs, ManArgs, completions, man};
use bessemer_deploy::keys::settings_json;
use clap::CommandFactory;

use super::output;
use crate::cli::Cli;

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
    /// Print the task settings as JSON, for the SDK generator.
    #[command(after_help = "Example:\n  bessemer reference settings")]
    Settings,
}

pub fn run(command: &ReferenceCommand) -> anyhow::Result<()> {
    let page = match command {
        ReferenceCommand::Completions(args) => return completions(args, Cli::command()),
        ReferenceCommand::Man(args) => return man(args, Cli::command()),
        ReferenceCommand::Cli => cli_page::render(Cli::command()),
        ReferenceCommand::Configuration => config_page::render()?,
        ReferenceCommand::Settings => format!("{{{}}}", settings_json()),
    };
    output::print(page.trim_end());
    Ok(())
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
