//! Encoding of trace contexts.

use bessemer_model::TraceContext;

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;

/// Forms of an item in a list.
pub const ABSENT: u8 = 0;
const GIVEN: u8 = 1;
pub const AS_PREVIOUS: u8 = 2;

pub(crate) fn put_trace(writer: &mut Writer, trace: &TraceContext) {
    writer.raw(&trace.trace_id());
    writer.raw(&trace.parent_id());
    writer.u8(trace.flags());
    writer.text(trace.tracestate().unwrap_or_default());
}

pub(crate) fn take_trace(reader: &mut Reader<'_>) -> Result<TraceContext, DecodeError> {
    let trace = TraceContext::new(reader.array()?, reader.array()?, reader.u8()?, reader.text()?);
    trace.ok_or_else(|| reader.malformed())
}

/// A field with the context of each item of a command, if any has one. A repeated context, as a
/// request's header gives it to all items, takes one byte.
pub fn put_traces<'a>(
    writer: &mut Writer,
    tag: u8,
    traces: impl Iterator<Item = Option<&'a TraceContext>> + Clone,
) {
    let is_used = traces.clone().any(|trace| trace.is_some());
    writer.field(tag, is_used.then_some(traces), |writer, traces| {
        let mut previous = None;
        for trace in traces {
            match trace {
                None => writer.u8(ABSENT),
                Some(_) if trace == previous => writer.u8(AS_PREVIOUS),
                Some(trace) => {
                    writer.u8(GIVEN);
                    put_trace(writer, trace);
                }
            }
            previous = trace.or(previous);
        }
    });
}

/// What `put_traces` wrote. Each value has one form.
pub fn take_traces<'a>(
    reader: &mut Reader<'_>,
    tag: u8,
    slots: impl Iterator<Item = &'a mut Option<TraceContext>>,
) -> Result<(), DecodeError> {
    let found = reader.field(tag, |reader| {
        let mut previous: Option<TraceContext> = None;
        for slot in slots {
            match reader.u8()? {
                ABSENT => continue,
                AS_PREVIOUS if previous.is_some() => {}
                GIVEN => {
                    let trace = take_trace(reader)?;
                    if previous.as_ref() == Some(&trace) {
                        return Err(reader.malformed());
                    }
                    previous = Some(trace);
                }
                other => return Err(reader.unknown(other)),
            }
            slot.clone_from(&previous);
        }
        previous.map(drop).ok_or_else(|| reader.malformed())
    });
    found.map(drop)
}
