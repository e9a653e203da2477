//! Divides a group's subnet into slices, and gives each project as many as its networks need.
//!
//! Not here: clearing the conntrack entries of a slice that changes its owner (`firewall`).
//! Invariant: a slice changes its owner only while none of its addresses is leased or is used by
//! a container.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::path::Path;
use std::{fs, io};

use ipnet::Ipv4Net;

/// Eight addresses. Most projects need one; each `--reuse` container needs another.
const SLICE_PREFIX: u8 = 29;

/// The project of each slice that has one.
pub(crate) type Owners = BTreeMap<Ipv4Net, u64>;

pub(crate) fn slice_of(address: Ipv4Addr) -> Ipv4Net {
    Ipv4Net::new(address, SLICE_PREFIX).expect("the prefix is valid").trunc()
}

fn addresses(slice: Ipv4Net) -> impl Iterator<Item = Ipv4Addr> {
    (slice.network().to_bits()..=slice.broadcast().to_bits()).map(Ipv4Addr::from_bits)
}

pub(crate) struct Slices {
    subnet: Ipv4Net,
    owners: Owners,
    leased: BTreeSet<Ipv4Addr>,
    /// The slice that was assigned last. The search continues after it, which delays reuse.
    newest: Ipv4Net,
}

impl Slices {
    pub fn new(subnet: Ipv4Net, owners: Owners) -> Slices {
        Slices { subnet, owners, leased: BTreeSet::new(), newest: slice_of(subnet.network()) }
    }

    pub fn owners(&self) -> &Owners {
        &self.owners
    }

    /// An unused address of `project`; `None` if the subnet is full. `used` are the addresses of
    /// the containers that the engine has.
    pub fn lease(&mut self, project: u64, used: &BTreeSet<Ipv4Addr>) -> Option<Ipv4Addr> {
        let is_free =
            |address: &Ipv4Addr| !used.contains(address) && !self.leased.contains(address);
        let own = self.owners.iter().filter(|(_, owner)| **owner == project);
        let mut own = own.flat_map(|(slice, _)| addresses(*slice));
        let address = match own.find(|it| is_free(it) && *it != self.subnet.broadcast()) {
            Some(address) => address,
            None => {
                // The first slice has the gateway.
                let all = self.subnet.subnets(SLICE_PREFIX).ok()?.skip(1);
                let later = all.clone().filter(|slice| *slice > self.newest);
                let slice = later.chain(all).find(|slice| {
                    !self.owners.contains_key(slice) && addresses(*slice).all(|it| is_free(&it))
                })?;
                self.owners.insert(slice, project);
                self.newest = slice;
                slice.network()
            }
        };
        self.leased.insert(address);
        Some(address)
    }

    pub fn leased(&self) -> &BTreeSet<Ipv4Addr> {
        &self.leased
    }

    pub fn release(&mut self, address: Ipv4Addr) {
        self.leased.remove(&address);
    }

    /// Frees the slices that have no leased address, and none of `used`.
    pub fn free_unused(&mut self, used: &BTreeSet<Ipv4Addr>) {
        let busy: BTreeSet<Ipv4Net> = used.union(&self.leased).copied().map(slice_of).collect();
        self.owners.retain(|slice, _| busy.contains(slice));
    }
}

/// What the next start needs to take over running containers. It is not synced, because they end
/// with the machine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Saved {
    pub subnet: Ipv4Net,
    pub bridge: String,
    pub owners: Owners,
}

impl Saved {
    /// `None` if the file is missing or damaged. Running containers then have no network access.
    pub fn read(file: &Path) -> Option<Saved> {
        Saved::parse(&fs::read_to_string(file).ok()?)
    }

    pub fn parse(text: &str) -> Option<Saved> {
        let mut lines = text.lines().map(|line| line.split_once(' '));
        let (subnet, bridge) = lines.next()??;
        let subnet: Ipv4Net = subnet.parse().ok()?;
        let owners = lines.map(|line| {
            let (slice, project) = line?;
            let slice = slice_of(slice.parse::<Ipv4Net>().ok()?.addr());
            subnet.contains(&slice).then_some((slice, project.parse().ok()?))
        });
        Some(Saved { subnet, bridge: bridge.to_owned(), owners: owners.collect::<Option<_>>()? })
    }

    pub fn text(&self) -> String {
        let mut text = format!("{} {}\n", self.subnet, self.bridge);
        text.extend(self.owners.iter().map(|(slice, project)| format!("{slice} {project}\n")));
        text
    }

    pub fn write(&self, file: &Path) -> io::Result<()> {
        let new = file.with_extension("new");
        fs::write(&new, self.text())?;
        fs::rename(new, file)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONE: &BTreeSet<Ipv4Addr> = &BTreeSet::new();

    fn slices() -> Slices {
        Slices::new("10.200.0.0/24".parse().unwrap(), Owners::new())
    }

    fn host(last: u8) -> Ipv4Addr {
        Ipv4Addr::new(10, 200, 0, last)
    }

    #[test]
    fn a_project_grows_by_slices_until_the_subnet_is_full() {
        let mut slices = slices();
        assert_eq!(slices.lease(1, NONE), Some(host(8)));
        assert_eq!(slices.lease(2, NONE), Some(host(16)));
        let rest: Vec<Ipv4Addr> = std::iter::from_fn(|| slices.lease(1, NONE)).collect();
        assert_eq!(rest, (9..16).chain(24..255).map(host).collect::<Vec<_>>());
        assert_eq!(slices.lease(3, NONE), None);
        assert_eq!(slices.lease(2, &BTreeSet::from([host(17)])), Some(host(18)));
    }

    #[test]
    fn a_slice_is_reused_only_when_its_leases_and_containers_are_gone() {
        let mut slices = slices();
        assert!((1..=31).all(|project| slices.lease(project, NONE).is_some()));
        slices.free_unused(NONE);
        assert_eq!(slices.lease(32, NONE), None);
        slices.release(host(16));
        slices.free_unused(&BTreeSet::from([host(16)]));
        assert_eq!(slices.lease(32, NONE), None);
        slices.free_unused(NONE);
        assert_eq!(slices.lease(32, &BTreeSet::from([host(23)])), None, "an unknown container");
        assert_eq!(slices.lease(32, NONE), Some(host(16)));
    }

    #[test]
    fn a_freed_slice_is_reused_last() {
        let mut slices = slices();
        let first = slices.lease(1, NONE).unwrap();
        slices.release(first);
        slices.free_unused(NONE);
        assert_eq!(slices.lease(2, NONE), Some(host(16)));
    }

    #[test]
    fn owners_survive_a_restart_unless_the_file_is_damaged() {
        let dir = tempfile::tempdir().unwrap();
        let (file, mut slices) = (dir.path().join("egress"), slices());
        slices.lease(7, NONE);
        let saved = Saved { subnet: slices.subnet, bridge: "br-a".into(), owners: slices.owners };
        saved.write(&file).unwrap();
        assert_eq!(Saved::read(&file), Some(saved));
        for damaged in
            ["", "10.200.0.0/24 br-a\n10.200.0.8/29", "10.200.0.0/24 br-a\n10.9.0.8/29 1"]
        {
            fs::write(&file, damaged).unwrap();
            assert_eq!(Saved::read(&file), None, "{damaged:?}");
        }
    }
}
