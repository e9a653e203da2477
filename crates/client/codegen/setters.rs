//! Generates a `with_` method for each field and oneof case of the messages in `latest`.

use heck::{ToSnakeCase, ToUpperCamelCase};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FieldDescriptorProto};

use crate::PACKAGE;

/// The methods of `message` and of its nested messages. `scope` ends with a period.
pub fn code(scope: &str, message: &DescriptorProto) -> String {
    let name = format!("{scope}{}", message.name());
    let methods: String = message.field.iter().map(|field| setter(&name, message, field)).collect();
    let nested = message.nested_type.iter().filter(|nested| !is_map_entry(nested));
    let nested: String = nested.map(|nested| code(&format!("{name}."), nested)).collect();
    format!("impl {} {{\n{methods}}}\n{nested}", type_path(&name))
}

/// Unboxed, this field would double the size of every command of a transaction.
pub const BOXED: &str = ".bessemer.v1.QueueWorker.task";

/// prost's path of a message, enum or oneof, relative to the package.
pub fn type_path(name: &str) -> String {
    match name.trim_start_matches(PACKAGE).split_once('.') {
        Some((outer, inner)) => format!("{}::{}", outer.to_snake_case(), type_path(inner)),
        None => name.trim_start_matches(PACKAGE).to_upper_camel_case(),
    }
}

/// Whether the field's Rust type is `String`.
pub fn is_plain_string(field: &FieldDescriptorProto) -> bool {
    field.r#type() == Type::String
        && field.label() != Label::Repeated
        && field.oneof_index.is_none()
}

fn is_map_entry(message: &DescriptorProto) -> bool {
    message.options.as_ref().is_some_and(|options| options.map_entry())
}

fn setter(scope: &str, message: &DescriptorProto, field: &FieldDescriptorProto) -> String {
    let name = field.name();
    let mut entries = message.nested_type.iter().filter(|nested| is_map_entry(nested));
    let entry = entries.find(|entry| field.type_name() == format!("{scope}.{}", entry.name()));
    // `optional` is a oneof in the descriptor, but not in Rust.
    let oneof = field.oneof_index.filter(|_| !field.proto3_optional());
    let oneof = oneof.map(|index| message.oneof_decl[index as usize].name());
    let (item, into) = argument(field);
    let (parameter, value) = if let Some(entry) = entry {
        let [(key, into_key), (item, into)] = [0, 1].map(|index| argument(&entry.field[index]));
        let map = format!(".map(|(key, item)| (key{into_key}, item{into}))");
        let map = if into_key.is_empty() && into.is_empty() { "" } else { &map };
        collection(&format!("({key}, {item})"), map)
    } else if field.label() == Label::Repeated {
        collection(&item, if into.is_empty() { "" } else { ".map(Into::into)" })
    } else if let Some(oneof) = oneof {
        let cases = type_path(&format!("{scope}.{oneof}"));
        (item, format!("Some({cases}::{}(value{into}))", name.to_upper_camel_case()))
    } else if format!("{scope}.{name}") == BOXED {
        (item, "Some(Box::new(value))".to_owned())
    } else if field.proto3_optional() || field.r#type() == Type::Message {
        (item, format!("Some(value{into})"))
    } else {
        (item, format!("value{into}"))
    };
    let target = oneof.unwrap_or(name);
    format!(
        "/// Replaces `{target}`.
        #[must_use]
        #[inline]
        pub fn with_{name}(mut self, value: {parameter}) -> Self {{
            self.r#{target} = {value};
            self
        }}\n"
    )
}

fn collection(item: &str, map: &str) -> (String, String) {
    (format!("impl IntoIterator<Item = {item}>"), format!("value.into_iter(){map}.collect()"))
}

/// The parameter type for one value of `field`, and the call that converts it for storing.
fn argument(field: &FieldDescriptorProto) -> (String, &'static str) {
    let exact = |name: &str| (name.to_owned(), "");
    let converted = |name: &str| (name.to_owned(), ".into()");
    match field.r#type() {
        Type::String => converted("impl Into<String>"),
        Type::Bytes => converted("impl Into<bytes::Bytes>"),
        Type::Enum => converted(&type_path(field.type_name())),
        Type::Message | Type::Group => exact(&type_path(field.type_name())),
        Type::Bool => exact("bool"),
        Type::Float => exact("f32"),
        Type::Double => exact("f64"),
        Type::Uint32 | Type::Fixed32 => exact("u32"),
        Type::Uint64 | Type::Fixed64 => exact("u64"),
        Type::Int32 | Type::Sint32 | Type::Sfixed32 => exact("i32"),
        Type::Int64 | Type::Sint64 | Type::Sfixed64 => exact("i64"),
    }
}
