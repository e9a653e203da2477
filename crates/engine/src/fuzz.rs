//! What holds for any bytes, as functions that panic when it does not: run by `tests/fuzz/` and by the
//! tests here, over the same corpus.
//!
//! Bytes are refused, or are exactly what the value they give is written as: every value has one
//! form, so equal states have equal rows on all nodes.

use std::fmt::Debug;

use bessemer_model::Command;

use crate::codec::bytes::Writer;
use crate::codec::message::{decode_extras, encode_extras};
use crate::codec::work::put_command;
use crate::codec::{egress, queue_command, routing, security};
use crate::fault::DecodeError;
use crate::state::core::Core;
use crate::tables::activity::{ConsumersRow, TokenTimes};
use crate::tables::annotations;
use crate::tables::application::ApplicationRow;
use crate::tables::attempt::AttemptRow;
use crate::tables::audit::{AuditRow, Link};
use crate::tables::code::{CodeRow, RevisionRow};
use crate::tables::deduplication::DeduplicationRow;
use crate::tables::deployment::DeploymentRow;
use crate::tables::egress::{ProjectEgress, Registry};
use crate::tables::function_history::FunctionRow;
use crate::tables::garbage::{ProjectGarbage, StoreGarbage};
use crate::tables::journal::{self, JournalRow};
use crate::tables::lane::LaneRow;
use crate::tables::limit::{self, LimitRow, SharedKeyRow};
use crate::tables::line::{LinesRow, ListRow};
use crate::tables::log::LogRow;
use crate::tables::login;
use crate::tables::message::MessageRow;
use crate::tables::moves::MovesRow;
use crate::tables::outbox;
use crate::tables::package::PackageRow;
use crate::tables::pool::PoolRow;
use crate::tables::project::{
    ProjectRow, TokenOwner, decode_access_key, decode_token, encode_access_key, encode_token,
};
use crate::tables::push::{ChannelRow, DeliveryRow, Finished};
use crate::tables::push_retention::{StatusRange, StatusUsage};
use crate::tables::queue::{QueueRow, StoreOwner};
use crate::tables::reference::{ReferenceRow, ReferenceUsage};
use crate::tables::refill;
use crate::tables::retry::RetryRow;
use crate::tables::rotation::{KeyTurns, Rotation};
use crate::tables::route;
use crate::tables::runner::{RunnerRow, decode_functions, encode_functions};
use crate::tables::schedule::ScheduleRow;
use crate::tables::secret::{SecretRow, decode_key, encode_key};
use crate::tables::stats::{CodeStatsRow, Sample, decode_usage, encode_usage};
use crate::tables::stream::{self, Chunk, StreamRow};
use crate::tables::subscription::SubscriptionRow;
use crate::tables::task::TaskRow;
use crate::tables::task_group::{GroupRow, GroupUsage, MemberRow, Occurrences};
use crate::tables::task_key::KeyRow;
use crate::tables::timer::{ExpiryRun, Timer};
use crate::tables::usage::WorkUsage;
use crate::{
    decode_batch, decode_part, decode_request, encode_batch, encode_part, encode_request,
    join_part, peek_part,
};

/// What `row` knows; 12 and 13 are both timers.
pub const ROW_KINDS: u8 = 73;

/// Above the number of every command of work.
pub const SECURITY_KINDS: u8 = 100;
pub const ROUTING_KINDS: u8 = 120;
pub const EGRESS_KINDS: u8 = 140;
pub const QUEUE_KINDS: u8 = 160;

/// Input: an entry, or a part of one. Returns 0 for an entry, 1 for a part.
pub fn entry(bytes: &[u8]) -> Option<u8> {
    match (batch(bytes), part(bytes)) {
        (true, _) => Some(0),
        (false, true) => Some(1),
        (false, false) => None,
    }
}

fn batch(bytes: &[u8]) -> bool {
    let Ok(batch) = decode_batch(bytes) else { return false };
    let part = |part: &crate::Part| encode_part(part.lane, &part.requests);
    let parts: Vec<Vec<u8>> = batch.parts.iter().map(part).collect();
    assert_eq!(encode_batch(batch.stamp, &parts), bytes, "an entry has one form");
    true
}

