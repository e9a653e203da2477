//! `bessemer queue alert`: messages to another queue when a queue's size reaches a threshold.

use bessemer_connection::session::Session;
use bessemer_connection::text::whole_number;
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{
    AddAlertsRequest, AlertDirection, AlertRule, AlertType, ListAlertsRequest, RemoveAlertRequest,
};

use crate::cli::examples;
use crate::commands::ms;
use crate::commands::output::{moment, or_dash, row, show, table};

#[derive(Debug, clap::Subcommand)]
pub enum AlertCommand {
    /// Add an alert to a pull queue, and print its id.
    #[command(after_help = examples(&[
        "queue alert add jobs --trigger 1000 --to scale-up --type progressive --snooze-secs 60",
        "queue alert add jobs --trigger 1 --direction desc --to scale-down",
    ]))]
    Add(AddArgs),
    /// List the alerts of a queue.
    List {
        /// Queue name.
        queue: String,
    },
    /// Remove an alert.
    Remove {
        /// Queue name.
        queue: String,
        /// Alert id, from `queue alert list`.
        alert: String,
    },
}

#[derive(Debug, clap::Args)]
pub struct AddArgs {
    /// Name of the queue to watch.
    queue: String,
    /// Queue size at which the alert fires, at least 1.
    #[arg(long, value_name = "SIZE", value_parser = whole_number)]
    trigger: u64,
    /// Queue that receives the alert messages. Created if it does not exist.
    #[arg(long, value_name = "QUEUE")]
    to: String,
    /// fixed fires at the trigger, progressive at every multiple of it.
    #[arg(long = "type", value_name = "TYPE", default_value = "fixed", value_parser = AlertType::from_word)]
    kind: AlertType,
    /// asc fires when the size rises to a threshold, desc when it falls to one.
    #[arg(long, default_value = "asc", value_parser = AlertDirection::from_word)]
    direction: AlertDirection,
    /// Seconds for which the alert is silent after it has fired. Default: 0.
    #[arg(long, value_name = "SECS", value_parser = whole_number)]
    snooze_secs: Option<u64>,
}

pub(super) async fn run(
    command: AlertCommand,
    session: &mut Session,
    json: bool,
) -> anyhow::Result<()> {
    match command {
        AlertCommand::Add(args) => {
            let rule = AlertRule {
                r#type: args.kind.into(),
                direction: args.direction.into(),
                trigger: args.trigger,
                queue: args.to,
                snooze_ms: ms(args.snooze_secs).unwrap_or(0),
            };
            let alerts = vec![rule.clone()];
            let request = AddAlertsRequest { queue: args.queue, alerts, ..Default::default() };
            let all = session.call(request).await?;
            let added = all.alerts.iter().find(|alert| alert.rule.as_ref() == Some(&rule));
            show(json, &all, or_dash(added.map(|alert| &alert.id)));
        }
        AlertCommand::List { queue } => {
            let all = session.call(ListAlertsRequest { queue, ..Default::default() }).await?;
            let rows = all.alerts.iter().map(|alert| {
                let rule = alert.rule.clone().unwrap_or_default();
                row![
                    alert.id,
                    rule.r#type().word(),
                    rule.direction().word(),
                    rule.trigger,
                    rule.queue,
                    rule.snooze_ms.div_ceil(1000),
                    moment(alert.last_triggered_at_ms),
                ]
            });
            let columns = ["id", "type", "direction", "trigger", "to", "snooze_secs", "last_fired"];
            show(json, &all, table(columns, rows));
        }
        AlertCommand::Remove { queue, alert } => {
            let request = RemoveAlertRequest { queue, alert, ..Default::default() };
            show(json, &session.call(request).await?, "removed");
        }
    }
    Ok(())
}
