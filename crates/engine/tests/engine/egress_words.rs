//! Transcript words for egress. The address `7` is 203.0.113.7, and `1..9` is a range of those.
//!
//! ```text
//! assign p 1 2   assign set:shared 3   unassign 1 2   verify
//! source host|own|set:shared [replace]
//! rules [deny] allow,10.0.0.0/8 deny,0.0.0.0/0,25-26,tcp*3      a leading `deny` is the default
//! offer a[#boot] [rev=2] [processes] [broken] [denied=5] 1:ready 2:standby:external
//!                                   a join with a report, of the newest revision unless `rev` is given
//! address-moves VERSION 1:a:b:tasks|pushes|due[:drain|path]     address, source, target, stage
//! addresses   settings   egress-plan a   held a   sources t1   address-use 1
//! ```

use std::net::Ipv4Addr;

use bessemer_engine::{read_egress, read_work};
use bessemer_model::egress::{
    Action, AddressMove, AddressMoves, AddressReport, AddressState, EgressOwner, EgressPlan,
    EgressReport, EgressRule, EgressRules, EgressSource, MoveCause, MoveStage, Protocol, Provider,
    Verdict, Verification,
};
use bessemer_model::work::Capabilities;
use bessemer_model::{Command, EgressCommand, Millis, ProjectId, RunnerId, TaskId, WorkCommand};
use bessemer_seam::kv::Kv;

use crate::words::{cut, long, many, number};
use crate::work_words;
use crate::world::World;

const NETWORK: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 0);

pub fn command(world: &World, words: &[&str]) -> Option<Command> {
    Some(Command::Egress(match words {
        ["offer", runner, rest @ ..] => return offer(world, runner, rest).map(Command::Work),
        ["assign", owner, rest @ ..] => {
            let owner = match owner.strip_prefix("set:") {
                Some(name) => EgressOwner::Set(long(name).into()),
                None => EgressOwner::Project(ProjectId::new(*owner)),
            };
            EgressCommand::Assign { owner, addresses: addresses(rest) }
        }
        ["unassign", rest @ ..] => EgressCommand::Release { addresses: addresses(rest) },
        ["source", source, rest @ ..] => {
            let source = match source.split_once(':') {
                Some((_, name)) => EgressSource::Set(long(name).into()),
                None if *source == "own" => EgressSource::Own,
                None => EgressSource::Host,
            };
            EgressCommand::SetSource { source, replace: rest.contains(&"replace") }
        }
        ["rules", rest @ ..] => {
            let (default, rest) = match rest {
                ["deny", rest @ ..] => (Action::Deny, rest),
                rest => (Action::Allow, rest),
            };
            let rules = rest.iter().flat_map(|word| many(word, rule)).collect();
            EgressCommand::SetRules { rules: EgressRules { rules, default } }
        }
        ["address-moves", version, rest @ ..] => EgressCommand::SetMoves(AddressMoves {
            version: number(version),
            by_address: rest.iter().flat_map(|word| moves(word)).collect(),
        }),
        ["verify"] => EgressCommand::Verify,
        _ => return None,
    }))
}

fn addresses(words: &[&str]) -> Vec<Ipv4Addr> {
    let expand = |word: &&str| -> Vec<Ipv4Addr> {
        if let Ok(address) = word.parse() {
            return vec![address];
        }
        let (first, last) = word.split_once("..").unwrap_or((word, word));
        let nth = |offset| Ipv4Addr::from_bits(NETWORK.to_bits() + offset as u32);
        (number(first)..=number(last)).map(nth).collect()
    };
    words.iter().flat_map(expand).collect()
}

fn moves(word: &str) -> Vec<(Ipv4Addr, AddressMove)> {
    let parts: Vec<&str> = word.split(':').collect();
    let stage = match parts[3] {
        "tasks" => MoveStage::AwaitingTasks,
        "pushes" => MoveStage::AwaitingPushes,
        "due" => MoveStage::HandingOver,
        other => panic!("{other} is no stage"),
    };
    let (from, to) = (RunnerId::new(parts[1]), RunnerId::new(parts[2]));
    let cause = match parts.get(4) {
        Some(&"drain") => MoveCause::Drain,
        Some(_) => MoveCause::BrokenPath,
        None => MoveCause::Request,
    };
    let one = AddressMove { from, to, cause, stage };
    addresses(&parts[..1]).into_iter().map(|address| (address, one.clone())).collect()
}

fn rule(word: &str) -> EgressRule {
    let parts: Vec<&str> = word.split(',').collect();
    let ports = parts[2..].iter().find_map(|part| part.split_once('-'));
    let protocols = [("tcp", Protocol::Tcp), ("udp", Protocol::Udp)];
    EgressRule {
        action: if parts[0] == "deny" { Action::Deny } else { Action::Allow },
        network: parts[1].parse().unwrap(),
        protocol: protocols.into_iter().find(|(name, _)| parts.contains(name)).map(|(_, it)| it),
        ports: ports.map(|(first, last)| (number(first) as u16, number(last) as u16)),
    }
}

