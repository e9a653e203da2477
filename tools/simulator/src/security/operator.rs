//! An operator who sets secrets and creates and revokes tokens, and one who rotates the key.

use std::sync::Arc;
use std::time::Duration;

use bessemer_duties::EncryptionKey;
use bessemer_history::event::Tenant;
use bessemer_model::{KeyId, Permission, Role, ScopedAction};
use bessemer_seam::BoxFuture;
use bessemer_service::{Caller, KeyMissing, NewToken, Service, ServiceError};

use super::{sign_ins, worker};
use crate::node::PATIENCE;
use crate::queues::{TENANTS, project_of};
use crate::runtime::Life;
use crate::seed::Rng;
use crate::tasks::{self, until_known};
use crate::workload::Workload;

/// The secret that the codes use. It is set again and again; every other one, once.
const SHARED: &str = "SHARED";

/// Starts both operators, who work until virtual time `until`. On return, the codes have their
/// secret and permissions.
pub async fn start(workload: &Arc<Workload>, until: Duration, mut rng: Rng) {
    let ledger = &workload.record.security;
    ledger.edit_keys(|keys| keys.push(new_key(&mut rng)));
    set_up(workload, until, &mut rng).await;
    ledger.lock().running = 2;
    let (own, mut own_rng) = (workload.clone(), rng.fork());
    workload.sim.spawn(Life::HARNESS, async move {
        administer(&own, until, &mut own_rng).await;
        own.record.security.lock().running -= 1;
    });
    let own = workload.clone();
    workload.sim.spawn(Life::HARNESS, async move {
        rotate(&own, until, &mut rng).await;
        own.record.security.lock().running -= 1;
    });
}

fn new_key(rng: &mut Rng) -> EncryptionKey {
    EncryptionKey::new(std::array::from_fn(|_| rng.draw() as u8))
}

/// Repeats a secret that is rejected, at most until `until`.
async fn set_up(workload: &Workload, until: Duration, rng: &mut Rng) {
    for tenant in 0..TENANTS {
        while !set_secret(workload, tenant, SHARED.into(), rng).await {
            if workload.sim.now() >= until {
                return;
            }
            workload.sim.sleep(Duration::from_secs(1)).await;
        }
        let allow = [Permission::exactly(ScopedAction::Post, worker::QUEUE)];
        tasks::put_codes(workload, tenant, &[SHARED.into()], &allow, rng).await;
    }
}

async fn administer(workload: &Workload, until: Duration, rng: &mut Rng) {
    while workload.sim.now() < until {
        let tenant = rng.below(TENANTS);
        match rng.below(5) {
            0 => _ = set_secret(workload, tenant, SHARED.into(), rng).await,
            1 => _ = set_secret(workload, tenant, format!("S{}", workload.uid()).into(), rng).await,
            2 => _ = cycle_token(workload, Some(tenant), rng).await,
            3 => _ = sign_ins::cycle(workload, rng).await,
            _ => _ = cycle_token(workload, None, rng).await,
        }
        workload.sim.sleep(Duration::from_millis(rng.below(1_000))).await;
    }
}

/// Sends a change with an idempotency key until it is acknowledged or rejected, and sometimes once
/// more. The key is also the caller's address, by which its audit records are found.
async fn change<T: Send + 'static>(
    workload: &Workload,
    rng: &mut Rng,
    send: impl Fn(Arc<Service>, Caller) -> BoxFuture<'static, Result<T, ServiceError>>,
) -> Option<T> {
    let address: Arc<str> = format!("change-{}", workload.uid()).into();
    let caller = Caller { address: address.clone(), ..Caller::admin().clone() };
    let send = |service| send(service, caller.clone());
    let result = until_known(workload, rng, send).await;
    workload.record.security.lock().changes.insert(address, result.is_some());
    if result.is_some() && rng.chance(200_000) {
        until_known(workload, rng, send).await;
    }
    result
}

