//! The web console's files, embedded in the program. `README.md` describes how to write a page.
//!
//! Not here: serving them (crate `gateway`). Only the program depends on this crate, so a changed
//! file recompiles no other library.

/// The path below `assets/` and the contents of each file, by ascending path.
pub static ASSETS: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/assets.rs"));
