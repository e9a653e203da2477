//! Reads JSON into a message.
//!
//! Invariant: a list of a request is refused at its first entry over `items_max`, so memory use is
//! bounded by the size of the text. In every field, null is the same as leaving it out, unless it
//! removes a setting.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::de::{
    Deserialize, DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor,
};

use super::{Side, is_member};
use crate::reflect::{Field, List, Object, Place, Slot, number_of};

/// Starts the error for a list with more than its `items_max` entries.
pub const LIST_TOO_LONG: &str = "a list of more than";

/// Sets the fields of `object` that `text` has. After an error, `object` is partly set.
pub fn read(text: &str, object: &mut dyn Object, side: Side) -> serde_json::Result<()> {
    let mut parser = serde_json::Deserializer::from_str(text);
    read_from(&mut parser, object, side)?;
    parser.end()
}

/// As `read`, for the next value of `parser`.
pub fn read_from<'de, D: Deserializer<'de>>(
    parser: D,
    object: &mut dyn Object,
    side: Side,
) -> Result<(), D::Error> {
    parser.deserialize_map(Members { object, side, is_root: true })
}

/// The members of one JSON object.
struct Members<'a> {
    object: &'a mut dyn Object,
    side: Side,
    is_root: bool,
}

impl<'de> Visitor<'de> for Members<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let Members { object, side, is_root } = self;
        let fields = object.fields();
        let mut given = 0u64;
        while let Some(key) = map.next_key_seed(Key { fields, side, is_root })? {
            let Some((index, is_base64)) = key else {
                map.next_value::<IgnoredAny>()?;
                continue;
            };
            if !map.next_value_seed(Member { object: &mut *object, index, is_base64, side })? {
                continue;
            }
            if let Some(why) = conflict(fields, given, index) {
                return Err(Error::custom(why));
            }
            given |= 1 << index;
        }
        let is_missing = |(index, field): &(usize, &Field)| {
            let is_required = field.required || field.place == Place::Path;
            given & 1 << index == 0 && is_required && is_member(field, is_root)
        };
        match fields.iter().enumerate().find(is_missing) {
            Some((_, field)) if side == Side::Request => Err(match field.base64_key {
                Some(other) => Error::custom(format!("set either {} or {other}", field.key)),
                None => Error::missing_field(field.key),
            }),
            Some(_) | None => Ok(()),
        }
    }
}

/// Why the field at `index` cannot follow those in the set `given`.
fn conflict(fields: &[Field], given: u64, index: usize) -> Option<String> {
    let (field, is_given) = (&fields[index], |index: usize| given & 1 << index != 0);
    if is_given(index) {
        return Some(match field.base64_key {
            Some(other) => format!("set either {} or {other}, once", field.key),
            None => format!("duplicate field `{}`", field.key),
        });
    }
    let oneof = field.oneof?;
    let other = (0..fields.len()).find(|at| is_given(*at) && fields[*at].oneof == Some(oneof))?;
    Some(format!("set either {} or {}", fields[other].key, field.key))
}

/// A key, as the index of its field and whether it is the base64 form. `None` is to be ignored.
struct Key {
    fields: &'static [Field],
    side: Side,
    is_root: bool,
}

impl<'de> DeserializeSeed<'de> for Key {
    type Value = Option<(usize, bool)>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl Visitor<'_> for Key {
    type Value = Option<(usize, bool)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a field name")
    }

    fn visit_str<E: Error>(self, key: &str) -> Result<Self::Value, E> {
        let members =
            || self.fields.iter().enumerate().filter(|(_, field)| is_member(field, self.is_root));
        match members().find(|(_, field)| field.key == key || field.base64_key == Some(key)) {
            Some((index, field)) => Ok(Some((index, field.key != key))),
            None if self.side == Side::Response => Ok(None),
            None => {
                let keys = members().flat_map(|(_, field)| [Some(field.key), field.base64_key]);
                let known = keys.flatten().collect::<Vec<_>>().join("`, `");
                Err(E::custom(format!("unknown field `{key:.64}`, expected one of `{known}`")))
            }
        }
    }
}

