//! Runs every planted bug until a check finds it: `mutants`, `mutants --only nats-lazy-fsync`.
//!
//! Needs the feature `mutants`. Exit status 0 when at least `FOUND_PERCENT_MIN` of the mutants that
//! were run were found, else 1; 2 for wrong arguments.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::{Command, ExitCode, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use bessemer_history::{Check, Verdict};
use bessemer_seam::mutants::{ALL, About, COMPILED, IN_LIBRARY, Mutant};
use bessemer_simulator::run::{Plan, Report, run};
use bessemer_simulator::trace::TraceTo;
use clap::Parser;

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Share of mutants that must be found. Source: the project's own bar for its checks.
const FOUND_PERCENT_MIN: usize = 95;
/// Checks that see that the code under test gave up, not that it broke a promise.
const GAVE_UP: [&str; 2] = ["no panic", "no accident"];
/// A run that takes longer, in real time, has nodes that are busy for ever.
const RUN_MAX: Duration = Duration::from_secs(30);
/// As the main thread has: a run nests deeply.
const STACK_BYTES: usize = 8 << 20;
/// Names the mutant of openraft that has its way (`.ci/mutants.sh`).
const PLANTED_IN_LIBRARY: &str = "OPENRAFT_PLANTED";

/// Planted bugs, each run until a check finds it.
#[derive(Parser)]
struct Arguments {
    /// Only this one.
    #[arg(long)]
    only: Option<Mutant>,
    /// The first seed.
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// Seeds per mutant, at most.
    #[arg(long, default_value_t = 200)]
    seeds: u64,
    /// Seconds of real time per mutant, at most.
    #[arg(long, default_value_t = 600)]
    seconds: u64,
    /// Uses plans as they come, not those that bring a mutant to light sooner.
    #[arg(long)]
    undirected: bool,
    /// Only those that are patches of openraft, for a build with the patched copy: the variable
    /// OPENRAFT_PLANTED names the one that has its way.
    #[arg(long)]
    library: bool,
    /// Prints one JSON object per mutant, a line each, instead of the table.
    #[arg(long)]
    json: bool,
    /// Prints what exists and runs nothing.
    #[arg(long)]
    list: bool,
}

