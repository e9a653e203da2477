//! Properties that hold for any setting, file, response and `nft` listing. Each function panics on
//! a violation, and none does I/O.

use aws_credential_types::Credentials;
use bessemer_shim::netlink::read_datagram;
use http::StatusCode;

use crate::agent::resolvers;
use crate::echo::reported_address;
use crate::firewall::render::{Listing, table_name, table_subnets};
use crate::http::{Response, Url};
use crate::kernel::{conntrack, routing};
use crate::provider::aws::query::Query;
use crate::settings::{Keys, Settings, overlap};
use crate::slices::Saved;

/// Returns 0 for settings, 1 for a URL, 2 for an echo response, 3 for a listing with counters, 4
/// for netlink responses, 5 for a slices file, 6 for `resolv.conf` and 7 for an EC2 error.
pub fn text(bytes: &[u8]) -> Option<u8> {
    let text = String::from_utf8_lossy(bytes);
    let read = [
        settings(&text),
        url(&text),
        echo(bytes),
        listing(&text),
        netlink(bytes),
        slices(&text),
        resolv_conf(&text),
        ec2_error(bytes),
    ];
    (0..).zip(read).find_map(|(kind, read)| read.map(|()| kind))
}

/// Lines: addresses, private networks, the subnet and the IPv6 subnet. No two networks overlap.
fn settings(text: &str) -> Option<()> {
    let line = |index: usize| text.lines().nth(index).unwrap_or_default();
    let list = |index| line(index).split_terminator(',').map(str::to_owned).collect::<Vec<_>>();
    let (addresses, private_networks) = (list(0), list(1));
    let keys = Keys {
        addresses: &addresses,
        provider: "static",
        subnet: line(2),
        private_networks: &private_networks,
        ipv6_subnet: line(3),
        interface: "",
        echo_url: "",
        verify_interval_ms: 1000,
        aws_region: "",
        aws_endpoint: "",
        aws_metadata_endpoint: "",
        runs_tasks: true,
        has_engine: true,
    };
    let settings = Settings::parse(&keys).ok()??;
    assert_eq!(settings.addresses.len(), addresses.len());
    assert!(settings.addresses.is_sorted_by(|one, next| one.public < next.public));
    let mut networks = settings.private_networks.clone();
    for group in settings.subnets(3).ok()? {
        assert!(networks.iter().all(|other| !overlap(other, &group.ipv4)));
        assert!(settings.addresses.iter().all(|address| !group.ipv4.contains(&address.public)));
        networks.push(group.ipv4);
    }
    Some(())
}

/// The part that messages show has no credentials, path or query.
fn url(text: &str) -> Option<()> {
    let url = Url::parse(text.lines().next()?).ok()?;
    assert!(url.authority.contains(&url.host) && !url.authority.contains(['@', '/', '?']));
    assert!(url.target.starts_with('/'));
    Some(())
}

/// An error quotes only printable ASCII.
fn echo(body: &[u8]) -> Option<()> {
    let check = |why: &String| assert!(why.bytes().all(|byte| matches!(byte, b' '..=b'~')));
    let address = reported_address(body).inspect_err(check).ok()?;
    assert_eq!(reported_address(address.to_string().as_bytes()), Ok(address));
    Some(())
}

/// A table's name reads back as its subnet, and a line is not both a rule and a counter.
fn listing(text: &str) -> Option<()> {
    for subnet in table_subnets(text) {
        let line = format!("table inet {}", table_name(subnet));
        assert_eq!(table_subnets(&line).next(), Some(subnet));
    }
    let listing = Listing::parse(text);
    assert!(listing.rules.lines().count() + listing.denied.len() <= text.lines().count());
    (!listing.denied.is_empty()).then_some(())
}

/// Each address of a flow, and each source of a route, is in the datagram.
fn netlink(bytes: &[u8]) -> Option<()> {
    let (mut routes, mut primaries, mut found) = (Vec::new(), Vec::new(), Vec::new());
    let each = |body: &[u8]| {
        routes.extend(routing::route(body));
        primaries.extend(routing::primary_address(body));
        if let Some(flow) = body.get(4..).and_then(conntrack::flow) {
            found.extend([*flow.from.ip(), *flow.to.ip(), flow.translated]);
        }
    };
    read_datagram(bytes, 1, each).ok()?;
    let sources = routing::sources(&routes, &primaries);
    for address in sources.iter().chain(&found) {
        assert!(bytes.windows(4).any(|window| window == address.octets()));
    }
    (!sources.is_empty() && !found.is_empty()).then_some(())
}

/// Slices are inside the subnet, and read back as written.
fn slices(text: &str) -> Option<()> {
    let saved = Saved::parse(text)?;
    assert!(saved.owners.keys().all(|slice| saved.subnet.contains(slice)));
    let again = Saved::parse(&saved.text()).expect("a written file is valid");
    assert_eq!((again.subnet, again.owners), (saved.subnet, saved.owners));
    Some(())
}

/// No server is on loopback or comes from a comment.
fn resolv_conf(text: &str) -> Option<()> {
    let servers = resolvers(text);
    assert!(servers.iter().all(|it| !it.is_loopback() && text.contains(&it.to_string())));
    assert!(resolvers(&format!("#{}", text.replace('\n', "\n#"))).is_empty());
    (!servers.is_empty()).then_some(())
}

/// The message is printable ASCII, without credentials.
fn ec2_error(body: &[u8]) -> Option<()> {
    let secrets @ [id, key, token] = ["AKIDTEST", "hunter2", "token3"];
    let credentials = Credentials::new(id, key, Some(token.to_owned()), None, "fuzz");
    let response = Response { status: StatusCode::BAD_REQUEST, body: body.to_vec().into() };
    let query = Query { action: "AssociateAddress", params: &[], lease_end: None };
    let error = query.explain(&response, &credentials, "the role");
    assert!(error.message.bytes().all(|byte| matches!(byte, b' '..=b'~')));
    assert!(secrets.into_iter().all(|secret| !error.message.contains(secret)));
    (!error.code.is_empty()).then_some(())
}

#[cfg(test)]
mod tests {
    use bessemer_corpus::{Heap, check};

    #[global_allocator]
    static HEAP: Heap = Heap;

    #[test]
    fn settings_and_program_output_keep_their_invariants() {
        check("config_text", 0..=7, 1000, super::text);
    }
}
