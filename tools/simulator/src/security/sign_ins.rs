//! People who sign in at one node, may sign out at another, and are then checked at a third.

use std::sync::Arc;

use bessemer_seam::identity::VerifiedIdentity;
use bessemer_service::{ServiceError, SignInPolicy};

use crate::seed::Rng;
use crate::tasks::until_known;
use crate::workload::Workload;

const GROUP: &str = "operators";

/// No sign-in expires during a run, whatever happens to the clocks.
pub fn policy() -> SignInPolicy {
    let (issuer, operator_groups) = ("simulator".to_owned(), vec![GROUP.to_owned()]);
    SignInPolicy { issuer, operator_groups, life_ms: 1 << 50, ..SignInPolicy::default() }
}

/// Returns `None` if a step is rejected.
pub(super) async fn cycle(workload: &Workload, rng: &mut Rng) -> Option<()> {
    let signed_in = until_known(workload, rng, |service| {
        // Each try is another person, so that delayed ones cannot displace the acknowledged one.
        let (subject, groups) = (format!("person-{}", workload.uid()), vec![GROUP.to_owned()]);
        let identity = VerifiedIdentity { subject, groups, ..VerifiedIdentity::default() };
        Box::pin(async move { service.sign_in(identity, Arc::default()).await })
    });
    let (token, _) = signed_in.await?;
    let is_kept = rng.chance(500_000);
    if !is_kept {
        let signed_out = until_known(workload, rng, |service| {
            let token = token.clone();
            Box::pin(async move { service.sign_out(&token, Arc::default()).await })
        });
        signed_out.await?;
    }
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
    let ledger = &workload.record.security;
    if accepted.await? != is_kept {
        ledger.blame(format!("sign-in {token} should be valid: {is_kept}"));
    }
    ledger.lock().tokens.insert(token, is_kept);
    Some(())
}
