//! An EC2 with one Elastic IP, and two interfaces that have the same private address.
//!
//! It does not verify signatures; `tests/testkit/ec2_stand_in.py` does.

use std::collections::VecDeque;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bessemer_egress::provider::{Attacher, AwsOptions, Pair};

use crate::namespace::run;
use crate::server::{Reply, Request, Server, reply};

pub const PAIR: Pair =
    Pair { local: Ipv4Addr::new(10, 0, 0, 11), public: Ipv4Addr::new(203, 0, 113, 1) };
pub const LEASE: Duration = Duration::from_secs(600);
pub const TEST_KEYS: &[(&str, &str)] = &[
    ("AWS_ACCESS_KEY_ID", "AKIDTEST"),
    ("AWS_SECRET_ACCESS_KEY", "test-secret"),
    ("AWS_SESSION_TOKEN", "test-token"),
    ("AWS_REGION", "eu-west-1"),
    ("AWS_EC2_METADATA_DISABLED", "true"),
];
const MAC: &str = "02:00:00:00:00:0a";

#[derive(Default)]
pub struct State {
    /// The interface that has the Elastic IP.
    pub holder: Option<String>,
    /// The holder that reads show instead.
    pub stale_holder: Option<&'static str>,
    /// The next replies. `None` serves a request normally.
    pub script: VecDeque<Option<Reply>>,
    /// More XML for this machine's interface, and for its private address.
    pub interface_extra: &'static str,
    pub private_extra: &'static str,
}

pub struct Ec2 {
    pub server: Server,
    state: Arc<Mutex<State>>,
}

impl Ec2 {
    /// Also gives this machine the interface that EC2 knows as `eni-here`.
    pub async fn start() -> Ec2 {
        run(&format!("ip link add ens5 address {MAC} type veth peer name unused"));
        run("ip address add 10.0.0.11/24 dev ens5");
        let state = Arc::<Mutex<State>>::default();
        let shared = state.clone();
        let server = Server::start(move |request| shared.lock().unwrap().respond(request)).await;
        Ec2 { server, state }
    }

    pub fn options(&self) -> AwsOptions {
        AwsOptions { endpoint: Some(self.server.url()), ..AwsOptions::default() }
    }

    pub fn attacher(&self) -> Attacher {
        Attacher::aws(self.options()).unwrap()
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// The actions since the last call.
    pub fn actions(&self) -> Vec<String> {
        self.server.take().iter().map(|request| request.form["Action"].clone()).collect()
    }
}

impl State {
    fn respond(&mut self, request: &Request) -> Reply {
        if let Some(reply) = self.script.pop_front().flatten() {
            return reply;
        }
        let action = request.form["Action"].as_str();
        match action {
            "DescribeAddresses" => described(self.stale_holder.or(self.holder.as_deref())),
            "DescribeNetworkInterfaces" => {
                let other = interface("eni-other", "02:00:00:00:00:0b", "", "");
                let here = interface("eni-here", MAC, self.interface_extra, self.private_extra);
                success(
                    action,
                    &format!("<networkInterfaceSet>{other}{here}</networkInterfaceSet>"),
                )
            }
            "AssociateAddress" => {
                self.holder = Some(request.form["NetworkInterfaceId"].clone());
                success(action, "<return>true</return>")
            }
            _ => error(400, "InvalidAction", action),
        }
    }
}

fn interface(id: &str, mac: &str, extra: &str, private_extra: &str) -> String {
    format!(
        "<item><networkInterfaceId>{id}</networkInterfaceId><macAddress>{mac}</macAddress>{extra}
           <privateIpAddressesSet>
             <item><privateIpAddress>10.0.0.10</privateIpAddress></item>
             <item><privateIpAddress>10.0.0.11</privateIpAddress>{private_extra}</item>
           </privateIpAddressesSet>
         </item>"
    )
}

pub fn described(holder: Option<&str>) -> Reply {
    let association = holder.map_or("<networkInterfaceId/>".to_owned(), |id| {
        format!(
            "<networkInterfaceId>{id}</networkInterfaceId>
             <privateIpAddress>10.0.0.11</privateIpAddress>"
        )
    });
    let item = "<publicIp>203.0.113.1</publicIp><allocationId>eipalloc-1</allocationId>";
    let content = format!("<addressesSet><item>{item}{association}</item></addressesSet>");
    success("DescribeAddresses", &content)
}

pub fn success(action: &str, content: &str) -> Reply {
    let start = format!("<{action}Response xmlns=\"http://ec2.amazonaws.com/doc/2016-11-15/\">");
    reply(200, &format!("<?xml version=\"1.0\"?>\n{start}{content}</{action}Response>"))
}

pub fn error(status: u16, code: &str, message: &str) -> Reply {
    let error = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
    reply(status, &format!("<Response><Errors>{error}</Errors></Response>"))
}
