//! Egress of one machine.

pub mod echo;
mod http;
pub mod provider;
