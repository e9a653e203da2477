//! One row per rule: an expression, its time zone, a moment, and the slots after it.

use bessemer_model::Millis;
use bessemer_model::limits::SCHEDULE_EVERY_V3_MIN;
use bessemer_timetable::{Cron, Unreadable, first_slot};
use jiff::Timestamp;

fn millis(text: &str) -> Millis {
    Millis(text.parse::<Timestamp>().unwrap().as_millisecond() as u64)
}

/// Slots are told in UTC, to the minute.
fn check(rows: &[(&str, &str, &str, &str, &[&str])]) {
    for (name, expression, time_zone, after, expected) in rows {
        let cron = Cron::read(expression, time_zone).unwrap();
        let slots = cron.slots(millis(after), expected.len());
        let expected: Vec<Millis> =
            expected.iter().map(|slot| millis(&slot.replace('Z', ":00Z"))).collect();
        let shown = |slots: &[Millis]| -> Vec<String> {
            let show =
                |slot: &Millis| Timestamp::from_millisecond(slot.0 as i64).unwrap().to_string();
            slots.iter().map(show).collect()
        };
        assert_eq!(shown(&slots), shown(&expected), "{name}: {expression} in {time_zone}");
    }
}

#[test]
fn days_and_months() {
    check(&[
        (
            "every minute",
            "* * * * *",
            "UTC",
            "2026-12-31T23:58:30Z",
            &["2026-12-31T23:59Z", "2027-01-01T00:00Z"],
        ),
        (
            "a slot is later than the moment",
            "0 12 * * *",
            "UTC",
            "2026-01-01T12:00:00Z",
            &["2026-01-02T12:00Z"],
        ),
        (
            "leap days",
            "0 0 29 2 *",
            "UTC",
            "2026-01-01T00:00:00Z",
            &["2028-02-29T00:00Z", "2032-02-29T00:00Z"],
        ),
        (
            "no leap day in 2100",
            "0 0 29 2 *",
            "UTC",
            "2096-03-01T00:00:00Z",
            &["2104-02-29T00:00Z"],
        ),
        (
            "the last day of the month",
            "0 0 L * *",
            "UTC",
            "2028-01-31T00:00:00Z",
            &["2028-02-29T00:00Z", "2028-03-31T00:00Z", "2028-04-30T00:00Z"],
        ),
        (
            "months without a 31st are left out",
            "0 0 31 * *",
            "UTC",
            "2026-01-31T00:00:00Z",
            &["2026-03-31T00:00Z", "2026-05-31T00:00Z"],
        ),
        ("the last Friday", "0 9 * * FRIL", "UTC", "2026-01-01T00:00:00Z", &["2026-01-30T09:00Z"]),
        (
            "either day is enough",
            "0 0 13 * FRI",
            "UTC",
            "2026-02-07T00:00:00Z",
            &["2026-02-13T00:00Z", "2026-02-20T00:00Z"],
        ),
        ("both days", "0 0 13 * +FRI", "UTC", "2026-03-14T00:00:00Z", &["2026-11-13T00:00Z"]),
        ("a nickname", "@daily", "Asia/Kolkata", "2026-01-01T00:00:00Z", &["2026-01-01T18:30Z"]),
        ("any case", "0 0 * jan mon", "asia/tokyo", "2026-01-01T00:00:00Z", &["2026-01-04T15:00Z"]),
    ]);
}

/// Berlin: 2026-03-29 02:00 is 03:00; 2026-10-25 03:00 is 02:00 again.
#[test]
fn where_clocks_change() {
    let (gap, repeat) = ("2026-03-29T00:00:00Z", "2026-10-25T00:00:00Z");
    check(&[
        (
            "a time in the gap comes after it",
            "30 2 * * *",
            "Europe/Berlin",
            gap,
            &["2026-03-29T01:00Z", "2026-03-30T00:30Z"],
        ),
        (
            "and only once",
            "0 2,3 * * *",
            "Europe/Berlin",
            gap,
            &["2026-03-29T01:00Z", "2026-03-30T00:00Z"],
        ),
        ("steps leave the gap out", "*/30 2 * * *", "Europe/Berlin", gap, &["2026-03-30T00:00Z"]),
        (
            "and go on evenly",
            "*/30 * * * *",
            "Europe/Berlin",
            gap,
            &["2026-03-29T00:30Z", "2026-03-29T01:00Z", "2026-03-29T01:30Z"],
        ),
        (
            "a time that comes twice counts once",
            "30 2 * * *",
            "Europe/Berlin",
            repeat,
            &["2026-10-25T00:30Z", "2026-10-26T01:30Z"],
        ),
        (
            "steps count both times",
            "*/30 2 * * *",
            "Europe/Berlin",
            repeat,
            &["2026-10-25T00:30Z", "2026-10-25T01:00Z", "2026-10-25T01:30Z", "2026-10-26T01:00Z"],
        ),
        (
            "half an hour",
            "15 2 * * *",
            "Australia/Lord_Howe",
            "2026-10-03T12:00:00Z",
            &["2026-10-03T15:30Z", "2026-10-04T15:15Z"],
        ),
        (
            "a gap at midnight",
            "0 0 * * *",
            "Africa/Cairo",
            "2026-04-23T12:00:00Z",
            &["2026-04-23T22:00Z", "2026-04-24T21:00Z"],
        ),
    ]);
}

#[test]
fn what_cannot_be_read_is_refused() {
    let start = millis("2026-01-01T00:00:00Z");
    let refused = |expression, zone| first_slot(expression, zone, start).unwrap_err().to_string();
    let fields = |count| Unreadable::Fields { count }.to_string();
    assert_eq!(refused("", "UTC"), fields(0));
    assert_eq!(refused("* * * *", "UTC"), fields(4));
    // Seconds would come more often than slots may.
    assert_eq!(refused("* * * * * *", "UTC"), fields(6));
    assert_eq!(refused("0 0 1 1 * 2027 *", "UTC"), fields(7));
    for unreadable in
        ["61 * * * *", "* 24 * * *", "* * 0 * *", "a b c d e", "@reboot", "*/0 * * * *"]
    {
        assert!(refused(unreadable, "UTC").contains("Invalid cron"), "{unreadable}");
    }
    for never in ["0 0 30 2 *", "0 0 31 4,6,9,11 *"] {
        assert!(refused(never, "UTC").ends_with("never matches any date"), "{never}");
    }
    for unknown in ["Mars/Base", "", "+02:00", "../etc/passwd"] {
        assert!(refused("* * * * *", unknown).starts_with("Unknown time zone"), "{unknown}");
    }
}

/// Months of slots each minute, in zones that change their clocks by hours, by half an hour, and not at all.
#[test]
fn slots_ascend_and_keep_their_distance() {
    for zone in
        ["Europe/Berlin", "Australia/Lord_Howe", "America/St_Johns", "Africa/Casablanca", "UTC"]
    {
        for expression in ["* * * * *", "59 * * * *", "0,30 1-3 * * *"] {
            let cron = Cron::read(expression, zone).unwrap();
            let (start, end) = (millis("2026-02-10T00:00:00Z"), millis("2026-04-30T00:00:00Z"));
            let mut last = start;
            while last < end {
                // As they are planned: some at a time.
                for slot in cron.slots(last, 16) {
                    let apart = slot.0 - last.0;
                    assert!(
                        apart >= SCHEDULE_EVERY_V3_MIN.0 || last == start,
                        "{expression} {zone}"
                    );
                    assert!(
                        expression != "* * * * *" || apart == 60_000,
                        "{zone}: a minute is missing"
                    );
                    last = slot;
                }
            }
        }
    }
}
