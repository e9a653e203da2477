//! What a message carries besides its body: attributes, push headers, times, and its origin as a
//! dead letter. All of it needs cluster version 2.

use crate::cluster::ClusterVersion;
use crate::ids::{MessageId, OrderingKey, Position, QueueName};
use crate::limits::{
    ATTRIBUTE_NAME_CHARS_MAX, ATTRIBUTES_BYTES_MAX, ATTRIBUTES_MAX, PUSH_HEADER_NAME_BYTES_MAX,
    PUSH_HEADER_VALUE_BYTES_MAX, PUSH_HEADERS_MAX,
};
use crate::message_options::{Labels, Priority};
use crate::rejection::Rejection;
use crate::trace::TraceContext;
use crate::units::{ByteSize, Millis};
use crate::work::Headers;

/// A typed value, as in SQS.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Attribute {
    /// Letters, digits and `_-.`; only ASCII before cluster version 3. Case-sensitive, but two
    /// names may not differ only in the case of ASCII letters.
    pub name: Box<str>,
    /// `String`, `Number` or `Binary`, optionally followed by `.` and a label of the user's.
    pub data_type: Box<str>,
    /// UTF-8, unless the type is `Binary`.
    pub value: Vec<u8>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AttributeKind {
    String,
    /// A decimal number, kept as the text that was given.
    Number,
    Binary,
}

impl Attribute {
    pub fn text(name: &str, value: impl Into<String>) -> Attribute {
        Attribute { name: name.into(), data_type: "String".into(), value: value.into().into() }
    }

    /// `None` for an invalid type, which no stored attribute has.
    pub fn kind(&self) -> Option<AttributeKind> {
        match self.data_type.split('.').next() {
            Some("String") => Some(AttributeKind::String),
            Some("Number") => Some(AttributeKind::Number),
            Some("Binary") => Some(AttributeKind::Binary),
            _ => None,
        }
    }

    fn bytes(&self) -> usize {
        self.name.len() + self.data_type.len() + self.value.len()
    }

    fn check(&self) -> Result<(), String> {
        let Attribute { name, data_type, value } = self;
        if !is_name(name) {
            return Err(format!(
                "Attribute name {:?} is invalid. Use 1 to {ATTRIBUTE_NAME_CHARS_MAX} letters, \
                 digits, underscores, hyphens and dots",
                shortened(name)
            ));
        }
        let Some(kind) = self.kind().filter(|_| data_type.is_ascii() && is_name(data_type)) else {
            return Err(format!(
                "Attribute {name} has the type {:?}. Use String, Number or Binary, optionally \
                 with a label such as Number.int",
                shortened(data_type)
            ));
        };
        match (kind, str::from_utf8(value)) {
            (AttributeKind::Binary, _) | (AttributeKind::String, Ok(_)) => Ok(()),
            (AttributeKind::Number, Ok(text)) if is_number(text) => Ok(()),
            (AttributeKind::Number, _) => Err(format!("Attribute {name} is not a decimal number")),
            (AttributeKind::String, Err(_)) => {
                Err(format!("Attribute {name} is not UTF-8. Use the type Binary"))
            }
        }
    }
}

/// The start of a user's text, for an error message.
pub fn shortened(text: &str) -> String {
    text.chars().take(64).collect()
}

fn is_name(text: &str) -> bool {
    (1..=ATTRIBUTE_NAME_CHARS_MAX).contains(&text.chars().count()) && text.chars().all(is_name_char)
}

/// Outside ASCII: the blocks of the scripts and their combining marks, without spaces, direction
/// marks and the blocks of symbols. The ranges are fixed because all replicas must agree, and
/// `char::is_alphanumeric` changes with the compiler's Unicode version.
fn is_name_char(c: char) -> bool {
    match c {
        '×' | '÷' | '\u{61c}' | '\u{1680}' | '\u{180e}' => false,
        '_' | '-' | '.' | 'ª' | 'µ' | 'º' => true,
        '\u{c0}'..='\u{1fff}'
        | '\u{2c00}'..='\u{2dff}'
        | '\u{3005}'..='\u{3007}'
        | '\u{3041}'..='\u{31ff}'
        | '\u{3400}'..='\u{d7ff}'
        | '\u{f900}'..='\u{fdcf}'
        | '\u{fe70}'..='\u{fefc}'
        | '\u{ff10}'..='\u{ff19}'
        | '\u{ff21}'..='\u{ff3a}'
        | '\u{ff41}'..='\u{ff5a}'
        | '\u{ff66}'..='\u{ffdc}'
        | '\u{10000}'..='\u{1efff}'
        | '\u{20000}'..='\u{3fffd}' => true,
        _ => c.is_ascii_alphanumeric(),
    }
}

