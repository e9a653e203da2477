//! Packages of users, as a runner unpacks them.
#![no_main]

bessemer_fuzz::target!(bessemer_runner::fuzz::package);
