//! Encoding of a task's options, in commands and in the rows of schedules and triggers.
//!
//! They are a prefix (`fields.rs`) of the task's priority, so default options write nothing.

use bessemer_model::Millis;
use bessemer_model::work::{Cost, TaskOptions, Unique};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::fields::{put_prefix, take_prefix};
use crate::codec::tagged::{Field, tagged_fields, values};
use crate::fault::DecodeError;

tagged_fields!(TaskOptions {
    key: 1,
    unique: 10,
    expires: 20,
    reference: 21,
    once: 22,
    retry_of: 23,
    accepts_unknown: 24,
    inherited_key: 25,
    early_id: 26,
    supersede: 27,
    cost: 28,
    is_checked: 29,
});

pub(crate) fn put_options(writer: &mut Writer, options: &TaskOptions) {
    put_prefix(writer, |writer| options.put_field(writer, ()));
}

pub(crate) fn take_options(reader: &mut Reader<'_>) -> Result<TaskOptions, DecodeError> {
    let reader = &mut take_prefix(reader)?;
    let options = TaskOptions::take_field(reader, ())?;
    reader.end()?;
    Ok(options)
}

impl Field<u8> for Cost {
    fn put_field(&self, writer: &mut Writer, tag: u8) {
        writer.field(tag, Some(self).filter(|cost| !cost.is_default()), |writer, cost| {
            writer.option_var(cost.amount.map(u64::from));
            writer.list(&cost.of_limits, |writer, (name, amount)| {
                writer.text(name);
                writer.var(u64::from(*amount));
            });
        });
    }

    fn take_field(reader: &mut Reader<'_>, tag: u8) -> Result<Cost, DecodeError> {
        let found = reader.field(tag, |reader| {
            let amount = reader.option_var32()?;
            let of_limits = reader.list(|reader| Ok((reader.text()?.into(), reader.var32()?)))?;
            Ok(Cost { amount, of_limits })
        })?;
        match found {
            Some(cost) if cost.is_default() => Err(reader.malformed()),
            cost => Ok(cost.unwrap_or_default()),
        }
    }
}

values! {
    Unique: put_unique, take_unique;
}

fn put_unique(writer: &mut Writer, unique: &Unique) {
    writer.text(&unique.value);
    writer.u8(unique.replace.into());
    writer.option_var(unique.delay_max.map(|max| max.0));
}

fn take_unique(reader: &mut Reader<'_>) -> Result<Unique, DecodeError> {
    let (value, replace) = (reader.text()?.into(), reader.flag()?);
    Ok(Unique { value, replace, delay_max: reader.option_var()?.map(Millis) })
}
