//! The findings of one run: their text, their JSON and the exit code.

use bessemer_connection::terminal::{escaped, escaped_json};
use bessemer_doctor::{Finding, Status, counted, node_names};
use bessemer_wire_core::reflect::Word;
use serde_json::{Value, json};

use crate::commands::output::print;
use crate::exit::{Exit, ended};

/// What a finding is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scope {
    Cluster,
    Node(u64),
    /// The machine of `--config`.
    Machine,
}

#[derive(Default)]
pub struct Report {
    findings: Vec<(Scope, Finding)>,
    /// No node responded.
    pub is_unreachable: bool,
}

impl Report {
    pub fn add(&mut self, scope: Scope, findings: impl IntoIterator<Item = Finding>) {
        for mut finding in findings {
            // A status of a later release.
            if finding.status() == Status::Unspecified {
                finding.set_status(Status::Warning);
            }
            // Two keys may name the same file.
            let entry = (scope, finding);
            if !self.findings.contains(&entry) {
                self.findings.push(entry);
            }
        }
    }

    fn count(&self, status: Status) -> usize {
        self.findings.iter().filter(|(_, finding)| finding.status() == status).count()
    }

    /// Checks that apply and could not run.
    fn not_run(&self) -> usize {
        self.findings.iter().filter(|(_, finding)| is_not_run(finding)).count()
    }

    /// Prints the report. Fails with the exit code for it.
    pub fn finish(&self, json: bool, strict: bool) -> anyhow::Result<()> {
        print(if json { escaped_json(&self.json().to_string()) } else { self.text() });
        if self.is_unreachable {
            Err(ended(Exit::Unreachable, "no node is reachable"))
        } else if self.count(Status::Failure) > 0 {
            Err(ended(Exit::Failure, "at least one check failed"))
        } else if strict && self.count(Status::Warning) + self.not_run() > 0 {
            Err(ended(Exit::Failure, "--strict allows no warning, and no check that could not run"))
        } else {
            Ok(())
        }
    }

    fn json(&self) -> Value {
        let findings = self.findings.iter().map(|(scope, finding)| {
            let (scope, node) = match scope {
                Scope::Cluster => ("cluster", None),
                Scope::Node(node) => ("node", Some(node)),
                Scope::Machine => ("machine", None),
            };
            json!({
                "check": finding.check,
                "scope": scope,
                "node": node,
                "status": finding.status().word(),
                "message": finding.message,
                "fix": finding.fix,
            })
        });
        let counts = [
            (Status::Failure, self.count(Status::Failure)),
            (Status::Warning, self.count(Status::Warning)),
            (Status::Skipped, self.not_run()),
        ];
        let worst = counts.iter().find(|(_, count)| *count > 0).map_or(Status::Ok, |it| it.0);
        json!({ "status": worst.word(), "findings": findings.collect::<Vec<_>>() })
    }

    /// One line for each finding, however many nodes share it. The worst come last, next to the
    /// prompt.
    fn text(&self) -> String {
        let mut lines: Vec<(&Finding, Scope, Vec<u64>)> = Vec::new();
        for (scope, finding) in &self.findings {
            let same = lines.iter_mut().find(|(it, _, nodes)| *it == finding && !nodes.is_empty());
            match (*scope, same) {
                (Scope::Node(node), Some((_, _, nodes))) => nodes.push(node),
                (Scope::Node(node), None) => lines.push((finding, *scope, vec![node])),
                _ => lines.push((finding, *scope, Vec::new())),
            }
        }
        let place = |check: &str| self.findings.iter().position(|(_, it)| it.check == check);
        lines.sort_by_cached_key(|(it, ..)| (it.status, is_not_run(it), place(&it.check)));
        let mut text = String::new();
        for (finding, scope, nodes) in &lines {
            let scope = match scope {
                Scope::Node(_) => format!("{}: ", node_names(nodes)),
                Scope::Cluster | Scope::Machine => String::new(),
            };
            let (status, check) = (finding.status().word(), escaped(&finding.check));
            text += &format!("{status:8} {check:13} {scope}{}\n", escaped(&finding.message));
            if let Some(fix) = &finding.fix {
                text += &format!("{:8} {:13} {}\n", "", "  fix:", escaped(fix));
            }
        }
        let count = |status| lines.iter().filter(|(it, ..)| it.status() == status).count();
        let not_run = lines.iter().filter(|(it, ..)| is_not_run(it)).count();
        format!(
            "{text}\n{}, {}, {} ok, {} skipped{}",
            counted(count(Status::Failure), "failure"),
            counted(count(Status::Warning), "warning"),
            count(Status::Ok),
            count(Status::Skipped),
            if not_run > 0 { format!(" ({not_run} could not run)") } else { String::new() },
        )
    }
}

fn is_not_run(finding: &Finding) -> bool {
    finding.status() == Status::Skipped && finding.fix.is_some()
}