fn is_number(text: &str) -> bool {
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let mantissa = mantissa.strip_prefix(['+', '-']).unwrap_or(mantissa);
    is_digits(&mantissa.replacen('.', "", 1))
        && is_digits(exponent.strip_prefix(['+', '-']).unwrap_or(exponent))
}

/// What a producer attaches to a body. It is stored with the body.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Extras {
    pub attributes: Vec<Attribute>,
    /// Sent to HTTP subscribers. Names keep their case.
    pub push_headers: Headers,
    /// Bounded by itself, and not part of the size: a proxy or a library may add it unasked.
    pub trace: Option<TraceContext>,
}

impl Extras {
    pub fn is_empty(&self) -> bool {
        !self.has_entries() && self.trace.is_none()
    }

    /// Whether it has attributes or push headers.
    pub fn has_entries(&self) -> bool {
        !self.attributes.is_empty() || !self.push_headers.is_empty()
    }

    /// Size of all names, types and values. It counts towards the size of the message.
    pub fn bytes(&self) -> usize {
        let headers = self.push_headers.iter().map(|(name, value)| name.len() + value.len());
        self.attributes.iter().map(Attribute::bytes).chain(headers).sum()
    }

    /// Rejects the names that only a later cluster version allows. The code is `AttributeInvalid`,
    /// not `UpgradeRequired`, because that is what nodes of 0.2.0 decide for the same entry.
    pub fn check_version(&self, current: ClusterVersion) -> Result<(), Rejection> {
        let is_too_new =
            |name: &str| current < ClusterVersion::V3 && !name.is_ascii() && is_name(name);
        let Some(found) = self.attributes.iter().find(|it| is_too_new(&it.name)) else {
            return Ok(());
        };
        let why = format!(
            "Attribute name {:?} is not ASCII, which needs cluster version 3. Use another name, \
             or run `bessemer cluster upgrade`",
            shortened(&found.name)
        );
        Err(Rejection::AttributeInvalid { why: why.into() })
    }

    /// Rejects: `AttributeInvalid`.
    pub fn check(&self) -> Result<(), Rejection> {
        check_attributes(&self.attributes)
            .and_then(|()| check_push_headers(&self.push_headers))
            .map_err(|why| Rejection::AttributeInvalid { why: why.into() })
    }
}

fn check_attributes(attributes: &[Attribute]) -> Result<(), String> {
    let (count, bytes) = (attributes.len(), attributes.iter().map(Attribute::bytes).sum::<usize>());
    if count > ATTRIBUTES_MAX {
        return Err(format!("A message has {count} attributes; the limit is {ATTRIBUTES_MAX}"));
    }
    if bytes > ATTRIBUTES_BYTES_MAX {
        return Err(format!(
            "The attributes of a message have {bytes} bytes; the limit is {}",
            ByteSize(ATTRIBUTES_BYTES_MAX as u64)
        ));
    }
    for (index, attribute) in attributes.iter().enumerate() {
        attribute.check()?;
        if attributes[..index].iter().any(|other| other.name.eq_ignore_ascii_case(&attribute.name))
        {
            return Err(format!("Attribute {} is given twice, ignoring case", attribute.name));
        }
    }
    Ok(())
}

fn check_push_headers(headers: &Headers) -> Result<(), String> {
    if headers.len() > PUSH_HEADERS_MAX {
        let count = headers.len();
        return Err(format!("A message has {count} push headers; the limit is {PUSH_HEADERS_MAX}"));
    }
    headers.iter().try_for_each(|(name, value)| check_push_header(name, value))
}

/// The rules for one of a message's push headers. The error is a sentence for the user.
pub fn check_push_header(name: &str, value: &str) -> Result<(), String> {
    crate::push::check_header(name, value)?;
    if ["content-type", "user-agent"].iter().any(|fixed| name.eq_ignore_ascii_case(fixed)) {
        return Err(format!("A message cannot set the header {name}. Set it on the subscriber"));
    }
    if name.len() > PUSH_HEADER_NAME_BYTES_MAX
        || !(1..=PUSH_HEADER_VALUE_BYTES_MAX).contains(&value.len())
    {
        return Err(format!(
            "Push header {} needs a name of at most {PUSH_HEADER_NAME_BYTES_MAX} bytes and a \
             value of 1 to {PUSH_HEADER_VALUE_BYTES_MAX} bytes",
            shortened(name)
        ));
    }
    Ok(())
}

