//! Requests to the Lambda Runtime API.
#![no_main]

bessemer_fuzz::target!(bessemer_shim::fuzz::runtime_api);
