//! Stores and deletes the routes of a project.
//!
//! Not here: serving them.

use bessemer_model::limits::{
    INVOKE_WAIT_MAX, PUSH_HEADER_NAME_BYTES_MAX, QUEUE_NAME_BYTES_MAX, ROUTES_MAX,
};
use bessemer_model::message::shortened;
use bessemer_model::rejection::{Named, Quotum, Timed};
use bessemer_model::route::{FixedReply, Route, RouteAuth, RouteKey, RouteTarget};
use bessemer_model::work::WayIn;
use bessemer_model::{ClusterVersion, Millis, Outcome, ProjectId, Rejection};
use bessemer_seam::kv::{KvRead, Table};

use crate::code::unknown;
use crate::fault::{Fault, Refusal};
use crate::paging::{Page, each};
use crate::queue::{check_length, check_time};
use crate::security::secrets;
use crate::state::State;
use crate::tables::route;
use crate::task::submit::check_template;

pub(crate) fn put(state: &mut State, project: &ProjectId, new: &Route) -> Result<Outcome, Refusal> {
    let key = check(state, project, new)?;
    state.rows.put(Table::Row, key, route::encode(new));
    Ok(Outcome::Done)
}

/// Older releases can propose a path with parameters, and reject it as `SettingInvalid`. Replicas
/// must agree on that, so this gate is not in `Command::min_version`.
fn check_key(state: &State, key: &RouteKey) -> Result<(), Rejection> {
    key.check()?;
    if key.has_parameters() && !state.is_at_least(ClusterVersion::V4) {
        return Err(Rejection::setting(
            "Path parameters need cluster version 4. Upgrade every node, then run `bessemer \
             cluster upgrade`",
        ));
    }
    Ok(())
}

/// Returns the key of its row.
fn check(state: &State, project: &ProjectId, new: &Route) -> Result<Vec<u8>, Refusal> {
    let project = state.project(project)?;
    let number = project.row.number;
    check_key(state, &new.key)?;
    match &new.target {
        RouteTarget::Queue(queue) => {
            check_length(Named::QueueName, queue.as_str(), QUEUE_NAME_BYTES_MAX)?;
        }
        RouteTarget::Code { task, wait, reply, event_format: _ } => {
            reply.iter().try_for_each(FixedReply::check)?;
            check_template(state, &project, task, WayIn::Trigger)?;
            check_time(Timed::Wait, *wait, Millis::ZERO, INVOKE_WAIT_MAX)?;
            unknown::check_template(state, number, task)?;
        }
    }
    if let RouteAuth::Signature { secret, .. } = &new.auth {
        secrets::check_exists(state, number, secret)?;
    }
    let is_name = |name: &str| {
        (1..=PUSH_HEADER_NAME_BYTES_MAX).contains(&name.len())
            && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_'))
    };
    if let Some(name) = new.dedupe_header.as_deref().filter(|name| !is_name(name)) {
        let why = format!("{:?} is not a valid HTTP header name", shortened(name));
        return Err(Rejection::setting(why).into());
    }
    let (key, mut others) = (route::key(number, &new.key), Vec::new());
    each(
        &state.rows,
        Table::Row,
        &route::prefix(number),
        &Page::first(ROUTES_MAX),
        &mut |known, value| {
            others.extend((known != key).then(|| route::decode(value)));
        },
    )?;
    if others.len() >= ROUTES_MAX {
        return Err(Rejection::OverQuota { what: Quotum::Routes, limit: ROUTES_MAX as u64 }.into());
    }
    for other in others {
        let other = other.map_err(Fault::from)?.key;
        if other.conflicts_with(&new.key) {
            let why = format!(
                "Route {other} matches the same requests. Use its parameter names, or remove it"
            );
            return Err(Rejection::setting(why).into());
        }
    }
    Ok(key)
}

pub(crate) fn delete(
    state: &mut State,
    project: &ProjectId,
    which: &RouteKey,
) -> Result<Outcome, Refusal> {
    let project = state.project(project)?;
    check_key(state, which)?;
    let key = route::key(project.row.number, which);
    if !state.rows.show(Table::Row, &key, &mut |_| ()).map_err(Fault::from)? {
        return Err(Rejection::RouteUnknown { route: which.to_string().into() }.into());
    }
    state.rows.delete(Table::Row, key);
    Ok(Outcome::Done)
}
