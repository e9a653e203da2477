//! Random requests of cluster version 2, mixed with those of `operations.rs`: priorities, FIFO
//! queues, deduplication, receipt handles, burying, pausing and move tasks.
//!
//! Most requests go to one queue at a time and name its newest reservations, so that they interact.

use std::collections::VecDeque;

use bessemer_model::limits::{DEDUPLICATION_WINDOW, VISIBILITY_MAX};
use bessemer_model::{
    Action, Changed, Command, DeadLetterPatch, Handle, Held, KickFrom, Labels, MessageId,
    MessageOptions, Millis, MoveId, MoveMode, NewMessage, OptionsPatch, OrderingKey, Outcome,
    Priority, ProjectId, QueueCommand, QueueName, QueuePatch, QuotaPatch, Request, ReservationId,
    RoutingCommand, Rules,
};

use crate::operations::{Chance, Operations, PROJECTS, QUEUES};

const KNOWN_MAX: usize = 200;
/// The step of `operations.rs`, in milliseconds.
const STEP: u64 = 100;

/// A message that an outcome named. Only a reserve gives a reservation.
#[derive(Clone)]
struct Known {
    project: ProjectId,
    queue: QueueName,
    message: MessageId,
    reservation: Option<ReservationId>,
}

pub struct MixedOperations {
    /// Also keeps the time.
    pub basic: Operations,
    /// Of 100 requests, so many are not from `basic`.
    pub percent: u64,
    chance: Chance,
    project: ProjectId,
    queue: QueueName,
    /// Commands that come next.
    planned: VecDeque<Command>,
    known: VecDeque<Known>,
    /// Deduplication ids, attempt ids and bodies repeat the newest few of these numbers.
    serial: u64,
    /// A post with deduplication ids that will be repeated at the edge of its window.
    to_repeat: Option<(Millis, ProjectId, Command)>,
    moves: Vec<(QueueName, MoveId)>,
}

impl MixedOperations {
    pub fn new(seed: u64, percent: u64) -> MixedOperations {
        MixedOperations {
            basic: Operations::new(seed),
            percent,
            chance: Chance(!seed),
            project: ProjectId::new(PROJECTS[0]),
            queue: QueueName::new(QUEUES[0]),
            planned: VecDeque::new(),
            known: VecDeque::new(),
            serial: 10,
            to_repeat: None,
            moves: Vec::new(),
        }
    }

    /// The next request, and its time.
    pub fn next(&mut self) -> (Millis, Request) {
        let (now, basic) = self.basic.next();
        if self.planned.is_empty() && self.chance.below(100) >= self.percent {
            return (now, basic);
        }
        if self.planned.is_empty() && self.chance.one_in(40) {
            self.change_queue();
        }
        if self.planned.is_empty() && self.chance.one_in(400) {
            self.repeat_post();
        }
        let command = self.planned.pop_front().unwrap_or_else(|| self.command());
        (self.basic.now, Request { project: self.project.clone(), command, ..basic })
    }

    /// Learns ids from the outcome of a request.
    pub fn hear(&mut self, request: &Request, outcome: &Outcome) {
        if let Some(project) = PROJECTS.iter().position(|id| *id == request.project.as_str()) {
            self.basic.project = project;
            self.basic.hear(&request.command, outcome);
        }
        let mut learn = |queue: &QueueName, message, reservation| {
            let (project, queue) = (request.project.clone(), queue.clone());
            self.known.push_back(Known { project, queue, message, reservation });
        };
        match (&request.command, outcome) {
            (Command::PostMessages { queue, .. }, Outcome::Posted { ids }) => {
                ids.iter().for_each(|id| learn(queue, *id, None));
            }
            (Command::Queue(QueueCommand::Post { queue, .. }), Outcome::PostedEach { results }) => {
                results.iter().filter_map(|one| one.id()).for_each(|id| learn(queue, id, None));
            }
            (
                Command::ReserveMessages { queue, .. }
                | Command::Queue(QueueCommand::Receive { queue, .. }),
                Outcome::Reserved { messages },
            ) => messages.iter().for_each(|one| learn(queue, one.id, Some(one.reservation))),
            (Command::TouchMessage { queue, message, .. }, Outcome::Touched { reservation }) => {
                learn(queue, *message, Some(*reservation));
            }
            (_, Outcome::ReservedOne(one)) => {
                learn(&one.queue, one.message.id, Some(one.message.reservation));
            }
            (Command::Routing(RoutingCommand::StartMove { .. }), Outcome::Move(task)) => {
                self.moves.push((task.source.clone(), task.id));
            }
            (
                Command::Queue(QueueCommand::Change { changes, .. }),
                Outcome::Changed { results },
            ) => {
                // Once a message was found missing, others are more worth naming.
                let gone = changes.iter().zip(results).filter(|(_, it)| **it == Changed::Missing);
                gone.for_each(|((id, _), _)| self.known.retain(|known| known.message != *id));
            }
            _ => {}
        }
        self.known.drain(..self.known.len().saturating_sub(KNOWN_MAX));
    }

