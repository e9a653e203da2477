//! Tests of single modules. They are here, so that Cargo compiles the library only once.

mod runtime_clock;
mod seed;
mod stats;
mod world_disk;
mod world_links;
mod world_state;
