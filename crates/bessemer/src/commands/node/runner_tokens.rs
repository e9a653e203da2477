//! Keeps a node's list of runners' tokens as their file has it.
//!
//! Not here: what a token opens (crate `service`).

use std::sync::Arc;
use std::time::Duration;

use bessemer_seam::runtime::Runtime;
use bessemer_service::Service;
use tokio::sync::watch;

use crate::config::{self, NodeConfig};
use crate::world::tokio_runtime::TokioRuntime;

/// Between two looks at the file: for so long a token that was taken out is still good.
const PERIOD: Duration = Duration::from_secs(5);

/// Reads the file, and follows its changes as long as the node runs; after a reload, at once. A change that cannot be
/// read changes nothing. Refuses a file that cannot be read now.
pub fn follow(
    mut config: watch::Receiver<NodeConfig>,
    service: &Arc<Service>,
    runtime: &Arc<TokioRuntime>,
) -> anyhow::Result<()> {
    let file = config.borrow_and_update().runner_tokens_file.clone();
    service.let_run(config::runner_tokens(&file)?);
    let (service, waits) = (service.clone(), runtime.clone());
    runtime.spawn(Box::pin(async move {
        let mut is_well = true;
        loop {
            tokio::select! {
                () = waits.sleep(PERIOD) => {}
                Ok(()) = config.changed() => {}
            }
            let file = config.borrow().runner_tokens_file.clone();
            // A small file, which the system has in memory.
            let tokens = config::runner_tokens(&file);
            if is_well && let Err(error) = &tokens {
                tracing::error!("{error:#}; keeping the previous runner tokens");
            }
            is_well = tokens.is_ok();
            tokens.into_iter().for_each(|tokens| service.let_run(tokens));
        }
    }));
    Ok(())
}