/// What became of one mutant.
#[derive(Default)]
struct Row {
    name: String,
    place: String,
    like: String,
    /// Short names of the checks that found it, those that say most first. None while nothing did.
    found_by: Vec<String>,
    /// What one of them said.
    words: String,
    seed: u64,
    runs: u64,
    /// Times it had its way in all runs.
    strikes: u64,
    virtual_s: f64,
    real_s: f64,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if arguments.list {
        ALL.iter()
            .for_each(|about| println!("{:32} {:32} {}", about.name, about.place, about.what));
        return ExitCode::SUCCESS;
    }
    if !COMPILED {
        eprintln!("mutants: nothing is planted: build with --features mutants");
        return ExitCode::from(2);
    }
    // A panic inside a node is one of the ways to find a mutant; its place is in the report.
    std::panic::set_hook(Box::new(|_| {}));
    if !arguments.json {
        println!(
            "{:32} {:>5} {:>5} {:>8} {:>7} {:>9} found by",
            "mutant", "seed", "runs", "virtual", "real", "strikes"
        );
    }
    let rows: Vec<Row> = chosen(&arguments).map(|about| hunt(&arguments, about)).collect();
    let survivors: Vec<&Row> = rows.iter().filter(|row| row.found_by.is_empty()).collect();
    let found = rows.len() - survivors.len();
    if !arguments.json {
        println!("{found} of {} found", rows.len());
        survivors.iter().for_each(|row| println!("survived: {} ({})", row.name, row.place));
        let useful: BTreeSet<&str> =
            rows.iter().flat_map(|row| &row.found_by).map(String::as_str).collect();
        let ids = Check::ALL.iter().map(|check| check.id());
        let idle: Vec<&str> = ids.filter(|id| !useful.contains(id)).collect();
        if rows.len() > 1 && !idle.is_empty() {
            println!("checks that found none: {}", idle.join(", "));
        }
    }
    if found * 100 >= rows.len() * FOUND_PERCENT_MIN {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

fn chosen(arguments: &Arguments) -> impl Iterator<Item = &'static About> {
    let Arguments { only, library, .. } = *arguments;
    ALL.iter()
        .filter(move |about| about.place.starts_with(IN_LIBRARY) == library)
        .filter(|about| about.is_simulated())
        .filter(move |about| only.is_none_or(|only| about.mutant == only))
}

fn row_of(about: &About) -> Row {
    let About { name, place, like, .. } = about;
    Row { name: (*name).into(), place: (*place).into(), like: (*like).into(), ..Row::default() }
}

/// Runs seeds until a promise is broken that is kept when nothing is planted; a check of promises is
/// preferred to one that sees the code give up, in the same run.
fn hunt(arguments: &Arguments, about: &About) -> Row {
    let mut row = row_of(about);
    let began = Instant::now();
    let first = arguments.seed;
    for seed in first..first.saturating_add(arguments.seeds) {
        if began.elapsed().as_secs() >= arguments.seconds {
            break;
        }
        let plan = plan(arguments, seed, about.mutant);
        row.runs += 1;
        row.seed = seed;
        let Some(report) = run_in_time(&plan) else {
            eprintln!("seed {seed} does not end with {}; going on with the next", row.name);
            continue;
        };
        match &report {
            Ok(report) => {
                row.strikes += report.strikes;
                row.virtual_s += report.virtual_time.as_secs_f64();
                judge(report, &mut row);
            }
            Err(_) => row.found_by.push("the harness itself panicked".into()),
        }
        if row.found_by.is_empty() {
            continue;
        }
        if !fails_without(arguments, &plan, &row) {
            break;
        }
        eprintln!("seed {seed} fails without {}, too", row.name);
        row.found_by.clear();
    }
    row.real_s = began.elapsed().as_secs_f64();
    if arguments.json {
        print_json(&row)
    } else {
        print(&row)
    }
    row
}

/// What a run of `plan` shows; `None` when it takes too long, and goes on by itself. Some bugs keep nodes
/// busy for ever, which shows nothing of a promise.
fn run_in_time(plan: &Plan) -> Option<thread::Result<Report>> {
    let (ran, report) = mpsc::channel();
    let plan = plan.clone();
    let run = move || {
        let report = catch_unwind(AssertUnwindSafe(|| run(&plan, TraceTo::Hash)));
        // Nobody waits for it any more when it took too long.
        let _ = ran.send(report);
    };
    let started = thread::Builder::new().stack_size(STACK_BYTES).spawn(run);
    drop(started.expect("a thread can be started"));
    report.recv_timeout(RUN_MAX).ok()
}

/// Whether the same plan breaks a promise, or the harness, though nothing is planted.
fn fails_without(arguments: &Arguments, plan: &Plan, row: &Row) -> bool {
    if !arguments.library {
        let innocent = Plan { mutant: None, ..plan.clone() };
        let report = run_in_time(&innocent);
        return !matches!(report, Some(Ok(report)) if report.verdict() != Verdict::Violation);
    }
    if std::env::var_os(PLANTED_IN_LIBRARY).is_none() {
        return false;
    }
    // The library reads the variable once: another process goes without.
    let program = std::env::current_exe().expect("this program has a path");
    let mut other = Command::new(program);
    other.args([
        "--library",
        "--only",
        &row.name,
        "--seeds",
        "1",
        "--seed",
        &plan.seed.to_string(),
    ]);
    other.env_remove(PLANTED_IN_LIBRARY).stdout(Stdio::null());
    // It succeeds when it finds something.
    other.status().expect("this program starts").success()
}

fn plan(arguments: &Arguments, seed: u64, mutant: Mutant) -> Plan {
    let plan = Plan::of(seed);
    if arguments.undirected {
        return Plan { mutant: Some(mutant), ..plan };
    }
    plan.with_mutant(mutant)
}

fn judge(report: &Report, row: &mut Row) {
    // What was broken says more than that nothing went on, and that more than that it gave up.
    let rank = |check: &String| match check.as_str() {
        check if GAVE_UP.contains(&check) => 2,
        check if check.starts_with("L1") || check == "repaired" => 1,
        _ => 0,
    };
    let mut broken: Vec<String> = report.broken().into_iter().collect();
    broken.sort_by_key(rank);
    let Some(first) = broken.first() else { return };
    let words = report.complaints().into_iter().find(|words| words.contains(first.as_str()));
    row.words = words.unwrap_or_default();
    let short = |name: String| {
        let check = Check::ALL.iter().find(|check| check.to_string() == name);
        check.map_or(name, |check| check.id().into())
    };
    row.found_by = broken.into_iter().map(short).collect();
}

fn print(row: &Row) {
    let found = !row.found_by.is_empty();
    let (by, seed) = match found {
        true => (row.found_by.join(", "), row.seed.to_string()),
        false => ("-".into(), "-".into()),
    };
    println!(
        "{:32} {seed:>5} {:>5} {:>7.0}s {:>6.1}s {:>9} {by}",
        row.name, row.runs, row.virtual_s, row.real_s, row.strikes
    );
}

fn print_json(row: &Row) {
    let found_by: Vec<String> = row.found_by.iter().map(|check| quoted(check)).collect();
    println!(
        "{{\"name\":{},\"place\":{},\"like\":{},\"found_by\":[{}],\"seed\":{},\"runs\":{},\
         \"strikes\":{},\"virtual_s\":{:.1},\"real_s\":{:.1},\"text\":{}}}",
        quoted(&row.name),
        quoted(&row.place),
        quoted(&row.like),
        found_by.join(","),
        row.seed,
        row.runs,
        row.strikes,
        row.virtual_s,
        row.real_s,
        quoted(&row.words),
    );
}

/// `text` as a JSON string.
fn quoted(text: &str) -> String {
    let mut quoted = String::from("\"");
    for character in text.chars() {
        match character {
            '"' | '\\' => quoted.extend(['\\', character]),
            control if control.is_control() => quoted.push(' '),
            other => quoted.push(other),
        }
    }
    quoted.push('"');
    quoted
}
