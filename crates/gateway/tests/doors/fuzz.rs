//! Runs the gateway's fuzz properties over the corpus.
//!
//! These tests reach every handler. As unit tests, they would compile the whole crate a second time.

use std::collections::BTreeSet;

use bessemer_corpus::{Heap, check};
use bessemer_gateway::fuzz;
use bessemer_harness::{ADMIN, World};
use bessemer_wire_core::operation::SPECS;

#[global_allocator]
static HEAP: Heap = Heap;

fn request(input: &[u8]) -> Option<u8> {
    fuzz::request(|| World::start().service, ADMIN, input)
}

#[test]
fn cookies_and_cursors_read_back() {
    check("text_field", 0..=2, 500, fuzz::text_field);
}

#[test]
fn any_request_of_an_old_client_is_answered() {
    check("http_iron", [2, 3], 150, request);
}

#[test]
fn any_native_request_is_answered() {
    check("http_native", [1], 150, request);
}

#[test]
fn any_call_ends_with_a_status() {
    check("grpc", [0], 1000, |input| fuzz::call(|| World::start().service, ADMIN, input));
}

#[test]
fn a_successor_leaves_only_the_tasks_own_result() {
    check("worker_output", [0], 1000, fuzz::successor);
}

#[test]
fn every_operation_is_served() {
    let operations = BTreeSet::from_iter(SPECS.iter().map(|spec| spec.rpc));
    assert_eq!(BTreeSet::from_iter(fuzz::served_paths()), operations, "RPCS must list each rpc");
}

#[test]
fn frames_do_not_depend_on_reads() {
    check("beanstalkd", 0..=1, 1000, fuzz::beanstalkd);
}

#[test]
fn any_request_is_valid_or_has_an_error() {
    check("sqs", [0, 1], 1000, fuzz::sqs);
}