    /// Turns to another queue, and sometimes replaces it: only a new queue can become FIFO.
    fn change_queue(&mut self) {
        self.project = ProjectId::new(self.chance.pick(&PROJECTS));
        self.queue = self.any_queue();
        if self.chance.one_in(2) {
            let patch =
                QuotaPatch { queues_max: Some(QUEUES.len() as u64), ..QuotaPatch::default() };
            self.planned.push_back(Command::UpdateQuota { patch });
        }
        if self.chance.one_in(3) {
            let options = OptionsPatch {
                fifo: Some(!self.chance.one_in(3)),
                rules: self.rules(),
                ..OptionsPatch::default()
            };
            let patch = QueuePatch { options: options.boxed(), ..QueuePatch::default() };
            self.planned.push_back(Command::DeleteQueue { queue: self.queue.clone() });
            self.planned.push_back(Command::PutQueue { queue: self.queue.clone(), patch });
            self.repeat_receive();
        }
    }

    /// By chance alone, a receive attempt that found messages in a FIFO queue is seldom repeated.
    fn repeat_receive(&mut self) {
        let (queue, mut messages) = (self.queue.clone(), self.messages());
        for message in &mut messages {
            message.ordering_key = Some(bessemer_model::OrderingKey::new("repeated"));
            message.delay = Millis::ZERO;
        }
        self.planned.push_back(Command::PostMessages { queue: queue.clone(), messages });
        let (timeout, attempt) = (Some(Millis(9_000)), Some("repeated".into()));
        let receive = Command::Queue(QueueCommand::Receive { queue, count: 2, timeout, attempt });
        self.planned.extend([receive.clone(), receive]);
    }

    fn repeat_post(&mut self) {
        let Some((at, project, command)) = self.to_repeat.take() else { return };
        let edge = Millis(at.after(DEDUPLICATION_WINDOW).0 - self.chance.pick(&[0, STEP]));
        (self.basic.now, self.project) = (self.basic.now.max(edge), project);
        self.planned.push_back(command);
    }

    fn command(&mut self) -> Command {
        let queue = self.queue.clone();
        let command = match self.chance.below(200) {
            0..=7 => return Command::PostMessages { queue, messages: self.messages() },
            8..=43 => {
                let post =
                    QueueCommand::Post { queue, messages: self.messages(), rules: self.rules() };
                let noted = (self.basic.now, self.project.clone(), Command::Queue(post.clone()));
                self.to_repeat = Some(noted);
                post
            }
            44..=73 => QueueCommand::Receive {
                queue,
                count: self.chance.pick(&[1, 2, 3, 10]),
                timeout: self.maybe(80, |this| Millis(this.chance.pick(&[0, 300, 2_000, 9_000]))),
                attempt: self.maybe(30, |this| this.repeating(50).into()),
            },
            74..=85 => {
                let mut queues: Vec<_> =
                    (0..self.chance.below(4)).map(|_| self.any_queue()).collect();
                queues.push(queue);
                QueueCommand::ReserveAny { queues }
            }
            86..=91 => QueueCommand::ReserveById { queue, message: self.message() },
            92..=151 => {
                let changes = (0..=self.chance.below(3)).map(|_| self.change()).collect();
                QueueCommand::Change { queue, changes }
            }
            152..=157 => QueueCommand::Kick {
                queue,
                count: self.chance.pick(&[1, 2, 50]),
                from: self.chance.pick(&[
                    None,
                    None,
                    Some(KickFrom::Buried),
                    Some(KickFrom::Delayed),
                ]),
            },
            158..=160 => QueueCommand::Pause {
                queue,
                length: Millis(self.chance.pick(&[0, 0, 0, 300, 300, 1_500, 1_500, u64::MAX])),
                must_exist: self.chance.one_in(2),
            },
            161..=168 => return Command::PutQueue { queue, patch: self.patch() },
            169..=179 => return Command::Routing(self.routing()),
            180 if self.chance.one_in(2) => return Command::ClearQueue { queue },
            181..=183 => {
                let how = self.chance.pick(&bessemer_model::Unblock::ALL);
                QueueCommand::Unblock { queue, message: self.message(), how }
            }
            _ => return self.basic_command(),
        };
        Command::Queue(command)
    }

