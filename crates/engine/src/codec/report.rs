//! Encoding of what a runner reports about an attempt.

use bessemer_model::work::{
    AttemptUsage, Cause, End, Event, LossCause, NewTask, Ran, Report, RetryHint, Took,
};
use bessemer_model::{Millis, RunnerId, TaskId};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::resources::{put_usages, take_usages};
use crate::codec::routing::{put_result, take_result};
use crate::codec::security::{put_list_field, take_list_field};
use crate::codec::trace::{put_trace, take_trace};
use crate::codec::work_values::{put_task, take_task};
use crate::fault::DecodeError;

/// Stands before the number of an end that has a result, and is no event's number.
const RESULT: u8 = 11;
/// Stands first in an event with `Took::is_cold_start`, and is no event's number.
const COLD_START: u8 = 32;
/// Follows it in an end with a retry hint, and is no event's number.
const RETRY_HINT: u8 = 33;
/// Follows that in an end with a successor, and is no event's number.
const SUCCESSOR: u8 = 34;
/// Follows that in an end with a cause, and is no event's number.
const CAUSE: u8 = 170;
/// Follows the result of a batch, and is no event's number.
const ITEMS: u8 = 245;
/// Precedes all of these in a start with `Took::clock`, and is no event's number.
const START_CLOCK: u8 = 210;

pub(super) fn put_report(writer: &mut Writer, report: &Report) {
    writer.fixed(report.task.0);
    writer.var(u64::from(report.attempt));
    writer.text(report.runner.as_str());
    writer.var(report.incarnation);
    writer.field(START_CLOCK, report.event.start_clock().map(|clock| clock.0), Writer::var);
    writer.flag_field(COLD_START, report.event.is_cold_start());
    writer.field(RETRY_HINT, report.event.retry_hint(), put_retry_hint);
    writer.field(SUCCESSOR, report.event.successor(), put_successor);
    match &report.event {
        Event::Preparing => writer.u8(1),
        Event::Running(took) => {
            writer.u8(2);
            put_took(writer, *took);
        }
        Event::Lost => writer.u8(8),
        Event::LostBy(LossCause::Lease) => writer.u8(13),
        Event::LostBy(LossCause::Instance) => writer.u8(12),
        Event::LostBy(LossCause::Tunnel) => writer.u8(14),
        Event::Unstarted(number) => {
            writer.u8(15);
            writer.var(*number);
        }
        Event::Awaiting(message) => {
            writer.u8(9);
            writer.text(message);
        }
        Event::Pinned(image) => {
            writer.u8(10);
            writer.text(image);
        }
        Event::Logged { from, bytes } => {
            writer.u8(7);
            writer.var(*from);
            writer.slice(bytes);
        }
        Event::Ended(ran) => {
            writer.field(CAUSE, ran.cause, put_cause);
            put_usages(writer, std::iter::once(ran.took.usage));
            writer.field(RESULT, ran.result.as_deref(), put_result);
            put_list_field(writer, ITEMS, ran.items(), put_item);
            writer.u8(match ran.end {
                End::Complete => 3,
                End::Error => 4,
                End::TimedOut => 5,
                End::Cancelled => 6,
            });
            writer.text(&ran.message);
            put_took(writer, ran.took);
        }
    }
}

