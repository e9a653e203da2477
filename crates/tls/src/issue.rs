//! Issues a CA and node certificates, for `bessemer cluster init` and for tests.
//!
//! New keys are ECDSA P-256. Certificates have the key usages and key identifiers that strict
//! RFC 5280 verifiers require. Invariant: no error contains key material.

use std::fmt;
use std::time::{Duration, SystemTime};

use data_encoding::HEXLOWER;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, SanType, SignatureAlgorithm,
};
use rustls::SignatureScheme;
use rustls::pki_types::CertificateDer;
use rustls::server::ParsedCertificate;
use rustls::sign::Signer;
use x509_parser::certificate::X509Certificate;

use crate::Pem;
use crate::certificate::Certificate;
use crate::key::signing_key;

/// Certificates start this long ago, so that a machine whose clock is behind accepts them.
const BACKDATE: Duration = Duration::from_secs(3600);
/// RFC 5280's `ub-common-name`.
const COMMON_NAME_CHARS_MAX: usize = 64;
/// The signatures that a CA's key can make.
static SCHEMES: [(SignatureScheme, &SignatureAlgorithm); 4] = [
    (SignatureScheme::ECDSA_NISTP256_SHA256, &rcgen::PKCS_ECDSA_P256_SHA256),
    (SignatureScheme::ECDSA_NISTP384_SHA384, &rcgen::PKCS_ECDSA_P384_SHA384),
    (SignatureScheme::ED25519, &rcgen::PKCS_ED25519),
    (SignatureScheme::RSA_PKCS1_SHA256, &rcgen::PKCS_RSA_SHA256),
];

/// Why a CA could not be loaded or a certificate could not be issued.
#[derive(Debug)]
pub struct IssueError(String);

impl fmt::Display for IssueError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for IssueError {}

impl From<rcgen::Error> for IssueError {
    fn from(error: rcgen::Error) -> IssueError {
        IssueError(format!("cannot create the certificate: {error}"))
    }
}

fn refused(why: &str) -> IssueError {
    IssueError(why.to_owned())
}

/// The period in which a certificate is valid. Both ends must be before the year 10000.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Validity {
    pub not_before: SystemTime,
    pub not_after: SystemTime,
}

impl Validity {
    /// From an hour ago until `days` from now.
    pub fn days(days: u16) -> Validity {
        let now = SystemTime::now();
        let not_after = now + Duration::from_secs(u64::from(days) * 86_400);
        Validity { not_before: now - BACKDATE, not_after }
    }

    /// A period that ended an hour ago.
    pub fn expired() -> Validity {
        let now = SystemTime::now();
        Validity { not_before: now - 2 * BACKDATE, not_after: now - BACKDATE }
    }
}

/// A certificate chain and its private key.
#[derive(Clone)]
pub struct Issued {
    pub cert_pem: String,
    pub key_pem: String,
}

/// A certificate authority with its private key.
pub struct Ca {
    pem: Issued,
    issuer: Issuer<'static, CaKey>,
    /// DER of the subject, which every issued certificate must name as its issuer.
    subject: Vec<u8>,
    is_root: bool,
    not_after: SystemTime,
}

