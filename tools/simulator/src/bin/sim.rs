//! Runs whole clusters from seeds: `sim --seeds 100`, `sim --seed 7 --trace`, `sim --seed 7 --shrink`.
//!
//! The last line on standard output is the trace hash of the last run. Exit status 0 only when every
//! run was valid, 1 when a promise was broken or a seed did not repeat, 2 for wrong arguments.

use std::collections::BTreeSet;
use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, BufReader, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError, mpsc};
use std::thread;
use std::time::Duration;

use bessemer_history::{Check, Summary, Verdict};
use bessemer_seam::mutants::{ALL, About, IN_LIBRARY, Mutant};
use bessemer_simulator::faults::Fault;
use bessemer_simulator::log_lines::with_log;
use bessemer_simulator::proofs::{self, Proofs};
use bessemer_simulator::run::{Plan, Report, run};
use bessemer_simulator::shrink::{Shrunk, shrink};
use bessemer_simulator::trace::TraceTo;
use clap::Parser;
use tracing::Level;

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Runs that a search for a smaller failure may take.
const SHRINK_RUNS_MAX: u64 = 300;

/// From so many runs on, every check must have had something to look at.
const CAMPAIGN_RUNS_MIN: u64 = 100;

/// What such runs see of load and of faults at least, in a virtual second.
const OPERATIONS_MIN: f64 = 20.0;
const FAULTS_MIN: f64 = 0.1;

/// A run that takes longer, in real time, never ends: most take less than a second.
const RUN_MAX: Duration = Duration::from_secs(600);

/// As the main thread has: a run nests deeply.
const STACK_BYTES: usize = 8 << 20;

/// Whole clusters in one thread, each from a seed, judged.
#[derive(Parser)]
#[command(args_override_self = true)]
struct Arguments {
    /// The first seed.
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// How many seeds, one after the other.
    #[arg(long, default_value_t = 1)]
    seeds: u64,
    /// A file of seeds that were run: those that were valid are left out, new ones are added.
    #[arg(long)]
    resume: Option<PathBuf>,
    /// Runs so many at once, each in a thread of its own; their lines come in any order.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=64))]
    jobs: u64,
    /// Fails unless every check examined something and every common fault struck. Implied by 100
    /// seeds or more.
    #[arg(long)]
    coverage: bool,
    /// Runs each seed twice and compares the hashes.
    #[arg(long)]
    twice: bool,
    /// Looks for a smaller plan that breaks the same promise.
    #[arg(long)]
    shrink: bool,
    /// Prints every line of the trace to standard error.
    #[arg(long)]
    trace: bool,
    /// Prints what the code under test logs, up to this level, to standard error.
    #[arg(long)]
    log: Option<Level>,
    /// Prints the newest lines of a failed run's trace.
    #[arg(long)]
    tail: bool,
    /// Lets a planted bug have its way, which must be found; needs the feature `mutants`.
    #[arg(long, value_parser = planted)]
    mutant: Option<Mutant>,
    /// Only these kinds of faults, with commas; `none` for none.
    #[arg(long, value_delimiter = ',', value_parser = kind)]
    faults: Option<Vec<Option<Fault>>>,
    /// Leaves out the faults with these numbers.
    #[arg(long, value_delimiter = ',')]
    skip: Vec<u64>,
    /// Clients stop after this many operations in all.
    #[arg(long)]
    operations: Option<u64>,
    /// Clients.
    #[arg(long)]
    clients: Option<u64>,
    /// Clients that have tasks run; 0 leaves tasks out.
    #[arg(long)]
    task_clients: Option<u64>,
    /// Whether push queues, alerts, redrive and chains are used.
    #[arg(long)]
    push: Option<bool>,
    /// Whether egress addresses are used. It needs task clients.
    #[arg(long)]
    egress: Option<bool>,
    /// Whether FIFO groups, deduplication, priorities and move tasks are used.
    #[arg(long)]
    ordering: Option<bool>,
    /// Whether task limits, unique tasks, retries and task groups are used.
    #[arg(long)]
    flow: Option<bool>,
    /// Whether workers run short tasks, and get some of them ahead.
    #[arg(long)]
    ahead: Option<bool>,
    /// Whether the cluster starts at the oldest served version, and is upgraded meanwhile.
    #[arg(long)]
    upgrade: Option<bool>,
    /// Nodes at the start: 3 to 5.
    #[arg(long, value_parser = clap::value_parser!(u64).range(3..=5))]
    nodes: Option<u64>,
    /// Groups of Raft: 1 to 8.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=8))]
    groups: Option<u64>,
    /// How long clients work while faults happen, in seconds of virtual time.
    #[arg(long)]
    work: Option<u64>,
}

