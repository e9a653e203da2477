//! W3C Trace Context (<https://www.w3.org/TR/trace-context/>), as messages and tasks carry it.
//! Storing one needs cluster version 2.
//!
//! Invariant: both ids are non-zero, and `tracestate` is printable ASCII of at most
//! `TRACESTATE_BYTES_MAX` bytes. So a context is safe in a header and in an environment variable.

use std::fmt;
use std::sync::Arc;

use data_encoding::HEXLOWER;

use crate::command::Command;
use crate::work::{Variables, WorkCommand};

/// The size that the specification asks every system to pass on.
pub const TRACESTATE_BYTES_MAX: usize = 512;
const MEMBERS_MAX: usize = 32;
/// A longer member is the first to be removed from a list that is too long.
const LONG_MEMBER_BYTES: usize = 128;
/// Of a member's key, and of its value.
const MEMBER_PART_BYTES_MAX: usize = 256;
const SAMPLED: u8 = 1;
/// Sampled, and random trace id. The specification requires the other flags to be cleared.
const KNOWN_FLAGS: u8 = 3;
const WHITESPACE: [char; 2] = [' ', '\t'];

/// The names of the environment variables, as OpenTelemetry specifies them.
pub const VARIABLES: [&str; 2] = ["TRACEPARENT", "TRACESTATE"];

/// A position in a distributed trace. Cloning it is cheap.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TraceContext(Arc<Parts>);

#[derive(PartialEq, Eq, Debug)]
struct Parts {
    trace_id: [u8; 16],
    parent_id: [u8; 8],
    flags: u8,
    state: Box<str>,
}

/// Why a trace context is refused. `Display` gives a sentence for the user.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TraceError {
    Traceparent,
    Tracestate,
    TracestateAlone,
}

impl fmt::Display for TraceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            TraceError::Traceparent => {
                "traceparent is invalid. Use the W3C format in lowercase hex with non-zero ids, \
                 such as 00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
            }
            TraceError::Tracestate => {
                "tracestate is invalid. Use up to 32 comma-separated KEY=VALUE members with \
                 distinct lowercase keys"
            }
            TraceError::TracestateAlone => "tracestate requires a traceparent",
        })
    }
}

impl std::error::Error for TraceError {}

impl TraceContext {
    /// `None` if the parts break the invariant, or have an unknown flag.
    pub fn new(trace_id: [u8; 16], parent_id: [u8; 8], flags: u8, state: &str) -> Option<Self> {
        let is_valid = trace_id != [0; 16]
            && parent_id != [0; 8]
            && flags <= KNOWN_FLAGS
            && state.len() <= TRACESTATE_BYTES_MAX
            && state.bytes().all(is_printable);
        let parts = || Parts { trace_id, parent_id, flags, state: state.into() };
        is_valid.then(|| TraceContext(Arc::new(parts())))
    }

    /// Reads headers or environment variables: an invalid `traceparent` gives `None`, and an
    /// invalid `tracestate` is dropped.
    pub fn from_headers(traceparent: &str, tracestate: &str) -> Option<TraceContext> {
        let (trace_id, parent_id, flags) = parse_parent(traceparent)?;
        TraceContext::new(trace_id, parent_id, flags, &parse_state(tracestate).unwrap_or_default())
    }

    /// Reads the fields of a request, where an empty one is not given and an invalid one an error.
    pub fn from_fields(traceparent: &str, tracestate: &str) -> Result<Option<Self>, TraceError> {
        if traceparent.is_empty() {
            return if tracestate.is_empty() { Ok(None) } else { Err(TraceError::TracestateAlone) };
        }
        let (trace_id, parent_id, flags) =
            parse_parent(traceparent).ok_or(TraceError::Traceparent)?;
        let state = parse_state(tracestate).ok_or(TraceError::Tracestate)?;
        TraceContext::new(trace_id, parent_id, flags, &state)
            .map(Some)
            .ok_or(TraceError::Traceparent)
    }

    pub fn trace_id(&self) -> [u8; 16] {
        self.0.trace_id
    }

    /// The span that new spans are children of.
    pub fn parent_id(&self) -> [u8; 8] {
        self.0.parent_id
    }

    pub fn flags(&self) -> u8 {
        self.0.flags
    }

