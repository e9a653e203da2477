//! The body and the attributes of a message that is sent: their rules in SQS.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bessemer_model::limits::{ATTRIBUTE_NAME_CHARS_MAX, AWS_TRACE_HEADER_BYTES_MAX};
use bessemer_model::message::shortened;
use bessemer_model::{Attribute, AttributeKind};
use bessemer_service::sqs::AWS_TRACE_HEADER;

use super::error::{Code, Error};
use super::params::Param;
use super::protocol::{Collection, MESSAGE_ATTRIBUTES};
use super::text::{is_xml_char, is_xml_text};

const ATTRIBUTES_MAX: usize = 10;
const SYSTEM_ATTRIBUTES: Collection =
    Collection::new("MessageSystemAttributes", "MessageSystemAttribute");

pub(super) fn check_body(body: &str) -> Result<(), Error> {
    if is_xml_text(body) {
        return Ok(());
    }
    let found = body.chars().find(|c| !is_xml_char(*c)).map_or(0, u32::from);
    let why = format!(
        "Invalid binary character '#x{found:X}' was found in the message body, the set of allowed \
         characters is #x9 | #xA | #xD | #x20 to #xD7FF | #xE000 to #xFFFD | #x10000 to #x10FFFF"
    );
    Err(Error::new(Code::MESSAGE_CONTENTS, why))
}

/// `Extras::check` applies the rules that all protocols share.
pub(super) fn attributes(message: Param<'_>) -> Result<Vec<Attribute>, Error> {
    let entries = message.map(&MESSAGE_ATTRIBUTES)?;
    if entries.len() > ATTRIBUTES_MAX {
        return Err(Error::invalid(format!(
            "Number of message attributes [{}] exceeds the allowed maximum [{ATTRIBUTES_MAX}].",
            entries.len()
        )));
    }
    let read = |(name, value)| check_name(name).and_then(|()| attribute(name, value));
    entries.into_iter().map(read).collect()
}

/// The attribute `AWSTraceHeader`, if it is given.
pub(super) fn system_attribute(message: Param<'_>) -> Result<Option<Attribute>, Error> {
    let mut found = None;
    for (name, value) in message.map(&SYSTEM_ATTRIBUTES)? {
        if name != AWS_TRACE_HEADER {
            let name = shortened(name);
            return Err(Error::invalid(format!(
                "Message system attribute name '{name}' is invalid."
            )));
        }
        let header = attribute(name, value)?;
        if &*header.data_type != "String" || header.value.len() > AWS_TRACE_HEADER_BYTES_MAX {
            return Err(Error::invalid(format!(
                "Message system attribute '{name}' must be a String of at most \
                 {AWS_TRACE_HEADER_BYTES_MAX} bytes."
            )));
        }
        found = Some(header);
    }
    Ok(found)
}

fn check_name(name: &str) -> Result<(), Error> {
    let has_prefix = |prefix: &&str| {
        name.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
    };
    let why = if name.chars().count() > ATTRIBUTE_NAME_CHARS_MAX {
        "is longer than 256 characters"
    } else if name.split('.').any(str::is_empty) {
        "is empty, or has a leading, trailing or repeated period"
    } else if ["aws.", "amazon."].iter().any(has_prefix) {
        "starts with a reserved prefix, 'AWS.' or 'Amazon.'"
    } else {
        return Ok(());
    };
    Err(Error::invalid(format!("Message (user) attribute name '{}' {why}.", shortened(name))))
}

fn attribute(name: &str, value: Param<'_>) -> Result<Attribute, Error> {
    let invalid = |why: &str| {
        Error::invalid(format!("Message (user) attribute '{}' {why}.", shortened(name)))
    };
    let data_type = value.text("DataType")?.unwrap_or_default();
    let attribute = Attribute { name: name.into(), data_type: data_type.into(), value: Vec::new() };
    let Some(kind) = attribute.kind() else {
        return Err(invalid("must have a type that starts with Binary, Number or String"));
    };
    let given = |member| Ok::<_, Error>(value.text(member)?.filter(|text| !text.is_empty()));
    let value = match (kind, given("StringValue")?, given("BinaryValue")?) {
        (AttributeKind::Binary, None, Some(coded)) => {
            STANDARD.decode(coded).map_err(|_| invalid("has a value that is not base64"))?
        }
        (AttributeKind::String | AttributeKind::Number, Some(text), None) => {
            if !is_xml_text(text) {
                return Err(invalid("contains a character that is not allowed in XML"));
            }
            text.as_bytes().to_vec()
        }
        (_, Some(_), Some(_)) => return Err(invalid("must have only one value")),
        _ => {
            let data_type = shortened(data_type);
            return Err(invalid(&format!("must contain a non-empty value of type '{data_type}'")));
        }
    };
    Ok(Attribute { value, ..attribute })
}
