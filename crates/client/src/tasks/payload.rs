//! The JSON forms of arguments and results, which the SDKs of all languages share.
//!
//! A call is `{"args": [...], "kwargs": {...}}`. The typed codec of the Python and Node SDKs wraps
//! a value as `{"$bessemer": "typed", "value": ..., "types": [...]}`. Here the Rust type says how
//! each part is read, so `types` is ignored.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::de::{self, DeserializeOwned, Visitor};
use serde::{Deserializer, Serialize, forward_to_deserialize_any};
use serde_json::{Map, Value};

/// What a function is called with.
pub(super) enum Input {
    /// The payload of a task, which may have the form of a call.
    Payload(Value),
    /// The body of a queue's message, which is always one argument.
    Message(Value),
}

/// How a Rust type maps to positional arguments.
#[derive(Clone, Copy, Debug)]
enum Shape {
    Unit,
    Tuple(usize),
    Single,
    /// An item of a batch, which is exactly one argument, whatever its type.
    Item,
}

impl Shape {
    /// JSON does not distinguish a tuple from a `Vec`, but their requests to a deserializer differ.
    fn of<A: DeserializeOwned>() -> Shape {
        A::deserialize(Probe).err().unwrap_or(Shape::Single)
    }
}

/// A deserializer that fails at once, with the shape that was requested as its error.
struct Probe;

impl<'de> Deserializer<'de> for Probe {
    type Error = Shape;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Shape> {
        Err(Shape::Single)
    }

    fn deserialize_unit<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Shape> {
        Err(Shape::Unit)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, _: V) -> Result<V::Value, Shape> {
        Err(Shape::Tuple(length))
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option
        unit_struct newtype_struct seq tuple_struct map struct enum identifier ignored_any
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Shape::Unit => f.write_str("no arguments"),
            Shape::Single | Shape::Item | Shape::Tuple(1) => f.write_str("1 argument"),
            Shape::Tuple(length) => write!(f, "{length} arguments"),
        }
    }
}

impl std::error::Error for Shape {}

impl de::Error for Shape {
    fn custom<T: fmt::Display>(_: T) -> Shape {
        Shape::Single
    }
}

pub(super) fn encode_arguments<A>(arguments: &A) -> serde_json::Result<String>
where
    A: Serialize + DeserializeOwned,
{
    encode(Shape::of::<A>(), arguments)
}

pub(super) fn encode_item(item: &impl Serialize) -> serde_json::Result<String> {
    encode(Shape::Item, item)
}

