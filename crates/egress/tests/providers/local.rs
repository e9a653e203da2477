//! Providers `local` and `static`, on a veth pair whose other end is a neighbor's.

use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::process::{Child, Stdio};
use std::time::Duration;

use bessemer_egress::provider::{Attacher, Pair, host_addresses};

use crate::namespace::{assert_contains, command, eventually, isolated, run, skip_time};

const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 9, 0, 9);
const PAIR: Pair = Pair { local: ADDRESS, public: ADDRESS };
const LEASE: Duration = Duration::from_secs(600);
const MAC: &str = "02:00:00:00:00:01";

/// A second namespace on the link `lan0`. Its process ends when its input is closed.
struct Neighbor(Child);

impl Neighbor {
    async fn new() -> Neighbor {
        let child = command("unshare").args(["--net", "cat"]).stdin(Stdio::piped()).spawn();
        let neighbor = Neighbor(child.unwrap());
        let pid = neighbor.0.id();
        let namespace = |pid: &str| std::fs::read_link(format!("/proc/{pid}/ns/net")).unwrap();
        eventually(|| namespace(&pid.to_string()) != namespace("self")).await;
        run(&format!("ip link add lan0 address {MAC} type veth peer name lan1 netns {pid}"));
        run("ip address add 10.9.0.1/24 dev lan0");
        run("ip link set lan0 up");
        neighbor.run("ip address add 10.9.0.2/24 dev lan1");
        neighbor.run("ip link set lan1 up");
        eventually(|| run("ip link show lan0").contains("state UP")).await;
        neighbor
    }

    fn run(&self, line: &str) -> String {
        run(&format!("nsenter --net --target {} {line}", self.0.id()))
    }

    fn remember_another_holder(&self) {
        self.run("ip neighbor replace 10.9.0.9 dev lan1 lladdr 02:00:00:00:00:99 nud stale");
    }

    fn sends_here(&self) -> bool {
        self.run("ip neighbor show 10.9.0.9").contains(MAC)
    }
}

impl Drop for Neighbor {
    fn drop(&mut self) {
        self.0.wait().ok();
    }
}

fn is_present() -> bool {
    run("ip -4 address show").contains("10.9.0.9/")
}

#[test]
fn claims_announces_and_gives_up() {
    isolated(&[], async || {
        let (neighbor, attacher) = (Neighbor::new().await, Attacher::local(None));
        attacher.check(PAIR).await.unwrap();
        assert!(!is_present());

        for _ in 0..3 {
            neighbor.remember_another_holder();
            attacher.attach(PAIR, LEASE).await.unwrap();
            eventually(|| neighbor.sends_here()).await;
        }
        assert!(host_addresses().await.unwrap().contains(&ADDRESS));
        attacher.check(PAIR).await.unwrap();
        assert_contains(&neighbor.run("arping -f -w 30 -I lan1 10.9.0.9"), MAC);

        neighbor.remember_another_holder();
        skip_time(Duration::from_secs(15));
        attacher.attach(PAIR, LEASE).await.unwrap();
        eventually(|| neighbor.sends_here()).await;

        // A restarted process recognizes the address as its own.
        for attacher in [Attacher::local(None), attacher] {
            attacher.detach(PAIR).await.unwrap();
            assert!(!is_present());
        }
    });
}

#[test]
fn address_ends_with_the_lease() {
    isolated(&[], async || {
        let (_neighbor, attacher) = (Neighbor::new().await, Attacher::local(None));
        let error = attacher.attach(PAIR, Duration::from_millis(1_500)).await.unwrap_err();
        assert_contains(&error.message, "lease ends too soon");
        assert!(!error.is_unknown && !is_present());

        attacher.attach(PAIR, LEASE).await.unwrap();
        assert!(is_present());
        attacher.attach(PAIR, Duration::from_secs(5)).await.unwrap();
        eventually(|| !is_present()).await;
    });
}

