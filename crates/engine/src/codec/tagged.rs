//! Derives the codec of a struct whose fields are tagged, from one row for each field.
//!
//! A field that has its default writes nothing, and the others are stored in the order of the rows.
//! Tags and order are part of the stored format.

use bessemer_model::work::task_group::GroupLink;
use bessemer_model::work::{EarlyId, RetryHint};
use bessemer_model::{Millis, TaskId};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::report::{put_retry_hint, take_retry_hint};
use crate::codec::security::{put_list_field, take_list_field};
use crate::codec::task_group::{put_link, take_link};
use crate::codec::work_fields::{put_text_field, take_text_field};
use crate::fault::DecodeError;

/// A value that is stored without a tag.
pub(crate) trait Value: Sized {
    fn put_value(&self, writer: &mut Writer);
    fn take_value(reader: &mut Reader<'_>) -> Result<Self, DecodeError>;
}

/// A field under a `Tag`. That is `()` for a struct whose fields have their own.
pub(crate) trait Field<Tag>: Sized {
    fn put_field(&self, writer: &mut Writer, tag: Tag);
    fn take_field(reader: &mut Reader<'_>, tag: Tag) -> Result<Self, DecodeError>;
}

/// Implements `Value` with a function that writes and one that reads.
macro_rules! values {
    ($($type:ty: $put:expr, $take:expr;)+) => {$(
        impl $crate::codec::tagged::Value for $type {
            fn put_value(&self, writer: &mut Writer) {
                let put: fn(&mut Writer, &$type) = $put;
                put(writer, self);
            }

            fn take_value(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
                let take: fn(&mut Reader<'_>) -> Result<$type, DecodeError> = $take;
                take(reader)
            }
        }
    )+};
}

/// Implements `Field<()>` for a struct, from the tag of each field.
macro_rules! tagged_fields {
    ($type:ident { $($field:ident: $tag:expr),+ $(,)? }) => {
        impl $crate::codec::tagged::Field<()> for $type {
            fn put_field(&self, writer: &mut Writer, (): ()) {
                $($crate::codec::tagged::Field::put_field(&self.$field, writer, $tag);)+
            }

            fn take_field(reader: &mut Reader<'_>, (): ()) -> Result<Self, DecodeError> {
                Ok($type { $($field: $crate::codec::tagged::Field::take_field(reader, $tag)?,)+ })
            }
        }
    };
}

/// Defines a part of a task's row. Each field gives its tag, and what a retry does with it: it is
/// `kept`, `reset` to its default, or `nested` with its own `for_retry`.
macro_rules! task_fields {
    (
        $(#[$meta:meta])*
        pub struct $type:ident {
            $($(#[$doc:meta])* pub $field:ident: $kind:ty = ($tag:expr, $retry:ident),)+
        }
    ) => {
        $(#[$meta])*
        pub struct $type {
            $($(#[$doc])* pub $field: $kind,)+
        }

        impl $type {
            /// Without what applies to one try only.
            pub fn for_retry(&self) -> $type {
                $type { $($field: task_fields!(@$retry self.$field),)+ }
            }
        }

        $crate::codec::tagged::tagged_fields!($type { $($field: $tag,)+ });
    };
    (@kept $value:expr) => { Clone::clone(&$value) };
    (@reset $value:expr) => { Default::default() };
    (@nested $value:expr) => { $value.for_retry() };
}

pub(crate) use {tagged_fields, task_fields, values};

values! {
    u64: |writer, number| writer.var(*number), |reader| reader.var();
    u32: |writer, number| writer.var((*number).into()), |reader| reader.var32();
    Millis: |writer, time| writer.var(time.0), |reader| reader.var().map(Millis);
    TaskId: |writer, task| writer.var(task.0), |reader| reader.var().map(TaskId);
    EarlyId: |writer, id| writer.raw(&id.0), |reader| reader.array().map(EarlyId);
    RetryHint: |writer, hint| put_retry_hint(writer, *hint), take_retry_hint;
    Box<GroupLink>: |writer, link| put_link(writer, link), |reader| take_link(reader).map(Box::new);
}

impl Field<u8> for bool {
    fn put_field(&self, writer: &mut Writer, tag: u8) {
        writer.flag_field(tag, *self);
    }

    fn take_field(reader: &mut Reader<'_>, tag: u8) -> Result<Self, DecodeError> {
        reader.flag_field(tag)
    }
}

impl Field<u8> for Millis {
    fn put_field(&self, writer: &mut Writer, tag: u8) {
        writer.number_field(tag, self.0, 0);
    }

    fn take_field(reader: &mut Reader<'_>, tag: u8) -> Result<Self, DecodeError> {
        reader.number_field(tag, 0).map(Millis)
    }
}

impl Field<u8> for Box<str> {
    fn put_field(&self, writer: &mut Writer, tag: u8) {
        put_text_field(writer, tag, self);
    }

    fn take_field(reader: &mut Reader<'_>, tag: u8) -> Result<Self, DecodeError> {
        take_text_field(reader, tag)
    }
}

impl<T: Value> Field<u8> for Option<T> {
    fn put_field(&self, writer: &mut Writer, tag: u8) {
        writer.field(tag, self.as_ref(), |writer, value| value.put_value(writer));
    }

    fn take_field(reader: &mut Reader<'_>, tag: u8) -> Result<Self, DecodeError> {
        reader.field(tag, T::take_value)
    }
}

impl<T: Value> Field<u8> for Vec<T> {
    fn put_field(&self, writer: &mut Writer, tag: u8) {
        put_list_field(writer, tag, self, |writer, value| value.put_value(writer));
    }

    fn take_field(reader: &mut Reader<'_>, tag: u8) -> Result<Self, DecodeError> {
        take_list_field(reader, tag, T::take_value)
    }
}
