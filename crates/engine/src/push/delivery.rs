//! The state of a delivery, kept in step with its channel's counts, its index and its timer.
//!
//! Not here: which state comes next (`attempt.rs`).
//! Invariant: of the open deliveries with one lane and ordering key, all but the oldest are parked.

use bessemer_model::{OrderingKey, Position, ProjectId, StoreId, SubscriberId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::push::channels;
use crate::queue::ordering;
use crate::state::{OpenQueue, State};
use crate::tables::message::MessageRow;
use crate::tables::push::{ChannelRow, DeliveryRow, DeliveryState, delivery_key};
use crate::tables::read;
use crate::tables::timer::Timer;

/// A delivery's row, on loan.
pub(crate) struct Delivery {
    pub position: Position,
    pub lane: SubscriberId,
    pub row: DeliveryRow,
}

impl Delivery {
    /// One that its message names.
    pub fn read(
        rows: &dyn KvRead,
        store: StoreId,
        position: Position,
        lane: SubscriberId,
    ) -> Result<Delivery, Fault> {
        let key = delivery_key(store, position, lane);
        let row = read(rows, Table::Row, &key, DeliveryRow::decode)?;
        let row = row.ok_or_else(|| Fault::corrupt("a push delivery is missing", key))?;
        Ok(Delivery { position, lane, row })
    }

    pub fn timer(&self, store: StoreId) -> Option<Timer> {
        let Delivery { position, lane, .. } = *self;
        self.row.state.until().map(|due| Timer::Push { due, store, position, lane })
    }

    /// Counts it in `channel`, and adds its index entry or timer.
    fn attach(&self, state: &mut State, store: StoreId, channel: &mut ChannelRow) {
        channel.open += u64::from(self.row.state.is_open());
        match self.row.state {
            DeliveryState::Ready => {
                channel.ready += 1;
                if channel.ready == 1 || self.position < channel.ready_from {
                    channel.ready_from = self.position;
                }
                state.insert_ready(channel.index, self.position);
            }
            DeliveryState::Leased { .. } => channel.leased += 1,
            DeliveryState::Parked => channel.old_parked.offer(self.position),
            _ => {}
        }
        self.timer(store).into_iter().for_each(|timer| state.insert_timer(&timer, Vec::new()));
    }

    fn detach(
        &self,
        state: &mut State,
        store: StoreId,
        channel: &mut ChannelRow,
    ) -> Result<(), Fault> {
        channel.open -= u64::from(self.row.state.is_open());
        match self.row.state {
            DeliveryState::Ready => {
                channel.ready -= 1;
                state.remove_ready(channel.index, self.position);
                // Exactly at the first one, so that no read scans the tombstones before it.
                if channel.ready > 0
                    && let Some(first) = state.first_of(channel.index, channel.ready_from)?
                {
                    channel.ready_from = first;
                }
            }
            DeliveryState::Leased { .. } => channel.leased -= 1,
            _ => {}
        }
        self.timer(store).into_iter().for_each(|timer| state.remove_timer(&timer));
        Ok(())
    }

    /// Moves it to another state and channel, and saves it.
    pub fn set(
        &mut self,
        state: &mut State,
        project: &ProjectId,
        queue: &OpenQueue,
        to: DeliveryState,
        next: SubscriberId,
    ) -> Result<(), Fault> {
        let (store, was) = (queue.row.store, self.row.state);
        let mut channel = channels::open(state, store, self.row.channel)?;
        self.detach(state, store, &mut channel)?;
        if next != self.row.channel {
            channels::save(state, queue, self.row.channel, channel);
            channel = channels::open(state, store, next)?;
        }
        (self.row.state, self.row.channel) = (to, next);
        self.attach(state, store, &mut channel);
        channels::save(state, queue, next, channel);
        let key = delivery_key(store, self.position, self.lane);
        state.rows.put(Table::Row, key, self.row.encode());
        if to == DeliveryState::Ready || matches!(was, DeliveryState::Leased { .. }) {
            state.tell_ready(project, queue);
        }
        Ok(())
    }

    /// Lets the next delivery of its ordering key go, if it was the oldest. It is still open.
    pub fn leave_line(
        &self,
        state: &mut State,
        project: &ProjectId,
        queue: &OpenQueue,
        key: Option<&OrderingKey>,
    ) -> Result<(), Fault> {
        let (store, Some(key)) = (queue.row.store, key) else { return Ok(()) };
        let mut channel = channels::open(state, store, self.lane)?;
        let next = ordering::remove(state, channel.index, key, self.position)?;
        let unparked = next.unwrap_or(self.position);
        if channel.old_parked.withdraw(unparked) || next.is_some() {
            if let Some(behind) = ordering::behind(state, channel.index, key, unparked)? {
                channel.old_parked.offer(behind);
            }
            channels::save(state, queue, self.lane, channel);
        }
        let Some(position) = next else { return Ok(()) };
        let mut next = Delivery::read(&state.rows, store, position, self.lane)?;
        assert_eq!(next.row.state, DeliveryState::Parked, "it was behind an older one");
        next.set(state, project, queue, DeliveryState::Ready, self.lane)
    }
}

/// Creates the delivery of the message at `position` for one lane.
pub(crate) fn create(
    state: &mut State,
    queue: &OpenQueue,
    position: Position,
    lane: SubscriberId,
    key: Option<&OrderingKey>,
) -> Result<(), Fault> {
    let store = queue.row.store;
    let mut channel = channels::open(state, store, lane)?;
    let is_oldest =
        key.map_or(Ok(true), |key| ordering::join(state, channel.index, key, position))?;
    let first = if is_oldest { DeliveryState::Ready } else { DeliveryState::Parked };
    let row = DeliveryRow { state: first, channel: lane, ..DeliveryRow::default() };
    state.rows.insert(Table::Row, delivery_key(store, position, lane), row.encode());
    Delivery { position, lane, row }.attach(state, store, &mut channel);
    channels::save(state, queue, lane, channel);
    Ok(())
}

/// Deletes the deliveries of a message that leaves its queue, whatever their states.
pub(crate) fn forget_all(
    state: &mut State,
    project: &ProjectId,
    queue: &OpenQueue,
    position: Position,
    message: &MessageRow,
) -> Result<(), Fault> {
    let store = queue.row.store;
    for lane in &message.details.lanes {
        let delivery = Delivery::read(&state.rows, store, position, *lane)?;
        if delivery.row.state.is_open() {
            delivery.leave_line(state, project, queue, message.ordering_key.as_ref())?;
            let mut channel = channels::open(state, store, delivery.row.channel)?;
            delivery.detach(state, store, &mut channel)?;
            channels::save(state, queue, delivery.row.channel, channel);
            state.tell_ready(project, queue);
        }
        state.rows.delete(Table::Row, delivery_key(store, position, *lane));
    }
    Ok(())
}
