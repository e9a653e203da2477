//! Places, order, fairness and bounds of a lane.

use bessemer_engine::entry::peek_part;
use bessemer_model::{DataId, Rejection};
use futures_util::FutureExt;

use super::*;

const T0: Duration = Duration::ZERO;
const NONE: Messages = Messages { found: 0, posted: 0, is_bulk: false, is_urgent: false };

fn proposer(change: impl FnOnce(&mut ReplicaOptions)) -> Proposer {
    let mut options = ReplicaOptions::new(NodeId(1), "c", BootCount(2), DataId(1));
    change(&mut options);
    let proposer = Proposer::new(&options, T0);
    proposer.set_reachable(true, T0);
    proposer
}

fn queue(proposer: &Proposer, project: &str, bytes: usize) -> Ticket {
    proposer
        .queue(ProjectId::new(project), vec![project.as_bytes()[0]; bytes], NONE, T0)
        .ok()
        .unwrap()
}

fn told(seq: u64, result: PartResult) -> PartTold {
    PartTold { lane: Some(LaneSeq { node: NodeId(1), boot: BootCount(2), seq }), result }
}

#[test]
fn parts_are_numbered_from_one_and_answered_in_order() {
    let proposer = proposer(|_| ());
    let mut tickets = [queue(&proposer, "a", 3), queue(&proposer, "a", 3)];
    let (seq, part) = proposer.pack().unwrap();
    let lane = LaneSeq { node: NodeId(1), boot: BootCount(2), seq: 1 };
    assert_eq!((seq, peek_part(&part).unwrap()), (1, (Some(lane), 2)));
    assert!(proposer.pack().is_none());
    let missing = Rejection::ProjectMissing { project: ProjectId::new("a") };
    let results = vec![Ok(Outcome::Done), Err(missing.clone())];
    proposer.told(vec![told(1, PartResult::Fresh(results))], T0);
    let answer = |ticket: &mut Ticket| (&mut ticket.answer).now_or_never().unwrap().unwrap();
    assert_eq!(answer(&mut tickets[0]), Ok(Outcome::Done));
    assert_eq!(answer(&mut tickets[1]), Err(Failure::Rejected(missing)));
    assert!(!proposer.busy());
}

#[test]
fn a_small_part_waits_for_what_is_ready() {
    let proposer = proposer(|_| ());
    queue(&proposer, "a", 3);
    assert!(proposer.gathers(), "though none is on its way");
    proposer.pack().unwrap();
    assert!(!proposer.gathers(), "there is nothing to send");
    queue(&proposer, "a", 3);
    assert!(proposer.gathers());
    queue(&proposer, "a", GATHER_BYTES);
    assert!(!proposer.gathers(), "it is large enough");
}

#[test]
fn a_flood_of_one_project_leaves_room_for_others() {
    let proposer = proposer(|options| options.entry_bytes_max = 2 * TURN_BYTES);
    for _ in 0..50 {
        queue(&proposer, "flood", TURN_BYTES / 4);
    }
    queue(&proposer, "small", 30);
    let (_, part) = proposer.pack().unwrap();
    assert!(part.windows(30).any(|bytes| bytes == [b's'; 30]));
}

#[test]
fn lease_renewals_overtake_a_backlog_of_task_logs_in_their_own_order() {
    let proposer = proposer(|options| options.open_bytes_max = 4_000);
    let own = |byte, messages| proposer.queue(ProjectId::new(""), vec![byte; 500], messages, T0);
    let _logs = [b'l'; 4].map(|byte| own(byte, NONE).ok().unwrap());
    assert_eq!(own(b'l', NONE).err(), Some(NotDone::Overloaded));
    let urgent = Messages { is_urgent: true, ..NONE };
    let _renewals = [b'a', b'b'].map(|byte| own(byte, urgent).ok().unwrap());
    let (_, part) = proposer.pack().unwrap();
    let at = |byte| part.windows(500).position(|bytes| bytes == [byte; 500]).unwrap();
    assert!(at(b'a') < at(b'b') && at(b'b') < at(b'l'));
}

/// Packs a part, and has it applied at once. Gives its requests, and its bytes.
fn take(proposer: &Proposer) -> (usize, Bytes) {
    let (seq, part) = proposer.pack().unwrap();
    let requests = peek_part(&part).unwrap().1 as usize;
    let results = vec![Ok(Outcome::Done); requests];
    proposer.told(vec![told(seq, PartResult::Fresh(results))], T0);
    (requests, part)
}

#[test]
fn turns_go_by_bytes() {
    let proposer = proposer(|_| ());
    for _ in 0..32 {
        queue(&proposer, "large", 4 * TURN_BYTES);
    }
    for _ in 0..2_000 {
        queue(&proposer, "small", TURN_BYTES / 16);
    }
    let (mut large, mut all) = (0, 0);
    while all < 64 * TURN_BYTES {
        let (_, part) = take(&proposer);
        large += part.iter().filter(|byte| **byte == b'l').count();
        all += part.len();
    }
    assert!((40..=60).contains(&(large * 100 / all)), "{large} of {all} bytes");
}

