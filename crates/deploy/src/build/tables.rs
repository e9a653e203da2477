//! Translates the dependency tables of Poetry and Pipenv into requirements.

use serde_json::Value;

/// Keys that have a translation, or that select nothing.
const KEYS: [&str; 7] =
    ["version", "extras", "markers", "python", "optional", "allow-prereleases", "index"];

/// `None` if a requirement cannot express the entry. `index` is the name of the default index.
pub fn requirement(name: &str, entry: &Value, index: &Value) -> Option<String> {
    let known = entry.as_object().is_some_and(|it| it.keys().all(|key| KEYS.contains(&&**key)));
    if !entry.is_string() && (!known || entry.get("index").is_some_and(|own| own != index)) {
        return None;
    }
    let versions = specifiers(entry.as_str().or(entry["version"].as_str()).unwrap_or("*"))?;
    let versions = Vec::from_iter(versions.iter().map(|(operator, it)| format!("{operator}{it}")));
    let extras = entry["extras"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let extras = Some(Vec::from_iter(extras).join(",")).filter(|text| !text.is_empty());
    let mut markers = Vec::from_iter(entry["markers"].as_str().map(|it| format!("({it})")));
    for (operator, version) in specifiers(entry["python"].as_str().unwrap_or("*"))? {
        let is_full = version.matches('.').count() > 1;
        let variable = if is_full { "python_full_version" } else { "python_version" };
        markers.push(format!("{variable} {operator} \"{version}\""));
    }
    let extras = extras.map(|all| format!("[{all}]")).unwrap_or_default();
    let separator = if markers.is_empty() { "" } else { " ; " };
    Some(format!("{name}{extras}{}{separator}{}", versions.join(","), markers.join(" and ")))
}

/// Each operator with its version. `None` for alternatives.
fn specifiers(text: &str) -> Option<Vec<(String, String)>> {
    let mut all = Vec::new();
    for part in text.split(',').map(str::trim).filter(|part| !["", "*"].contains(part)) {
        let version = part.trim_start_matches(['^', '~', '<', '>', '=', '!', ' ']);
        if version.contains(['|', ' ']) {
            return None;
        }
        match part[..part.len() - version.len()].trim() {
            operator @ ("^" | "~") => {
                let numbers = version.split('.').map_while(|part| {
                    part.split(|char: char| !char.is_ascii_digit()).next()?.parse::<u32>().ok()
                });
                let mut numbers = Vec::from_iter(numbers);
                let last = numbers.len().checked_sub(1)?;
                let raised = match operator {
                    "^" => numbers.iter().position(|number| *number > 0).unwrap_or(last),
                    _ => last.min(1),
                };
                numbers.truncate(raised + 1);
                numbers[raised] = numbers[raised].saturating_add(1);
                let bound = Vec::from_iter(numbers.iter().map(u32::to_string)).join(".");
                all.extend([(">=".to_owned(), version.to_owned()), ("<".to_owned(), bound)]);
            }
            "" | "=" => all.push(("==".to_owned(), version.to_owned())),
            operator => all.push((operator.to_owned(), version.to_owned())),
        }
    }
    Some(all)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn entries_keep_their_meaning_or_have_no_translation() {
        for (entry, expected) in [
            (json!("*"), Some("a")),
            (json!("1.2"), Some("a==1.2")),
            (json!("^1.2.3"), Some("a>=1.2.3,<2")),
            (json!("^0.2.3"), Some("a>=0.2.3,<0.3")),
            (json!("^0.0"), Some("a>=0.0,<0.1")),
            (json!("~1.2.3"), Some("a>=1.2.3,<1.3")),
            (json!("~=1.2, != 1.5"), Some("a~=1.2,!=1.5")),
            (json!({"extras": ["b"], "python": "<3.11"}), Some("a[b] ; python_version < \"3.11\"")),
            (json!("^1 || ^2"), None),
            (json!({"git": "https://example.com/a"}), None),
            (json!({"version": "*", "index": "own"}), None),
            (json!([{"version": "1"}]), None),
        ] {
            assert_eq!(requirement("a", &entry, &json!("pypi")).as_deref(), expected, "{entry}");
        }
    }
}
