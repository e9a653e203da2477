//! Keeps one group's nftables table, routing rules and conntrack entries as a `Ruleset` requires.
//!
//! Invariants: the routing rule is in place before the table. A lease is renewed only in a table
//! that has the newest ruleset, so an outdated table stops forwarding by itself.

mod nft;
pub(crate) mod render;
mod ruleset;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use bessemer_seam::runtime::SharedRuntime;
use ipnet::Ipv4Net;

pub(crate) use self::nft::Nft;
use self::nft::explain;
use self::render::Listing;
pub(crate) use self::ruleset::{Policy, Probe, Ruleset, Services, Source, is_interface_name};
use crate::kernel::routing::{self, Block};
use crate::kernel::{blocking, conntrack};
use crate::settings::overlap;
use crate::slices::{Owners, Saved};

/// Between two checks of the routing rule, and two attempts after an error.
const UPKEEP_PERIOD: Duration = Duration::from_secs(1);
const COUNTERS_PERIOD: Duration = Duration::from_secs(2);
/// A renewal that took longer has extended the lease by as much, and is repeated.
const RENEWAL_TIME_MAX: Duration = Duration::from_millis(500);
const WRITE_ATTEMPTS_MAX: usize = 4;

/// When the group's lease and that of group 0 end, by the runtime's `elapsed`.
pub(crate) type Leases = [Duration; 2];

pub(crate) struct Table {
    subnet: Ipv4Net,
    runtime: SharedRuntime,
    /// Where `saved` is.
    file: PathBuf,
    saved: Option<Saved>,
    /// That of an earlier start, whose table may be left.
    former_subnet: Option<Ipv4Net>,
    /// This process has tried to write the table.
    is_written: bool,
    installed: Option<Installed>,
    /// The owners when conntrack entries were last deleted.
    swept: Owners,
    upkeep_at: Duration,
    /// Why the last attempt failed. The next is at `upkeep_at`.
    error: Option<String>,
    /// Denied packets by project, and repairs, since the caller last took them.
    pub denied: BTreeMap<u64, u64>,
    pub repairs: u64,
}

struct Installed {
    ruleset: Ruleset,
    listing: Listing,
    /// `Nft::epoch` before the last read-back that matched.
    epoch: u64,
    read_at: Duration,
    /// As they are in the table; `None` if that is not known exactly.
    leases: Option<Leases>,
}

impl Table {
    pub fn new(
        subnet: Ipv4Net,
        file: PathBuf,
        saved: Option<Saved>,
        runtime: SharedRuntime,
    ) -> Table {
        let swept = saved.as_ref().map(|saved| saved.owners.clone()).unwrap_or_default();
        Table {
            subnet,
            runtime,
            file,
            former_subnet: saved.as_ref().map(|saved| saved.subnet),
            saved,
            is_written: false,
            installed: None,
            swept,
            upkeep_at: Duration::ZERO,
            error: None,
            denied: BTreeMap::new(),
            repairs: 0,
        }
    }

    /// The generation id at which the table is known to be right.
    pub fn verified_generation(&self, nft: &Nft) -> Option<u32> {
        nft.generation_in(self.installed.as_ref()?.epoch)
    }

    /// On success, the kernel has had `ruleset` at some time during the call.
    pub async fn reconcile(
        &mut self,
        nft: &mut Nft,
        ruleset: &Ruleset,
        leases: Leases,
    ) -> Result<(), String> {
        if let Some(error) = self.error.clone().filter(|_| self.runtime.elapsed() < self.upkeep_at)
        {
            return Err(error);
        }
        let result = self.converge(nft, ruleset, leases).await;
        self.error = result.clone().err();
        if result.is_err() {
            self.installed = None;
            self.upkeep_at = self.runtime.elapsed() + UPKEEP_PERIOD;
            let bridge = ruleset.bridge.clone();
            // If this fails too, the leases in the table still expire.
            let _ = blocking(move || routing::set_rule(&bridge, Block::All, true)).await;
        }
        result
    }

    /// Stops forwarding while there is no ruleset, since the table may be outdated.
    pub async fn block(&mut self) {
        let now = self.runtime.elapsed();
        if (self.installed.take().is_some() || now >= self.upkeep_at)
            && let Some(bridge) = self.saved.as_ref().map(|saved| saved.bridge.clone())
        {
            self.upkeep_at = now + UPKEEP_PERIOD;
            // If this fails, the leases in the table still expire.
            let _ = blocking(move || routing::set_rule(&bridge, Block::All, true)).await;
        }
    }

