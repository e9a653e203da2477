//! The handshake and the frames between nodes.
#![no_main]

bessemer_fuzz::target!(bessemer_transport::tcp_net::fuzz::stream);