    pub fn is_sampled(&self) -> bool {
        self.0.flags & SAMPLED != 0
    }

    /// Always of version 00.
    pub fn traceparent(&self) -> String {
        let Parts { trace_id, parent_id, flags, .. } = *self.0;
        let (trace, parent) = (u128::from_be_bytes(trace_id), u64::from_be_bytes(parent_id));
        format!("00-{trace:032x}-{parent:016x}-{flags:02x}")
    }

    /// `None` if it is empty.
    pub fn tracestate(&self) -> Option<&str> {
        Some(&*self.0.state).filter(|state| !state.is_empty())
    }

    /// The same trace below another span; `None` for an id of zero.
    pub fn with_parent(&self, span_id: [u8; 8]) -> Option<TraceContext> {
        TraceContext::new(self.0.trace_id, span_id, self.0.flags, &self.0.state)
    }

    /// Adds itself to a worker's variables, unless they have a trace context of their own.
    pub fn add_to(&self, env: &mut Variables) {
        if env.iter().any(|(name, _)| VARIABLES.contains(&&**name)) {
            return;
        }
        let [parent, state] = VARIABLES;
        env.push((parent.into(), self.traceparent().into()));
        env.extend(self.tracestate().map(|value| (state.into(), value.into())));
    }
}

impl Command {
    /// Calls `visit` with the trace context of each message and task that it creates, in order.
    pub fn for_each_trace(&mut self, visit: &mut dyn FnMut(&mut Option<TraceContext>)) {
        match self {
            Command::PostMessages { messages, .. }
            | Command::Queue(crate::QueueCommand::Post { messages, .. }) => {
                messages.iter_mut().for_each(|message| visit(&mut message.extras.trace));
            }
            Command::Work(WorkCommand::SubmitTasks { tasks }) => {
                tasks.iter_mut().for_each(|task| visit(&mut task.trace));
            }
            Command::Work(WorkCommand::TaskGroup(command)) => command.traces().for_each(visit),
            Command::Work(WorkCommand::SubmitWebhook { task, .. }) => visit(&mut task.trace),
            Command::Transaction { commands } => {
                commands.iter_mut().for_each(|command| command.for_each_trace(visit));
            }
            _ => {}
        }
    }
}

fn is_printable(byte: u8) -> bool {
    (b' '..=b'~').contains(&byte)
}

/// A version after 00 may have more fields, which are ignored.
fn parse_parent(text: &str) -> Option<([u8; 16], [u8; 8], u8)> {
    let mut fields = text.trim_matches(WHITESPACE).split('-');
    let [version] = hex::<1>(fields.next()?)?;
    let (trace_id, parent_id) = (hex::<16>(fields.next()?)?, hex::<8>(fields.next()?)?);
    let [flags] = hex::<1>(fields.next()?)?;
    let is_valid = version != 0xff && (version > 0 || fields.next().is_none());
    is_valid.then_some((trace_id, parent_id, flags & KNOWN_FLAGS))
}

fn hex<const N: usize>(text: &str) -> Option<[u8; N]> {
    HEXLOWER.decode(text.as_bytes()).ok()?.try_into().ok()
}

/// Without whitespace and empty members, and shortened by whole members to fit.
fn parse_state(text: &str) -> Option<String> {
    let members = text.split(',').map(|member| member.trim_matches(WHITESPACE));
    let mut members: Vec<&str> =
        members.filter(|member| !member.is_empty()).take(MEMBERS_MAX + 1).collect();
    let keys: Vec<&str> = members.iter().copied().map(key_of).collect::<Option<_>>()?;
    if keys.len() > MEMBERS_MAX || (1..keys.len()).any(|at| keys[..at].contains(&keys[at])) {
        return None;
    }
    // Each member but the last is followed by a comma.
    while members.iter().map(|member| member.len() + 1).sum::<usize>() > TRACESTATE_BYTES_MAX + 1 {
        let long = members.iter().rposition(|member| member.len() > LONG_MEMBER_BYTES);
        members.remove(long.unwrap_or(members.len() - 1));
    }
    Some(members.join(","))
}