fn part(bytes: &[u8]) -> bool {
    let peeked = peek_part(bytes);
    if let Ok((_, count)) = peeked {
        assert!(count < bytes.len(), "each request takes a byte at least");
    }
    let Ok(part) = decode_part(bytes) else { return false };
    assert_eq!(peeked, Ok((part.lane, part.requests.len())), "a peek says what is there");
    let requests: Vec<Vec<u8>> = part.requests.iter().map(encode_request).collect();
    assert_eq!(join_part(part.lane, &requests), bytes, "a part has one form");
    true
}

/// Input: a request. Returns the number that a command of work has in its bytes, that of a security,
/// routing, egress or queue command plus the constant of its family, and 0 for others.
pub fn request(bytes: &[u8]) -> Option<u8> {
    let request = decode_request(bytes).ok()?;
    assert_eq!(encode_request(&request), bytes, "{request:?} has one form");
    let mut writer = Writer::default();
    let offset = match &request.command {
        Command::Work(command) => {
            put_command(&mut writer, command);
            0
        }
        Command::Security(command) => {
            security::put_command(&mut writer, command);
            SECURITY_KINDS
        }
        Command::Routing(command) => {
            routing::put_command(&mut writer, command);
            ROUTING_KINDS
        }
        Command::Egress(command) => {
            egress::put_command(&mut writer, command);
            EGRESS_KINDS
        }
        Command::Queue(command) => {
            queue_command::put_command(&mut writer, command);
            QUEUE_KINDS
        }
        _ => return Some(0),
    };
    writer.finish().first().map(|number| number + offset)
}

/// Input: the kind of row, then the row. Returns the kind.
pub fn row(bytes: &[u8]) -> Option<u8> {
    let (kind, bytes) = bytes.split_first()?;
    let kind = kind % ROW_KINDS;
    has_one_form(kind, bytes).then_some(kind)
}

