//! The wire protocols of SQS, and the names that each gives to lists and maps.

use http::HeaderMap;
use http::header::ACCEPT;

/// Names the action of a JSON request, as `AmazonSQS.<Action>`.
pub(super) const TARGET: &str = "x-amz-target";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Protocol {
    /// AWS JSON 1.0.
    Json,
    /// A form or a query string, with an XML response.
    Query,
    /// Query with `Accept: application/json`: the XML envelope is written as JSON.
    QueryJson,
}

impl Protocol {
    pub fn of(headers: &HeaderMap) -> Protocol {
        if headers.contains_key(TARGET) {
            return Protocol::Json;
        }
        match headers.get(ACCEPT) {
            Some(accept) if accept.as_bytes().starts_with(b"application/json") => {
                Protocol::QueryJson
            }
            _ => Protocol::Query,
        }
    }

    /// Of responses.
    pub fn content_type(self) -> &'static str {
        match self {
            Protocol::Json => "application/x-amz-json-1.0",
            Protocol::Query => "text/xml",
            Protocol::QueryJson => "application/json",
        }
    }
}

/// The names of a list or a map.
pub(super) struct Collection {
    pub json: &'static str,
    /// Of each item.
    pub query: &'static str,
    pub query_json: &'static str,
    /// Of the key in each Query entry of a map.
    pub key: &'static str,
}

impl Collection {
    pub const fn new(json: &'static str, query: &'static str) -> Collection {
        Collection { json, query, query_json: json, key: "Name" }
    }
}

pub(super) const ATTRIBUTES: Collection = Collection::new("Attributes", "Attribute");
pub(super) const ATTRIBUTE_NAMES: Collection = Collection::new("AttributeNames", "AttributeName");
pub(super) const TAGS: Collection = Collection { key: "Key", ..Collection::new("Tags", "Tag") };
pub(super) const MESSAGE_ATTRIBUTES: Collection =
    Collection::new("MessageAttributes", "MessageAttribute");