/// `None` for an invalid member.
fn key_of(member: &str) -> Option<&str> {
    let (key, value) = member.split_once('=')?;
    let is_start = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let is_valid =
        [key, value].iter().all(|part| (1..=MEMBER_PART_BYTES_MAX).contains(&part.len()))
            && key.bytes().next().is_some_and(is_start)
            && key.bytes().all(|byte| is_start(byte) || b"_-*/@".contains(&byte))
            && value.bytes().all(|byte| is_printable(byte) && byte != b'=');
    is_valid.then_some(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDS: &str = "4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7";

    fn state(text: &str) -> Result<String, TraceError> {
        let context = TraceContext::from_fields(&format!("00-{IDS}-01"), text)?.unwrap();
        Ok(context.tracestate().unwrap_or_default().to_owned())
    }

    #[test]
    fn a_traceparent_is_passed_on_as_version_00_with_known_flags() {
        for (given, flags, is_sampled) in [
            (format!("00-{IDS}-01"), "01", true),
            (format!(" \t00-{IDS}-02 "), "02", false),
            (format!("00-{IDS}-ff"), "03", true),
            (format!("cc-{IDS}-00-future"), "00", false),
        ] {
            let context = TraceContext::from_headers(&given, "").unwrap();
            assert_eq!(context.traceparent(), format!("00-{IDS}-{flags}"));
            assert_eq!(context.is_sampled(), is_sampled);
        }
    }

    #[test]
    fn an_invalid_traceparent_is_ignored_as_a_header_and_refused_as_a_field() {
        for given in [
            format!("ff-{IDS}-01"),
            format!("00-{IDS}-01-more"),
            format!("01-{IDS}-01more"),
            format!("00-{IDS}-+1"),
            format!("00-{IDS}-é"),
            format!("00-{IDS}-01\n"),
            format!("00-{IDS}"),
            format!("00-{}-01", IDS.to_uppercase()),
            format!("00-{:032}-00f067aa0ba902b7-01", 0),
            format!("00-{:032}-{:016}-01", 1, 0),
        ] {
            assert_eq!(TraceContext::from_headers(&given, "a=b"), None, "{given}");
            assert_eq!(TraceContext::from_fields(&given, ""), Err(TraceError::Traceparent));
        }
        assert_eq!(TraceContext::from_fields("", ""), Ok(None));
        assert_eq!(TraceContext::from_fields("", "a=b"), Err(TraceError::TracestateAlone));
    }

    #[test]
    fn an_invalid_tracestate_does_not_invalidate_the_header() {
        assert_eq!(state(" a=1 ,,\t9t@v/*= b c").unwrap(), "a=1,9t@v/*= b c");
        let many = (0..33).map(|key| format!("k{key}=v")).collect::<Vec<_>>().join(",");
        for given in ["a", "a=", "=b", "A=b", "_a=b", "a=b=c", "a=1,a=2", "a=\r\nb", "a=é", &many]
        {
            assert_eq!(state(given), Err(TraceError::Tracestate), "{given}");
            let context = TraceContext::from_headers(&format!("00-{IDS}-01"), given).unwrap();
            assert_eq!(context.tracestate(), None);
        }
    }

    #[test]
    fn a_long_tracestate_loses_its_long_members_and_then_its_last() {
        let list = |members: &[(char, usize)]| {
            let member = |(key, bytes): &(char, usize)| format!("{key}={}", "v".repeat(bytes - 2));
            members.iter().map(member).collect::<Vec<_>>().join(",")
        };
        let fits = list(&[('a', 128), ('b', 127), ('c', 127), ('d', 127)]);
        assert_eq!(fits.len(), TRACESTATE_BYTES_MAX);
        assert_eq!(state(&fits).unwrap(), fits);
        assert_eq!(state(&format!("{},{fits},e=1", list(&[('z', 129)]))).unwrap(), fits);
    }

    #[test]
    fn a_worker_keeps_its_own_variables() {
        let context = TraceContext::from_headers(&format!("00-{IDS}-01"), "a=b").unwrap();
        let own: Variables = vec![("TRACEPARENT".into(), "own".into())];
        let (mut kept, mut empty) = (own.clone(), Variables::new());
        context.add_to(&mut kept);
        context.add_to(&mut empty);
        assert_eq!(kept, own);
        assert_eq!(empty[1], ("TRACESTATE".into(), "a=b".into()));
    }
}
