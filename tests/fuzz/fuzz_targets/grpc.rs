//! Calls by gRPC, the streams among them.
#![no_main]

use bessemer_harness::{ADMIN, World};

bessemer_fuzz::target!(|input| {
    bessemer_gateway::fuzz::call(|| World::start().service, ADMIN, input)
});