#[test]
fn address_is_never_the_default_source() {
    isolated(&[], async || {
        let _neighbor = Neighbor::new().await;
        Attacher::local(None).attach(PAIR, LEASE).await.unwrap();
        // As when DHCP changes the primary address.
        std::fs::write("/proc/sys/net/ipv4/conf/lan0/promote_secondaries", "1").unwrap();
        run("ip address delete 10.9.0.1/24 dev lan0");
        run("ip address add 10.9.0.3/24 dev lan0");
        run("ip route add default via 10.9.0.2");
        assert!(is_present());
        for destination in ["10.9.0.2:9", "192.0.2.1:9"] {
            let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
            socket.connect(destination).unwrap();
            assert_eq!(socket.local_addr().unwrap().ip(), IpAddr::from([10, 9, 0, 3]));
        }
    });
}

#[test]
fn leaves_the_operators_address_alone() {
    isolated(&[], async || {
        let (_neighbor, attacher) = (Neighbor::new().await, Attacher::local(None));
        for form in ["/24", "/32 scope host", "/24 valid_lft 900 preferred_lft 900"] {
            run(&format!("ip address add 10.9.0.9{form} dev lan0"));
            let expected = "is configured on lan0 outside Bessemer";
            assert_contains(&attacher.check(PAIR).await.unwrap_err(), expected);
            assert_contains(&attacher.attach(PAIR, LEASE).await.unwrap_err().message, expected);
            assert_contains(&attacher.detach(PAIR).await.unwrap_err(), expected);
            run(&format!("ip address delete 10.9.0.9{form} dev lan0"));
        }
    });
}

#[test]
fn needs_an_interface_that_fits() {
    isolated(&[], async || {
        let neighbor = Neighbor::new().await;
        let refusal = async |interface: Option<&str>, pair| {
            let attacher = Attacher::local(interface.map(str::to_owned));
            let error = attacher.attach(pair, LEASE).await.unwrap_err();
            assert_eq!(attacher.check(pair).await, Err(error.message.clone()));
            assert!(!error.is_unknown);
            error.message
        };
        let outside = Pair { local: Ipv4Addr::new(192, 0, 2, 9), ..PAIR };
        assert_contains(&refusal(None, outside).await, "Set egress_interface");
        assert_contains(&refusal(Some("-x; y"), PAIR).await, "has no interface \"-x; y\"");
        assert_contains(&refusal(Some("lo"), PAIR).await, "does not use ARP");
        Attacher::local(Some("lan0".into())).attach(outside, LEASE).await.unwrap();
        assert_contains(&run("ip address show lan0"), "192.0.2.9/32");

        std::fs::write("/proc/sys/net/ipv4/conf/all/arp_ignore", "2").unwrap();
        assert_contains(&refusal(None, PAIR).await, "arp_ignore is 2");
        neighbor.run("ip link set lan1 down");
        assert_contains(&refusal(None, PAIR).await, "lan0 is down");
        assert!(!is_present());
    });
}

#[test]
fn names_a_missing_program() {
    isolated(&[("PATH", "/nonexistent")], async || {
        let _neighbor = Neighbor::new().await;
        let error = Attacher::local(None).attach(PAIR, LEASE).await.unwrap_err();
        assert_contains(&error.message, "Install the package iputils-arping");
        assert!(!is_present());
    });
}

#[test]
fn undoes_a_claim_that_it_cannot_announce() {
    let programs = concat!(env!("CARGO_TARGET_TMPDIR"), "/egress-programs");
    isolated(&[("PATH", programs)], async || {
        let _neighbor = Neighbor::new().await;
        std::fs::create_dir_all(programs).unwrap();
        run(&format!("ln -sf /bin/false {programs}/arping"));
        let error = Attacher::local(None).attach(PAIR, LEASE).await.unwrap_err();
        assert_contains(&error.message, "-I lan0 10.9.0.9` failed: exit status: 1");
        assert!(!error.is_unknown && !is_present());
    });
}

#[test]
fn static_address_must_be_on_the_machine() {
    isolated(&[], async || {
        let attacher = Attacher::fixed();
        let expected = "10.9.0.9 is not on any interface";
        assert_contains(&attacher.check(PAIR).await.unwrap_err(), expected);
        assert!(!attacher.attach(PAIR, LEASE).await.unwrap_err().is_unknown);

        run("ip address add 10.9.0.9/32 dev lo");
        attacher.check(PAIR).await.unwrap();
        attacher.attach(PAIR, LEASE).await.unwrap();
        attacher.detach(PAIR).await.unwrap();
        assert_eq!(host_addresses().await.unwrap(), [Ipv4Addr::LOCALHOST, ADDRESS]);
    });
}
