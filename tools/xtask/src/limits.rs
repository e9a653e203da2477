//! Generates `docs/reference/limits.md` from the constants of the model, in human units.
//!
//! The header of the source file describes the conventions that this relies on.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context, Result, ensure};

use crate::workspace::Workspace;

const SOURCE: &str = "crates/model/src/limits.rs";
const WORK_SOURCE: &str = "crates/model/src/limits/work.rs";
const SIZES: &[(u64, &str)] =
    &[(1 << 40, "TiB"), (1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB"), (1, "bytes")];
const TIMES: &[(u64, &str)] =
    &[(86_400_000, "days"), (3_600_000, "h"), (60_000, "min"), (1_000, "s"), (1, "ms")];

pub fn page(workspace: &Workspace) -> Result<String> {
    let source = fs::read_to_string(workspace.root.join(SOURCE)).context(SOURCE)?;
    let work = fs::read_to_string(workspace.root.join(WORK_SOURCE)).context(WORK_SOURCE)?;
    let source = source.replace("mod work;\n", &work);
    Ok(format!(
        "# Limits\n\nFixed limits and defaults, from `{SOURCE}`. See also the per-project\n\
         [quotas](../cluster/quotas.md) and the [configuration](configuration.md) of nodes.\n\
         [Steps](../jobs/steps.md#limits) and [application history](../code/deploy.md#history) \
         have further limits.\n{}",
        tables(&source).context(SOURCE)?
    ))
}

fn tables(source: &str) -> Result<String> {
    let (mut text, mut doc, mut values) = (String::new(), Vec::new(), BTreeMap::new());
    for line in source.lines() {
        if let Some(words) = line.strip_prefix("///") {
            doc.push(words.trim());
            continue;
        }
        if let Some(title) = line.strip_prefix("// # ") {
            text += &format!("\n## {title}\n\n| description | value | constant |\n|---|---|---|\n");
        } else if let Some(constant) = line.strip_prefix("pub const ") {
            let (name, expression) = constant
                .split_once(':')
                .and_then(|(name, rest)| Some((name, rest.split_once(" = ")?.1.strip_suffix(';')?)))
                .with_context(|| format!("expected a constant on one line: {line}"))?;
            let value = values.get(expression).cloned().or_else(|| value(name, expression));
            let value = value.with_context(|| format!("cannot evaluate {name}: {expression}"))?;
            let summary = doc.split(|line| line.is_empty()).next().unwrap_or_default().join(" ");
            ensure!(!summary.is_empty(), "{name} has no doc comment");
            if !summary.starts_with("For old logs:") {
                text += &format!("| {summary} | {value} | `{name}` |\n");
            }
            values.insert(name, value);
        }
        doc.clear();
    }
    Ok(text)
}

fn value(name: &str, expression: &str) -> Option<String> {
    let argument = |call: &str| number(expression.strip_prefix(call)?.strip_suffix(')')?);
    if expression.starts_with('"') {
        return Some(format!("`{}`", expression.trim_matches('"')));
    }
    let seconds = argument("Millis::from_secs(");
    if let Some(millis) = seconds.map(|seconds| seconds * 1_000).or_else(|| argument("Millis(")) {
        return Some(scaled(millis, TIMES));
    }
    let number = number(expression)?;
    let has = |word: &str| name.split('_').any(|part| part == word);
    let rate = if name.ends_with("_PER_SECOND") { "/s" } else { "" };
    Some(match (has("BYTES"), has("MIB")) {
        (true, _) => scaled(number, SIZES) + rate,
        (_, true) => scaled(number << 20, SIZES),
        _ => grouped(number) + rate,
    })
}

/// An integer literal, or one shifted left by another.
fn number(expression: &str) -> Option<u64> {
    let literal = |text: &str| text.replace('_', "").parse::<u64>().ok();
    let (base, shift) = expression.split_once(" << ").unwrap_or((expression, "0"));
    literal(base)?.checked_shl(literal(shift)?.try_into().ok()?)
}

/// In the largest unit that divides it.
fn scaled(number: u64, units: &[(u64, &str)]) -> String {
    let unit = units.iter().find(|(size, _)| number.is_multiple_of(*size));
    let (size, unit) = unit.expect("the last unit is 1");
    let unit = if number == *size && *unit == "days" { "day" } else { unit };
    format!("{} {unit}", grouped(number / size))
}

fn grouped(number: u64) -> String {
    match number {
        0..1_000 => number.to_string(),
        _ => format!("{},{:03}", grouped(number / 1_000), number % 1_000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_shown_in_human_units() {
        for (name, expression, shown) in [
            ("DELAY_MAX", "Millis::from_secs(604_800)", "7 days"),
            ("AGE", "Millis::from_secs(86_400)", "1 day"),
            ("WAIT", "Millis::from_secs(90)", "90 s"),
            ("WAIT", "Millis(1)", "1 ms"),
            ("NAME_BYTES_MAX", "255", "255 bytes"),
            ("LOG_BYTES_PER_SECOND", "64 << 10", "64 KiB/s"),
            ("TASK_MIB_MAX", "1 << 26", "64 TiB"),
            ("KEYS_MAX", "30_000_000", "30,000,000"),
        ] {
            assert_eq!(value(name, expression).as_deref(), Some(shown));
        }
    }

    #[test]
    fn rows_have_the_first_paragraph_and_resolve_other_constants() {
        let source = "/// One\n/// thing.\n///\n/// Why.\npub const A: u32 = 1000;\n\
                      /// Two.\npub const B: u32 = A;";
        assert_eq!(
            tables(source).unwrap(),
            "| One thing. | 1,000 | `A` |\n| Two. | 1,000 | `B` |\n"
        );
    }

    #[test]
    fn undocumented_and_computed_constants_are_errors() {
        assert!(tables("pub const A: u32 = 1;").is_err());
        assert!(tables("/// A.\npub const A: u32 = 2 * 3;").is_err());
    }
}
