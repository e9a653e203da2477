//! The report as one HTML file, without scripts or external resources.
//!
//! Invariant: all text passes through `element`, which escapes it.

use crate::chart::chart;
use crate::report::{CheckStatus, Report, utc};
use crate::timeline::clock;

const STYLE: &str = include_str!("report.css");
const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'";

impl Report {
    pub fn html(&self) -> String {
        let verdict = self.verdict.word();
        let title = element("title", "", &format!("Bessemer drill: {verdict}"));
        let (started, duration) = (utc(self.started_at_ms), clock(self.duration_ms));
        let about = format!("Started {started}, ran for {duration} in project {}", self.project);
        let explanation: String =
            self.explanation().iter().map(|it| element("p", "", it)).collect();
        let figure = |(label, value, detail): (&str, String, String)| {
            let (value, detail) = (element("dd", "value", &value), element("dd", "", &detail));
            format!("<div>{}{value}{detail}</div>", element("dt", "", label))
        };
        let body = [
            element("h1", "", "Bessemer cluster drill"),
            element("p", "muted", &about),
            format!(
                "<div class=\"verdict {verdict}\">{}{explanation}</div>",
                element("strong", "", verdict)
            ),
            format!("<dl>{}</dl>", self.figures().map(figure).concat()),
            self.violations_table(),
            element("h2", "", "Timeline"),
            chart(self),
            self.checks_table(),
            self.events_table(),
            self.addresses_table(),
        ];
        format!(
            "<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
             <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
             <meta http-equiv=\"Content-Security-Policy\" content=\"{POLICY}\">\n\
             {title}\n<style>\n{STYLE}</style>\n</head>\n<body><main>\n{}\n</main></body>\n</html>\n",
            body.join("\n")
        )
    }

    fn violations_table(&self) -> String {
        let total: u64 = self.checks.iter().map(|check| check.violations).sum();
        let heading = match self.violations.len() as u64 {
            shown if shown < total => format!("Violations ({shown} of {total})"),
            _ => "Violations".to_owned(),
        };
        let rows = self.violations.iter().map(|it| [cell("id", it.check), cell("", &it.text)]);
        table(&heading, [("", "Check"), ("", "What happened")], rows)
    }

    fn checks_table(&self) -> String {
        let rows = self.checks.iter().map(|check| {
            let class = match check.status {
                CheckStatus::Passed => "passed",
                CheckStatus::Violated => "violated",
                CheckStatus::NotChecked => "muted",
            };
            let cases = format!("{} {}", check.cases, check.unit);
            [
                cell("id", check.id),
                cell("", check.title),
                cell(class, &check.result()),
                cell("", &cases),
            ]
        });
        table("Checks", [("", "Check"), ("", "Guarantee"), ("", "Result"), ("", "Examined")], rows)
    }

    fn events_table(&self) -> String {
        let rows = self.timeline.events.iter().map(|event| {
            let time = utc(self.started_at_ms + event.at_ms);
            [cell("id", &clock(event.at_ms)), cell("id muted", &time), cell("", &event.text)]
        });
        table("Events", [("", "Time"), ("", "UTC"), ("", "Event")], rows)
    }

    fn addresses_table(&self) -> String {
        let rows = self.addresses.iter().map(|it| {
            let [requests, failures] =
                [it.requests, it.failures].map(|n| cell("number", &n.to_string()));
            [
                cell("id", &it.address),
                requests,
                failures,
                cell("", it.last_error.as_deref().unwrap_or("")),
            ]
        });
        let columns =
            [("", "Address"), ("number", "Attempts"), ("number", "Failed"), ("", "Last error")];
        table("Addresses", columns, rows)
    }
}

/// A section, or nothing without rows. Each column has a class and a name.
fn table<const N: usize>(
    heading: &str,
    columns: [(&str, &str); N],
    rows: impl Iterator<Item = [String; N]>,
) -> String {
    let rows: Vec<String> = rows.map(|cells| format!("<tr>{}</tr>\n", cells.concat())).collect();
    if rows.is_empty() {
        return String::new();
    }
    let head = columns.map(|(class, name)| element("th", class, name)).concat();
    let (heading, rows) = (element("h2", "", heading), rows.concat());
    format!("{heading}\n<div class=\"table\"><table>\n<tr>{head}</tr>\n{rows}</table></div>")
}

fn cell(class: &str, text: &str) -> String {
    element("td", class, text)
}

/// `tag` and `class` are constants of this crate, and `text` is any text.
fn element(tag: &str, class: &str, text: &str) -> String {
    let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    let class = if class.is_empty() { String::new() } else { format!(" class=\"{class}\"") };
    format!("<{tag}{class}>{text}</{tag}>")
}