    async fn converge(
        &mut self,
        nft: &mut Nft,
        ruleset: &Ruleset,
        leases: Leases,
    ) -> Result<(), String> {
        let (epoch, now) = (nft.epoch()?, self.runtime.elapsed());
        self.save(ruleset).await?;
        let Some(installed) = &self.installed else {
            return self.install(nft, ruleset, leases).await;
        };
        let (is_current, is_idle) = (installed.ruleset == *ruleset, ruleset.owners.is_empty());
        let counters_are_due = !is_idle && now >= installed.read_at + COUNTERS_PERIOD;
        let is_doubted = installed.epoch != epoch;
        if (is_doubted || !is_current || counters_are_due) && !self.read_back(nft, epoch).await {
            self.note_repair("nftables table");
            self.installed = None;
        }
        let Some(installed) = self.installed.as_mut().filter(|_| is_current) else {
            return self.install(nft, ruleset, leases).await;
        };
        // The read-back does not compare the elements of the lease sets.
        if !is_idle && (is_doubted || installed.leases != Some(leases)) {
            let began = self.runtime.elapsed();
            let left = leases.map(|until| until.saturating_sub(began));
            let script = render::renewal(ruleset, left);
            if nft.write(&script, render::renews_any(left)).await.is_err() {
                self.note_repair("nftables table");
                self.installed = None;
                return self.install(nft, ruleset, leases).await;
            }
            installed.leases =
                (self.runtime.elapsed() < began + RENEWAL_TIME_MAX).then_some(leases);
        }
        if now >= self.upkeep_at && self.keep_routing_rule(&ruleset.bridge).await? {
            self.note_repair("routing rule");
        }
        Ok(())
    }

    fn note_repair(&mut self, what: &str) {
        let subnet = self.subnet;
        tracing::warn!(%subnet, "the egress {what} was changed or removed; repairing it");
        self.repairs += 1;
    }

    /// Records the slices before a container can use them, and forgets a former bridge.
    async fn save(&mut self, ruleset: &Ruleset) -> Result<(), String> {
        let (bridge, owners) = (ruleset.bridge.clone(), ruleset.owners.clone());
        let saved = Saved { subnet: self.subnet, bridge, owners };
        if self.saved.as_ref() == Some(&saved) {
            return Ok(());
        }
        let former =
            self.saved.as_ref().map(|it| it.bridge.clone()).filter(|it| *it != saved.bridge);
        // A full disk must not cut off running tasks, and a freed slice may stay in the file.
        let only_frees = self.saved.as_ref().is_some_and(|old| {
            (old.subnet, &old.bridge) == (saved.subnet, &saved.bridge)
                && saved.owners.iter().all(|(slice, owner)| old.owners.get(slice) == Some(owner))
        });
        let file = self.file.clone();
        let written = blocking(move || {
            former.as_deref().map_or(Ok(()), remove_routing_rules)?;
            saved.write(&file).map(|()| saved)
        });
        match written.await {
            Ok(saved) => self.saved = Some(saved),
            Err(_) if only_frees => {}
            Err(error) => return Err(format!("cannot update {}: {error}", self.file.display())),
        }
        Ok(())
    }

    /// Whether the table is as it was written. Also collects its counters.
    async fn read_back(&mut self, nft: &Nft, epoch: u64) -> bool {
        let Some(installed) = &mut self.installed else { return false };
        let Ok(text) = nft.list_table(&render::table_name(self.subnet)).await else { return false };
        let listing = Listing::parse(&text);
        count_denied(&mut self.denied, Some(&installed.listing), &listing);
        installed.listing.denied = listing.denied;
        (installed.epoch, installed.read_at) = (epoch, self.runtime.elapsed());
        listing.rules == installed.listing.rules
    }

    /// Returns whether the rule was missing.
    async fn keep_routing_rule(&mut self, bridge: &str) -> Result<bool, String> {
        self.upkeep_at = self.runtime.elapsed() + UPKEEP_PERIOD;
        let bridge = bridge.to_owned();
        let added = blocking(move || {
            let was_missing = routing::set_rule(&bridge, Block::Unmarked, true)?;
            routing::use_marks_in_reverse_path().map(|()| was_missing)
        });
        added.await.map_err(|error| explain("cannot set up the egress routing rule", &error))
    }

