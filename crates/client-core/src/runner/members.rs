//! The members' addresses that a runner learns, and its use of one while the configured ones fail.
//!
//! Invariants: only a probe goes to a learned address before that has responded as a healthy node
//! that accepts the token; it has the scheme and the CAs of the configured addresses; the runner
//! returns to a configured address as soon as one responds likewise.

use std::future::pending;
use std::time::Duration;

use bessemer_wire_core::v1::GetGroupsRequest;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

use super::{Calls, JOIN_TIME_MAX, Runner};
use crate::endpoints::Link;
use crate::fallback_file::scheme_of;

const MEMBERS_MAX: usize = 32;
/// The longest host name, with a port.
const ADDRESS_BYTES_MAX: usize = 260;
/// Before each probe of a learned address. An ordinary failover needs less.
const PROBE_PAUSE: Duration = Duration::from_millis(500);
/// For a configured address to respond after a learned one has.
const PREFERENCE_TIME: Duration = Duration::from_secs(1);
/// Between probes of the configured addresses while a fallback is in use.
const RETURN_PERIOD: Duration = Duration::from_secs(5);

/// `host:port` of a URL or an address.
pub(super) fn address_of(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, address)| address).trim_end_matches('/')
}

fn is_address(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte);
    (1..=ADDRESS_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_allowed)
}

/// The `members` that a client of `urls` may use as a fallback.
///
/// Without TLS, nothing shows who responds at an address, and a tunnel or a proxy may protect the
/// configured one. So such a client must have shown that it is in the members' network, by being
/// configured with one of them now or when it last learned some.
fn usable(urls: &[String], members: &[String], was_direct: bool) -> Vec<String> {
    let is_configured = |member: &str| urls.iter().any(|url| address_of(url) == member);
    let members = members.iter().map(|member| address_of(member));
    if scheme_of(urls) == "http://" && !was_direct && !members.clone().any(is_configured) {
        return Vec::new();
    }
    let others = members.filter(|member| is_address(member) && !is_configured(member));
    others.take(MEMBERS_MAX).map(str::to_owned).collect()
}

impl Runner {
    /// The addresses, as `host:port`, of the members that are not among the configured ones.
    pub fn learned(&self) -> watch::Receiver<Vec<String>> {
        self.learned.subscribe()
    }

    /// Starts with what `learned` was in an earlier run that had the same configured addresses.
    pub fn recall(&self, learned: &[String]) {
        self.learned.send_replace(usable(self.urls(), learned, true));
    }

    /// The configured addresses.
    pub fn urls(&self) -> &[String] {
        &self.client.shared.endpoints.urls
    }

    /// The URL of the learned address that is in use, if one is.
    pub fn fallback(&self) -> watch::Receiver<Option<String>> {
        self.client.shared.endpoints.fallback_url()
    }

    /// An empty list, from a node that knows no members yet, changes nothing.
    pub(super) fn learn(&self, members: &[String]) {
        if !members.is_empty() {
            self.learned.send_if_modified(|known| {
                let learned = usable(self.urls(), members, !known.is_empty());
                std::mem::replace(known, learned) != *known
            });
        }
    }

    /// Moves the calls to a learned address while the configured ones fail, and back. It never
    /// ends. Without it, only the configured addresses are used.
    pub async fn follow_members(self) {
        let endpoints = &self.client.shared.endpoints;
        loop {
            endpoints.wait_for_failing(true).await;
            let link = tokio::select! {
                () = endpoints.wait_for_failing(false) => continue,
                link = self.healthy_member() => link,
            };
            if let Some(index) = self.healthy_configured(PREFERENCE_TIME).await {
                endpoints.move_to(index);
                continue;
            }
            endpoints.fall_back(link);
            tokio::select! {
                () = endpoints.left(endpoints.current().0) => {}
                index = self.recovered_configured() => endpoints.move_to(index),
            }
        }
    }

    /// Waits until a learned address responds. Each is probed on its own, so none delays another.
    async fn healthy_member(&self) -> Link {
        let mut learned = self.learned();
        loop {
            let (scheme, mut probes) = (scheme_of(self.urls()), JoinSet::new());
            for address in learned.borrow_and_update().iter() {
                probes.spawn(self.clone().healthy_at(format!("{scheme}{address}")));
            }
            tokio::select! {
                Some(Ok(link)) = probes.join_next() => return link,
                _ = learned.changed() => {}
            }
        }
    }

    async fn healthy_at(self, url: String) -> Link {
        loop {
            sleep(PROBE_PAUSE).await;
            let Ok(link) = Link::new(&url, &self.client.shared.endpoints.trust) else {
                return pending().await;
            };
            if self.is_healthy(link.channel.clone(), JOIN_TIME_MAX).await {
                return link;
            }
        }
    }

    async fn recovered_configured(&self) -> usize {
        loop {
            sleep(RETURN_PERIOD).await;
            if let Some(index) = self.healthy_configured(JOIN_TIME_MAX).await {
                return index;
            }
        }
    }

    /// The position of the first configured address that responds within `time_max`.
    async fn healthy_configured(&self, time_max: Duration) -> Option<usize> {
        let (endpoints, mut probes) = (&self.client.shared.endpoints, JoinSet::new());
        for index in 0..endpoints.count() {
            let (runner, channel) = (self.clone(), endpoints.channel(index));
            probes.spawn(async move { (index, runner.is_healthy(channel, time_max).await) });
        }
        while let Some(Ok((index, is_healthy))) = probes.join_next().await {
            if is_healthy {
                return Some(index);
            }
            endpoints.reconnect_unused(index);
        }
        None
    }

    async fn is_healthy(&self, channel: Channel, time_max: Duration) -> bool {
        let mut calls = Calls::new(channel);
        let asked = calls.get_groups(self.client.shared.request(GetGroupsRequest {}));
        matches!(timeout(time_max, asked).await, Ok(Ok(found)) if !found.get_ref().unhealthy)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn learned(urls: &str, members: &str, was_direct: bool) -> String {
        let list = |text: &str| Vec::from_iter(text.split(' ').map(str::to_owned));
        usable(&list(urls), &list(members), was_direct).join(" ")
    }

    #[test]
    fn a_token_goes_in_clear_text_only_to_the_network_that_it_was_configured_for() {
        assert_eq!(learned("https://lb:443", "a:1 b:1", false), "a:1 b:1");
        assert_eq!(learned("http://tunnel:1", "a:1 b:1", false), "");
        assert_eq!(learned("http://a:1/", "a:1 b:1", false), "b:1");
        assert_eq!(learned("http://a:1", "c:1 d:1", true), "c:1 d:1");
        assert_eq!(scheme_of(&["http://a:1".into(), "HTTPS://b:1".into()]), "https://");
    }

    #[test]
    fn a_member_chooses_only_a_host_and_a_port() {
        assert_eq!(learned("https://lb:1", "http://a:1 u@b:1 c:1/x [::1]:1", false), "a:1 [::1]:1");
        let many = learned("https://lb:1", &["a:1"; 99].join(" "), false);
        assert_eq!(many.split(' ').count(), MEMBERS_MAX);
    }
}
