//! Renders `docs/reference/configuration.md` from the key tables.

use anyhow::Context;

use super::cell;
use crate::config::help::{default_value, description, size_note};
use crate::config::{ENV_PREFIX, NodeConfig, RunnerConfig};
use crate::reload::Reloadable;

const INTRODUCTION: &str = "\
# Configuration reference

Each key can be set in three ways. A later one overrides an earlier one:

1. in the TOML file given with `--config`: `heartbeat_ms = 200`
2. as an environment variable: `BESSEMER_HEARTBEAT_MS=200`
3. as a flag: `--heartbeat-ms 200`

An unknown key in the file is an error; an unknown `BESSEMER_` variable is a warning. Sizes and
times are plain integers in the unit that the key names. `bessemer config check` validates a node's
configuration, and `bessemer config print --redacted` shows the effective values.

SIGHUP applies the keys marked under \"reload\". All others need a restart.
";

pub fn render() -> anyhow::Result<String> {
    Ok(format!(
        "{INTRODUCTION}\n## Node\n\nKeys of `bessemer node`.\n\n{}\n\
         ## Runner\n\nKeys of `bessemer runner`.\n\n{}",
        table::<NodeConfig>()?,
        table::<RunnerConfig>()?
    ))
}

fn table<C: Reloadable>() -> anyhow::Result<String> {
    let defaults = toml::Table::try_from(C::default())?;
    let mut table =
        "| key and variable | default | reload | description |\n|---|---|---|---|\n".to_owned();
    for (key, lines) in C::KEYS {
        let text = description(lines);
        let value = defaults.get(*key).with_context(|| format!("{key} has no default"))?;
        let default = match default_value(&text, value) {
            Some(shown) => format!("`{shown}`{}", size_note(key, value)),
            None if text.ends_with("Required.") => "none".to_owned(),
            None => "empty".to_owned(),
        };
        let reload = if C::RELOADED.contains(key) { "yes" } else { "" };
        let variable = format!("{ENV_PREFIX}{}", key.to_ascii_uppercase());
        let text = cell(&text);
        table += &format!("| `{key}`<br>`{variable}` | {default} | {reload} | {text} |\n");
    }
    Ok(table)
}
