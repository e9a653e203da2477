//! Reads and shows the schedules of `work_words.rs`.

use bessemer_engine::read_work;
use bessemer_model::Millis;
use bessemer_model::work::{CatchUp, NewSchedule, Overlap, Timetable};

use crate::words::{after_word, long};
use crate::work_words::task;
use crate::world::World;

pub fn schedule(code: &str, payload: &str, words: &[&str]) -> NewSchedule {
    NewSchedule {
        name: crate::applications::given(words, "name=").unwrap_or_default(),
        requested_start: after_word(words, "requested"),
        task: task(code, payload),
        start: after_word(words, "from").unwrap_or(Millis::ZERO),
        timetable: match words.iter().position(|word| *word == "cron") {
            Some(at) => {
                Timetable::Cron { expression: long(words[at + 1]).into(), time_zone: "UTC".into() }
            }
            None => after_word(words, "every").map_or(Timetable::Once, Timetable::Every),
        },
        end: after_word(words, "until"),
        runs_max: after_word(words, "times").map(|times| times.0),
        overlap: match words {
            words if words.contains(&"skip") => Overlap::Skip,
            words if words.contains(&"replace") => Overlap::Replace,
            words if words.contains(&"queue") => Overlap::Queue,
            _ => Overlap::Allow,
        },
        catch_up: match words {
            words if words.contains(&"never") => CatchUp::Never,
            words if words.contains(&"all") => CatchUp::All,
            _ => CatchUp::One,
        },
    }
}

pub fn schedule_words(world: &mut World, schedule: &read_work::ScheduleView) -> String {
    let mut text = format!("{} {} runs", world.name_of('s', schedule.id.0), schedule.runs);
    if schedule.paused {
        text += " paused";
    }
    if schedule.errors > 0 {
        text += &format!(" {} errors", schedule.errors);
    }
    if schedule.skipped > 0 {
        text += &format!(" {} skipped", schedule.skipped);
    }
    if schedule.queued > 0 {
        text += &format!(" {} queued", schedule.queued);
    }
    if !schedule.message.is_empty() {
        text += &format!(" ({})", schedule.message);
    }
    match schedule.next {
        Some(next) => text + &format!(" next at {next}"),
        None if schedule.cancelled => text + " cancelled",
        None if schedule.over => text + " over",
        None => text + " without a plan",
    }
}
