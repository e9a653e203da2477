//! Encoding of egress commands, and of runners' egress reports.
//!
//! Numbers are part of the format, as in `request.rs`.

use core::net::Ipv4Addr;

use bessemer_model::egress::{
    Action, AddressMove, AddressMoves, AddressReport, AddressState, EgressOwner, EgressReport,
    EgressRule, EgressRules, EgressSource, Ipv4Net, MoveCause, MoveStage, Protocol, Provider,
    Verdict, Verification,
};
use bessemer_model::{EgressCommand, Millis, ProjectId, RunnerId};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::security::{index_of, take_listed};
use crate::fault::DecodeError;

const ASSIGN: u8 = 1;
const RELEASE: u8 = 2;
const SET_SOURCE: u8 = 3;
const SET_RULES: u8 = 4;
const VERIFY: u8 = 5;
const SET_MOVES: u8 = 6;

/// Each is encoded as its index. Only append.
const ACTIONS: [Action; 2] = [Action::Allow, Action::Deny];
const PROTOCOLS: [Option<Protocol>; 3] = [None, Some(Protocol::Tcp), Some(Protocol::Udp)];
const PROVIDERS: [Provider; 4] =
    [Provider::Static, Provider::Aws, Provider::Local, Provider::External];
const CAUSES: [MoveCause; 3] = [MoveCause::Request, MoveCause::Drain, MoveCause::BrokenPath];
const STAGES: [MoveStage; 3] =
    [MoveStage::AwaitingTasks, MoveStage::AwaitingPushes, MoveStage::HandingOver];
const STATES: [AddressState; 5] = {
    use AddressState::*;
    [Standby, Claiming, Ready, Mismatch, Failed]
};

pub(crate) fn put_command(writer: &mut Writer, command: &EgressCommand) {
    match command {
        EgressCommand::Assign { owner, addresses } => {
            writer.u8(ASSIGN);
            put_owner(writer, owner);
            writer.list(addresses, put_address);
        }
        EgressCommand::Release { addresses } => {
            writer.u8(RELEASE);
            writer.list(addresses, put_address);
        }
        EgressCommand::SetSource { source, replace } => {
            writer.u8(SET_SOURCE);
            put_source(writer, source);
            writer.u8(u8::from(*replace));
        }
        EgressCommand::SetRules { rules } => {
            writer.u8(SET_RULES);
            put_rules(writer, rules);
        }
        EgressCommand::Verify => writer.u8(VERIFY),
        EgressCommand::SetMoves(moves) => {
            writer.u8(SET_MOVES);
            put_moves(writer, moves);
        }
    }
}

pub(crate) fn take_command(reader: &mut Reader<'_>) -> Result<EgressCommand, DecodeError> {
    Ok(match reader.u8()? {
        ASSIGN => EgressCommand::Assign {
            owner: take_owner(reader)?,
            addresses: reader.list(take_address)?,
        },
        RELEASE => EgressCommand::Release { addresses: reader.list(take_address)? },
        SET_SOURCE => {
            EgressCommand::SetSource { source: take_source(reader)?, replace: reader.flag()? }
        }
        SET_RULES => EgressCommand::SetRules { rules: take_rules(reader)? },
        VERIFY => EgressCommand::Verify,
        SET_MOVES => EgressCommand::SetMoves(take_moves(reader)?),
        other => return Err(reader.unknown(other)),
    })
}

pub(crate) fn put_moves(writer: &mut Writer, moves: &AddressMoves) {
    writer.var(moves.version);
    writer.list(&moves.by_address.iter().collect::<Vec<_>>(), |writer, (address, one)| {
        put_address(writer, address);
        writer.text(one.from.as_str());
        writer.text(one.to.as_str());
        writer.u8(index_of(&CAUSES, &one.cause));
        writer.u8(index_of(&STAGES, &one.stage));
    });
}

pub(crate) fn take_moves(reader: &mut Reader<'_>) -> Result<AddressMoves, DecodeError> {
    let version = reader.var()?;
    let moves = reader.list(|reader| {
        let address = take_address(reader)?;
        let (from, to) = (RunnerId::new(reader.text()?), RunnerId::new(reader.text()?));
        let (cause, stage) = (take_listed(reader, &CAUSES)?, take_listed(reader, &STAGES)?);
        Ok((address, AddressMove { from, to, cause, stage }))
    })?;
    if !moves.is_sorted_by(|first, second| first.0 < second.0) {
        return Err(reader.malformed());
    }
    Ok(AddressMoves { version, by_address: moves.into_iter().collect() })
}

pub(crate) fn put_address(writer: &mut Writer, address: &Ipv4Addr) {
    writer.raw(&address.octets());
}

pub(crate) fn take_address(reader: &mut Reader<'_>) -> Result<Ipv4Addr, DecodeError> {
    reader.array::<4>().map(Ipv4Addr::from)
}

