//! Invariants of push deliveries, channels and statuses.

use std::collections::BTreeMap;

use bessemer_model::{Position, SubscriberId};
use bessemer_seam::kv::Table;

use super::Rule;
use super::checker::Checker;
use super::messages::Store;
use crate::fault::Fault;
use crate::tables::message::{self, MessageRow, MessageState};
use crate::tables::number_at;
use crate::tables::push::{self, ChannelRow, DeliveryRow, DeliveryState};
use crate::tables::push_retention::{self, StatusRange, StatusUsage};
use crate::tables::timer::Timer;

type Channels = BTreeMap<SubscriberId, ChannelRow>;

pub(super) fn check_channels(checker: &mut Checker<'_>, store: &Store) -> Channels {
    let mut channels = Channels::new();
    checker.each(Table::Row, &push::channel_prefix(store.id), |checker, key, value| {
        let (subscriber, row) = (SubscriberId(number_at(key, 9)?), ChannelRow::decode(value)?);
        checker.allow(Table::Row, key);
        if let Some(due) = row.paused_until {
            checker.claim_timer(&Timer::Resume { due, store: store.id, subscriber }, store.is_live);
        }
        // The sweep deletes deliveries without counting them.
        if store.is_live {
            let leased = u64::from(row.leased);
            checker.stored(key, &[("open", row.open), ("ready", row.ready), ("leased", leased)]);
        }
        channels.insert(subscriber, row);
        Ok(())
    });
    channels
}

pub(super) fn check_deliveries(
    checker: &mut Checker<'_>,
    store: &mut Store,
    channels: &Channels,
    position: Position,
    row: &MessageRow,
) -> Result<(), Fault> {
    let mut open = 0;
    for &lane in &row.details.lanes {
        let key = push::delivery_key(store.id, position, lane);
        let Some(value) = checker.require(Rule::Push, Table::Row, &key) else { continue };
        let DeliveryRow { state, channel: id, .. } = DeliveryRow::decode(value)?;
        if !state.is_open() {
            continue;
        }
        open += 1;
        let (Some(channel), Some(of_lane)) = (channels.get(&id), channels.get(&lane)) else {
            checker.report(Rule::Push, Table::Row, &key, "has no channel");
            continue;
        };
        if let Some(due) = state.until() {
            let timer = Timer::Push { due, store: store.id, position, lane };
            checker.claim_timer(&timer, store.is_live);
        }
        let is_ready = state == DeliveryState::Ready;
        if is_ready {
            let ready = message::ready_key(channel.index, position);
            checker.require(Rule::MessageIndexes, Table::Index, &ready);
            checker.ensure(channel.ready_from <= position, Rule::Push, &key, "precedes ready_from");
        }
        let is_head = store.join_key(checker, of_lane.index, row.ordering_key.as_ref(), position);
        if store.is_live {
            let problem = "must be parked exactly while an older delivery of its key is open";
            checker.ensure(is_head != (state == DeliveryState::Parked), Rule::Push, &key, problem);
            let leased = u64::from(matches!(state, DeliveryState::Leased { .. }));
            let amounts = [("open", 1), ("ready", u64::from(is_ready)), ("leased", leased)];
            checker.count(&push::channel_key(store.id, id), &amounts);
        }
    }
    let expected = if open == 0 { MessageState::Failed } else { MessageState::Pushing { open } };
    let key = message::key(store.id, position);
    checker.ensure(row.state == expected, Rule::Push, &key, "miscounts its open deliveries");
    Ok(())
}

pub(super) fn check_statuses(checker: &mut Checker<'_>) {
    checker.each(Table::Row, b"q", |checker, _, value| {
        let StatusRange { project, store, bytes, .. } = StatusRange::decode(value)?;
        checker.require(Rule::Push, Table::Index, &push_retention::listed_key(project, store));
        checker.count(&push_retention::usage_key(project), &[("bytes", bytes)]);
        Ok(())
    });
    checker.each(Table::Row, b"Y", |checker, key, value| {
        checker.stored(key, &[("bytes", StatusUsage::decode(value)?.bytes)]);
        Ok(())
    });
}
