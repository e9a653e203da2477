//! A `traceparent` and its `tracestate`.
#![no_main]

bessemer_fuzz::target!(|input| bessemer_model::fuzz::trace_context(input));
