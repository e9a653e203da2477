//! The generated source of `latest` still has every released declaration.
//!
//! It is compared as text, because a program that uses each field and setter would be slow to
//! compile. A line of the list is a block's header and its items, separated by ` | `.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::{env, fs, mem};

const CURRENT: &str = include_str!(concat!(env!("OUT_DIR"), "/latest.rs"));
const SNAPSHOT: &str = "../../tests/compat/api-0.6.0/rust-latest.txt";
const SEPARATOR: &str = " | ";

/// Removes what depends on line wrapping, and the paths of standard types.
fn normalized(text: &str) -> String {
    let mut text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    for (from, to) in [("< ", "<"), (", >", ">"), ("( ", "("), (", )", ")"), ("(mut ", "(")] {
        text = text.replace(from, to);
    }
    for path in ["::prost::alloc::string::", "::prost::alloc::vec::", "::core::option::"] {
        text = text.replace(path, "");
    }
    text
}

/// Splits `code` into attributes, headers and items, each with the character that ends it.
fn pieces(code: &str) -> Vec<(String, char)> {
    let (mut all, mut text, mut depth) = (Vec::new(), String::new(), 0);
    let lines = code.lines().filter(|line| !line.trim_start().starts_with("//"));
    for char in lines.flat_map(|line| line.chars().chain([' '])) {
        match char {
            '(' | '[' | '<' => depth += 1,
            '>' if text.ends_with(['-', '=']) => {}
            ')' | ']' | '>' => depth -= 1,
            _ => {}
        }
        let ends_attribute = char == ']' && text.trim_start().starts_with('#');
        if depth == 0 && (ends_attribute || "{},;".contains(char)) {
            all.push((normalized(&mem::take(&mut text)), char));
        } else {
            text.push(char);
        }
    }
    all
}

/// The derives, fields, variants and signatures of each block, by its nested headers.
fn declarations(code: &str) -> BTreeMap<String, BTreeSet<String>> {
    let is_function = |header: &str| header.split(' ').any(|word| word == "fn");
    let mut all = BTreeMap::<String, BTreeSet<String>>::new();
    let (mut headers, mut derives) = (Vec::<String>::new(), Vec::new());
    for (text, end) in pieces(code) {
        let items = if let Some(list) = text.strip_prefix("#[derive(") {
            derives.extend(list.trim_end_matches(')').split(',').map(|one| one.trim().to_owned()));
            continue;
        } else if end == '{' && !is_function(&text) {
            headers.push(text.clone());
            mem::take(&mut derives)
        } else {
            // The items of a trait's implementation are the trait's, except for its types.
            let is_trait = headers.last().is_some_and(|header| header.contains(" for "));
            let is_item =
                !text.is_empty() && end != ']' && (!is_trait || text.starts_with("type "));
            Vec::from_iter(is_item.then(|| text.clone()))
        };
        let is_private = headers.iter().any(|one| is_function(one));
        if !headers.is_empty() && !is_private {
            all.entry(headers.join(" / ")).or_default().extend(items);
        }
        if end == '{' && is_function(&text) {
            headers.push(text);
        } else if end == '}' {
            headers.pop();
        }
    }
    all
}

#[test]
fn released_declarations_of_latest_are_unchanged() {
    let current = declarations(CURRENT);
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(SNAPSHOT);
    if env::var_os("BESSEMER_FREEZE_API").is_some() {
        let lines = current.iter().map(|(header, items)| {
            items.iter().fold(header.clone(), |line, item| line + SEPARATOR + item) + "\n"
        });
        fs::write(&path, String::from_iter(lines)).unwrap();
    }
    let (released, mut lost) = (fs::read_to_string(path).unwrap(), Vec::new());
    assert!(released.lines().count() > 900, "rust-latest.txt is incomplete");
    for mut parts in released.lines().map(|line| line.split(SEPARATOR)) {
        let header = parts.next().unwrap();
        let Some(items) = current.get(header) else {
            lost.push(header.to_owned());
            continue;
        };
        lost.extend(
            parts.filter(|one| !items.contains(*one)).map(|one| format!("{header}: {one}")),
        );
    }
    assert!(lost.is_empty(), "released, but removed or changed: {lost:#?}");
}
