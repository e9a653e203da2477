//! A node with its service and a project.

use std::sync::Arc;

use bessemer_model::{ProjectId, Quota, Role};
use bessemer_service::{GroupRole, Options, Service, SignInPolicy};

use crate::node::TestNode;
use crate::runtime::TestRuntime;

/// The operator's token of every test world.
pub const ADMIN: &str = "the operator's token";

/// A node, its service (with its duty and the mover running), and a project `p`.
pub struct World {
    pub node: Arc<TestNode>,
    pub service: Arc<Service>,
    pub project: ProjectId,
}

impl World {
    pub fn start() -> World {
        World::with(Quota::default())
    }

    pub fn with(quota: Quota) -> World {
        World::over(TestNode::new(), quota)
    }

    fn over(node: Arc<TestNode>, quota: Quota) -> World {
        let project = node.create_project("p", quota);
        let roles = [("readers", "p", Role::Reader), ("others", "other", Role::Owner)];
        let roles = roles.map(|(group, project, role)| GroupRole {
            group: group.into(),
            project: ProjectId::new(project),
            role,
        });
        let sign_in = SignInPolicy {
            issuer: "test".into(),
            operator_groups: vec!["operators".into()],
            roles: roles.into(),
            life_ms: 3_600_000,
            ..SignInPolicy::default()
        };
        let options = Options { admin_token: Some(ADMIN.into()), sign_in, ..Options::default() };
        let (service, duty) = Service::new(vec![node.clone()], TestRuntime::shared(), options);
        tokio::spawn(duty);
        tokio::spawn(bessemer_duties::advance_moves(node.clone(), TestRuntime::shared()));
        World { node, service, project }
    }
}
