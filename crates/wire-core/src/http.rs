//! Maps a request to the URL and the body of its `/v1` route, and back.
//!
//! Not here: headers, and the JSON itself (`json`).

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::json::{self, Json, Side};
use crate::operation::Routed;
use crate::reflect::{Field, Object, Place, Slot, View, number_of, word_of};

/// Everything but the unreserved characters of RFC 3986.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Whether the operation has fields in its body. One without them ignores a body.
pub fn has_body(request: &mut impl Routed) -> bool {
    request.body().fields().iter().any(|field| field.place == Place::Body)
}

/// The JSON body of `request`, if it has one.
pub fn body(request: &mut impl Routed) -> Option<Vec<u8>> {
    has_body(request).then(|| Json::new(request.body(), Side::Request).to_vec())
}

/// The path and query of `request`, percent-encoded.
pub fn path_and_query<O: Routed>(request: &O) -> String {
    let (mut path, mut query) = (O::ROUTE.path.to_owned(), Vec::new());
    for (index, field) in request.fields().iter().enumerate() {
        let value = request.get(index);
        let escaped = || utf8_percent_encode(&text(value.view(), field), ESCAPED).to_string();
        match field.place {
            Place::Path => path = path.replace(&format!("{{{}}}", field.name), &escaped()),
            Place::Query if !value.is_unset() => query.push(format!("{}={}", field.key, escaped())),
            Place::Query | Place::Body | Place::Elsewhere => {}
        }
    }
    if query.is_empty() { path } else { format!("{path}?{}", query.join("&")) }
}

fn text(view: View<'_>, field: &Field) -> String {
    match view {
        View::Bool(value) => value.to_string(),
        View::U32(value) => value.to_string(),
        View::U64(value) => value.to_string(),
        View::Text(text) => text.clone(),
        View::Enum(number) => word_of(field.words, *number).unwrap_or_default().to_owned(),
        View::List(list) => {
            let items = (0..).map_while(|index| list.item(index));
            items.map(|item| text(item.view(), field)).collect::<Vec<_>>().join(",")
        }
        View::Object(object) => {
            serde_json::to_string(&Json::new(object, Side::Request)).expect("keys are text")
        }
        _ => unreachable!("the generator refuses other types in a URL"),
    }
}

/// Sets the fields of `request` that are in the URL. `path` and `query` find a decoded value by name.
pub fn read_parameters<'a>(
    request: &mut dyn Object,
    path: impl Fn(&str) -> Option<&'a str>,
    query: impl Fn(&str) -> Option<&'a str>,
) -> Result<(), String> {
    for (index, field) in request.fields().iter().enumerate() {
        let given = match field.place {
            Place::Path => path(field.name),
            Place::Query => query(field.key),
            Place::Body | Place::Elsewhere => None,
        };
        if let Some(text) = given {
            set(request.get_mut(index).slot(), field, text)?;
        }
    }
    Ok(())
}

fn set(slot: Slot<'_>, field: &Field, text: &str) -> Result<(), String> {
    let wrong =
        |max: u64| format!("{} is {text:.32}; it must be a whole number up to {max}", field.key);
    let digits = without_zero_fraction(text);
    match slot {
        Slot::Bool(value) => *value = matches!(text, "true" | "1"),
        Slot::U32(value) => *value = digits.parse().map_err(|_| wrong(u32::MAX.into()))?,
        Slot::U64(value) => *value = digits.parse().map_err(|_| wrong(u64::MAX))?,
        Slot::Text(value) => text.clone_into(value),
        Slot::Enum(value) => *value = number_of(field.words, text)?,
        Slot::List(list) => {
            text.split(',').try_for_each(|item| set(list.add().slot(), field, item))?;
        }
        Slot::Object(object) => json::read(text, object, Side::Request)
            .map_err(|error| format!("{} is not a valid JSON object: {error}", field.key))?,
        _ => unreachable!("the generator refuses other types in a URL"),
    }
    Ok(())
}

/// `60` for `60.0`, as languages print a whole number that they hold as a float.
pub fn without_zero_fraction(text: &str) -> &str {
    match text.split_once('.') {
        Some((whole, fraction)) if fraction.bytes().all(|digit| digit == b'0') => whole,
        _ => text,
    }
}
