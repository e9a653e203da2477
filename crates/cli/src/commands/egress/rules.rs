//! `bessemer egress rules`: a project's destination rules, each written as one argument.
//!
//! Invariant: a rule is listed in a form that `rules set` accepts.

use bessemer_connection::access::Target;
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{EgressAction, EgressRule, SetEgressRulesRequest};

use super::{of_project, operator_session, report, required};
use crate::cli::examples;
use crate::commands::output::{row, show, table};
use crate::syntax::egress_rule::{parse, written};

#[derive(Debug, clap::Subcommand)]
pub enum RulesCommand {
    /// Replace all destination rules of --project. The first rule that matches decides.
    ///
    /// The project's tasks then run only in containers on a runner with egress_subnet.
    #[command(after_help = examples(&[
        r#"egress rules set --project shop "deny 0.0.0.0/0:25""#,
        r#"egress rules set --project shop --default deny "allow 10.8.0.0/24" "allow 192.0.2.7:5432-5440/tcp""#,
    ]))]
    Set {
        /// `allow` or `deny`, a space, and an IPv4 address or CIDR. A port or range can follow after
        /// a colon, and then `/tcp` or `/udp`.
        #[arg(value_name = "RULE", value_parser = parse, required_unless_present = "default")]
        rules: Vec<EgressRule>,
        /// What happens to a connection that matches no rule: allow or deny. Default: allow.
        #[arg(long, value_name = "ACTION", value_parser = EgressAction::from_word)]
        default: Option<EgressAction>,
    },
    /// List a project's destination rules, and count its denied connections.
    #[command(after_help = examples(&["egress rules list --project shop"]))]
    List,
    /// Remove all destination rules of --project, and allow by default.
    #[command(after_help = examples(&["egress rules clear --project shop"]))]
    Clear,
}

pub(super) async fn run(
    command: RulesCommand,
    target: &Target,
    project: Option<&str>,
    json: bool,
) -> anyhow::Result<()> {
    let (rules, default, result) = match command {
        RulesCommand::Set { rules, default } => (rules, default.unwrap_or_default(), "set"),
        RulesCommand::Clear => {
            let project = required(project)?;
            target.confirm(&format!("Remove the destination rules of project {project:?}"))?;
            (Vec::new(), EgressAction::Allow, "cleared")
        }
        RulesCommand::List => {
            let found = of_project(target).await?;
            let rows = found.rules.iter().zip(1..).map(|(rule, order)| row![order, written(rule)]);
            let rows = rows.chain([row!["default", found.default_action().word()]]);
            let (rules, denied) = (table(["order", "rule"], rows), found.denied_connections);
            show(json, &found, format!("{rules}\n\ndenied connections: {denied}"));
            return Ok(());
        }
    };
    let request =
        SetEgressRulesRequest { rules, default_action: default.into(), ..Default::default() };
    let done = operator_session(target, Some(required(project)?))?.call(request).await?;
    report(json, &done, Some(result.to_owned()));
    Ok(())
}