pub(crate) fn put_owner(writer: &mut Writer, owner: &EgressOwner) {
    let (kind, name) = match owner {
        EgressOwner::Project(project) => (1, project.as_str()),
        EgressOwner::Set(name) => (2, &**name),
    };
    writer.u8(kind);
    writer.text(name);
}

pub(crate) fn take_owner(reader: &mut Reader<'_>) -> Result<EgressOwner, DecodeError> {
    match reader.u8()? {
        1 => Ok(EgressOwner::Project(ProjectId::new(reader.text()?))),
        2 => Ok(EgressOwner::Set(reader.text()?.into())),
        other => Err(reader.unknown(other)),
    }
}

pub(crate) fn put_source(writer: &mut Writer, source: &EgressSource) {
    match source {
        EgressSource::Host => writer.u8(0),
        EgressSource::Own => writer.u8(1),
        EgressSource::Set(name) => {
            writer.u8(2);
            writer.text(name);
        }
    }
}

pub(crate) fn take_source(reader: &mut Reader<'_>) -> Result<EgressSource, DecodeError> {
    match reader.u8()? {
        0 => Ok(EgressSource::Host),
        1 => Ok(EgressSource::Own),
        2 => Ok(EgressSource::Set(reader.text()?.into())),
        other => Err(reader.unknown(other)),
    }
}

pub(crate) fn put_rules(writer: &mut Writer, rules: &EgressRules) {
    writer.list(&rules.rules, |writer, rule| {
        writer.u8(index_of(&ACTIONS, &rule.action));
        put_address(writer, &rule.network.addr());
        writer.u8(rule.network.prefix_len());
        writer.u8(index_of(&PROTOCOLS, &rule.protocol));
        writer.option(rule.ports, |writer, (first, last)| {
            writer.var(first.into());
            writer.var(last.into());
        });
    });
    writer.u8(index_of(&ACTIONS, &rules.default));
}

pub(crate) fn take_rules(reader: &mut Reader<'_>) -> Result<EgressRules, DecodeError> {
    let rules = reader.list(|reader| {
        let action = take_listed(reader, &ACTIONS)?;
        let network = Ipv4Net::new(take_address(reader)?, reader.u8()?);
        Ok(EgressRule {
            action,
            network: network.map_err(|_| reader.malformed())?,
            protocol: take_listed(reader, &PROTOCOLS)?,
            ports: reader.option(|reader| Ok((reader.var16()?, reader.var16()?)))?,
        })
    })?;
    Ok(EgressRules { rules, default: take_listed(reader, &ACTIONS)? })
}

pub(crate) fn put_report(writer: &mut Writer, report: &EgressReport) {
    writer.var(report.revision);
    writer.u8(u8::from(report.enforces));
    writer.text(&report.problem);
    writer.list(&report.addresses, |writer, address| {
        put_address(writer, &address.public);
        writer.option(address.local.as_ref(), put_address);
        writer.u8(index_of(&PROVIDERS, &address.provider));
        writer.u8(index_of(&STATES, &address.state));
        writer.text(&address.detail);
        writer.option(address.verification.as_ref(), put_verification);
    });
    writer.list(&report.denied, |writer, (project, count)| {
        writer.var(*project);
        writer.var(*count);
    });
}

pub(crate) fn take_report(reader: &mut Reader<'_>) -> Result<EgressReport, DecodeError> {
    Ok(EgressReport {
        revision: reader.var()?,
        enforces: reader.flag()?,
        problem: reader.text()?.into(),
        addresses: reader.list(|reader| {
            Ok(AddressReport {
                public: take_address(reader)?,
                local: reader.option(take_address)?,
                provider: take_listed(reader, &PROVIDERS)?,
                state: take_listed(reader, &STATES)?,
                detail: reader.text()?.into(),
                verification: reader.option(take_verification)?,
            })
        })?,
        denied: reader.list(|reader| Ok((reader.var()?, reader.var()?)))?,
    })
}

fn put_verification(writer: &mut Writer, verification: &Verification) {
    writer.var(verification.round);
    writer.var(verification.at.0);
    match &verification.verdict {
        Verdict::Match => writer.u8(1),
        Verdict::Mismatch { seen } => {
            writer.u8(2);
            put_address(writer, seen);
        }
        Verdict::Inconclusive { why } => {
            writer.u8(3);
            writer.text(why);
        }
    }
}

fn take_verification(reader: &mut Reader<'_>) -> Result<Verification, DecodeError> {
    Ok(Verification {
        round: reader.var()?,
        at: Millis(reader.var()?),
        verdict: match reader.u8()? {
            1 => Verdict::Match,
            2 => Verdict::Mismatch { seen: take_address(reader)? },
            3 => Verdict::Inconclusive { why: reader.text()?.into() },
            other => return Err(reader.unknown(other)),
        },
    })
}
