//! Access to the fields of messages by table, so that one JSON codec serves all of them.
//!
//! The generator implements `Object` for each message of `/v1`, and `Word` for each enum.

use std::collections::BTreeMap;

use bytes::Bytes;

/// A field as `/v1` has it. `proto/bessemer/v1/options.proto` describes the options.
#[derive(Clone, Copy, Debug)]
pub struct Field {
    /// Its name in the proto and in a route.
    pub name: &'static str,
    /// Its key in JSON or in a query.
    pub key: &'static str,
    /// For bytes: the key of their base64 form.
    pub base64_key: Option<&'static str>,
    pub place: Place,
    /// For an enum: the words of its values, from number 1.
    pub words: &'static [&'static str],
    pub required: bool,
    pub items_max: usize,
    pub omit_empty: bool,
    pub absent_as_null: bool,
    /// Index of the field without which a response omits this one.
    pub only_with: Option<usize>,
    /// Index of the flag that null sets.
    pub removed_by: Option<usize>,
    /// Fields with the same number exclude each other.
    pub oneof: Option<usize>,
}

impl Field {
    /// A field of the body, without options.
    pub const fn new(name: &'static str) -> Field {
        Field {
            name,
            key: name,
            base64_key: None,
            place: Place::Body,
            words: &[],
            required: false,
            items_max: usize::MAX,
            omit_empty: false,
            absent_as_null: false,
            only_with: None,
            removed_by: None,
            oneof: None,
        }
    }
}

/// Where an HTTP request has a field.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Place {
    Body,
    /// When the request is nested in another, the body has it; `project` is that of the outer one.
    Path,
    Query,
    /// Not in the URL or the JSON.
    Elsewhere,
}

/// A message. An index is one of `fields`, which has at most 64 entries.
pub trait Object {
    fn fields(&self) -> &'static [Field];
    fn get(&self, index: usize) -> &dyn Value;
    /// Selects the field, if it is in a oneof.
    fn get_mut(&mut self, index: usize) -> &mut dyn Value;
}

impl<T: Object> Object for Box<T> {
    fn fields(&self) -> &'static [Field] {
        T::fields(self)
    }

    fn get(&self, index: usize) -> &dyn Value {
        T::get(self, index)
    }

    fn get_mut(&mut self, index: usize) -> &mut dyn Value {
        T::get_mut(self, index)
    }
}

/// An enum. Number 0 is "unspecified", and has no word.
pub trait Word: Copy + Into<i32> + TryFrom<i32> {
    const WORDS: &'static [&'static str];

    /// Empty for number 0.
    fn word(self) -> &'static str {
        word_of(Self::WORDS, self.into()).unwrap_or_default()
    }

    /// The error lists the valid words.
    fn from_word(word: &str) -> Result<Self, String> {
        let number = number_of(Self::WORDS, word)?;
        Ok(Self::try_from(number).ok().expect("each word has a value"))
    }
}

pub(crate) fn word_of(words: &[&'static str], number: i32) -> Option<&'static str> {
    words.get(usize::try_from(number).ok()?.checked_sub(1)?).copied()
}

pub(crate) fn number_of(words: &[&str], word: &str) -> Result<i32, String> {
    let found = (1..).zip(words).find(|(_, known)| **known == word);
    found
        .map(|(number, _)| number)
        .ok_or_else(|| format!("{word:.32} is not one of {}", words.join(", ")))
}

/// The value of a field, or of an entry in a list or map.
pub trait Value {
    fn view(&self) -> View<'_>;
    /// Makes an optional value present.
    fn slot(&mut self) -> Slot<'_>;
    /// Whether it is absent, or empty and not optional.
    fn is_unset(&self) -> bool;
}

/// A value to read.
pub enum View<'a> {
    Absent,
    Bool(&'a bool),
    U32(&'a u32),
    U64(&'a u64),
    I64(&'a i64),
    F64(&'a f64),
    Enum(&'a i32),
    Text(&'a String),
    Bytes(&'a Bytes),
    Object(&'a dyn Object),
    List(&'a dyn List),
    Map(&'a dyn Map),
}

/// A value to write.
pub enum Slot<'a> {
    Bool(&'a mut bool),
    U32(&'a mut u32),
    U64(&'a mut u64),
    I64(&'a mut i64),
    F64(&'a mut f64),
    Enum(&'a mut i32),
    Text(&'a mut String),
    Bytes(&'a mut Bytes),
    Object(&'a mut dyn Object),
    List(&'a mut dyn List),
    Map(&'a mut dyn Map),
}

/// A repeated field.
pub trait List {
    fn item(&self, index: usize) -> Option<&dyn Value>;
    /// Appends a default entry.
    fn add(&mut self) -> &mut dyn Value;
}

/// A map field with text keys.
pub trait Map {
    fn entries(&self) -> Vec<(&String, &dyn Value)>;
    fn add(&mut self, key: String) -> &mut dyn Value;
}

macro_rules! scalars {
    ($($type:ty => $variant:ident),+) => {$(
        impl Value for $type {
            fn view(&self) -> View<'_> {
                View::$variant(self)
            }

            fn slot(&mut self) -> Slot<'_> {
                Slot::$variant(self)
            }

            fn is_unset(&self) -> bool {
                *self == <$type>::default()
            }
        }
    )+};
}

// prost keeps an enum as `i32`, and `/v1` has no other field of that type.
scalars!(bool => Bool, u32 => U32, u64 => U64, i64 => I64, f64 => F64, i32 => Enum, String => Text, Bytes => Bytes);

impl<T: Object> Value for T {
    fn view(&self) -> View<'_> {
        View::Object(self)
    }

    fn slot(&mut self) -> Slot<'_> {
        Slot::Object(self)
    }

    fn is_unset(&self) -> bool {
        false
    }
}

impl<T: Value + Default> Value for Option<T> {
    fn view(&self) -> View<'_> {
        self.as_ref().map_or(View::Absent, T::view)
    }

    fn slot(&mut self) -> Slot<'_> {
        self.get_or_insert_default().slot()
    }

    fn is_unset(&self) -> bool {
        self.is_none()
    }
}

impl<T: Value + Default> Value for Vec<T> {
    fn view(&self) -> View<'_> {
        View::List(self)
    }

    fn slot(&mut self) -> Slot<'_> {
        Slot::List(self)
    }

    fn is_unset(&self) -> bool {
        self.is_empty()
    }
}

impl<T: Value + Default> List for Vec<T> {
    fn item(&self, index: usize) -> Option<&dyn Value> {
        self.get(index).map(|item| item as &dyn Value)
    }

    fn add(&mut self) -> &mut dyn Value {
        self.push(T::default());
        self.last_mut().expect("it was just added")
    }
}

impl<T: Value + Default> Value for BTreeMap<String, T> {
    fn view(&self) -> View<'_> {
        View::Map(self)
    }

    fn slot(&mut self) -> Slot<'_> {
        Slot::Map(self)
    }

    fn is_unset(&self) -> bool {
        self.is_empty()
    }
}

impl<T: Value + Default> Map for BTreeMap<String, T> {
    fn entries(&self) -> Vec<(&String, &dyn Value)> {
        self.iter().map(|(key, value)| (key, value as &dyn Value)).collect()
    }

    fn add(&mut self, key: String) -> &mut dyn Value {
        self.entry(key).or_default()
    }
}

/// Stands for a field of a oneof that is not selected, or of a flattened message that is absent.
pub const ABSENT: &dyn Value = &None::<bool>;