fn planted(text: &str) -> Result<Mutant, String> {
    let mutant: Mutant = text.parse()?;
    let is_here = |about: &About| {
        about.mutant == mutant && about.is_simulated() && !about.place.starts_with(IN_LIBRARY)
    };
    match ALL.iter().any(is_here) {
        true => Ok(mutant),
        false => Err("it is not planted in this program; see ./dev mutants".to_owned()),
    }
}

fn kind(text: &str) -> Result<Option<Fault>, String> {
    match text {
        "none" => Ok(None),
        name => Fault::named(name).map(Some).ok_or_else(|| format!("one of {:?}", Fault::ALL)),
    }
}

impl Arguments {
    fn plan(&self, seed: u64) -> Plan {
        let mut plan = Plan::of(seed);
        if let Some(mutant) = self.mutant {
            plan = plan.with_mutant(mutant);
        }
        if let Some(kinds) = &self.faults {
            plan.kinds = kinds.iter().copied().flatten().collect();
        }
        plan.skip = self.skip.iter().copied().collect();
        plan.operations_max = self.operations.unwrap_or(plan.operations_max);
        plan.clients = self.clients.unwrap_or(plan.clients);
        if let Some(clients) = self.task_clients {
            plan = plan.with_task_clients(clients);
        }
        plan.push = self.push.unwrap_or(plan.push);
        plan.egress = self.egress.unwrap_or(plan.egress);
        plan.ordering = self.ordering.unwrap_or(plan.ordering);
        plan.flow = self.flow.unwrap_or(plan.flow);
        plan.ahead = self.ahead.unwrap_or(plan.ahead);
        plan.upgrade = self.upgrade.unwrap_or(plan.upgrade);
        plan.settings.nodes = self.nodes.unwrap_or(plan.settings.nodes);
        plan.settings.groups = self.groups.map_or(plan.settings.groups, |groups| groups as usize);
        plan.work = self.work.map_or(plan.work, Duration::from_secs);
        plan
    }

    fn run(&self, plan: &Plan) -> Report {
        let trace = if self.trace { TraceTo::Stderr } else { TraceTo::Hash };
        let _limit = limit(plan, self.resume.clone());
        match self.log {
            Some(level) => with_log(level, || run(plan, trace)),
            None => run(plan, trace),
        }
    }
}

/// The one command that repeats `plan`.
fn command(plan: &Plan) -> String {
    let usual = match plan.mutant {
        Some(mutant) => Plan::of(plan.seed).with_mutant(mutant),
        None => Plan::of(plan.seed),
    };
    let mut words = vec![format!("./dev sim --seed {}", plan.seed)];
    let mut option = |name: &str, value: String| words.push(format!("--{name} {value}"));
    if let Some(mutant) = plan.mutant {
        option("mutant", mutant.to_string());
    }
    if plan.kinds != usual.kinds {
        let names: Vec<String> = plan.kinds.iter().map(|kind| format!("{kind:?}")).collect();
        option("faults", if names.is_empty() { "none".into() } else { names.join(",") });
    }
    if !plan.skip.is_empty() {
        let numbers: Vec<String> = plan.skip.iter().map(u64::to_string).collect();
        option("skip", numbers.join(","));
    }
    if plan.operations_max != usual.operations_max {
        option("operations", plan.operations_max.to_string());
    }
    if plan.clients != usual.clients {
        option("clients", plan.clients.to_string());
    }
    if plan.task_clients != usual.task_clients {
        option("task-clients", plan.task_clients.to_string());
    }
    for (name, value, usual) in [
        ("push", plan.push, usual.push),
        ("flow", plan.flow, usual.flow),
        ("ahead", plan.ahead, usual.ahead),
        ("egress", plan.egress, usual.egress),
        ("ordering", plan.ordering, usual.ordering),
        ("upgrade", plan.upgrade, usual.upgrade),
    ] {
        if value != usual {
            option(name, value.to_string());
        }
    }
    if plan.settings.nodes != usual.settings.nodes {
        option("nodes", plan.settings.nodes.to_string());
    }
    if plan.settings.groups != usual.settings.groups {
        option("groups", plan.settings.groups.to_string());
    }
    if plan.work != usual.work {
        option("work", plan.work.as_secs().to_string());
    }
    words.join(" ")
}

