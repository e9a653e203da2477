//! The commands of a beanstalkd connection.
#![no_main]

bessemer_fuzz::target!(|input| bessemer_gateway::fuzz::beanstalkd(input));