#[test]
fn a_busy_project_keeps_the_whole_window_beside_a_small_one() {
    let in_flight = |beside_small: bool| {
        let proposer = proposer(|_| ());
        if beside_small {
            queue(&proposer, "small", 30);
            take(&proposer);
        }
        for _ in 0..2_000 {
            queue(&proposer, "busy", 1 << 10);
        }
        std::iter::from_fn(|| proposer.pack()).map(|(_, part)| part.len()).collect::<Vec<_>>()
    };
    assert_eq!(in_flight(true), in_flight(false));
    assert!(in_flight(true).iter().sum::<usize>() >= 512 << 10);
}

#[test]
fn a_small_project_gets_into_the_next_part_when_a_busy_one_has_filled_the_window() {
    let proposer = proposer(|_| ());
    for _ in 0..2_000 {
        queue(&proposer, "busy", 1 << 10);
    }
    let parts: Vec<_> = std::iter::from_fn(|| proposer.pack()).collect();
    queue(&proposer, "small", 30);
    assert!(proposer.pack().is_none(), "the window is bounded");
    let results = vec![Ok(Outcome::Done); peek_part(&parts[0].1).unwrap().1];
    proposer.told(vec![told(1, PartResult::Fresh(results))], T0);
    assert!(proposer.pack().unwrap().1.windows(30).any(|bytes| bytes == [b's'; 30]));
}

#[test]
fn a_request_costs_as_much_as_the_messages_that_it_finds() {
    let proposer = proposer(|options| options.entry_bytes_max = 250 * MESSAGE_BYTES);
    for _ in 0..5 {
        drop(queue_for(&proposer, 100));
    }
    assert_eq!([0; 3].map(|_| take(&proposer).0), [2, 2, 1]);
    // One that nobody waits for any more costs nothing, nor does one that asks for more than there can be cost all.
    for _ in 0..100 {
        assert!(queue_for(&proposer, usize::MAX).withdraw());
    }
    for _ in 0..2 {
        drop(queue_for(&proposer, 100));
    }
    assert_eq!(take(&proposer).0, 2);
    drop(queue_for(&proposer, usize::MAX));
    assert_eq!(take(&proposer).0, 1);
}

fn queue_for(proposer: &Proposer, messages: usize) -> Ticket {
    proposer
        .queue(ProjectId::new("a"), vec![0; 10], Messages { found: messages, ..NONE }, T0)
        .ok()
        .unwrap()
}

#[test]
fn a_project_takes_half_of_the_queue_at_most() {
    let proposer = proposer(|options| {
        options.open_requests_max = 10;
        options.open_bytes_max = 1_000;
    });
    let refused = |project: &str, bytes: usize| {
        proposer.queue(ProjectId::new(project), vec![0; bytes], NONE, T0).err()
    };
    for _ in 0..5 {
        queue(&proposer, "many", 1);
    }
    assert_eq!(refused("many", 1), Some(NotDone::Overloaded));
    queue(&proposer, "large", 500);
    assert_eq!(refused("large", 1), Some(NotDone::Overloaded));
    assert_eq!(refused("other", 1), None);
    assert_eq!(refused("other", 495), Some(NotDone::Overloaded));
    assert_eq!(refused("", 495), None, "leases of runners are renewed all the same");
}

#[test]
fn a_request_above_the_bound_of_a_part_goes_alone() {
    let proposer = proposer(|options| options.entry_bytes_max = 100);
    queue(&proposer, "a", 500);
    queue(&proposer, "a", 5);
    assert_eq!(peek_part(&proposer.pack().unwrap().1).unwrap().1, 1);
    assert_eq!(peek_part(&proposer.pack().unwrap().1).unwrap().1, 1);
}

#[test]
fn a_withdrawn_request_never_gets_a_place_and_a_placed_one_is_never_withdrawn() {
    let proposer = proposer(|_| ());
    let first = queue(&proposer, "a", 3);
    assert!(first.withdraw());
    assert!(proposer.pack().is_none());
    let second = queue(&proposer, "a", 3);
    assert!(proposer.pack().is_some());
    assert!(!second.withdraw());
}

#[test]
fn queue_and_window_are_bounded() {
    let proposer = proposer(|options| {
        options.open_requests_max = 4;
        options.lane_parts_max = 1;
    });
    queue(&proposer, "a", 3);
    assert!(proposer.pack().is_some());
    queue(&proposer, "a", 3);
    queue(&proposer, "a", 3);
    assert!(proposer.pack().is_none());
    let refused = proposer.queue(ProjectId::new("a"), vec![1], NONE, T0);
    assert_eq!(refused.err(), Some(NotDone::Overloaded));
    proposer.told(vec![told(1, PartResult::Fresh(vec![Ok(Outcome::Done)]))], T0);
    assert_eq!(proposer.pack().unwrap().0, 2);
}

