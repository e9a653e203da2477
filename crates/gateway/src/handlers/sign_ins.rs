//! People's sign-ins, for operators: list and end.

use bessemer_model::sign_in::{SIGN_IN_TEXT_BYTES_MAX, SignInRecord};
use bessemer_wire_core::v1::{
    EndSignInsRequest, EndSignInsResponse, ListSignInsRequest, ListSignInsResponse, SignIn,
};

use super::{Handled, Handler};
use crate::pipeline::Context;
use crate::respond::Refusal;

impl Handler for ListSignInsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let shown = |record: SignInRecord| SignIn {
            id: record.id.to_string(),
            subject: record.subject.into(),
            name: record.name.into(),
            created_at_ms: record.created_at.0,
            expires_at_ms: record.expires_at.0,
        };
        let all = cx.service.sign_ins(&cx.caller).await?;
        Ok(ListSignInsResponse { sign_ins: all.into_iter().map(shown).collect() })
    }
}

impl Handler for EndSignInsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        if !(1..=SIGN_IN_TEXT_BYTES_MAX).contains(&self.subject.len()) {
            let why = format!("subject must have 1 to {SIGN_IN_TEXT_BYTES_MAX} bytes");
            return Err(Refusal::Bad(why));
        }
        Ok(EndSignInsResponse { ended: cx.service.end_sign_ins(&cx.caller, &self.subject).await? })
    }
}