/// All that is known of a message besides its id, body and delivery count.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Metadata {
    /// `None` for a message that was posted at cluster version 1.
    pub posted_at: Option<Millis>,
    /// When it was first reserved or pushed, since its post or its last redrive.
    pub first_delivered_at: Option<Millis>,
    pub extras: Extras,
    pub dead_letter: Option<Box<DeadLetterOrigin>>,
    pub priority: Priority,
    /// As posted; `None` takes the queue's timeout.
    pub time_to_run: Option<Millis>,
    pub labels: Option<Box<Labels>>,
    /// Set only by `QueueCommand::Receive`, for a message with an ordering key.
    pub place: Option<Box<MessagePlace>>,
}

/// Where a message stands in its ordering key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MessagePlace {
    /// The SQS message group.
    pub ordering_key: OrderingKey,
    /// The SQS sequence number. It equals `MessageId::sequence` until the message changes queues.
    pub position: Position,
}

/// Why a message is in a dead-letter or error queue.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeadLetterOrigin {
    /// The source queue.
    pub queue: QueueName,
    pub at: Millis,
    pub reason: DeadLetterReason,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DeadLetterReason {
    /// It was reserved `max_reservations` times.
    MaxReservations,
    /// The queue's worker reported a permanent failure. Needs cluster version 3.
    NoRetry,
    /// `QueueCommand::Unblock` moved it. Needs cluster version 3.
    Manual,
    /// It reports that message `source` did not reach these subscribers.
    PushFailed { source: MessageId, subscribers: Vec<Box<str>> },
}

impl DeadLetterReason {
    /// As the APIs show it.
    pub fn name(&self) -> &'static str {
        match self {
            DeadLetterReason::MaxReservations => "max_reservations",
            DeadLetterReason::NoRetry => "no_retry",
            DeadLetterReason::Manual => "manual",
            DeadLetterReason::PushFailed { .. } => "push_failed",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_valid(attributes: &[(&str, &str, &[u8])]) -> bool {
        let attributes = attributes.iter().map(|&(name, data_type, value)| Attribute {
            name: name.into(),
            data_type: data_type.into(),
            value: value.into(),
        });
        Extras { attributes: attributes.collect(), ..Extras::default() }.check().is_ok()
    }

    #[test]
    fn a_value_must_fit_its_type() {
        for number in ["42", "-0.5", "+.5", "1.", "1e-128", "6.02E+23"] {
            assert!(is_valid(&[("n", "Number.x", number.as_bytes())]), "{number}");
        }
        for other in ["", ".", "1.2.3", "NaN", "inf", "1e", "0x1", " 1", "--1"] {
            assert!(!is_valid(&[("n", "Number", other.as_bytes())]), "{other}");
        }
        assert!(is_valid(&[("a", "Binary", b"\0\xff"), ("b.c", "String", b"")]));
        assert!(!is_valid(&[("a", "String", b"\xff")]));
        assert!(!is_valid(&[("a", "string", b"")]));
        assert!(!is_valid(&[("a b", "String", b"")]));
        assert!(!is_valid(&[("a", "String", b""), ("A", "String", b"")]));
        assert!(!is_valid(&[("a", "Binary", &[0; ATTRIBUTES_BYTES_MAX])]));
    }

    #[test]
    fn a_name_can_have_letters_of_any_script() {
        for name in ["größe", "gro\u{308}ße", "размер", "大きさ", "संख्या", &"ö".repeat(256)]
        {
            assert!(is_valid(&[(name, "String", b"")]), "{name}");
        }
        let invisible = ["\u{85}", "\u{a0}", "\u{2028}", "\u{202e}", "\u{feff}", "\u{ffff}"];
        for name in ["§", "€", "×", "😀", "%C3", &"ö".repeat(257)].into_iter().chain(invisible)
        {
            assert!(!is_valid(&[(name, "String", b"")]), "{name:?}");
        }
        assert!(!is_valid(&[("a", "String.größe", b"")]));
    }

    #[test]
    fn a_push_header_cannot_forge_another() {
        assert_eq!(check_push_header("X-Trace", "a b"), Ok(()));
        for (name, value) in [
            ("X-A", "a\r\nHost: b"),
            ("X A", "a"),
            ("X-A", ""),
            ("content-TYPE", "a"),
            ("Iron-Message-Id", "1"),
            ("Content-Length", "1"),
        ] {
            assert!(check_push_header(name, value).is_err(), "{name}: {value}");
        }
    }
}