pub(super) fn take_report(reader: &mut Reader<'_>) -> Result<Report, DecodeError> {
    let (task, attempt) = (TaskId(reader.fixed()?), reader.var32()?);
    let (runner, incarnation) = (RunnerId::new(reader.text()?), reader.var()?);
    let clock = reader.field(START_CLOCK, Reader::var)?.map(Millis);
    let is_cold_start = reader.flag_field(COLD_START)?;
    let retry = reader.field(RETRY_HINT, take_retry_hint)?;
    let successor = reader.field(SUCCESSOR, take_successor)?.map(Box::new);
    let mut cause = reader.field(CAUSE, take_cause)?;
    let mut usage = AttemptUsage::default();
    take_usages(reader, std::iter::once(&mut usage))?;
    let mut result = reader.field(RESULT, take_result)?.map(Box::new);
    if successor.is_some() {
        result.as_mut().ok_or_else(|| reader.malformed())?.successor = successor;
    }
    let items = take_list_field(reader, ITEMS, take_item)?;
    if !items.is_empty() {
        result.as_mut().ok_or_else(|| reader.malformed())?.items = items;
    }
    let mut event = match (reader.u8()?, result) {
        (1, None) => Event::Preparing,
        (9, None) => Event::Awaiting(reader.text()?.into()),
        (10, None) => Event::Pinned(reader.text()?.into()),
        (2, None) => Event::Running(Took { clock, ..take_took(reader)? }),
        (7, None) => Event::Logged { from: reader.var()?, bytes: reader.slice()?.to_vec() },
        (8, None) => Event::Lost,
        (13, None) => Event::LostBy(LossCause::Lease),
        (12, None) => Event::LostBy(LossCause::Instance),
        (14, None) => Event::LostBy(LossCause::Tunnel),
        (15, None) => Event::Unstarted(reader.var()?),
        (number @ 3..=6, result) => {
            let ends = [End::Complete, End::Error, End::TimedOut, End::Cancelled];
            let (end, message) = (ends[usize::from(number - 3)], reader.text()?.into());
            let (took, cause) = (take_took(reader)?, cause.take());
            let took = Took { usage: std::mem::take(&mut usage), ..took };
            Event::Ended(Ran { end, message, took, result, retry, cause })
        }
        (other, _) => return Err(reader.unknown(other)),
    };
    let is_unused = cause.is_some() || !usage.is_empty();
    if event.start_clock() != clock || event.retry_hint() != retry || is_unused {
        return Err(reader.malformed());
    }
    match &mut event {
        Event::Running(took) | Event::Ended(Ran { took, .. }) => took.is_cold_start = is_cold_start,
        _ if is_cold_start => return Err(reader.malformed()),
        _ => {}
    }
    Ok(Report { task, attempt, runner, incarnation, event })
}

/// An item is complete or has failed, and takes its times from the report.
fn put_item(writer: &mut Writer, item: &Ran) {
    writer.field(RETRY_HINT, item.retry, put_retry_hint);
    writer.field(CAUSE, item.cause, put_cause);
    writer.field(RESULT, item.result.as_deref(), put_result);
    writer.u8((item.end == End::Complete).into());
    writer.text(&item.message);
}

fn take_item(reader: &mut Reader<'_>) -> Result<Ran, DecodeError> {
    Ok(Ran {
        retry: reader.field(RETRY_HINT, take_retry_hint)?,
        cause: reader.field(CAUSE, take_cause)?,
        result: reader.field(RESULT, take_result)?.map(Box::new),
        end: if reader.flag()? { End::Complete } else { End::Error },
        message: reader.text()?.into(),
        took: Took::default(),
    })
}

fn put_successor(writer: &mut Writer, task: &NewTask) {
    put_task(writer, task);
    writer.u8(task.trace.is_some().into());
    task.trace.iter().for_each(|trace| put_trace(writer, trace));
}

fn take_successor(reader: &mut Reader<'_>) -> Result<NewTask, DecodeError> {
    let task = take_task(reader)?;
    Ok(NewTask { trace: reader.flag()?.then(|| take_trace(reader)).transpose()?, ..task })
}

pub(crate) fn put_cause(writer: &mut Writer, cause: Cause) {
    writer.u8(cause as u8);
}

pub(crate) fn take_cause(reader: &mut Reader<'_>) -> Result<Cause, DecodeError> {
    crate::codec::work::take_one(reader, &Cause::ALL)
}

pub(crate) fn put_retry_hint(writer: &mut Writer, hint: RetryHint) {
    writer.option_var(match hint {
        RetryHint::Never => None,
        RetryHint::After(delay) => Some(delay.0),
    });
}

pub(crate) fn take_retry_hint(reader: &mut Reader<'_>) -> Result<RetryHint, DecodeError> {
    Ok(reader.option_var()?.map(Millis).map_or(RetryHint::Never, RetryHint::After))
}

pub(crate) fn put_took(writer: &mut Writer, took: Took) {
    for step in [took.code, took.create, took.release, took.run] {
        writer.var(step.0);
    }
}

pub(crate) fn take_took(reader: &mut Reader<'_>) -> Result<Took, DecodeError> {
    Ok(Took {
        code: Millis(reader.var()?),
        create: Millis(reader.var()?),
        release: Millis(reader.var()?),
        run: Millis(reader.var()?),
        // Reports and rows have a field for it.
        is_cold_start: false,
        clock: None,
        usage: AttemptUsage::default(),
    })
}
