//! Encoding of a task's options, in commands and in a schedule's row.
//!
//! They are a prefix (`fields.rs`) of the task's priority, so default options write nothing.

use bessemer_model::work::{Cost, EarlyId, TaskOptions, Unique};
use bessemer_model::{Millis, TaskId};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::fields::{put_prefix, take_prefix};
use crate::codec::work_fields::{put_text_field, take_text_field};
use crate::fault::DecodeError;

const KEY: u8 = 1;
const UNIQUE: u8 = 10;
const EXPIRES: u8 = 20;
const REFERENCE: u8 = 21;
const ONCE: u8 = 22;
const RETRY_OF: u8 = 23;
const ACCEPTS_UNKNOWN: u8 = 24;
const INHERITED_KEY: u8 = 25;
const EARLY_ID: u8 = 26;
const SUPERSEDE: u8 = 27;
const COST: u8 = 28;
const IS_CHECKED: u8 = 29;

pub(crate) fn put_options(writer: &mut Writer, options: &TaskOptions) {
    put_prefix(writer, |writer| {
        put_text_field(writer, KEY, &options.key);
        writer.field(UNIQUE, options.unique.as_ref(), put_unique);
        writer.field(EXPIRES, options.expires.map(|after| after.0), Writer::var);
        put_text_field(writer, REFERENCE, &options.reference);
        put_text_field(writer, ONCE, &options.once);
        writer.field(RETRY_OF, options.retry_of.map(|task| task.0), Writer::var);
        writer.flag_field(ACCEPTS_UNKNOWN, options.accepts_unknown);
        put_text_field(writer, INHERITED_KEY, &options.inherited_key);
        writer.field(EARLY_ID, options.early_id.as_ref(), put_early_id);
        writer.field(SUPERSEDE, options.supersede, Writer::var);
        put_cost_field(writer, COST, &options.cost);
        writer.flag_field(IS_CHECKED, options.is_checked);
    });
}

pub(crate) fn take_options(reader: &mut Reader<'_>) -> Result<TaskOptions, DecodeError> {
    let reader = &mut take_prefix(reader)?;
    let options = TaskOptions {
        // In the order of `put_options`.
        key: take_text_field(reader, KEY)?,
        unique: reader.field(UNIQUE, take_unique)?,
        expires: reader.field(EXPIRES, Reader::var)?.map(Millis),
        reference: take_text_field(reader, REFERENCE)?,
        once: take_text_field(reader, ONCE)?,
        retry_of: reader.field(RETRY_OF, Reader::var)?.map(TaskId),
        accepts_unknown: reader.flag_field(ACCEPTS_UNKNOWN)?,
        inherited_key: take_text_field(reader, INHERITED_KEY)?,
        early_id: reader.field(EARLY_ID, take_early_id)?,
        supersede: reader.field(SUPERSEDE, Reader::var)?,
        cost: take_cost_field(reader, COST)?,
        is_checked: reader.flag_field(IS_CHECKED)?,
    };
    reader.end()?;
    Ok(options)
}

pub(crate) fn put_cost_field(writer: &mut Writer, tag: u8, cost: &Cost) {
    writer.field(tag, Some(cost).filter(|cost| !cost.is_default()), |writer, cost| {
        writer.option_var(cost.amount.map(u64::from));
        writer.list(&cost.of_limits, |writer, (name, amount)| {
            writer.text(name);
            writer.var(u64::from(*amount));
        });
    });
}

pub(crate) fn take_cost_field(reader: &mut Reader<'_>, tag: u8) -> Result<Cost, DecodeError> {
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

pub(crate) fn put_early_id(writer: &mut Writer, id: &EarlyId) {
    writer.raw(&id.0);
}

pub(crate) fn take_early_id(reader: &mut Reader<'_>) -> Result<EarlyId, DecodeError> {
    reader.array().map(EarlyId)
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