/// Ends the program when `plan` takes longer than `RUN_MAX`, unless what this gives is dropped before.
/// What loops inside one poll is seen by nobody inside.
fn limit(plan: &Plan, notes: Option<PathBuf>) -> mpsc::Sender<()> {
    let (running, ended) = mpsc::channel();
    let (command, seed) = (command(plan), plan.seed);
    thread::spawn(move || {
        if ended.recv_timeout(RUN_MAX) == Err(mpsc::RecvTimeoutError::Timeout) {
            println!("a run does not end\n  repeat: {command} --trace\n1 of 1 seeds failed");
            let notes = notes.and_then(|path| OpenOptions::new().append(true).open(path).ok());
            // The exit status tells, too.
            let _ = notes.map(|mut notes| record(&mut notes, seed, 0, "failed"));
            std::process::exit(1);
        }
    });
    running
}

/// Appends a line in one write, since threads and processes share the file.
fn record(notes: &mut File, seed: u64, hash: u64, verdict: &str) -> io::Result<()> {
    notes.write_all(format!("{seed} {hash:016x} {verdict}\n").as_bytes())
}

/// Says what broke and how to see it again.
fn explain(plan: &Plan, report: &Report, tail: bool) {
    report.complaints().iter().for_each(|complaint| println!("  {complaint}"));
    if tail {
        report.tail.iter().for_each(|line| println!("  {line}"));
    }
    println!("  repeat: {} --trace", command(plan));
}

/// Seeds that were valid before, and where new ones are written down.
fn resumed(path: Option<&PathBuf>) -> io::Result<(BTreeSet<u64>, Option<File>)> {
    let Some(path) = path else { return Ok((BTreeSet::new(), None)) };
    let file = OpenOptions::new().create(true).read(true).append(true).open(path)?;
    let mut known = BTreeSet::new();
    for line in BufReader::new(file.try_clone()?).lines() {
        let line = line?;
        let seed = line.strip_suffix(" valid").and_then(|line| line.split(' ').next());
        known.extend(seed.and_then(|seed| seed.parse::<u64>().ok()));
    }
    Ok((known, Some(file)))
}

fn main() -> ExitCode {
    match all(&Arguments::parse()) {
        Ok(0) => ExitCode::SUCCESS,
        Ok(_) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("sim: {error}; look at --resume");
            ExitCode::from(2)
        }
    }
}

/// What was seen in all runs so far.
#[derive(Default)]
struct Campaign {
    summary: Summary,
    happened: Proofs,
    ran: u64,
    failed: u64,
    /// Of the newest run.
    hash: u64,
    /// Operations and faults, and how long they took in virtual time and of a core.
    operations: u64,
    faults: u64,
    virtual_time: Duration,
    processor_time: Duration,
    /// Some plans were not those of their seeds.
    unusual: bool,
    /// Where seeds are written down.
    file: Option<File>,
}

impl Campaign {
    /// Tells of a run, and counts it.
    fn add(&mut self, arguments: &Arguments, ran: &Ran) -> io::Result<()> {
        let Ran { plan, report, repeats, shrunk, took } = ran;
        println!("{report} {:?}", report.happened.faults);
        if !repeats {
            println!("  another hash the second time: {} --twice", command(plan));
        }
        let valid = report.verdict() == Verdict::Valid;
        if !valid {
            explain(plan, report, arguments.tail);
        }
        if let Some(shrunk) = shrunk {
            println!("shrunk in {} runs: {}", shrunk.runs, shrunk.report);
            explain(&shrunk.plan, &shrunk.report, arguments.tail);
        }
        self.summary.add(&report.judged);
        proofs::add(&mut self.happened, &report.proofs);
        self.ran += 1;
        self.failed += u64::from(!valid || !repeats);
        self.hash = report.hash;
        self.operations += report.events;
        self.faults += report.happened.faults.values().sum::<u64>();
        self.virtual_time += report.virtual_time;
        self.processor_time += *took;
        self.unusual |= *plan != Plan::of(plan.seed);
        self.write_down(plan.seed, report.hash, valid && *repeats)
    }

