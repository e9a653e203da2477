//! Unit tests of `src/codec/outcome.rs`.

use bessemer_engine::internals::codec::bytes::{Reader, Writer};
use bessemer_engine::internals::codec::outcome::*;
use bessemer_model::limits::POST_COUNT_MAX;
use bessemer_model::{Changed, KickFrom, MoveFailure, MoveId, MoveStatus, MoveTask, Posted, Quota};
use bessemer_model::{
    MessageId, Millis, Outcome, ProjectId, QueueName, QueueSettings, ReservationId,
    ReservedMessage, ReservedOne, TokenId,
};

#[test]
fn every_outcome_reads_back_without_bodies() {
    let reserved = ReservedMessage {
        id: MessageId(9),
        body: None,
        reserved_count: 3,
        reservation: ReservationId(7),
        metadata: Default::default(),
    };
    let settings = QueueSettings { message_timeout: Millis(5), ..QueueSettings::default() };
    let outcomes = vec![
        Outcome::Done,
        Outcome::ProjectCreated { id: ProjectId::new("p") },
        Outcome::QuotaUpdated { quota: Quota { bytes_max: u64::MAX, ..Quota::default() } },
        Outcome::QuotaUpdated { quota: Quota { posts_per_s_max: 9, ..Quota::default() } },
        Outcome::TokenCreated { id: TokenId::new("t") },
        Outcome::QueuePut { settings, created: true },
        Outcome::QueueDeleted,
        Outcome::Posted { ids: vec![MessageId(1), MessageId(2)] },
        Outcome::Posted { ids: vec![] },
        Outcome::Posted { ids: vec![MessageId(7), MessageId(2), MessageId(7)] },
        Outcome::PostedEach {
            results: vec![
                Posted::Stored(MessageId(7)),
                Posted::Duplicate(MessageId(2)),
                Posted::TooLarge { bytes_max: 1024 },
                Posted::DelayRefused,
            ],
        },
        Outcome::ReservedOne(Box::new(ReservedOne {
            queue: QueueName::new("q"),
            time_to_run: Millis(3000),
            message: reserved.clone(),
        })),
        Outcome::Changed { results: vec![Changed::Done, Changed::WrongState] },
        Outcome::Kicked { count: 2, from: KickFrom::Delayed },
        Outcome::Move(Box::new(MoveTask {
            id: MoveId(1),
            source: QueueName::new("dead"),
            target: Some(QueueName::new("q")),
            per_second: Some(2),
            status: MoveStatus::Failed(MoveFailure::TargetMissing),
            started_at: Millis(3),
            total: 5,
            moved: 4,
            next_step_at: Millis(6),
            mode: bessemer_model::MoveMode::Origin(QueueName::new("a")),
            left: bessemer_model::MoveLeft { reserved: 1, ..Default::default() },
        })),
        Outcome::Reserved { messages: vec![reserved] },
        Outcome::Deleted { count: 4 },
        Outcome::Touched { reservation: ReservationId(8) },
        Outcome::Extended,
        Outcome::Released,
        Outcome::Cleared,
    ];
    let whole = Outcome::Transacted { outcomes };
    let mut writer = Writer::default();
    put_outcome(&mut writer, &whole);
    let bytes = writer.finish();
    let mut reader = Reader::new("outcome", &bytes);
    assert_eq!(take_outcome(&mut reader, false), Ok(whole));
    assert_eq!(reader.end(), Ok(()));
}
#[test]
fn ids_of_a_post_take_no_room_each() {
    let post = |count: u64| Outcome::Posted { ids: (7..7 + count).map(MessageId).collect() };
    let encoded = |outcome: &Outcome| {
        let mut writer = Writer::default();
        put_outcome(&mut writer, outcome);
        writer.finish()
    };
    let most = post(POST_COUNT_MAX as u64);
    let mut bytes = encoded(&most);
    assert_eq!(take_outcome(&mut Reader::new("outcome", &bytes), false), Ok(most));
    assert_eq!(bytes.len(), encoded(&post(1)).len() + 1, "a longer number, and no more");
    // One more than any post has, and a run beyond the last number.
    bytes[1] += 1;
    assert!(take_outcome(&mut Reader::new("outcome", &bytes), false).is_err());
    let mut bytes = encoded(&post(1));
    bytes[2..].fill(0xff);
    assert!(take_outcome(&mut Reader::new("outcome", &bytes), false).is_err());
}
