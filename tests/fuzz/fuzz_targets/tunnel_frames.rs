//! The frames of a worker's egress tunnel.
#![no_main]

bessemer_fuzz::target!(bessemer_tunnel::fuzz::frames);
