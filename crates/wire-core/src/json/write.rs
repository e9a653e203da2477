//! Writes a message as JSON.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::ser::{Serialize, SerializeMap, Serializer};

use super::{Side, is_member};
use crate::reflect::{Field, Object, View, word_of};

/// A message for serde.
pub struct Json<'a> {
    object: &'a dyn Object,
    side: Side,
    is_root: bool,
}

impl<'a> Json<'a> {
    pub fn new(object: &'a dyn Object, side: Side) -> Json<'a> {
        Json { object, side, is_root: true }
    }

    pub fn to_vec(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("keys are text")
    }

    fn is_omitted(&self, index: usize, field: &Field) -> bool {
        let is_unset = |index| self.object.get(index).is_unset();
        match self.side {
            Side::Request => is_unset(index) && !field.required,
            Side::Response => {
                (field.omit_empty && is_unset(index)) || field.only_with.is_some_and(is_unset)
            }
        }
    }
}

impl Serialize for Json<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        for (index, field) in self.object.fields().iter().enumerate() {
            if field.removed_by.is_some_and(|flag| !self.object.get(flag).is_unset()) {
                map.serialize_entry(field.key, &())?;
            }
            if !is_member(field, self.is_root) || self.is_omitted(index, field) {
                continue;
            }
            match self.object.get(index).view() {
                View::Absent if !field.absent_as_null => {}
                View::Enum(number) if word_of(field.words, *number).is_none() => {}
                View::Bytes(bytes) => match str::from_utf8(bytes) {
                    Ok(text) => map.serialize_entry(field.key, text)?,
                    Err(_) => {
                        let key = field.base64_key.expect("a field of bytes has one");
                        map.serialize_entry(key, &STANDARD.encode(bytes))?;
                    }
                },
                view => map.serialize_entry(field.key, &Entry { view, field, side: self.side })?,
            }
        }
        map.end()
    }
}

/// The value of `field`, or one of its entries.
struct Entry<'a> {
    view: View<'a>,
    field: &'a Field,
    side: Side,
}

impl Serialize for Entry<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (field, side) = (self.field, self.side);
        let entry = |view| Entry { view, field, side };
        match self.view {
            View::Absent => serializer.serialize_none(),
            View::Bool(value) => value.serialize(serializer),
            // A whole number is written as users write it, without a fraction.
            View::F64(value) if value.fract() == 0.0 => (*value as i64).serialize(serializer),
            View::F64(value) => value.serialize(serializer),
            View::U32(value) => value.serialize(serializer),
            View::U64(value) => value.serialize(serializer),
            View::I64(value) => value.serialize(serializer),
            View::Enum(number) => word_of(field.words, *number).serialize(serializer),
            View::Text(text) => text.serialize(serializer),
            View::Bytes(_) => unreachable!("the generator refuses lists and maps of bytes"),
            View::Object(object) => Json { object, side, is_root: false }.serialize(serializer),
            View::List(list) => {
                let items = (0..).map_while(|index| list.item(index));
                serializer.collect_seq(items.map(|item| entry(item.view())))
            }
            View::Map(map) => {
                let entries = map.entries().into_iter();
                serializer.collect_map(entries.map(|(key, value)| (key, entry(value.view()))))
            }
        }
    }
}
