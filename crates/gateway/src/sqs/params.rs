//! Typed access to a request's parameters. It hides how JSON and Query differ, so each action's
//! parameters are read by one function.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use bessemer_model::Millis;

use super::error::{Code, Error};
use super::protocol::{Collection, Protocol};
use super::text::is_message_token;
use super::tree::Node;

/// A value in a request, with the name that errors use for it.
#[derive(Clone, Copy)]
pub(super) struct Param<'a> {
    name: &'a str,
    node: &'a Node<'a>,
    is_json: bool,
}

impl<'a> Param<'a> {
    pub fn root(node: &'a Node<'a>, protocol: Protocol) -> Param<'a> {
        Param { name: "", node, is_json: protocol == Protocol::Json }
    }

    fn members(self) -> Result<&'a [(Cow<'a, str>, Node<'a>)], Error> {
        match self.node {
            Node::Object(members) => Ok(members),
            _ => Err(self.wrong_type("a structure")),
        }
    }

    /// The member `name` of this structure. A null is absent.
    fn get(self, name: &'a str) -> Result<Option<Param<'a>>, Error> {
        let found = self.members()?.iter().rfind(|(known, _)| known == name);
        let found = found.filter(|(_, node)| !matches!(node, Node::Null));
        Ok(found.map(|(_, node)| Param { name, node, ..self }))
    }

    fn wrong_type(self, expected: &str) -> Error {
        Error::invalid(format!("The parameter {:.64} must be {expected}.", self.name))
    }

    pub fn as_text(self) -> Result<&'a str, Error> {
        match self.node {
            Node::Text(text) => Ok(text),
            _ => Err(self.wrong_type("a string")),
        }
    }

    pub fn text(self, name: &'a str) -> Result<Option<&'a str>, Error> {
        self.get(name)?.map(Param::as_text).transpose()
    }

    /// Fails with `MissingParameter` if it is absent or empty.
    pub fn required(self, name: &'a str) -> Result<&'a str, Error> {
        self.text(name)?.filter(|text| !text.is_empty()).ok_or_else(|| Error::missing(name))
    }

    /// A group, deduplication or receive attempt id.
    pub fn message_token(self, name: &'a str) -> Result<Option<Box<str>>, Error> {
        match self.text(name)? {
            Some(text) if !is_message_token(text) => {
                let reason = format!(
                    "{name} can only include alphanumeric and punctuation characters. 1 to \
                     128 in length"
                );
                Err(Error::value(text, name, &reason))
            }
            text => Ok(text.map(Box::from)),
        }
    }

    /// Fails with `InvalidParameterValue` outside `range`.
    pub fn integer(self, name: &'a str, range: RangeInclusive<u32>) -> Result<Option<u32>, Error> {
        let Some(param) = self.get(name)? else { return Ok(None) };
        let number = match param.node {
            Node::Integer(number) => *number,
            Node::Text(text) => {
                text.parse().map_err(|_| Error::value(text, name, "Must be an integer"))?
            }
            _ => return Err(param.wrong_type("an integer")),
        };
        let valid = u32::try_from(number).ok().filter(|number| range.contains(number));
        valid.map(Some).ok_or_else(|| {
            let (min, max) = range.into_inner();
            let reason = format!("Must be between {min} and {max}, if provided");
            Error::value(&number.to_string(), name, &reason)
        })
    }

    /// A duration of 0 to `max` seconds.
    pub fn seconds(self, name: &'a str, max: u32) -> Result<Option<Millis>, Error> {
        Ok(self.integer(name, 0..=max)?.map(|seconds| Millis::from_secs(seconds.into())))
    }

    /// The items of a list; none if it is absent.
    pub fn list(self, list: &Collection) -> Result<Vec<Param<'a>>, Error> {
        let name = if self.is_json { list.json } else { list.query };
        let Some(param) = self.get(name)? else { return Ok(Vec::new()) };
        let item = |node: &'a Node<'a>| Param { node, ..param };
        match param.node {
            Node::List(items) => Ok(items.iter().map(item).collect()),
            _ if self.is_json => Err(param.wrong_type("a list")),
            Node::Text(text) if text.is_empty() => Ok(Vec::new()),
            Node::Object(members) if members.iter().any(|(key, _)| is_index(key)) => {
                let mut items = Vec::with_capacity(members.len());
                for (key, node) in members {
                    let index = key.parse::<u32>().ok().filter(|index| *index > 0);
                    let index = index.ok_or_else(|| {
                        let why = format!("The items of {name} must be numbered from 1.");
                        Error::new(Code::MALFORMED_QUERY, why)
                    })?;
                    items.push((index, item(node)));
                }
                items.sort_by_key(|(index, _)| *index);
                Ok(items.into_iter().map(|(_, item)| item).collect())
            }
            // Old clients leave out the index of a single item.
            _ => Ok(vec![param]),
        }
    }

    pub fn texts(self, list: &Collection) -> Result<Vec<&'a str>, Error> {
        self.list(list)?.into_iter().map(Param::as_text).collect()
    }

    /// The entries of a map; none if it is absent.
    pub fn map(self, map: &Collection) -> Result<Vec<(&'a str, Param<'a>)>, Error> {
        if self.is_json {
            let Some(param) = self.get(map.json)? else { return Ok(Vec::new()) };
            let entries = param.members()?.iter();
            return Ok(entries
                .map(|(name, node)| (&**name, Param { name, node, ..self }))
                .collect());
        }
        let mut entries = Vec::new();
        for entry in self.list(map)? {
            let missing = |part| Error::missing(&format!("{}.{part}", map.query));
            let name = entry.text(map.key)?.ok_or_else(|| missing(map.key))?;
            let value = entry.get("Value")?.ok_or_else(|| missing("Value"))?;
            entries.push((name, Param { name, ..value }));
        }
        Ok(entries)
    }

    pub fn text_map(self, map: &Collection) -> Result<Vec<(&'a str, &'a str)>, Error> {
        self.map(map)?.into_iter().map(|(name, value)| Ok((name, value.as_text()?))).collect()
    }
}

fn is_index(key: &str) -> bool {
    key.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::super::protocol::{ATTRIBUTE_NAMES, TAGS};
    use super::super::tree::{from_json, from_query};
    use super::*;

    #[test]
    fn both_protocols_give_the_same_values() {
        let json = br#"{"N": 7, "AttributeNames": ["a", "b"], "Tags": {"k": "v"}, "X": null}"#;
        let form = b"N=7&AttributeName.10=b&AttributeName.9=a&Tag.1.Key=k&Tag.1.Value=v";
        for (tree, protocol) in
            [(from_json(json), Protocol::Json), (from_query(b"", form), Protocol::Query)]
        {
            let tree = tree.expect("valid");
            let params = Param::root(&tree, protocol);
            assert_eq!(params.integer("N", 0..=7), Ok(Some(7)));
            assert_eq!(params.texts(&ATTRIBUTE_NAMES), Ok(vec!["a", "b"]));
            assert_eq!(params.text_map(&TAGS), Ok(vec![("k", "v")]));
            assert_eq!(params.required("X"), Err(Error::missing("X")));
            assert!(params.integer("N", 0..=6).is_err());
        }
    }
}
