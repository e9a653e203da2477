//! The doors from outside: real sockets, raw bytes, a real engine behind them.

mod client;
mod connections;
mod document;
mod floods;
mod grpc;
mod grpc_connections;
mod grpc_refusals;
mod grpc_streams;
mod grpc_work;
mod hands;
mod iron_bad_input;
mod iron_messages;
mod iron_queues;
mod iron_quirks;
mod iron_worker;
mod native;
mod native_work;
mod ops;
mod pools;
mod proto;
mod queue_workers;
mod refusals;
mod remote;
mod retry_keys;
mod runners;
mod rust_client;
