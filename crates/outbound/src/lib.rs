//! HTTP requests to URLs that users choose.