fn has_one_form(kind: u8, bytes: &[u8]) -> bool {
    match kind {
        0 => same(bytes, Core::decode, Core::encode),
        1 => same(bytes, ProjectRow::decode, ProjectRow::encode),
        2 => same(bytes, TokenOwner::decode, TokenOwner::encode),
        3 if matches!(decode_access_key(bytes), Ok(Some(_))) => {
            same(bytes, decode_access_key, |key| key.iter().flat_map(encode_access_key).collect())
        }
        3 => same(bytes, decode_token, encode_token),
        4 => same(bytes, QueueRow::decode, QueueRow::encode),
        5 => same(bytes, StoreOwner::decode, StoreOwner::encode),
        6 => same(bytes, MessageRow::decode, MessageRow::encode),
        7 => same(bytes, RetryRow::decode, RetryRow::encode),
        8 => same(bytes, LaneRow::decode, LaneRow::encode),
        9 => same(bytes, StoreGarbage::decode, StoreGarbage::encode),
        10 => same(bytes, ProjectGarbage::decode, ProjectGarbage::encode),
        11 => same(bytes, ExpiryRun::decode, ExpiryRun::encode),
        14 => same(bytes, CodeRow::decode, CodeRow::encode),
        15 => same(bytes, RevisionRow::decode, RevisionRow::encode),
        16 => same(bytes, TaskRow::decode, TaskRow::encode),
        17 => same(bytes, RunnerRow::decode, RunnerRow::encode),
        18 => same(bytes, ScheduleRow::decode, ScheduleRow::encode),
        19 => same(bytes, WorkUsage::decode, WorkUsage::encode),
        20 => same(bytes, PackageRow::decode, PackageRow::encode),
        21 => same(bytes, LogRow::decode, LogRow::encode),
        22 => same(bytes, login::decode, login::encode),
        23 => same(bytes, PoolRow::decode, PoolRow::encode),
        24 => same(bytes, SecretRow::decode, SecretRow::encode),
        25 => same(bytes, decode_key, |key| encode_key(*key)),
        26 => same(bytes, AuditRow::decode, AuditRow::encode),
        27 => same(bytes, Link::decode, Link::encode),
        28 => same(bytes, DeliveryRow::decode, DeliveryRow::encode),
        29 => same(bytes, ChannelRow::decode, ChannelRow::encode),
        30 => same(bytes, Finished::decode, Finished::encode),
        31 => same(bytes, route::decode, route::encode),
        32 => same(bytes, decode_extras, encode_extras),
        33 => same(bytes, routing::decode_result, routing::encode_result),
        34 => same(bytes, Registry::decode, Registry::encode),
        35 => same(bytes, ProjectEgress::decode, ProjectEgress::encode),
        36 => same(bytes, Sample::decode, Sample::encode),
        37 => same(bytes, CodeStatsRow::decode, CodeStatsRow::encode),
        38 => same(bytes, decode_usage, encode_usage),
        39 => same(bytes, annotations::decode, annotations::encode),
        40 => same(bytes, DeduplicationRow::decode, DeduplicationRow::encode),
        41 => same(bytes, MovesRow::decode, MovesRow::encode),
        42 => same(bytes, AttemptRow::decode, AttemptRow::encode),
        43 => same(bytes, StatusRange::decode, StatusRange::encode),
        44 => same(bytes, StatusUsage::decode, StatusUsage::encode),
        45 => same(bytes, KeyRow::decode, KeyRow::encode),
        46 => same(bytes, GroupRow::decode, GroupRow::encode),
        47 => same(bytes, MemberRow::decode, MemberRow::encode),
        48 => same(bytes, Occurrences::decode, Occurrences::encode),
        49 => same(bytes, GroupUsage::decode, GroupUsage::encode),
        50 => same(bytes, ApplicationRow::decode, ApplicationRow::encode),
        51 => same(bytes, TokenTimes::decode, TokenTimes::encode),
        52 => same(bytes, ConsumersRow::decode, ConsumersRow::encode),
        53 => same(bytes, ReferenceRow::decode, ReferenceRow::encode),
        54 => same(bytes, ReferenceUsage::decode, ReferenceUsage::encode),
        55 => same(bytes, JournalRow::decode, JournalRow::encode),
        56 => same(bytes, journal::decode_step, journal::encode_step),
        57 => same(bytes, DeploymentRow::decode, DeploymentRow::encode),
        58 => same(bytes, SubscriptionRow::decode, SubscriptionRow::encode),
        59 => same(bytes, refill::decode, |nodes| refill::encode(nodes)),
        60 => same(bytes, |row| Ok(decode_functions(row)?.to_vec()), |ids| encode_functions(ids)),
        61 => same(bytes, outbox::decode, |statuses| outbox::encode(statuses)),
        62 => same(bytes, FunctionRow::decode, FunctionRow::encode),
        63 => same(bytes, LimitRow::decode, LimitRow::encode),
        64 => same(bytes, SharedKeyRow::decode, SharedKeyRow::encode),
        65 => same(bytes, limit::decode_settings, limit::encode_settings),
        66 => same(bytes, StreamRow::decode, StreamRow::encode),
        67 => same(bytes, Chunk::decode, Chunk::encode),
        68 => same(bytes, stream::decode_steps, |names| stream::encode_steps(names)),
        69 => same(bytes, ListRow::decode, ListRow::encode),
        70 => same(bytes, LinesRow::decode, LinesRow::encode),
        71 => same(bytes, Rotation::decode, Rotation::encode),
        72 => same(bytes, KeyTurns::decode, KeyTurns::encode),
        _ => same(bytes, Timer::decode, Timer::key),
    }
}

fn same<T: Debug>(
    bytes: &[u8],
    decode: fn(&[u8]) -> Result<T, DecodeError>,
    encode: fn(&T) -> Vec<u8>,
) -> bool {
    let Ok(value) = decode(bytes) else { return false };
    assert_eq!(encode(&value), bytes, "{value:?} has one form");
    true
}
