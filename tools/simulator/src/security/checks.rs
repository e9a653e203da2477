//! Compares the healed cluster and its logs with what the operators and workers were told.

use std::time::Duration;

use bessemer_duties::{Keyring, Owner};
use bessemer_engine::read_security;
use bessemer_history::event::History;
use bessemer_model::limits::SECRETS_MAX;
use bessemer_model::work::WorkOutcome;
use bessemer_model::{Command, Outcome, Rejection, WorkCommand};
use bessemer_seam::consensus::Consensus;
use bessemer_service::{Caller, ServiceError, group_of};

use super::{Ledger, worker};
use crate::node::PATIENCE;
use crate::queues::{TENANTS, project_of};
use crate::seed::Rng;
use crate::tasks::until_known;
use crate::workload::Workload;

/// Longer than any node accepts a revoked project token.
const REVOKED_WITHIN: Duration = Duration::from_secs(4);

/// Waits for the operators, then checks secrets, audit records and tokens. Retries without a limit.
pub async fn at_the_end(workload: &Workload, rng: &mut Rng) {
    while workload.record.security.lock().running > 0 {
        workload.sim.sleep(Duration::from_millis(100)).await;
    }
    workload.sim.sleep(REVOKED_WITHIN).await;
    secrets(workload, rng).await;
    audit(workload, rng).await;
    tokens(workload, rng).await;
}

/// Each secret can be decrypted with today's key file, and has its newest acknowledged value or one
/// of unknown outcome.
async fn secrets(workload: &Workload, rng: &mut Rng) {
    let (ledger, keyring) = (&workload.record.security, Keyring::default());
    keyring.replace(ledger.lock().keys.clone());
    for tenant in 0..TENANTS {
        let group = group_of(&project_of(tenant), workload.groups());
        let rows = loop {
            workload.sim.sleep(Duration::from_millis(100)).await;
            let Some(door) = workload.doors.door(workload.doors.any(rng)) else { continue };
            let rows = workload.doors.call(door, PATIENCE, |node| {
                let replica = node.replicas()[group].clone();
                Box::pin(async move {
                    replica.barrier(PATIENCE).await.ok()?;
                    let view = replica.view(PATIENCE).await.ok()?;
                    read_security::secrets(view.as_ref(), &project_of(tenant), "", SECRETS_MAX).ok()
                })
            });
            if let Some(Some(rows)) = rows.await {
                break rows;
            }
        };
        let entries = &mut *ledger.lock();
        for ((_, name), values) in entries.secrets.iter().filter(|((of, _), _)| *of == tenant) {
            let owner = Owner::Secret { project: &project_of(tenant), name };
            let row = rows.iter().find(|row| row.name == *name);
            let problem = match row.map(|row| keyring.decrypt(owner, &row.ciphertext)) {
                Some(None) => "cannot be decrypted",
                Some(Some(value)) if values.unknown.contains(&value) => continue,
                value if value.clone().flatten() == values.acknowledged => continue,
                Some(_) => "has a stale or foreign value",
                None => "is lost",
            };
            entries.violations.push(format!("secret {name} of tenant {tenant} {problem}"));
        }
    }
}

/// An acknowledged change has exactly one record of success, and any other at most one.
async fn audit(workload: &Workload, rng: &mut Rng) {
    let ledger = &workload.record.security;
    let listed = until_known(workload, rng, |service| {
        Box::pin(async move {
            service.audit_records(Caller::admin(), None, Vec::new(), usize::MAX).await
        })
    });
    let (records, _) = listed.await.unwrap_or_default();
    let changes = ledger.lock().changes.clone();
    for (address, is_acknowledged) in changes {
        let events = records.iter().map(|(_, record)| &record.event);
        let count = events.filter(|one| *one.address == *address && &*one.result == "ok").count();
        match (count, is_acknowledged) {
            (1, _) => ledger.count("changes audited"),
            (0, false) => {}
            _ => ledger.blame(format!("{address} has {count} audit records")),
        }
    }
}

async fn tokens(workload: &Workload, rng: &mut Rng) {
    let ledger = &workload.record.security;
    let tokens = ledger.lock().tokens.clone();
    for (token, is_valid) in tokens {
        let accepted = until_known(workload, rng, |service| {
            let token = token.clone();
            Box::pin(async move {
                match service.authenticate(Some(&token)).await {
                    Ok(caller) if caller.is_unconfirmed => Err(ServiceError::Unknown),
                    Err(ServiceError::Unauthorized) => Ok(false),
                    result => result.map(|_| true),
                }
            })
        });
        match accepted.await == Some(is_valid) {
            true => ledger.count(if is_valid { "tokens still valid" } else { "tokens revoked" }),
            false => ledger.blame(format!("token {token} should be valid: {is_valid}")),
        }
    }
}

/// Each post of a worker names that worker's attempt as its origin, so the oracle has checked that
/// it was applied only while the attempt was current.
pub fn posts(history: &History, ledger: &Ledger) {
    let mut assigned = Vec::new();
    for each in &history.applied {
        match (&each.request.command, &each.answer) {
            (
                Command::Work(WorkCommand::AssignTasks { assignments }),
                Ok(Outcome::Work(WorkOutcome::Assigned { attempts })),
            ) => assigned.extend(assignments.iter().map(|one| one.task).zip(attempts.clone())),
            (Command::PostMessages { queue, messages }, answer)
                if queue.as_str() == worker::QUEUE =>
            {
                let attempt = each.request.origin.as_ref().and_then(|origin| origin.attempt);
                let Some(own) = attempt.filter(|own| worker::body(*own) == messages[0].body) else {
                    ledger.blame(format!("index {}: a post is fenced by {attempt:?}", each.index));
                    continue;
                };
                let is_superseded = assigned.contains(&(own.task, Some(own.number + 1)));
                ledger.count(match answer {
                    Ok(_) => "posts of attempts",
                    Err(Rejection::AttemptEnded { .. }) if is_superseded => {
                        "posts of superseded attempts rejected"
                    }
                    Err(Rejection::AttemptEnded { .. }) => "posts of ended attempts rejected",
                    Err(_) => continue,
                });
            }
            _ => {}
        }
    }
}
