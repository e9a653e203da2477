//! One handler for each unary operation of the native API, shared by `/v1` and gRPC.
//!
//! A handler converts its request, calls a use case of `service`, and converts the result.
//! Not here: routes, JSON and permissions, which come from the protos.

mod access_keys;
mod alerts;
mod applications;
mod attention;
mod audit;
pub(crate) mod backups;
mod buried;
mod cluster;
mod cluster_status;
mod code_limits;
pub(crate) mod codes;
mod dead_letters;
mod defaults;
mod deployments;
pub(crate) mod doctor;
mod egress;
mod explain;
mod fleet;
pub(crate) mod following;
pub(crate) mod invocations;
mod lineage;
mod logins;
mod messages;
pub(crate) mod metadata;
pub(crate) mod new_task;
mod notifications;
mod options;
mod outbox;
mod pages;
mod payloads;
mod pools;
mod projects;
pub(crate) mod push;
mod queues;
pub(crate) mod redrive;
mod references;
pub(crate) mod revisions;
mod routes;
pub(crate) mod schedules;
mod search;
mod secrets;
pub(crate) mod shapes;
mod shared_limits;
mod sign_ins;
pub(crate) mod stats;
mod steps;
mod task_bulk;
mod task_groups;
mod task_history;
mod task_search;
pub(crate) mod task_streams;
pub(crate) mod tasks;
mod tokens;
mod transactions;
mod workers;

use bessemer_model::work::Priority;
use bessemer_service::Page;
use bessemer_wire_core::operation::{Operation, Unary};
use bessemer_wire_core::v1;

use crate::pipeline::Context;
use crate::respond::Refusal;

/// What an operation does. The gateway does not compile while an rpc lacks one.
pub(crate) trait Handler: Unary {
    fn handle(self, cx: &Context) -> impl Future<Output = Handled<Self>> + Send;

    /// Whether the change is taken back when its response is not delivered.
    fn undoes_itself(&self) -> bool {
        false
    }

    /// How to write the response over HTTP, if the request asks for plain text instead of JSON.
    fn text_form(&self, _accepts_only_text: impl FnOnce() -> bool) -> Option<TextForm<Self>> {
        None
    }
}

pub(crate) type TextForm<O> = fn(&<O as Operation>::Response) -> String;

pub(crate) type Handled<O> = Result<<O as Operation>::Response, Refusal>;

/// What follows `after` in a list.
fn page<K>(after: Option<K>, per_page: u32) -> Result<Page<K>, Refusal> {
    Ok(Page { after, skip: 0, count: crate::names::per_page(per_page)? as usize })
}

/// The last entry of a full page: more may follow it.
fn last_of_full<'a, K, T>(page: &Page<K>, entries: &'a [T]) -> Option<&'a T> {
    entries.last().filter(|_| entries.len() == page.count)
}

/// One of a list, or nothing for 0.
fn listed<T: TryFrom<i32> + Default + PartialEq>(
    name: &str,
    given: i32,
) -> Result<Option<T>, Refusal> {
    match T::try_from(given) {
        Ok(none) if none == T::default() => Ok(None),
        Ok(one) => Ok(Some(one)),
        Err(_) => Err(Refusal::Bad(format!("{name} has the unknown value {given}"))),
    }
}

fn priority(given: i32) -> Result<Option<Priority>, Refusal> {
    Ok(listed("priority", given)?.map(|given| match given {
        v1::Priority::Unspecified | v1::Priority::Low => Priority::Low,
        v1::Priority::Medium => Priority::Medium,
        v1::Priority::High => Priority::High,
    }))
}

fn shown_priority(priority: Priority) -> i32 {
    let shown = match priority {
        Priority::Low => v1::Priority::Low,
        Priority::Medium => v1::Priority::Medium,
        Priority::High => v1::Priority::High,
    };
    shown.into()
}
