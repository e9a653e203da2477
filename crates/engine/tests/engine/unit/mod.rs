//! Tests of single modules. They are here, so that Cargo compiles the library only once.

mod apply_retry;
mod code_put;
mod codec_bytes;
mod codec_outcome;
mod codec_trace;
mod fuzz;
mod queue_reservation;
mod schedule_overlap;
mod security_sign_ins;
mod state_digest;
mod state_gaps;
mod state_key;
mod state_overlay;
mod state_window;
mod tables_bucket;
mod tables_flow;
mod tables_function_history;
mod tables_message;
mod tables_prefixes;
mod tables_stats;
mod tables_timer;
mod task_backoff;
mod task_group;
mod task_history;
mod task_life;
mod task_source;