pub fn report(world: &World, words: &[&str]) -> EgressReport {
    let value = |name| words.iter().find_map(|word| word.strip_prefix(name)).map(number);
    let newest = read_egress::assignments(&world.engine.kv().view()).unwrap().revision;
    let enforces = !words.contains(&"broken");
    let declared = words.iter().filter_map(|word| word.split_once(':'));
    EgressReport {
        revision: value("rev=").unwrap_or(newest),
        enforces,
        problem: if enforces { "" } else { "nft is missing" }.into(),
        addresses: declared.flat_map(address_reports).collect(),
        denied: value("denied=").map(|count| (1, count)).into_iter().collect(),
    }
}

fn offer(world: &World, runner: &str, words: &[&str]) -> Option<WorkCommand> {
    let report = report(world, words);
    let mut join = work_words::command(world, &["join", runner, "9"])?;
    if let WorkCommand::JoinRunner { capabilities, .. } = &mut join {
        let containers = !words.contains(&"processes");
        *capabilities =
            Some(Capabilities { containers, egress: Some(report), ..Capabilities::default() });
    }
    Some(join)
}

fn address_reports((public, rest): (&str, &str)) -> Vec<AddressReport> {
    let (state, provider) = cut(rest, ':');
    let provider = match provider {
        None => Provider::Aws,
        Some("static") => Provider::Static,
        Some("local") => Provider::Local,
        Some("external") => Provider::External,
        Some(other) => panic!("{other} is no provider"),
    };
    let (state, verdict) = match state {
        "standby" => (AddressState::Standby, None),
        "claiming" => (AddressState::Claiming, Some(Verdict::Inconclusive { why: "slow".into() })),
        "ready" => (AddressState::Ready, Some(Verdict::Match)),
        "mismatch" => (AddressState::Mismatch, Some(Verdict::Mismatch { seen: NETWORK })),
        "failed" => (AddressState::Failed, None),
        other => panic!("{other} is no state"),
    };
    let report = |public| AddressReport {
        public,
        local: (provider != Provider::External).then_some(Ipv4Addr::new(10, 0, 0, 5)),
        provider,
        state,
        detail: if state == AddressState::Failed { "throttled" } else { "" }.into(),
        verification: verdict.clone().map(|verdict| Verification {
            round: 1,
            at: Millis(5),
            verdict,
        }),
    };
    addresses(&[public]).into_iter().map(report).collect()
}

fn short(address: &Ipv4Addr) -> String {
    address.to_string().replace("203.0.113.", "")
}

fn list(addresses: &[Ipv4Addr]) -> String {
    format!("[{}]", addresses.iter().map(short).collect::<Vec<_>>().join(" "))
}

fn project_words(id: &ProjectId, addresses: Option<&[Ipv4Addr]>, rules: &EgressRules) -> String {
    let from = addresses.map_or("its host".into(), list);
    match rules.is_empty() {
        true => format!("{id} from {from}"),
        false => {
            format!("{id} from {from} with {} rules or {:?}", rules.rules.len(), rules.default)
        }
    }
}

fn plan_words(EgressPlan { revision, holds, verify_round, projects }: EgressPlan) -> Vec<String> {
    let head = format!("revision {revision}, round {verify_round}, holds {}", list(&holds));
    let projects = projects.values();
    let projects = projects.map(|one| project_words(&one.id, one.addresses.as_deref(), &one.rules));
    [head].into_iter().chain(projects).collect()
}

/// The response to a read, if the words are one.
pub fn look(world: &mut World, words: &[&str]) -> Option<String> {
    let view = world.engine.kv().view();
    let lines: Vec<String> = match words {
        ["addresses"] => {
            let words = |one: &read_egress::AssignedAddress| {
                let holder = one.holder.as_ref().map_or(String::new(), |id| format!(" on {id}"));
                format!("{} of {}{holder}", short(&one.address), one.owner)
            };
            read_egress::assignments(&view).unwrap().addresses.iter().map(words).collect()
        }
        ["settings"] => {
            let words = |one: &read_egress::ProjectEgressView| {
                let project = project_words(&one.id, one.need.addresses.as_deref(), &one.rules);
                format!("{project} since revision {}", one.need.revision)
            };
            read_egress::projects(&view).unwrap().iter().map(words).collect()
        }
        ["egress-plan", runner] => {
            let plan = read_egress::plan(&view, &RunnerId::new(*runner)).unwrap();
            plan.map(plan_words).unwrap_or_default()
        }
        ["held", runner] => {
            let held = read_work::held(&view, &RunnerId::new(*runner)).unwrap();
            let order = |one: &bessemer_model::work::HeldTask| match (one.evicted, one.cancelled) {
                (true, _) => " evicted",
                (_, true) => " cancelled",
                _ => "",
            };
            held.iter().map(|one| world.name_of('t', one.task.0) + order(one)).collect()
        }
        ["address-use", address] => {
            let (mut found, address) =
                (read_egress::AddressUse::default(), addresses(&[address])[0]);
            read_egress::add_use(&view, address, &RunnerId::new("a"), &mut found).unwrap();
            vec![if found.has_tasks { "tasks" } else { "no tasks" }.into()]
        }
        ["sources", task] => {
            let task = read_work::task(&view, &world.project, TaskId(world.number_of(task)));
            let attempts = task.unwrap().expect("it is there").attempts;
            let source = |address: Option<Ipv4Addr>| address.as_ref().map_or("host".into(), short);
            attempts.iter().map(|attempt| source(attempt.egress_address)).collect()
        }
        _ => return None,
    };
    Some(if lines.is_empty() { "none".into() } else { lines.join(", ") })
}