    /// The commands of version 1, on reservations that the new ones gave.
    fn basic_command(&mut self) -> Command {
        let (queue, Held { message, reservation }) = (self.queue.clone(), self.held());
        let timeout = self.maybe(50, |this| Millis(1_000 + this.time(3_000).0));
        match self.chance.below(10) {
            0..=2 => {
                let (count, delete) = (self.chance.pick(&[1, 3]), self.chance.one_in(4));
                Command::ReserveMessages { queue, count, timeout, delete }
            }
            3..=4 => {
                let reservation = self.maybe(70, |_| reservation);
                Command::AckMessage { queue, handle: Handle { message, reservation } }
            }
            5 => Command::TouchMessage { queue, message, reservation, timeout },
            6 => Command::ExtendMessage { queue, message, reservation, timeout },
            7 => Command::ReleaseMessage { queue, message, reservation, delay: self.delay() },
            _ => Command::UndoReserve {
                queue,
                held: vec![Held { message, reservation }, self.held()],
            },
        }
    }

    fn change(&mut self) -> (MessageId, Action) {
        let Held { message, reservation } = self.held();
        let priority = self.maybe(50, Self::priority);
        let action = match self.chance.below(20) {
            0..=4 => Action::Delete { reservation },
            5..=8 => {
                let almost_all = VISIBILITY_MAX.0 - self.time(1_000).0;
                let timeout = Millis(self.chance.pick(&[0, 0, 500, 500, 3_000, almost_all]));
                Action::SetVisibility { reservation, timeout }
            }
            9 => Action::Remove { reservation: Some(reservation) },
            10 => return (self.message(), Action::Remove { reservation: None }),
            11 => Action::Renew { reservation },
            12..=13 => Action::Release { reservation, priority, delay: self.delay() },
            14 => Action::Abandon { reservation },
            15..=17 => Action::Bury { reservation, priority },
            18 => Action::Kick,
            _ => return (self.message(), Action::Kick),
        };
        (message, action)
    }

    fn routing(&mut self) -> RoutingCommand {
        let newest = self.moves.len().saturating_sub(1 + usize::from(self.chance.one_in(8)));
        let (choice, task) = (self.chance.below(20), self.moves.get(newest).cloned());
        match (choice, task) {
            (0..=9, Some((queue, id))) => RoutingCommand::StepMove { queue, id },
            (10, Some((queue, id))) => RoutingCommand::CancelMove { queue, id },
            (11..=14, _) => {
                let moves =
                    (0..=self.chance.below(3)).map(|_| (self.message(), self.other_queue()));
                let moves = moves.collect();
                RoutingCommand::Redrive { queue: self.queue.clone(), moves }
            }
            _ => RoutingCommand::StartMove {
                queue: if self.chance.one_in(2) { self.queue.clone() } else { self.any_queue() },
                target: self.maybe(60, Self::any_queue),
                per_second: self.chance.pick(&[None, Some(1), Some(3), Some(25)]),
                mode: match self.chance.below(4) {
                    0 => MoveMode::All,
                    1 => MoveMode::Origin(self.any_queue()),
                    _ => MoveMode::Strict,
                },
            },
        }
    }

    fn messages(&mut self) -> Vec<NewMessage> {
        // Either all have what a FIFO queue requires, or it is left to chance.
        let percent = self.chance.pick(&[100, 100, 100, 30]);
        (0..=self.chance.below(4)).map(|_| self.new_message(percent)).collect()
    }

    fn new_message(&mut self, percent: u64) -> NewMessage {
        let key = self.maybe(percent, |this| this.chance.pick(&["k", "k", "kk", "l", "m"]));
        let is_group = self.chance.one_in(2);
        let labels = Labels {
            deduplication_id: self.maybe(percent * 19 / 20, |this| this.repeating(15).into()),
            group: key.filter(|_| is_group).map(Into::into),
            sender: self.maybe(10, |_| "sender".into()),
            aws_trace_header: self.maybe(5, |_| "Root=1".into()),
        };
        NewMessage {
            body: self.repeating(15).into_bytes(),
            delay: if self.chance.one_in(3) { self.delay() } else { Millis::ZERO },
            expiration: self.maybe(30, |this| Millis(1_000 + this.time(9_000).0)),
            ordering_key: key.filter(|_| !is_group).map(OrderingKey::new),
            options: MessageOptions {
                priority: self.priority(),
                time_to_run: self.maybe(50, |this| Millis(1_000 + this.time(4_000).0)),
                never_expires: self.chance.one_in(6),
                overrides_delay: self.chance.one_in(3),
                labels: labels.boxed(),
            },
            ..NewMessage::default()
        }
    }