#[test]
fn without_a_leader_for_too_long_open_requests_fail_and_placed_ones_stay() {
    let proposer = proposer(|options| options.leaderless_ms_max = 1_000);
    let mut placed = queue(&proposer, "a", 3);
    proposer.pack().unwrap();
    let mut open = queue(&proposer, "a", 3);
    proposer.set_reachable(false, T0);
    proposer.set_reachable(false, Duration::from_millis(999));
    assert!((&mut open.answer).now_or_never().is_none());
    let late = Duration::from_millis(1_000);
    proposer.set_reachable(false, late);
    let failed = (&mut open.answer).now_or_never().unwrap().unwrap();
    assert_eq!(failed, Err(Failure::NotDone(NotDone::NoLeader)));
    assert!((&mut placed.answer).now_or_never().is_none());
    let refused = proposer.queue(ProjectId::new("a"), vec![1], NONE, late);
    assert_eq!(refused.err(), Some(NotDone::NoLeader));
    proposer.leader_known(late);
    assert!(proposer.queue(ProjectId::new("a"), vec![1], NONE, late).is_ok());
    proposer.set_reachable(true, late);
    assert!(proposer.queue(ProjectId::new("a"), vec![1], NONE, late).is_ok());
}

#[test]
fn without_a_leader_for_much_too_long_outcomes_are_unknown_and_parts_stay() {
    let proposer = proposer(|options| options.leaderless_ms_max = 1_000);
    let mut placed = queue(&proposer, "a", 3);
    proposer.pack().unwrap();
    proposer.set_reachable(false, T0);
    proposer.set_reachable(false, Duration::from_millis(2_999));
    assert!((&mut placed.answer).now_or_never().is_none());
    proposer.set_reachable(false, Duration::from_millis(3_000));
    assert_eq!((&mut placed.answer).now_or_never().unwrap(), Ok(Err(Failure::Unknown)));
    assert_eq!(proposer.outstanding_after(0).map(|(seq, _)| seq), Some(1));
    proposer.told(vec![told(1, PartResult::Fresh(vec![Ok(Outcome::Done)]))], T0);
    assert!(!proposer.busy());
}

#[test]
fn outstanding_parts_are_found_again_in_order() {
    let proposer = proposer(|_| ());
    for _ in 0..3 {
        queue(&proposer, "a", 3);
        proposer.pack().unwrap();
    }
    let all = |after| proposer.outstanding_after(after).map(|(seq, _)| seq);
    assert_eq!((all(0), all(1), all(2), all(3)), (Some(1), Some(2), Some(3), None));
    proposer.told(vec![told(1, PartResult::Fresh(vec![Ok(Outcome::Done)]))], T0);
    assert_eq!((all(0), all(2)), (Some(2), Some(3)));
    let second = Duration::from_secs(1);
    assert!(!proposer.resend_due(T0, T0, second));
    assert!(proposer.resend_due(T0, second, second));
    proposer.told(vec![told(3, PartResult::Gap { expected: 2 })], T0);
    assert!(proposer.resend_due(T0, T0, second));
    assert!(!proposer.resend_due(T0, T0, second));
}

#[test]
fn parts_inside_a_snapshot_have_unknown_outcomes() {
    let proposer = proposer(|_| ());
    let mut first = queue(&proposer, "a", 3);
    proposer.pack().unwrap();
    let mut second = queue(&proposer, "a", 3);
    proposer.pack().unwrap();
    proposer.skipped_to(Some((BootCount(2), 1)));
    assert_eq!((&mut first.answer).now_or_never().unwrap(), Ok(Err(Failure::Unknown)));
    assert!((&mut second.answer).now_or_never().is_none());
    proposer.skipped_to(Some((BootCount(1), 9)));
    assert!((&mut second.answer).now_or_never().is_none());
}

fn post(proposer: &Proposer, project: &str, posted: usize) -> Result<Ticket, NotDone> {
    proposer.queue(ProjectId::new(project), vec![0], Messages { posted, ..NONE }, T0)
}

/// How many requests get their place at that time.
fn packed_at(proposer: &Proposer, ms: u64) -> usize {
    proposer.admit_paced(Duration::from_millis(ms));
    proposer.pack().map_or(0, |(_, part)| peek_part(&part).unwrap().1 as usize)
}

