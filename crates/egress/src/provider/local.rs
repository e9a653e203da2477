//! Provider `local`: the holder adds the address to an interface and announces it by ARP.
//!
//! Invariants:
//! - The address is a /32 of scope `host`, so neither routing nor masquerading selects it as a
//!   source. An ordinary secondary address would be promoted when the primary one is removed.
//! - Its lifetime ends with the lease, so the kernel removes it if this process stops.
//! - An address of any other form is the operator's, and is never changed or removed.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use super::AttachError;
use super::links::{self, Link};
use super::program::{ARPING, IP};

/// The kernel can remove an expired address this much late.
const EXPIRY_LAG: Duration = Duration::from_secs(1);
/// The first announcements follow each other closely, since one can be lost, and a neighbor
/// ignores one that comes just after another update.
const ANNOUNCEMENTS_AT_CLAIM: u32 = 3;
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(15);

pub struct Local {
    interface: Option<String>,
    announced: Mutex<BTreeMap<Ipv4Addr, Announced>>,
}

/// Announcements since the address was added.
#[derive(Clone, Copy)]
struct Announced {
    count: u32,
    last: Instant,
}

impl Local {
    pub(super) fn new(interface: Option<String>) -> Local {
        Local { interface, announced: Mutex::default() }
    }

    pub(super) async fn check(&self, ip: Ipv4Addr) -> Result<(), String> {
        self.choose(&links::list().await?, ip).map(drop)
    }

    pub(super) async fn attach(
        &self,
        links: &[Link],
        ip: Ipv4Addr,
        lease_end: Instant,
    ) -> Result<(), AttachError> {
        let link = self.choose(links, ip).map_err(AttachError::detached)?;
        let was_present = link.address(ip).is_some();
        if !was_present {
            self.announced().remove(&ip);
        }
        let failed = |message| AttachError { message, is_unknown: was_present };
        let lease_left = lease_end.saturating_duration_since(Instant::now());
        let lifetime_s = lease_left.saturating_sub(EXPIRY_LAG).as_secs();
        if lifetime_s == 0 {
            return Err(failed(format!(
                "The runner's lease ends too soon to hold {ip}. Check its connection to the cluster"
            )));
        }
        let (cidr, lifetime) = (format!("{ip}/32"), lifetime_s.to_string());
        let address = ["address", "replace", &cidr, "dev", &link.name, "scope", "host"];
        let lifetimes = ["valid_lft", &lifetime, "preferred_lft", &lifetime];
        IP.run(&[&address[..], &lifetimes[..]].concat()).await.map_err(failed)?;
        let announced = self.announce(link, ip, lease_end).await;
        if announced.is_err() && !was_present {
            // Neighbors still send to the previous holder. If this fails too, the address expires.
            remove(link, ip).await.ok();
        }
        announced.map_err(failed)
    }

    pub(super) async fn detach(&self, ip: Ipv4Addr) -> Result<(), String> {
        self.announced().remove(&ip);
        let links = links::list().await?;
        refuse_foreign(&links, ip)?;
        for link in links.iter().filter(|link| link.address(ip).is_some()) {
            // The address can expire between the listing and the removal.
            if let Err(error) = remove(link, ip).await
                && links::host_addresses().await?.contains(&ip)
            {
                return Err(error);
            }
        }
        Ok(())
    }

    /// Sends a gratuitous ARP request if one is due, which takes a second.
    async fn announce(&self, link: &Link, ip: Ipv4Addr, lease_end: Instant) -> Result<(), String> {
        let (before, now) = (self.announced().get(&ip).copied(), Instant::now());
        if before.is_some_and(|before| {
            before.count >= ANNOUNCEMENTS_AT_CLAIM && now < before.last + ANNOUNCE_INTERVAL
        }) {
            return Ok(());
        }
        if now >= lease_end {
            return Err(format!("The runner's lease ended before {ip} was announced"));
        }
        ARPING.run(&["-q", "-U", "-c", "1", "-I", &link.name, &ip.to_string()]).await?;
        let count = before.map_or(1, |before| before.count.saturating_add(1));
        self.announced().insert(ip, Announced { count, last: now });
        Ok(())
    }

    /// The interface for `ip`, if this machine is able to hold the address on it.
    fn choose<'a>(&self, links: &'a [Link], ip: Ipv4Addr) -> Result<&'a Link, String> {
        ARPING.path()?;
        refuse_foreign(links, ip)?;
        let link = match &self.interface {
            Some(name) => links.iter().find(|link| link.name == *name).ok_or_else(|| {
                format!("This machine has no interface {name:?}. Correct egress_interface")
            })?,
            None => by_subnet(links, ip).ok_or_else(|| {
                format!("No interface is in a subnet that contains {ip}. Set egress_interface")
            })?,
        };
        let name = &link.name;
        if !link.uses_arp {
            return Err(format!(
                "Interface {name} does not use ARP, so {ip} cannot move to it. Set \
                 egress_interface to an Ethernet interface"
            ));
        }
        if !link.is_up {
            return Err(format!("Interface {name} is down, so it cannot hold {ip}. Bring it up"));
        }
        match arp_ignore("all").max(arp_ignore(name)) {
            mode @ (2 | 3 | 8) => Err(format!(
                "Interface {name} would not answer ARP requests for {ip}, because the sysctl \
                 arp_ignore is {mode}. Set it to 0 or 1, for {name} and for all"
            )),
            _ => Ok(link),
        }
    }

    fn announced(&self) -> MutexGuard<'_, BTreeMap<Ipv4Addr, Announced>> {
        self.announced.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The interface with the smallest subnet that contains `ip`.
fn by_subnet(links: &[Link], ip: Ipv4Addr) -> Option<&Link> {
    let addresses = links.iter().flat_map(|link| link.addresses.iter().map(move |at| (link, at)));
    let fitting = addresses.filter(|(_, address)| address.subnet_contains(ip));
    fitting.max_by_key(|(link, address)| (address.prefix_len, link.is_up)).map(|(link, _)| link)
}

/// Fails if something other than this provider has configured `ip`.
fn refuse_foreign(links: &[Link], ip: Ipv4Addr) -> Result<(), String> {
    for link in links {
        let mut copies = link.addresses.iter().filter(|address| address.ip == ip);
        if copies.any(|copy| !(copy.prefix_len == 32 && copy.has_host_scope && copy.expires)) {
            return Err(format!(
                "The address {ip} is configured on {} outside Bessemer, so it cannot move between \
                 machines. Remove it there, or set egress_provider to static",
                link.name
            ));
        }
    }
    Ok(())
}

async fn remove(link: &Link, ip: Ipv4Addr) -> Result<(), String> {
    IP.run(&["address", "delete", &format!("{ip}/32"), "dev", &link.name]).await.map(drop)
}

/// The kernel's default, 0, if the sysctl cannot be read.
fn arp_ignore(interface: &str) -> u8 {
    let text = std::fs::read_to_string(format!("/proc/sys/net/ipv4/conf/{interface}/arp_ignore"));
    text.ok().and_then(|text| text.trim().parse().ok()).unwrap_or(0)
}
