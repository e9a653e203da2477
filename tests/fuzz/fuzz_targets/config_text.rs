//! Settings, CLI arguments and files, cgroup files, netlink responses, and the inputs of egress.
//!
//! Compiles these files of `bessemer` and `bessemer-cli` alone: the crates are slow to build.
#![no_main]
#![allow(dead_code)]

#[path = "../../../crates/cli/src/commands/deploy/build"]
mod build {
    pub(crate) mod fuzz;
    pub(crate) mod platform;

    // This and `commands` replace what `platform.rs` imports from the rest of the CLI.
    #[derive(Default)]
    pub(crate) struct Source {
        platform: Option<String>,
        python_version: Option<String>,
    }

    fn invalid(why: String) -> anyhow::Error {
        anyhow::Error::msg(why)
    }
}
mod commands {
    pub(crate) mod what {
        pub(crate) fn warn(text: &str) {
            eprintln!("{text}");
        }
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
    pub(crate) mod env_file;
    pub(crate) mod fuzz;
    pub(crate) mod requirements;
    pub(crate) mod url;
}
#[path = "../../../crates/bessemer/src/config/tasks"]
mod tasks {
    pub(crate) mod endpoint;
    pub(crate) mod fuzz;
    pub(crate) mod user;
}
#[path = "../../../crates/cli/src/text.rs"]
mod text;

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
    syntax::fuzz::file(input)
});
