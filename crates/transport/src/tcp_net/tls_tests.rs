//! Peer TLS over real sockets: identities, modes, and changes of policy.

use bessemer_tls::Pem;
use bessemer_tls::certificate::Certificate;
use bessemer_tls::identity::node_uri;
use bessemer_tls::issue::{Ca, Validity};
use bessemer_tls::peer::PeerTls;

use super::*;
use crate::greeting::PeerKeys;
use crate::security::Policy;

const WAIT: Duration = Duration::from_secs(20);

type Ends = (TcpSender, PeerReceiver);

fn new_ca() -> Ca {
    Ca::new("test", Validity::days(1)).unwrap()
}

fn tls(cluster: &str, node: u64, signer: &Ca, trusted: &[&Ca]) -> Arc<PeerTls> {
    let issued =
        signer.issue(&["host"], Some(&node_uri(cluster, node)), Validity::days(1)).unwrap();
    let pem = |text: &str| Pem::new("file", text.as_bytes());
    let own = Certificate::load(&pem(&issued.cert_pem), &pem(&issued.key_pem)).unwrap();
    let trusted: String = trusted.iter().map(|ca| ca.cert_pem()).collect();
    Arc::new(PeerTls::new(cluster, node, &own, &pem(&trusted)).unwrap())
}

async fn net(token: &str, policy: Policy) -> TcpNet {
    let security = Security::new(PeerKeys::of([token]));
    security.set_policy(policy);
    TcpNet::bind("127.0.0.1:0".parse().unwrap(), security).await.unwrap()
}

/// Connects to `to` as node 2. Returns the ends of both sides.
async fn connect(from: &TcpNet, to: &TcpNet) -> io::Result<(Ends, Ends)> {
    let address = to.local_address().to_string();
    let outbound = from.connect(NodeId(2), &address, Channel::Append, 20_000).await?;
    let (_, sender, receiver) = timeout(WAIT, to.accept()).await.unwrap().unwrap();
    Ok((outbound, (sender, receiver)))
}

async fn delivers(sender: &mut TcpSender, receiver: &mut PeerReceiver, bytes: usize) -> bool {
    let _ = sender.send(vec![7; bytes]).await;
    let received = timeout(WAIT, receiver.receive()).await.expect("a message or the end");
    received.is_ok_and(|message| message == Some(vec![7; bytes]))
}

#[tokio::test]
async fn certificates_replace_the_token_and_every_message_is_flushed() {
    let ca = new_ca();
    let a = net("one token", Policy::Require(tls("c", 1, &ca, &[&ca]))).await;
    let b = net("another", Policy::Require(tls("c", 2, &ca, &[&ca]))).await;
    let ((mut to_b, mut from_b), (mut to_a, mut from_a)) = connect(&a, &b).await.unwrap();
    for bytes in [0, 1, 70_000, MESSAGE_BYTES_MAX] {
        assert!(delivers(&mut to_b, &mut from_a, bytes).await);
        assert!(delivers(&mut to_a, &mut from_b, bytes).await);
    }
    from_a.check_sender(NodeId(1)).unwrap();
    from_a.check_sender(NodeId(3)).unwrap_err();
    drop(to_b);
    assert_eq!(timeout(WAIT, from_a.receive()).await.unwrap().unwrap(), None);
}

#[tokio::test]
async fn the_dialer_requires_the_node_that_it_dials() {
    let (ca, foreign) = (new_ca(), new_ca());
    let a = net("", Policy::Require(tls("c", 1, &ca, &[&ca]))).await;
    for (answering, part) in [
        (tls("c", 3, &ca, &[&ca]), "is for node 3, not node 2"),
        (tls("other", 2, &ca, &[&ca]), "not for a node of cluster c"),
        (tls("c", 2, &foreign, &[&ca, &foreign]), "not signed by a CA in peer_tls_ca_file"),
    ] {
        let b = net("", Policy::Require(answering)).await;
        let error = connect(&a, &b).await.err().expect(part).to_string();
        assert!(error.contains(part), "{error}");
    }
}

#[tokio::test]
async fn modes_that_are_one_step_apart_communicate() {
    let ca = new_ca();
    let policy = |step: usize, node| {
        let own = tls("c", node, &ca, &[&ca]);
        [
            Policy::Clear,
            Policy::Accept(own.clone()),
            Policy::Prefer(own.clone()),
            Policy::Require(own),
        ][step]
            .clone()
    };
    for (dialer, acceptor) in (0..4).flat_map(|dialer| (0..4).map(move |other| (dialer, other))) {
        let (a, b) = (net("t", policy(dialer, 1)).await, net("t", policy(acceptor, 2)).await);
        let uses_tls = dialer >= 2;
        let expected = if uses_tls { acceptor >= 1 } else { acceptor < 3 };
        let connected = connect(&a, &b).await;
        assert_eq!(connected.is_ok(), expected, "{dialer} to {acceptor}");
        assert_eq!(a.inner.security.connections(uses_tls), usize::from(expected));
    }
}

#[tokio::test]
async fn a_new_policy_closes_only_the_connections_that_it_forbids() {
    let (old, new) = (new_ca(), new_ca());
    let both = [&old, &new];
    let b = net("t", Policy::Accept(tls("c", 2, &new, &both))).await;
    let mut open = Vec::new();
    for policy in [
        Policy::Clear,
        Policy::Require(tls("c", 1, &old, &both)),
        Policy::Require(tls("c", 3, &new, &both)),
    ] {
        open.push(connect(&net("t", policy).await, &b).await.unwrap());
    }
    for (trusted, expected) in [(&both[..], [false, true, true]), (&[&new], [false, false, true])] {
        b.inner.security.set_policy(Policy::Require(tls("c", 2, &new, trusted)));
        for (((to_b, from_b), (to_a, from_a)), expected) in open.iter_mut().zip(expected) {
            assert_eq!(delivers(to_b, from_a, 1).await, expected);
            assert_eq!(delivers(to_a, from_b, 1).await, expected);
        }
    }
}
