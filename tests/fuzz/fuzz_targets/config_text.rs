//! Settings, CLI arguments and files, cgroup files, netlink responses, and the inputs of egress.
//!
//! Compiles these files alone, because their crates are slow to build.
#![no_main]
#![allow(dead_code)]

extern crate self as bessemer_connection;

#[path = "../../../crates/deploy/src/build"]
mod build {
    pub(crate) mod fuzz;
    pub(crate) mod platform;

    // These and `terminal` replace what `platform.rs` imports from its own crate and `connection`.
    #[derive(Default)]
    pub(crate) struct Source {
        platform: Option<String>,
        python_version: Option<String>,
    }

    fn invalid(why: String) -> anyhow::Error {
        anyhow::Error::msg(why)
    }
}
#[path = "../../../crates/bessemer/src/commands/cluster"]
mod cluster {
    pub(crate) mod fuzz;
    pub(crate) mod host;
}
#[path = "../../../crates/bessemer/src/config"]
mod config {
    pub(crate) mod fuzz;
    pub(crate) mod memory;
    pub(crate) mod syntax;
}
#[path = "../../../crates/cli/src/syntax"]
mod syntax {
    pub(crate) mod attribute;
    pub(crate) mod egress_rule;
    pub(crate) mod fuzz;
}
#[path = "../../../crates/connection/src"]
mod connection {
    pub(crate) mod fuzz;
    pub(crate) mod text;
    pub(crate) mod url;
}
#[path = "../../../crates/deploy/src/syntax"]
mod files {
    pub(crate) mod env_file;
    pub(crate) mod fuzz;
    pub(crate) mod requirements;
}
#[path = "../../../crates/bessemer/src/config/tasks"]
mod tasks {
    pub(crate) mod endpoint;
    pub(crate) mod fuzz;
    pub(crate) mod user;
}
mod terminal {
    pub(crate) fn warn(text: &str) {
        eprintln!("{text}");
    }
}

bessemer_fuzz::target!(|input| {
    bessemer_egress::fuzz::text(input);
    build::fuzz::platforms(input);
    cluster::fuzz::host(input);
    tasks::fuzz::endpoint(input);
    tasks::fuzz::user(input);
    config::fuzz::key_file(input);
    config::fuzz::otlp_headers(input);
    config::fuzz::oidc_role(input);
    config::fuzz::cgroup_memory(input);
    bessemer_shim::fuzz::netlink(input);
    syntax::fuzz::arguments(input);
    syntax::fuzz::attributes(input);
    connection::fuzz::input(input);
    files::fuzz::file(input)
});
