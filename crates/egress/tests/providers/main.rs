//! The providers and the echo client, against servers and interfaces that the tests create.

mod aws;
mod aws_account;
mod echo;
mod fake_ec2;
mod local;
mod namespace;
mod server;
