//! `.env`, requirements and token files, hosts, and the settings and inputs of egress.
//!
//! Compiles these files of `bessemer` and `bessemer-cli` alone: the crates are slow to build.
#![no_main]
#![allow(dead_code)]

#[path = "../../../crates/bessemer/src/commands/cluster"]
mod cluster {
    pub(crate) mod fuzz;
    pub(crate) mod host;
}
#[path = "../../../crates/cli/src/syntax"]
mod syntax {
    pub(crate) mod env_file;
    pub(crate) mod fuzz;
    pub(crate) mod requirements;
}
#[path = "../../../crates/bessemer/src/config/tasks"]
mod tasks {
    pub(crate) mod endpoint;
    pub(crate) mod fuzz;
}
#[path = "../../../crates/cli/src/text.rs"]
mod text;

bessemer_fuzz::target!(|input| {
    bessemer_egress::fuzz::text(input);
    cluster::fuzz::host(input);
    tasks::fuzz::endpoint(input);
    syntax::fuzz::file(input)
});