fn encode(shape: Shape, arguments: &impl Serialize) -> serde_json::Result<String> {
    let json = serde_json::to_string(arguments)?;
    Ok(match shape {
        Shape::Unit => r#"{"args":[]}"#.to_owned(),
        Shape::Tuple(_) => format!(r#"{{"args":{json}}}"#),
        Shape::Single | Shape::Item => format!(r#"{{"args":[{json}]}}"#),
    })
}

/// The error is a sentence for the submitter.
pub(super) fn decode_arguments<A: DeserializeOwned>(input: Input) -> Result<A, String> {
    decode(Shape::of::<A>(), input)
}

/// The error is a sentence for the submitter.
pub(super) fn decode_item<I: DeserializeOwned>(input: Input) -> Result<I, String> {
    decode(Shape::Item, input)
}

/// Decodes the input of one job, which is an item if its function has `batch`.
pub(super) fn decode_for<A: DeserializeOwned>(is_batch: bool, input: Input) -> Result<A, String> {
    if is_batch { decode_item(input) } else { decode_arguments(input) }
}

fn decode<A: DeserializeOwned>(shape: Shape, input: Input) -> Result<A, String> {
    let only = match input {
        Input::Payload(payload) if is_call(&payload) => return from_call(shape, payload),
        Input::Payload(payload) if payload["detail-type"] == "Scheduled Event" => {
            return from_list(shape, Vec::new());
        }
        Input::Payload(only) | Input::Message(only) => only,
    };
    // A function without arguments ignores the input of a trigger, as in the other SDKs.
    if matches!(shape, Shape::Unit) {
        return from_list(shape, Vec::new());
    }
    // An empty payload arrives as `{}`, which can therefore also mean that there is no argument.
    let is_empty = only.as_object().is_some_and(Map::is_empty);
    let decoded = from_list(shape, vec![only]);
    if is_empty { decoded.or_else(|_| from_list(shape, Vec::new())) } else { decoded }
}

fn is_call(payload: &Value) -> bool {
    let Some(fields) = payload.as_object() else { return false };
    !fields.is_empty() && fields.keys().all(|key| key == "args" || key == "kwargs")
}

fn from_call<A: DeserializeOwned>(shape: Shape, mut call: Value) -> Result<A, String> {
    let take = |value: Option<&mut Value>| value.map(Value::take);
    let (mut args, mut kwargs) = (take(call.get_mut("args")), take(call.get_mut("kwargs")));
    if let Some(mut packed) = args.take_if(|args| is_packed(args)) {
        args = take(packed.pointer_mut("/value/0"));
        kwargs = take(packed.pointer_mut("/value/1"));
    }
    let args = args.unwrap_or_else(|| Value::Array(Vec::new()));
    let kwargs = kwargs.unwrap_or_else(|| Value::Object(Map::new()));
    let (Value::Array(args), Value::Object(kwargs)) = (args, kwargs) else {
        return Err("args must be a list, and kwargs an object".to_owned());
    };
    match shape {
        _ if kwargs.is_empty() => from_list(shape, args),
        Shape::Single | Shape::Item if args.is_empty() => deserialize(&Value::Object(kwargs)),
        _ => Err("keyword arguments can only be the fields of a function's single argument. \
                  Pass the arguments by position"
            .to_owned()),
    }
}

/// A missing argument is allowed where its type accepts `null` or, if it is the only one, `{}`.
fn from_list<A: DeserializeOwned>(shape: Shape, mut args: Vec<Value>) -> Result<A, String> {
    let given = args.len();
    let wrong_count = || format!("expected {shape}, but got {given}");
    match shape {
        Shape::Unit if given == 0 => deserialize(&Value::Null),
        Shape::Single | Shape::Item if given == 1 => deserialize(&args[0]),
        Shape::Single if given == 0 => deserialize(&Value::Null)
            .or_else(|_| deserialize(&Value::Object(Map::new())))
            .map_err(|_| wrong_count()),
        Shape::Tuple(length) if given <= length => {
            args.resize(length, Value::Null);
            let decoded = deserialize(&Value::Array(args));
            decoded.map_err(|why| if given < length { wrong_count() } else { why })
        }
        _ => Err(wrong_count()),
    }
}

/// The error names the part of `value` that does not fit.
pub(super) fn deserialize<T: DeserializeOwned>(value: &Value) -> Result<T, String> {
    serde_path_to_error::deserialize(value).map_err(|error| error.to_string())
}

/// Reads bytes that need not come from an SDK. Other text than JSON becomes a string, and binary
/// data becomes a list of numbers, which deserializes as `Vec<u8>`.
pub(super) fn parse(bytes: &[u8]) -> Value {
    serde_json::from_slice(bytes)
        .unwrap_or_else(|_| str::from_utf8(bytes).map_or_else(|_| bytes.into(), Value::from))
}

/// One message in the event of a queue trigger.
pub(super) struct Message {
    pub id: String,
    /// The number of earlier deliveries.
    pub retry: u32,
    pub body: Value,
}

/// Returns the messages of a queue trigger's event, or none for any other payload.
pub(super) fn messages(payload: &Value) -> Vec<Message> {
    let records = payload["Records"].as_array().into_iter().flatten();
    records.filter(|record| record["eventSource"] == "aws:sqs").map(message).collect()
}

fn message(record: &Value) -> Message {
    let text = |pointer| record.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
    let is_binary = text("/messageAttributes/bessemer.encoding/stringValue") == "base64";
    let binary = is_binary.then(|| STANDARD.decode(text("/body")).ok()).flatten();
    let deliveries: u32 = text("/attributes/ApproximateReceiveCount").parse().unwrap_or(1);
    Message {
        id: text("/messageId").to_owned(),
        retry: deliveries.saturating_sub(1),
        body: parse(binary.as_deref().unwrap_or(text("/body").as_bytes())),
    }
}

/// Returns whether a task's `tracestate` says that its submitter uses the typed codec.
pub(super) fn is_marked(tracestate: &str) -> bool {
    tracestate.split(',').any(|member| member == "bessemer-codec=typed")
}

fn is_packed(value: &Value) -> bool {
    value["$bessemer"] == "typed"
}

pub(super) fn unpack(value: &Value) -> &Value {
    if is_packed(value) { &value["value"] } else { value }
}

/// Wraps JSON that only looks like the typed codec's, for a reader who would unpack it.
pub(super) fn escape(json: String) -> String {
    if json.contains("$bessemer") && is_packed(&parse(json.as_bytes())) {
        return format!(r#"{{"$bessemer":"typed","value":{json},"types":[]}}"#);
    }
    json
}
