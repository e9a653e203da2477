//! The budget of CI's Python tests: a bound on the sum of `tests/durations.txt`.
//!
//! A test in `tests/tooling` checks that the file covers every file of tests that CI runs.

use std::fs;

use anyhow::{Context, Result};

use crate::Finding;
use crate::workspace::Workspace;

const DURATIONS: &str = "tests/durations.txt";
/// In seconds on the reference machine, to which every recording is scaled.
const SECONDS_MAX: f64 = 4200.0;

pub fn check(workspace: &Workspace) -> Result<Vec<Finding>> {
    Ok(findings(&fs::read_to_string(workspace.root.join(DURATIONS)).context(DURATIONS)?))
}

fn findings(text: &str) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut sum = 0.0;
    for (index, line) in text.lines().enumerate().filter(|(_, line)| !line.starts_with('#')) {
        let seconds = line.trim().split_once(' ').and_then(|(seconds, _)| seconds.parse().ok());
        match seconds.filter(|seconds: &f64| *seconds >= 0.0) {
            Some(seconds) => sum += seconds,
            None => {
                let what = "is not a number of seconds followed by a group or a file of tests";
                findings.push(Finding::new(format!("{DURATIONS}:{}", index + 1), what));
            }
        }
    }
    if sum.round() > SECONDS_MAX {
        let what = format!(
            "CI's Python tests take {sum:.0} seconds, over the budget of {SECONDS_MAX}; \
             make tests cheaper, or move long forms to a nightly step"
        );
        findings.push(Finding::new(DURATIONS, what));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn places(text: &str) -> Vec<String> {
        findings(text).into_iter().map(|it| it.place).collect()
    }

    #[test]
    fn only_a_sum_above_the_budget_is_a_finding() {
        let at_the_budget = "# Seconds.\n4199.5 a.py::A\n  0.5 b.py::test_b[x y]\n";
        assert!(places(at_the_budget).is_empty());
        assert_eq!(places(&format!("{at_the_budget}  1.0 c.py::C\n")), [DURATIONS]);
    }

    #[test]
    fn a_row_that_would_hide_time_is_a_finding() {
        for row in ["-5 a.py::A", "NaN a.py::A", "a.py::A", "5"] {
            assert_eq!(places(row), [format!("{DURATIONS}:1")], "{row}");
        }
    }
}
