//! Properties that hold for any setting, echo response and `nft` listing. Each function panics on a
//! violation, and none does I/O.

use crate::echo::reported_address;
use crate::firewall::render::{Listing, table_name, table_subnets};
use crate::http::Url;
use crate::settings::{Keys, Settings, overlap};

/// Returns 0 for settings, 1 for a URL, 2 for an echo response and 3 for a listing with counters.
pub fn text(bytes: &[u8]) -> Option<u8> {
    let text = String::from_utf8_lossy(bytes);
    let read = [settings(&text), url(&text), echo(bytes), listing(&text)];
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

#[cfg(test)]
mod tests {
    use bessemer_corpus::{Heap, check};

    #[global_allocator]
    static HEAP: Heap = Heap;

    #[test]
    fn settings_and_program_output_keep_their_invariants() {
        check("config_text", 0..=3, 1000, super::text);
    }
}