    async fn install(
        &mut self,
        nft: &mut Nft,
        ruleset: &Ruleset,
        leases: Leases,
    ) -> Result<(), String> {
        self.keep_routing_rule(&ruleset.bridge).await?;
        if !self.is_written {
            // The bridge has this subnet now, so other tables for it are leftovers.
            let tables = nft.list_tables().await?;
            let others = render::table_subnets(&tables).filter(|it| *it != self.subnet);
            for other in
                others.filter(|it| overlap(it, &self.subnet) || Some(*it) == self.former_subnet)
            {
                nft.write(&render::removal(other), true).await?;
            }
        }
        self.is_written = true;
        let old = self.installed.take();
        let installed = self.write(nft, ruleset, old.as_ref(), leases).await?;
        let only_probes_differ = old.is_some_and(|old| {
            old.epoch == installed.epoch
                && Ruleset { probes: ruleset.probes.clone(), ..old.ruleset } == *ruleset
        });
        if !only_probes_differ {
            let (ruleset, previous) = (ruleset.clone(), self.swept.clone());
            let swept = blocking(move || {
                conntrack::delete(|flow| ruleset.is_stale(flow, &previous))?;
                routing::set_rule(&ruleset.bridge, Block::All, false).map(|_| ruleset.owners)
            });
            let failed = |error| explain("cannot delete conntrack entries", &error);
            self.swept = swept.await.map_err(failed)?;
        }
        self.installed = Some(installed);
        Ok(())
    }

    /// Writes the table, and reads it back as the reference for later comparisons. If another
    /// program wrote meanwhile, the listing is trusted only once a second attempt gives the same.
    async fn write(
        &mut self,
        nft: &mut Nft,
        ruleset: &Ruleset,
        mut old: Option<&Installed>,
        leases: Leases,
    ) -> Result<Installed, String> {
        let mut previous = None;
        for _ in 0..WRITE_ATTEMPTS_MAX {
            let (epoch, began) = (nft.epoch()?, self.runtime.elapsed());
            let intact = old.take().filter(|old| old.epoch == epoch);
            let script = render::table(ruleset, intact.map(|old| &old.ruleset))
                + &render::renewal(ruleset, leases.map(|until| until.saturating_sub(began)));
            match nft.write(&script, true).await {
                Err(_) if intact.is_some() => continue,
                written => written?,
            }
            let leases = (self.runtime.elapsed() < began + RENEWAL_TIME_MAX).then_some(leases);
            let listed = nft.list_table(&render::table_name(self.subnet)).await;
            let is_undisturbed = nft.epoch()? == epoch;
            let listing = match listed {
                Ok(text) => Listing::parse(&text),
                Err(error) if is_undisturbed => return Err(error),
                Err(_) => continue,
            };
            count_denied(&mut self.denied, intact.map(|old| &old.listing), &listing);
            if is_undisturbed || previous.as_ref() == Some(&listing.rules) {
                let ruleset = ruleset.clone();
                return Ok(Installed { ruleset, listing, epoch, read_at: began, leases });
            }
            previous = Some(listing.rules);
        }
        let why = "another program keeps changing the egress table. Make it ignore the tables \
                   named bessemer_*";
        Err(why.to_owned())
    }

    /// Removes the table and the routing rules, once no task runs.
    pub async fn remove(&mut self, nft: &mut Nft) -> Result<(), String> {
        self.installed = None;
        if let Some(Saved { bridge, .. }) = self.saved.take() {
            let file = self.file.clone();
            let removed =
                blocking(move || remove_routing_rules(&bridge).and(std::fs::remove_file(file)));
            removed
                .await
                .map_err(|error| explain("cannot remove the egress routing rule", &error))?;
        }
        if std::mem::take(&mut self.is_written) {
            nft.write(&render::removal(self.subnet), true).await?;
        }
        Ok(())
    }
}

fn remove_routing_rules(bridge: &str) -> std::io::Result<()> {
    routing::set_rule(bridge, Block::All, false)?;
    routing::set_rule(bridge, Block::Unmarked, false).map(drop)
}

/// Adds what the counters of `listing` have gained since `before`.
fn count_denied(totals: &mut BTreeMap<u64, u64>, before: Option<&Listing>, listing: &Listing) {
    for (project, count) in &listing.denied {
        let before = before.and_then(|before| before.denied.get(project)).copied().unwrap_or(0);
        // A lower count means that someone has reset the counter.
        *totals.entry(*project).or_default() += count.checked_sub(before).unwrap_or(*count);
    }
}
