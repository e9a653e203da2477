//! Mutual TLS between nodes. The URI in a certificate identifies a node; its address does not.
//!
//! Invariants: both sides present a chain to a trusted CA that names a node of this cluster;
//! sessions are never resumed, so every connection is checked against the current CAs.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{
    ClientConfig, CommonState, DigitallySignedStruct, Error, RootCertStore, ServerConfig,
    SignatureScheme,
};
use tokio::io::BufReader;
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::certificate::{Certificate, uri_names};
use crate::explain::certificate_problem;
use crate::handshakes::{Failure, Reason};
use crate::identity::{node_of, node_uri};
use crate::{Pem, Purpose, Stream, provider};

/// Larger than for clients: peers are few, and send batches.
const READ_BUFFER_BYTES: usize = 64 << 10;
const WRITE_BUFFER_BYTES: usize = 256 << 10;

/// This node's certificate and the CAs that it trusts.
pub struct PeerTls {
    cluster_id: String,
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
    server_verifier: Arc<ChainVerifier>,
    client_verifier: Arc<dyn ClientCertVerifier>,
}

/// The verified certificate of the other side of a connection.
pub struct Peer {
    chain: Vec<CertificateDer<'static>>,
    nodes: Vec<u64>,
    /// Whether it accepted the connection.
    is_server: bool,
}

impl Peer {
    /// Fails unless the certificate names `node`.
    pub fn check_node(&self, node: u64) -> Result<(), Failure> {
        if self.nodes.contains(&node) {
            return Ok(());
        }
        let why = format!(
            "the peer's certificate is for node {}, not node {node}; check its peer_tls_cert_file \
             and its address",
            self.nodes[0]
        );
        Err(Failure::new(Reason::Certificate, why))
    }
}

impl PeerTls {
    /// Fails unless peers that trust `authorities` would accept `own` as this node.
    pub fn new(
        cluster_id: &str,
        node: u64,
        own: &Certificate,
        authorities: &Pem,
    ) -> Result<PeerTls, String> {
        let (uris, expected) = (uri_names(&own.chain()[0]), node_uri(cluster_id, node));
        if !uris.contains(&expected) {
            return Err(format!(
                "{} is not for this node: its URI names are {uris:?}. Issue one with the subject \
                 alternative name URI:{expected}",
                own.name()
            ));
        }
        let tls =
            PeerTls::unchecked(cluster_id, own, Arc::new(authorities.roots_for(Purpose::Peers)?));
        for is_server in [true, false] {
            tls.verify(own.chain(), is_server).map_err(|error| match error {
                Error::InvalidCertificate(problem) => {
                    let trusted = format!("a CA in {}", authorities.name());
                    format!("{} {}", own.name(), certificate_problem(&problem, &trusted))
                }
                other => format!("{} is not usable: {other}", own.name()),
            })?;
        }
        Ok(tls)
    }

    fn unchecked(cluster_id: &str, own: &Certificate, roots: Arc<RootCertStore>) -> PeerTls {
        let client_verifier =
            WebPkiClientVerifier::builder_with_provider(roots.clone(), provider())
                .clear_root_hint_subjects()
                .build()
                .expect("there is at least one root");
        let mut server = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])
            .expect("ring supports TLS 1.3")
            .with_client_cert_verifier(client_verifier.clone())
            .with_cert_resolver(own.resolver());
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        let algorithms = provider().signature_verification_algorithms;
        let server_verifier = Arc::new(ChainVerifier { roots, algorithms });
        let mut client = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])
            .expect("ring supports TLS 1.3")
            .dangerous()
            .with_custom_certificate_verifier(server_verifier.clone())
            .with_client_cert_resolver(own.resolver());
        client.resumption = Resumption::disabled();
        let (server, client) = (Arc::new(server), Arc::new(client));
        PeerTls {
            cluster_id: cluster_id.to_owned(),
            server,
            client,
            server_verifier,
            client_verifier,
        }
    }

    /// Runs the handshake with `node`. The other side may still refuse this node's certificate,
    /// which shows in the first read.
    pub async fn connect(&self, socket: TcpStream, node: u64) -> Result<(Stream, Peer), Failure> {
        let failed = |error| Failure::of(&error, "the peer");
        let name = ServerName::from(socket.peer_addr().map_err(failed)?.ip());
        let socket = BufReader::with_capacity(READ_BUFFER_BYTES, socket);
        let connecting = TlsConnector::from(self.client.clone()).connect(name, socket);
        let mut tls = connecting.await.map_err(failed)?;
        tls.get_mut().1.set_buffer_limit(Some(WRITE_BUFFER_BYTES));
        let peer = self.identify(tls.get_ref().1, true)?;
        peer.check_node(node)?;
        Ok((Stream::tls(tls), peer))
    }

    /// Runs the handshake with any node of this cluster. The caller must compare the id that the
    /// node then claims, with [`Peer::check_node`].
    pub async fn accept(&self, socket: TcpStream) -> Result<(Stream, Peer), Failure> {
        let socket = BufReader::with_capacity(READ_BUFFER_BYTES, socket);
        let accepted = TlsAcceptor::from(self.server.clone()).accept(socket).await;
        let mut tls = accepted.map_err(|error| Failure::of(&error, "the peer"))?;
        tls.get_mut().1.set_buffer_limit(Some(WRITE_BUFFER_BYTES));
        let peer = self.identify(tls.get_ref().1, false)?;
        Ok((Stream::tls(tls), peer))
    }

    /// Whether a certificate that was verified earlier would be accepted now.
    pub fn trusts(&self, peer: &Peer) -> bool {
        self.verify(&peer.chain, peer.is_server).is_ok()
    }

    fn identify(&self, connection: &CommonState, is_server: bool) -> Result<Peer, Failure> {
        let chain = connection.peer_certificates().unwrap_or_default().to_vec();
        let uris = chain.first().map(|leaf| uri_names(leaf)).unwrap_or_default();
        let nodes: Vec<u64> =
            uris.iter().filter_map(|uri| node_of(uri, &self.cluster_id)).collect();
        if nodes.is_empty() {
            let why = format!(
                "the peer's certificate is not for a node of cluster {}: its URI names are \
                 {uris:?}",
                self.cluster_id
            );
            return Err(Failure::new(Reason::Certificate, why));
        }
        Ok(Peer { chain, nodes, is_server })
    }

    fn verify(&self, chain: &[CertificateDer<'_>], is_server: bool) -> Result<(), Error> {
        let (leaf, intermediates) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        if is_server {
            self.server_verifier.verify(leaf, intermediates, UnixTime::now())
        } else {
            self.client_verifier.verify_client_cert(leaf, intermediates, UnixTime::now()).map(drop)
        }
    }
}

/// rustls's verification without the host name. `PeerTls::connect` checks the URI name instead.
#[derive(Debug)]
struct ChainVerifier {
    roots: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ChainVerifier {
    fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let (leaf, all) = (ParsedCertificate::try_from(leaf)?, self.algorithms.all);
        verify_server_cert_signed_by_trust_anchor(&leaf, &self.roots, intermediates, now, all)
    }
}

impl ServerCertVerifier for ChainVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(leaf, intermediates, now).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
