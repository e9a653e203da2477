//! A node's checks of itself.
//!
//! Not here: the checks, which need the machine. The program supplies them as an `Examiner`.

use std::fmt;

use bessemer_seam::BoxFuture;
use bessemer_service::ClusterView;
use bessemer_wire_core::v1::{CheckNodeRequest, NodeChecks};

use super::{Handled, Handler};
use crate::pipeline::Context;

/// Runs the checks of a node.
pub trait Examiner: fmt::Debug + Send + Sync {
    /// `view` is the node's own. Completes within 10 seconds.
    fn examine(&self, view: ClusterView) -> BoxFuture<'_, NodeChecks>;
}

impl Handler for CheckNodeRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        // This also checks the caller's role, without a quorum.
        let view = cx.service.cluster_status(&cx.caller)?;
        Ok(match &cx.bodies.options().examiner {
            Some(examiner) => examiner.examine(view).await,
            None => NodeChecks { node: view.groups[0].status.me.0, ..NodeChecks::default() },
        })
    }
}
