//! When a stream must end although its client would go on.

use std::sync::Arc;
use std::time::Duration;

use bessemer_model::NotDone;
use bessemer_seam::BoxFuture;
use bessemer_service::ServiceError;
use tokio::time::{Instant, sleep, sleep_until};

use super::entered::Entered;
use crate::respond::Refusal;

/// How often the token of a stream is looked at again: as long as one is believed elsewhere.
const TOKEN_PERIOD: Duration = Duration::from_secs(5);
/// Further than any stream lasts.
const NEVER: Duration = Duration::from_secs(100 * 365 * 86_400);

/// Completes when the door closes, the call's deadline is over, or its token is no longer good;
/// says which.
pub(super) fn ending(entered: Arc<Entered>) -> BoxFuture<'static, Refusal> {
    let mut closing = entered.closing.clone();
    Box::pin(async move {
        let deadline = sleep_until(entered.deadline.unwrap_or_else(|| Instant::now() + NEVER));
        tokio::pin!(deadline);
        loop {
            tokio::select! {
                biased;
                _ = closing.changed() => {
                    return ServiceError::NotDone(NotDone::ShuttingDown).into();
                }
                () = &mut deadline => return entered.deadline_over(),
                () = sleep(TOKEN_PERIOD) => (),
            }
            let caller =
                entered.pipeline.service.authenticate(Some(entered.identity.token())).await;
            if let Err(ServiceError::Unauthorized) = caller {
                return ServiceError::Unauthorized.into();
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use bessemer_harness::World;
    use bessemer_model::{Role, TokenId};
    use bessemer_service::{Caller, NewToken};
    use tokio::sync::watch;

    use super::*;
    use crate::grpc::rpcs::Rpc;
    use crate::limits::{BodyReader, HttpOptions};
    use crate::metrics::DoorMetrics;
    use crate::pipeline::Pipeline;

    #[tokio::test(start_paused = true)]
    async fn a_stream_ends_with_its_token_its_deadline_and_the_door() {
        let world = World::start();
        let new = NewToken {
            name: "".into(),
            role: Role::Member,
            expires_at: None,
            allow: Default::default(),
        };
        let minted = world.service.create_token(Caller::admin(), &world.project, new, None).await;
        let minted = minted.expect("a token");
        let (close, closing) = watch::channel(());
        let bodies = Arc::new(BodyReader::new(Arc::new(HttpOptions::default())));
        let metrics = DoorMetrics::register(&mut Default::default());
        let pipeline = Pipeline::new(world.service.clone(), metrics, bodies);
        let enter = async |token: &str, deadline| {
            let rpc = Rpc::of("/bessemer.v1.StreamService/Consume").expect("there");
            let (spec, _) = rpc.operation.as_ref().expect("an operation");
            let identity = pipeline
                .authenticate(spec, [token.to_owned()], &Default::default())
                .await
                .expect("valid");
            Arc::new(Entered::new(pipeline.clone(), closing.clone(), identity, rpc, deadline))
        };

        let mut revoked = ending(enter(&minted.token, None).await);
        let long = Duration::from_secs(3600);
        assert!(tokio::time::timeout(long, &mut revoked).await.is_err(), "the token is good");
        let id = TokenId::new(minted.id.as_str());
        let revoke = world.service.revoke_token(Caller::admin(), &world.project, id, None);
        revoke.await.expect("revoked");
        assert_eq!(revoked.await.code(), "Unauthorized");

        let soon = Instant::now() + Duration::from_secs(1);
        assert_eq!(
            ending(enter(bessemer_harness::ADMIN, Some(soon)).await).await.code(),
            "DeadlineOver"
        );
        drop(close);
        assert_eq!(ending(enter(bessemer_harness::ADMIN, None).await).await.code(), "ShuttingDown");
    }
}