/// Returns whether it was acknowledged.
async fn set_secret(workload: &Workload, tenant: Tenant, name: Box<str>, rng: &mut Rng) -> bool {
    let (ledger, place) = (&workload.record.security, (tenant, name.clone()));
    let value: Box<str> = format!("value {}", workload.uid()).into();
    ledger.lock().secrets.entry(place.clone()).or_default().sent.insert(value.clone());
    let set = change(workload, rng, |service, caller| {
        let (name, value) = (name.clone(), value.clone());
        Box::pin(async move {
            let key = Some(&*caller.address);
            service.put_secret(&caller, &project_of(tenant), &name, &value, key).await
        })
    });
    let is_acknowledged = set.await.is_some();
    let mut entries = ledger.lock();
    let values = entries.secrets.entry(place).or_default();
    match is_acknowledged {
        true => values.acknowledged = Some(value),
        // A retry across a rotation is rejected even if the first request was applied.
        false => _ = values.unknown.insert(value),
    }
    is_acknowledged
}

/// Creates a scoped token of `tenant`, or an operator token, and revokes every second one.
async fn cycle_token(workload: &Workload, tenant: Option<Tenant>, rng: &mut Rng) -> Option<()> {
    let ledger = &workload.record.security;
    let created = change(workload, rng, |service, caller| {
        Box::pin(async move {
            let key = Some(&*caller.address);
            let Some(tenant) = tenant else {
                return service.create_operator_token(&caller, "operator", None, key).await;
            };
            let allow = [Permission::all(ScopedAction::Post)].into();
            let new = NewToken { allow, ..NewToken::new("scoped", Role::Member) };
            service.create_token(&caller, &project_of(tenant), new, key).await
        })
    });
    let created = created.await?;
    let is_kept = rng.chance(500_000);
    if !is_kept {
        let revoked = change(workload, rng, |service, caller| {
            let id = created.id.clone();
            Box::pin(async move {
                let key = Some(&*caller.address);
                match tenant.map(project_of) {
                    Some(project) => service.revoke_token(&caller, &project, id, key).await,
                    None => service.revoke_operator_token(&caller, id, key).await,
                }
            })
        });
        revoked.await?;
    }
    ledger.lock().tokens.insert(created.token.clone(), is_kept);
    if tenant.is_none() {
        // Unlike a project's token, it has no grace period on any node.
        let door = workload.doors.door(workload.doors.any(rng))?;
        let caller = workload.doors.call(door, PATIENCE, |node| {
            Box::pin(async move { node.service().authenticate(Some(&created.token)).await })
        });
        match caller.await? {
            Ok(caller) if !is_kept && !caller.is_unconfirmed => {
                ledger.blame(format!("revoked operator token {} is accepted", created.id));
            }
            Err(ServiceError::Unauthorized) if is_kept => {
                ledger.blame(format!("operator token {} is refused", created.id));
            }
            Ok(_) | Err(_) => {}
        }
    }
    Some(())
}

/// Adds a key, repeats the rotation until it succeeds, and removes the old keys.
async fn rotate(workload: &Workload, until: Duration, rng: &mut Rng) {
    let ledger = &workload.record.security;
    let mut key: Option<KeyId> = None;
    loop {
        workload.sim.sleep(Duration::from_millis(rng.between(200, 3_000))).await;
        if workload.sim.now() >= until {
            return;
        }
        let id = *key.get_or_insert_with(|| {
            let new = new_key(rng);
            ledger.edit_keys(|keys| keys.insert(0, new.clone()));
            new.id()
        });
        let Some(door) = workload.doors.door(workload.doors.any(rng)) else { continue };
        let rotated = workload.doors.call(door, PATIENCE, |node| {
            Box::pin(async move { node.service().rotate_key(Caller::admin(), false).await })
        });
        match rotated.await {
            Some(Ok(rotated)) => {
                ledger.edit_keys(|keys| keys.retain(|k| k.id() == id));
                (0..rotated.reencrypted).for_each(|_| ledger.count("secrets re-encrypted"));
                key = None;
            }
            // The members' reports of their keys lag.
            Some(Err(ServiceError::KeyMissing(KeyMissing::OnMembers(..)))) => {}
            Some(Err(ServiceError::KeyMissing(why))) => ledger.blame(format!("rotation: {why}")),
            Some(Err(_)) | None => {}
        }
    }
}
