//! `bessemer token sign-ins` and `sign-out`: the people who are signed in to the console.

use bessemer_connection::access::Access;
use bessemer_connection::terminal::warn;
use bessemer_wire_core::v1::{EndSignInsRequest, ListSignInsRequest};

use super::output::{moment, row, show, table};

pub async fn list(access: &Access) -> anyhow::Result<()> {
    let all = access.target()?.admin_session()?.call(ListSignInsRequest {}).await?;
    let rows = all.sign_ins.iter().map(|one| {
        let (since, until) = (moment(Some(one.created_at_ms)), moment(Some(one.expires_at_ms)));
        row![one.subject, one.name, since, until]
    });
    show(access.json, &all, table(["subject", "name", "since", "expires"], rows));
    Ok(())
}

pub async fn end(subject: String, access: &Access) -> anyhow::Result<()> {
    let response = access.target()?.admin_session()?.call(EndSignInsRequest { subject }).await?;
    if response.ended == 0 {
        warn("this subject had no sign-in; `bessemer token sign-ins` lists the subjects");
    }
    show(access.json, &response, format!("sign-ins ended: {}", response.ended));
    Ok(())
}