#[test]
fn posts_keep_their_pace_and_hold_up_nothing_else() {
    let proposer = proposer(|options| options.project_posts_per_s_max = 10);
    let posts = [5, 5, 5, 5].map(|count| post(&proposer, "a", count).ok().unwrap());
    assert_eq!(packed_at(&proposer, 0), 1);
    assert_eq!(proposer.admit_paced(T0), Some(Duration::from_millis(400)));
    let _others = (queue(&proposer, "a", 3), post(&proposer, "b", 5));
    assert_eq!(packed_at(&proposer, 399), 2);
    assert_eq!(packed_at(&proposer, 400), 1);
    assert!(posts[2].withdraw());
    assert_eq!(packed_at(&proposer, 899), 0);
    assert_eq!(packed_at(&proposer, 900), 1, "what was withdrawn takes no time");
    assert!(!posts[3].withdraw());
    assert_eq!(proposer.admit_paced(Duration::from_millis(900)), None);
}

#[test]
fn posts_that_wait_are_bounded_and_fail_with_the_rest() {
    let proposer = proposer(|options| {
        options.project_posts_per_s_max = 1;
        options.open_requests_max = 6;
    });
    let mut posts = [1, 1, 1].map(|count| post(&proposer, "a", count).ok().unwrap());
    assert_eq!(post(&proposer, "a", 1).err(), Some(NotDone::Overloaded));
    queue(&proposer, "a", 3);
    proposer.refuse_open(NotDone::NoLeader);
    let answer = (&mut posts[2].answer).now_or_never().unwrap().unwrap();
    assert_eq!(answer, Err(Failure::NotDone(NotDone::NoLeader)));
    assert!(!proposer.busy());
}

#[test]
fn a_post_whose_client_has_gone_waits_no_longer() {
    let proposer = proposer(|options| options.project_posts_per_s_max = 10);
    let [_first, gone, last] = [5, 500, 5].map(|count| post(&proposer, "a", count).ok().unwrap());
    assert_eq!(packed_at(&proposer, 0), 1);
    drop(gone);
    assert_eq!(packed_at(&proposer, 400), 1);
    assert!(!last.withdraw());
}

#[test]
fn posts_that_wait_leave_together() {
    let proposer = proposer(|options| options.project_posts_per_s_max = 200);
    let _posts = [1; 40].map(|count| post(&proposer, "a", count).ok().unwrap());
    assert_eq!(proposer.admit_paced(T0), Some(Duration::from_millis(25)));
    assert_eq!([0, 24, 25, 51].map(|ms| packed_at(&proposer, ms)), [21, 0, 5, 5]);
}

fn chunk(proposer: &Proposer, project: &str) -> Result<Ticket, NotDone> {
    let bulk = Messages { is_bulk: true, ..NONE };
    proposer.queue(ProjectId::new(project), vec![b'#'; BULK_BYTES_MAX], bulk, T0)
}

fn is_chunk(part: &Bytes) -> bool {
    part.ends_with(b"#")
}

#[test]
fn commands_overtake_chunks_and_one_chunk_is_in_flight() {
    let proposer = proposer(|_| ());
    let _chunks = ["a", "b", "c"].map(|project| chunk(&proposer, project));
    queue(&proposer, "a", 30);
    let in_flight = || std::iter::from_fn(|| proposer.pack()).map(|(_, part)| is_chunk(&part));
    assert_eq!(in_flight().collect::<Vec<_>>(), [false, true]);
    for _ in 0..2_000 {
        queue(&proposer, "other", 1 << 10);
    }
    assert_eq!(in_flight().collect::<Vec<_>>(), [false, false], "the chunk takes no window");
}

#[test]
fn chunks_make_progress_while_commands_always_wait() {
    let proposer = proposer(|options| options.entry_bytes_max = 100);
    let _chunks = ["a", "b"].map(|project| chunk(&proposer, project));
    for _ in 0..100 {
        queue(&proposer, "other", 100);
    }
    let places: Vec<u32> = (0..50).filter(|_| is_chunk(&take(&proposer).1)).collect();
    assert_eq!(places, [BULK_YIELDS_MAX, 2 * BULK_YIELDS_MAX + 1]);
}

#[test]
fn waiting_chunks_are_bounded_and_can_be_withdrawn_or_refused() {
    let proposer = proposer(|options| options.open_bytes_max = 6 * BULK_BYTES_MAX);
    let [gone, _sent, mut last] = [(); 3].map(|()| chunk(&proposer, "a").ok().unwrap());
    assert_eq!(chunk(&proposer, "a").err(), Some(NotDone::Overloaded));
    assert!(gone.withdraw());
    assert_eq!(take(&proposer).0, 1);
    proposer.refuse_open(NotDone::NoLeader);
    let answer = (&mut last.answer).now_or_never().unwrap().unwrap();
    assert_eq!(answer, Err(Failure::NotDone(NotDone::NoLeader)));
    assert!(!proposer.busy());
}