    /// The simulation itself panicked: there is no report.
    fn add_panic(&mut self, plan: &Plan) -> io::Result<()> {
        println!("seed {} panicked\n  repeat: {} --trace", plan.seed, command(plan));
        self.ran += 1;
        self.failed += 1;
        self.write_down(plan.seed, 0, false)
    }

    fn write_down(&mut self, seed: u64, hash: u64, valid: bool) -> io::Result<()> {
        let Some(file) = &mut self.file else { return Ok(()) };
        record(file, seed, hash, if valid { "valid" } else { "failed" })
    }

    /// Tells of all runs; gives how many failed.
    fn end(mut self, coverage: bool) -> u64 {
        // So many runs show something of everything; a few need not.
        let many = coverage || (self.ran >= CAMPAIGN_RUNS_MIN && !self.unusual);
        let required = if many { Check::ALL } else { &[] };
        let all = self.summary.report(required);
        print!("{all}");
        println!("happened: {:?}", self.happened);
        let unknown = all.verdict == Verdict::Unknown && self.failed == 0 && self.ran > 0;
        self.failed += u64::from(unknown);
        let virtual_s = self.virtual_time.as_secs_f64().max(0.001);
        let operations = self.operations as f64 / virtual_s;
        let faults = self.faults as f64 / virtual_s;
        let missing = proofs::missing(&self.happened, self.ran);
        if many && (!missing.is_empty() || operations < OPERATIONS_MIN || faults < FAULTS_MIN) {
            println!("too little happened; never: {missing:?}");
            self.failed += 1;
        }
        println!(
            "{operations:.1} operations a virtual second, {:.1} faults in ten; {:.2} cluster-hours, {:.0} \
             for each hour of a core",
            faults * 10.0,
            virtual_s / 3600.0,
            virtual_s / self.processor_time.as_secs_f64().max(0.001),
        );
        println!("{} of {} seeds failed", self.failed, self.ran);
        println!("{:016x}", self.hash);
        self.failed
    }
}

/// What this thread has had of a core, as Linux counts it.
fn processor_time() -> Duration {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    let ns = text.split(' ').next().and_then(|ns| ns.parse().ok());
    Duration::from_nanos(ns.unwrap_or_default())
}

/// One seed, and what was asked about it.
struct Ran {
    plan: Plan,
    report: Report,
    /// The second run, where one was asked for, gave the same hash.
    repeats: bool,
    shrunk: Option<Shrunk>,
    /// Processor time of the first run.
    took: Duration,
}

impl Ran {
    fn of(arguments: &Arguments, seed: u64) -> Ran {
        let plan = arguments.plan(seed);
        let began = processor_time();
        let report = arguments.run(&plan);
        let took = processor_time().saturating_sub(began);
        let repeats = !arguments.twice || arguments.run(&plan).hash == report.hash;
        let shrinks = arguments.shrink && report.verdict() == Verdict::Violation;
        let shrunk = shrinks.then(|| shrink(plan.clone(), report.clone(), SHRINK_RUNS_MAX));
        Ran { plan, report, repeats, shrunk, took }
    }
}

/// Runs all seeds; tells how many failed.
fn all(arguments: &Arguments) -> io::Result<u64> {
    let (known, file) = resumed(arguments.resume.as_ref())?;
    let campaign = Mutex::new(Campaign { file, ..Campaign::default() });
    let next = AtomicU64::new(arguments.seed);
    let end = arguments.seed.saturating_add(arguments.seeds);
    let work = || -> io::Result<()> {
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= end {
                return Ok(());
            }
            if known.contains(&seed) {
                continue;
            }
            let ran = catch_unwind(AssertUnwindSafe(|| Ran::of(arguments, seed)));
            let mut campaign = campaign.lock().unwrap_or_else(PoisonError::into_inner);
            match ran {
                Ok(ran) => campaign.add(arguments, &ran)?,
                Err(_) => campaign.add_panic(&arguments.plan(seed))?,
            }
        }
    };
    thread::scope(|scope| {
        let thread = || thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, work);
        let threads = (0..arguments.jobs).map(|_| thread()).collect::<io::Result<Vec<_>>>()?;
        threads.into_iter().try_for_each(|thread| {
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    })?;
    Ok(campaign.into_inner().unwrap_or_else(PoisonError::into_inner).end(arguments.coverage))
}
