//! The backup format, and the files and buckets that hold backups.
