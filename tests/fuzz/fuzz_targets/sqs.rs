//! SQS requests, in the JSON and Query protocols.
#![no_main]

bessemer_fuzz::target!(|input| bessemer_gateway::fuzz::sqs(input));
