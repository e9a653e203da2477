//! Egress of one machine.
