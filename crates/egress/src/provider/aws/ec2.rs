//! The three EC2 actions that the provider uses, and the parts of their responses that it reads.

use std::net::Ipv4Addr;

use roxmltree::Node;
use tokio::time::Instant;

use super::account::Account;
use super::query::Query;

pub(super) struct ElasticIp {
    allocation_id: String,
    /// `None` if the address is not associated.
    pub target: Option<Target>,
}

/// What an Elastic IP can be associated with. A private address alone can repeat across VPCs.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Target {
    pub interface_id: String,
    pub private: Ipv4Addr,
}

/// A private address of a network interface.
pub(super) struct Private {
    pub target: Target,
    /// It is the primary address of the instance's first interface: the host's default source.
    pub is_instance_primary: bool,
    pub public: Option<Ipv4Addr>,
}

/// `None` if the account has no such Elastic IP in the region.
pub(super) async fn describe_address(
    account: &Account,
    public: Ipv4Addr,
) -> Result<Option<ElasticIp>, String> {
    let params = [("PublicIp.1", &*public.to_string())];
    let query = Query { action: "DescribeAddresses", params: &params, lease_end: None };
    match query.send(account, |root| read_address(root, public)).await {
        Err(error) if error.code == "InvalidAddress.NotFound" => Ok(None),
        result => result.map_err(|error| error.message),
    }
}

/// Finds `private` on the network interface with the MAC address `mac`.
pub(super) async fn find_private(
    account: &Account,
    mac: &str,
    private: Ipv4Addr,
) -> Result<Option<Private>, String> {
    let params = [("Filter.1.Name", "mac-address"), ("Filter.1.Value.1", mac)];
    let query = Query { action: "DescribeNetworkInterfaces", params: &params, lease_end: None };
    let result = query.send(account, |root| {
        let mut interfaces = child(root, "networkInterfaceSet")?.children();
        Some(interfaces.find_map(|interface| read_private(interface, mac, private)))
    });
    result.await.map_err(|error| error.message)
}

/// Takes the address from wherever it is. Sends nothing from `lease_end` on.
pub(super) async fn associate(
    account: &Account,
    address: &ElasticIp,
    target: &Target,
    lease_end: Instant,
) -> Result<(), String> {
    let params = [
        ("AllocationId", &*address.allocation_id),
        ("NetworkInterfaceId", &target.interface_id),
        ("PrivateIpAddress", &target.private.to_string()),
        ("AllowReassociation", "true"),
    ];
    let query = Query { action: "AssociateAddress", params: &params, lease_end: Some(lease_end) };
    query.send(account, |_| Some(())).await.map_err(|error| error.message)
}

/// The outer `None` means a malformed response.
fn read_address(root: Node<'_, '_>, public: Ipv4Addr) -> Option<Option<ElasticIp>> {
    let mut items = child(root, "addressesSet")?.children();
    let Some(item) = items.find(|item| ip(*item, "publicIp") == Some(public)) else {
        return Some(None);
    };
    let target = text(item, "networkInterfaceId").zip(ip(item, "privateIpAddress"));
    Some(Some(ElasticIp {
        allocation_id: text(item, "allocationId")?.to_owned(),
        target: target.map(|(id, private)| Target { interface_id: id.to_owned(), private }),
    }))
}

fn read_private(interface: Node<'_, '_>, mac: &str, private: Ipv4Addr) -> Option<Private> {
    text(interface, "macAddress").filter(|found| found.eq_ignore_ascii_case(mac))?;
    let mut entries = child(interface, "privateIpAddressesSet")?.children();
    let entry = entries.find(|entry| ip(*entry, "privateIpAddress") == Some(private))?;
    let device_index = child(interface, "attachment").and_then(|node| text(node, "deviceIndex"));
    Some(Private {
        target: Target { interface_id: text(interface, "networkInterfaceId")?.to_owned(), private },
        is_instance_primary: device_index == Some("0") && text(entry, "primary") == Some("true"),
        public: child(entry, "association").and_then(|node| ip(node, "publicIp")),
    })
}

fn child<'a, 'input>(node: Node<'a, 'input>, name: &str) -> Option<Node<'a, 'input>> {
    node.children().find(|child| child.tag_name().name() == name)
}

/// The text of a child, unless it is empty.
fn text<'a>(node: Node<'a, '_>, name: &str) -> Option<&'a str> {
    Some(child(node, name)?.text()?.trim()).filter(|text| !text.is_empty())
}

fn ip(node: Node<'_, '_>, name: &str) -> Option<Ipv4Addr> {
    text(node, name)?.parse().ok()
}