    fn patch(&mut self) -> QueuePatch {
        let rules = self.rules();
        let options = OptionsPatch {
            rules,
            create_only: self.chance.one_in(10),
            fifo: self.switch(10),
            content_deduplication: self.switch(20),
            deduplicate_per_key: self.switch(20),
            never_expire: self.switch(15),
            rotate_returned: self.switch(25),
            delay: self.maybe(20, Self::delay),
            wait: self.maybe(10, |this| this.time(2_000)),
            message_bytes_max: self.maybe(15, |this| this.chance.pick(&[2, 1_024, 1_024, 1_024])),
            ..OptionsPatch::default()
        };
        let shortest = if rules == Rules::Sqs { 0 } else { 1_000 };
        QueuePatch {
            message_timeout: self.maybe(30, |this| Millis(this.chance.pick(&[shortest, 2_000]))),
            message_expiration: self.maybe(15, |this| Millis(1_000 + this.time(60_000).0)),
            dead_letter: self.maybe(50, |this| DeadLetterPatch::Set {
                queue: Some(this.other_queue()),
                max_reservations: Some(this.chance.pick(&[1, 2, 4])),
            }),
            options: options.boxed(),
            ..QueuePatch::default()
        }
    }

    /// A reservation of the current queue, usually a new one. A few are forged.
    fn held(&mut self) -> Held {
        let (message, reservation) = self.recent(true);
        let reservation = reservation.unwrap_or(ReservationId(1));
        match self.chance.below(40) {
            0 => Held { message, reservation: ReservationId(reservation.0 ^ 1) },
            1 => Held { message: self.message(), reservation },
            _ => Held { message, reservation },
        }
    }

    fn message(&mut self) -> MessageId {
        self.recent(false).0
    }

    fn recent(&mut self, is_reserved: bool) -> (MessageId, Option<ReservationId>) {
        // A message may have moved here from another queue.
        let is_anywhere = self.chance.one_in(12);
        let fitting = self.known.iter().rev().filter(|known| {
            (is_anywhere || (&known.project, &known.queue) == (&self.project, &self.queue))
                && (known.reservation.is_some() || !is_reserved)
        });
        let span = self.chance.pick(&[2, 5, 5, 20]);
        let found = fitting.take(1 + self.chance.below(span) as usize).last();
        found.map_or((MessageId(1), None), |known| (known.message, known.reservation))
    }

    /// A new text or, in `percent` of the cases, one of the last few.
    fn repeating(&mut self, percent: u64) -> String {
        let back = self.maybe(percent, |this| this.chance.below(6));
        self.serial += u64::from(back.is_none());
        format!("{:x}", (self.serial - back.unwrap_or(0)) % 0x1000)
    }

    fn priority(&mut self) -> Priority {
        Priority(self.chance.pick(&[0, 5, 1_023, 1_024, 1_024, 1_024, 1_025, u32::MAX]))
    }

    fn rules(&mut self) -> Rules {
        self.chance.pick(&[Rules::Native, Rules::Sqs])
    }

    fn any_queue(&mut self) -> QueueName {
        QueueName::new(self.chance.pick(&QUEUES[..4]))
    }

    fn other_queue(&mut self) -> QueueName {
        let other = self.any_queue();
        if other == self.queue { QueueName::new(QUEUES[4]) } else { other }
    }

    fn delay(&mut self) -> Millis {
        if self.chance.one_in(2) { Millis::ZERO } else { self.time(3_000) }
    }

    fn time(&mut self, ms_max: u64) -> Millis {
        Millis(self.chance.below(ms_max / STEP) * STEP)
    }

    fn switch(&mut self, percent: u64) -> Option<bool> {
        self.maybe(percent, |this| this.chance.one_in(2))
    }

    fn maybe<T>(&mut self, percent: u64, draw: impl FnOnce(&mut Self) -> T) -> Option<T> {
        (self.chance.below(100) < percent).then(|| draw(self))
    }
}