impl Ca {
    /// Creates a root CA. Its subject is `name` and a random suffix, because verifiers confuse two
    /// CAs with one subject during a rotation.
    pub fn new(name: &str, validity: Validity) -> Result<Ca, IssueError> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let mut params = CertificateParams::default();
        let suffix = HEXLOWER.encode(&params.key_identifier(&key)[..6]);
        let name: String = name.chars().take(COMMON_NAME_CHARS_MAX - 16).collect();
        describe(&mut params, &format!("{name} CA {suffix}"), validity);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Ca::from_pem(&params.self_signed(&key)?.pem(), &key.serialize_pem())
    }

    /// Loads a root or intermediate CA. `cert_pem` may list several certificates; the one that
    /// belongs to the key signs. The key is unencrypted RSA, ECDSA P-256 or P-384, or Ed25519.
    pub fn from_pem(cert_pem: &str, key_pem: &str) -> Result<Ca, IssueError> {
        let key = signing_key(&Pem::new("the file", key_pem.as_bytes())).map_err(IssueError)?;
        let public_key = key.public_key();
        let chain =
            Pem::new("the CA file", cert_pem.as_bytes()).certificates().map_err(IssueError)?;
        let parsed = chain.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
        let (der, cert) = (chain.iter().zip(&parsed))
            .find(|(_, cert)| public_key.as_deref() == Some(cert.public_key().raw))
            .ok_or_else(|| refused("the private key does not belong to the CA certificate"))?;
        let may_sign = cert.key_usage().ok().flatten().is_none_or(|u| u.value.key_cert_sign());
        if !cert.is_ca() || !may_sign {
            return Err(refused("the certificate is not a CA: it needs CA:TRUE and keyCertSign"));
        }
        let (signer, algorithm) = SCHEMES
            .iter()
            .find_map(|(scheme, algorithm)| Some((key.choose_scheme(&[*scheme])?, *algorithm)))
            .ok_or_else(|| refused("the private key cannot sign certificates"))?;
        let public = cert.public_key().subject_public_key.data.to_vec();
        Ok(Ca {
            pem: Issued { cert_pem: cert_pem.to_owned(), key_pem: key_pem.to_owned() },
            issuer: Issuer::from_ca_cert_der(der, CaKey { signer, algorithm, public })?,
            subject: cert.subject().as_raw().to_vec(),
            is_root: cert.subject().as_raw() == cert.issuer().as_raw(),
            not_after: cert.validity().not_after.to_datetime().into(),
        })
    }

    /// What verifiers must trust.
    pub fn cert_pem(&self) -> &str {
        &self.pem.cert_pem
    }

    pub fn key_pem(&self) -> &str {
        &self.pem.key_pem
    }

    /// When the CA expires. Most verifiers reject its certificates from then on.
    pub fn not_after(&self) -> SystemTime {
        self.not_after
    }

    /// Issues a server certificate with a new key for `names`, which are DNS names or IP addresses.
    /// With `node_uri` (see [`crate::identity::node_uri`]) it is also a client certificate, which
    /// identifies a node to its peers.
    pub fn issue(
        &self,
        names: &[impl AsRef<str>],
        node_uri: Option<&str>,
        validity: Validity,
    ) -> Result<Issued, IssueError> {
        let names: Vec<String> = names.iter().map(|name| name.as_ref().to_owned()).collect();
        let common_name = names.first().map_or("node", String::as_str).to_owned();
        let mut params = CertificateParams::new(names)?;
        describe(&mut params, &common_name, validity);
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        if let Some(uri) = node_uri {
            params.subject_alt_names.push(SanType::URI(uri.try_into()?));
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ClientAuth);
        }
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let cert = params.signed_by(&key, &self.issuer)?;
        // rcgen keeps one value per attribute type, so it cannot repeat such a subject.
        if parse(cert.der())?.issuer().as_raw() != self.subject {
            return Err(refused(
                "the CA's subject repeats an attribute, such as DC or OU, which is not supported. \
                 Issue the certificates with the CA's own tools",
            ));
        }
        let intermediates = if self.is_root { "" } else { self.cert_pem() };
        Ok(Issued { cert_pem: cert.pem() + intermediates, key_pem: key.serialize_pem() })
    }
}

/// Whether the certificate in `chain` that belongs to `key` is valid for a DNS name or IP address.
pub fn is_for_host(chain: &Pem, key: &Pem, host: &str) -> bool {
    let (Ok(certificate), Ok(name)) = (Certificate::load(chain, key), host.try_into()) else {
        return false;
    };
    let leaf = ParsedCertificate::try_from(&certificate.chain()[0]);
    leaf.and_then(|leaf| rustls::client::verify_server_name(&leaf, &name)).is_ok()
}

fn describe(params: &mut CertificateParams, common_name: &str, validity: Validity) {
    let common_name: String = common_name.chars().take(COMMON_NAME_CHARS_MAX).collect();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "Bessemer");
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.not_before = validity.not_before.into();
    params.not_after = validity.not_after.into();
}

fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, IssueError> {
    let parsed = x509_parser::parse_x509_certificate(der);
    parsed.map(|(_, cert)| cert).map_err(|_| refused("a certificate is not valid X.509"))
}

/// Signs through rustls, which unlike rcgen also reads PKCS #1 and SEC 1 keys.
struct CaKey {
    signer: Box<dyn Signer>,
    algorithm: &'static SignatureAlgorithm,
    public: Vec<u8>,
}

impl rcgen::PublicKeyData for CaKey {
    fn der_bytes(&self) -> &[u8] {
        &self.public
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.algorithm
    }
}

impl rcgen::SigningKey for CaKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        self.signer.sign(message).map_err(|_| rcgen::Error::RemoteKeyError)
    }
}
