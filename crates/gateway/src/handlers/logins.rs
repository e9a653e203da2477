//! What registries are told for a project.

use bessemer_model::work::Login;
use bessemer_wire_core::v1::{
    DeleteLoginRequest, DeleteLoginResponse, ListLoginsRequest, ListLoginsResponse,
    PutLoginRequest, PutLoginResponse, Registry,
};

use super::{Handled, Handler};
use crate::pipeline::Context;

impl Handler for PutLoginRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let PutLoginRequest { registry, user, password, .. } = self;
        let login = Login { user: user.into(), password: password.into() };
        cx.service.put_login(&cx.caller, &cx.project, &registry, &login, cx.key()).await?;
        Ok(PutLoginResponse {})
    }
}

impl Handler for ListLoginsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let found = cx.service.logins(&cx.caller, &cx.project, cx.freshness).await?;
        let shown = found
            .into_iter()
            .map(|login| Registry { registry: login.registry.into(), user: login.user.into() });
        Ok(ListLoginsResponse { registries: shown.collect() })
    }
}

impl Handler for DeleteLoginRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        cx.service.delete_login(&cx.caller, &cx.project, &self.registry, cx.key()).await?;
        Ok(DeleteLoginResponse {})
    }
}
