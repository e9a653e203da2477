//! Decodes the parameters of a request, JSON or Query, into one kind of tree.
//!
//! Invariant: a tree has at most `NODES_MAX` nodes, and borrows text that needs no unescaping.

use std::borrow::Cow;
use std::cell::Cell;
use std::fmt;

use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

use super::error::{Code, Error};

/// The largest valid request, a batch with all its attributes, has about 900 nodes.
const NODES_MAX: usize = 8192;
/// Dot-separated parts of a Query parameter's name. The longest defined name has 7.
const NAME_PARTS_MAX: usize = 10;
const TOO_MANY: &str = "the request has too many parameters";

#[derive(PartialEq, Debug)]
pub(super) enum Node<'a> {
    Null,
    Text(Cow<'a, str>),
    /// A JSON number without a fraction.
    Integer(i64),
    /// Any other JSON number, or a boolean. No parameter has these types.
    Other,
    List(Vec<Node<'a>>),
    /// A JSON object, or the Query parameters with a common prefix.
    Object(Vec<(Cow<'a, str>, Node<'a>)>),
}

/// An empty body is the empty object. Fails with `SerializationException`.
pub(super) fn from_json(body: &[u8]) -> Result<Node<'_>, Error> {
    let malformed = |why: &dyn fmt::Display| {
        Error::new(Code::SERIALIZATION, format!("The request body is invalid: {why}."))
    };
    if body.trim_ascii().is_empty() {
        return Ok(Node::Object(Vec::new()));
    }
    let text = str::from_utf8(body).map_err(|error| malformed(&error))?;
    let mut json = serde_json::Deserializer::from_str(text);
    let root = Budget(&Cell::new(NODES_MAX)).deserialize(&mut json);
    match root.and_then(|root| json.end().map(|()| root)) {
        Ok(root @ Node::Object(_)) => Ok(root),
        Ok(_) => Err(malformed(&"it is not a JSON object")),
        Err(error) => Err(malformed(&error)),
    }
}

/// The number of nodes that may still be created. serde_json bounds the depth.
#[derive(Clone, Copy)]
struct Budget<'b>(&'b Cell<usize>);

impl<'de> DeserializeSeed<'de> for Budget<'_> {
    type Value = Node<'de>;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Node<'de>, D::Error> {
        let left = self.0.get().checked_sub(1);
        self.0.set(left.ok_or_else(|| <D::Error as de::Error>::custom(TOO_MANY))?);
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Budget<'_> {
    type Value = Node<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E: de::Error>(self) -> Result<Node<'de>, E> {
        Ok(Node::Null)
    }

    fn visit_bool<E: de::Error>(self, _: bool) -> Result<Node<'de>, E> {
        Ok(Node::Other)
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<Node<'de>, E> {
        Ok(Node::Integer(number))
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<Node<'de>, E> {
        Ok(i64::try_from(number).map_or(Node::Other, Node::Integer))
    }

    fn visit_f64<E: de::Error>(self, number: f64) -> Result<Node<'de>, E> {
        Ok(if number.fract() == 0.0 { Node::Integer(number as i64) } else { Node::Other })
    }

    fn visit_borrowed_str<E: de::Error>(self, text: &'de str) -> Result<Node<'de>, E> {
        Ok(Node::Text(text.into()))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Node<'de>, E> {
        Ok(Node::Text(text.to_owned().into()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Node<'de>, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = list.next_element_seed(self)? {
            items.push(item);
        }
        Ok(Node::List(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Node<'de>, A::Error> {
        let mut members = Vec::new();
        while let Some(Node::Text(name)) = object.next_key_seed(self)? {
            members.push((name, object.next_value_seed(self)?));
        }
        Ok(Node::Object(members))
    }
}

/// Decodes the query string and the form body together: `A.1.B=c` becomes `{A: {1: {B: c}}}`.
/// Fails with `MalformedQueryString`.
pub(super) fn from_query<'a>(query: &'a [u8], form: &'a [u8]) -> Result<Node<'a>, Error> {
    let mut pairs = Vec::new();
    let mut nodes = 0;
    for encoded in [query, form] {
        check_encoding(encoded)?;
        for (name, value) in form_urlencoded::parse(encoded) {
            let parts = name.split('.').take(NAME_PARTS_MAX + 1).count();
            nodes += parts;
            if parts > NAME_PARTS_MAX {
                return Err(malformed_query(format_args!("{name:.64} is not a parameter")));
            }
            if nodes > NODES_MAX {
                return Err(malformed_query(format_args!("{TOO_MANY}")));
            }
            pairs.push((name, value));
        }
    }
    // Names with a common prefix become neighbors, so only the last member can match.
    pairs.sort_by(|left, right| left.0.split('.').cmp(right.0.split('.')));
    let mut root = Node::Object(Vec::new());
    for (name, value) in pairs {
        if insert(&mut root, &name, value).is_none() {
            return Err(malformed_query(format_args!("{name:.64} has conflicting values")));
        }
    }
    Ok(root)
}

fn insert<'a>(mut node: &mut Node<'a>, name: &str, value: Cow<'a, str>) -> Option<()> {
    for part in name.split('.') {
        if *node == Node::Null {
            *node = Node::Object(Vec::new());
        }
        let Node::Object(members) = node else { return None };
        if members.last().is_none_or(|(last, _)| last != part) {
            members.push((part.to_owned().into(), Node::Null));
        }
        node = &mut members.last_mut()?.1;
    }
    let value = Node::Text(value);
    (*node == Node::Null || *node == value).then(|| *node = value)
}

/// `form_urlencoded` would keep a broken escape and replace invalid UTF-8, which changes the text.
fn check_encoding(encoded: &[u8]) -> Result<(), Error> {
    let is_escape =
        |rest: &[u8]| rest.get(..2).is_some_and(|two| two.iter().all(u8::is_ascii_hexdigit));
    if !encoded.split(|byte| *byte == b'%').skip(1).all(is_escape) {
        return Err(malformed_query(format_args!("a % is not followed by two hex digits")));
    }
    match percent_encoding::percent_decode(encoded).decode_utf8() {
        Ok(_) => Ok(()),
        Err(_) => Err(malformed_query(format_args!("it is not UTF-8"))),
    }
}

fn malformed_query(why: fmt::Arguments<'_>) -> Error {
    Error::new(Code::MALFORMED_QUERY, format!("The form or query string is invalid: {why}."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_form_and_its_query_string_make_one_tree() {
        let query = from_query(b"A.2=x+y&B=1", b"A.10.C=%C3%A9&B=1").expect("valid");
        let json = r#"{"A": {"10": {"C": "é"}, "2": "x y"}, "B": "1"}"#;
        assert_eq!(query, from_json(json.as_bytes()).expect("valid"));
    }

    #[test]
    fn malformed_and_oversized_input_is_refused() {
        let many = "A=1&".repeat(NODES_MAX + 1);
        for form in ["A=%", "A=%zz", "A=%ff", "A=1&A=2", "A=1&A.B=2", "...........=1", &many] {
            let error = from_query(b"", form.as_bytes()).expect_err("invalid");
            assert_eq!(error.code, Code::MALFORMED_QUERY, "{form:.20}");
        }
        let (many, deep) = (format!("{{\"A\":[{}0]}}", "0,".repeat(NODES_MAX)), "[".repeat(999));
        for json in ["[]", "{", "{} {}", r#"{"A":"\ud800"}"#, &many, &deep] {
            let error = from_json(json.as_bytes()).expect_err("invalid");
            assert_eq!(error.code, Code::SERIALIZATION, "{json:.20}");
        }
    }
}