/// The value of a member, which may be null. Yields whether it set a field.
struct Member<'a> {
    object: &'a mut dyn Object,
    index: usize,
    is_base64: bool,
    side: Side,
}

impl<'de> DeserializeSeed<'de> for Member<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<bool, D::Error> {
        deserializer.deserialize_option(self)
    }
}

impl<'de> Visitor<'de> for Member<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_none<E: Error>(self) -> Result<bool, E> {
        let Some(flag) = self.object.fields()[self.index].removed_by else { return Ok(false) };
        if let Slot::Bool(removed) = self.object.get_mut(flag).slot() {
            *removed = true;
        }
        Ok(true)
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<bool, D::Error> {
        let field = &self.object.fields()[self.index];
        match self.object.get_mut(self.index).slot() {
            Slot::Bytes(bytes) if self.is_base64 => {
                let decoded = STANDARD.decode(String::deserialize(deserializer)?);
                let wrong = |error| format!("{}_base64 is not base64: {error}", field.key);
                *bytes = decoded.map_err(|error| Error::custom(wrong(error)))?.into();
            }
            slot => Entry { slot, field, side: self.side }.deserialize(deserializer)?,
        }
        Ok(true)
    }
}

/// The value of `field`, or one of its entries.
struct Entry<'a> {
    slot: Slot<'a>,
    field: &'static Field,
    side: Side,
}

impl<'de> DeserializeSeed<'de> for Entry<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        let side = self.side;
        match self.slot {
            Slot::Bool(value) => *value = Deserialize::deserialize(deserializer)?,
            Slot::F64(value) => *value = Deserialize::deserialize(deserializer)?,
            Slot::U32(value) => *value = Deserialize::deserialize(deserializer)?,
            Slot::U64(value) => *value = Deserialize::deserialize(deserializer)?,
            Slot::I64(value) => *value = Deserialize::deserialize(deserializer)?,
            Slot::Text(text) => *text = Deserialize::deserialize(deserializer)?,
            Slot::Bytes(bytes) => *bytes = String::deserialize(deserializer)?.into(),
            Slot::Enum(value) => {
                *value = match number_of(self.field.words, &String::deserialize(deserializer)?) {
                    Ok(number) => number,
                    Err(_) if side == Side::Response => 0,
                    Err(why) => return Err(Error::custom(why)),
                }
            }
            Slot::Object(object) => {
                deserializer.deserialize_map(Members { object, side, is_root: false })?;
            }
            Slot::List(_) => deserializer.deserialize_seq(self)?,
            Slot::Map(_) => deserializer.deserialize_map(self)?,
        }
        Ok(())
    }
}

/// For a list or a map.
impl<'de> Visitor<'de> for Entry<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if matches!(self.slot, Slot::List(_)) { "a list" } else { "an object" })
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let Entry { slot: Slot::List(list), field, side } = self else {
            unreachable!("only a list asks for a sequence")
        };
        let max = if side == Side::Request { field.items_max } else { usize::MAX };
        for _ in 0..=max {
            if items.next_element_seed(Item { list: &mut *list, field, side })?.is_none() {
                return Ok(());
            }
        }
        Err(Error::custom(format!("{LIST_TOO_LONG} {max} entries")))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<(), A::Error> {
        let Entry { slot: Slot::Map(map), field, side } = self else {
            unreachable!("only a map asks for one")
        };
        while let Some(key) = entries.next_key()? {
            entries.next_value_seed(Entry { slot: map.add(key).slot(), field, side })?;
        }
        Ok(())
    }
}

/// The next entry of a list. It is added only if there is one.
struct Item<'a> {
    list: &'a mut dyn List,
    field: &'static Field,
    side: Side,
}

impl<'de> DeserializeSeed<'de> for Item<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        let Item { list, field, side } = self;
        Entry { slot: list.add().slot(), field, side }.deserialize(deserializer)
    }
}
