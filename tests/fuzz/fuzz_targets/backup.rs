//! Backups: whole streams, manifests and chunks.
#![no_main]

bessemer_fuzz::target!(bessemer_backup::fuzz::backup);
