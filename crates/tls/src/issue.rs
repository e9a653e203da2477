//! Issues a CA and node certificates, for `bessemer cluster init` and for tests.
