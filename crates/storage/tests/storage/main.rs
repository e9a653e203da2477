//! The crate's integration tests, in one binary so that they are linked once.

mod compat;
mod engine_rows;
mod failing_device;
mod kill;
mod kill_store;
mod kv;
mod log_on_files;
mod still;
