//! A node's own certificate with its key, checked before it is used.

use std::sync::Arc;

use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, Error, RootCertStore};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate, X509Error};

use crate::algorithms::unsupported_in_chain;
use crate::client::SYSTEM_ROOTS;
use crate::explain::certificate_problem;
use crate::key::signing_key;
use crate::{Pem, Purpose, der, provider};

/// A certificate chain that was valid when it was loaded, and the matching private key.
pub struct Certificate {
    name: String,
    key: Arc<CertifiedKey>,
}

impl Certificate {
    /// `chain` and `key` may be the same file. An error names the file and the remedy.
    pub fn load(chain: &Pem, key: &Pem) -> Result<Certificate, String> {
        let (name, mut certificates) = (chain.name(), chain.certificates()?);
        let signer = signing_key(key)?;
        let parsed = certificates.iter().map(|der| parse(der)).collect::<Option<Vec<_>>>();
        let parsed = parsed.ok_or_else(|| format!("{name} contains a damaged certificate"))?;
        let public_key = signer.public_key();
        let matches = |c: &X509Certificate<'_>| public_key.as_deref() == Some(c.public_key().raw);
        let leaf = parsed.iter().position(matches).ok_or_else(|| {
            format!("{} does not match {name}. Install both files of one pair", key.name())
        })?;
        let (validity, now_s) = (parsed[leaf].validity(), now_s());
        if validity.not_after.timestamp() < now_s {
            return Err(format!("{name} expired on {}. Renew it", validity.not_after));
        }
        if validity.not_before.timestamp() > now_s {
            let from = validity.not_before;
            return Err(format!("{name} is not valid before {from}. Check the clock"));
        }
        certificates[..=leaf].rotate_right(1);
        ParsedCertificate::try_from(&certificates[0]).map_err(|error| refusal(name, &error))?;
        let key = Arc::new(CertifiedKey::new(certificates, signer));
        Ok(Certificate { name: name.to_owned(), key })
    }

    /// When the first certificate that the chain needs expires, in Unix seconds, and how a message
    /// names it. Verifiers trust `authorities`, or else the system's CAs.
    pub fn first_expiry(&self, authorities: Option<&Pem>) -> (i64, String) {
        let path = self.path(authorities);
        let first = path.iter().enumerate().min_by_key(|(_, one)| expiry_s(one));
        match first.expect("the path has a leaf") {
            (0, leaf) => (expiry_s(leaf), self.name.clone()),
            (_, ca) => (expiry_s(ca), format!("{} (the CA {})", self.name, ca.subject())),
        }
    }

    /// The leaf and its issuers, up to one that a trusted CA signed. The file may have others.
    fn path(&self, authorities: Option<&Pem>) -> Vec<X509Certificate<'_>> {
        let trusted = authorities.and_then(|file| file.authorities(Purpose::Servers).ok());
        let is_anchored = |last: &X509Certificate<'_>| match &trusted {
            Some(all) => all.iter().filter_map(|der| parse(der)).any(|ca| is_issuer(&ca, last)),
            None => der::split(last.issuer().as_raw()).is_some_and(|((_, issuer), _)| {
                SYSTEM_ROOTS.roots.iter().any(|root| root.subject.as_ref() == issuer)
            }),
        };
        let mut path: Vec<_> = self.chain().iter().filter_map(|der| parse(der)).collect();
        let mut others = path.split_off(1);
        others.sort_by_key(expiry_s);
        while let Some(last) = path.last()
            && let Some(at) = others.iter().rposition(|ca| is_issuer(ca, last))
            && !is_issuer(last, last)
            && !is_anchored(last)
        {
            path.push(others.remove(at));
        }
        path
    }

    /// Fails if the extended key usage rules out servers, so that every verifier refuses it.
    pub fn check_server_usage(&self) -> Result<(), String> {
        match self.leaf().extended_key_usage() {
            Ok(Some(usage)) if !usage.value.server_auth && !usage.value.any => Err(format!(
                "{} lacks the extended key usage serverAuth, so clients refuse it. Issue one with \
                 extendedKeyUsage=serverAuth",
                self.name
            )),
            _ => Ok(()),
        }
    }

    /// Why Bessemer's clients would refuse it under any host name. An unknown CA and an expired
    /// one are left to [`Self::ca_expires_s`] and [`Self::first_expiry`].
    pub fn server_problem(&self, authorities: Option<&Pem>) -> Option<String> {
        let (name, chain, path) = (&self.name, self.chain(), self.path(authorities));
        let roots = authorities.and_then(|file| file.roots().ok()).unwrap_or_else(|| {
            // Clients may trust the top of the chain.
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(path.last().map(|top| top.as_raw().into()));
            roots
        });
        let all = provider().signature_verification_algorithms.all;
        let verified = ParsedCertificate::try_from(&chain[0]).and_then(|leaf| {
            let now = UnixTime::now();
            verify_server_cert_signed_by_trust_anchor(&leaf, &roots, &chain[1..], now, all)
        });
        match verified {
            Ok(())
            | Err(Error::InvalidCertificate(
                CertificateError::UnknownIssuer
                | CertificateError::BadSignature
                | CertificateError::ExpiredContext { .. },
            )) => {}
            Err(error) => return Some(refusal(name, &error)),
        }
        let (_, signature) = *der::fields(&chain[0])?.get(1)?;
        if !all.iter().any(|known| known.signature_alg_id().as_ref() == signature) {
            return Some(format!("{name} {}", unsupported_in_chain(signature)));
        }
        let is_host = |it: &GeneralName<'_>| {
            matches!(it, GeneralName::DNSName(_) | GeneralName::IPAddress(_))
        };
        let names = path[0].subject_alternative_name().ok().flatten();
        let has_host = names.is_some_and(|names| names.value.general_names.iter().any(is_host));
        (!has_host).then(|| {
            format!(
                "{name} has no host among its subject alternative names, and the common name does \
                 not count. Issue one with subjectAltName=DNS:HOST"
            )
        })
    }

    fn leaf(&self) -> X509Certificate<'_> {
        parse(&self.chain()[0]).expect("it was parsed when it was loaded")
    }

    /// When the CA in `authorities` that signed this chain expires, in Unix seconds; `None` if none
    /// of them signed it.
    pub fn ca_expires_s(&self, authorities: &Pem) -> Result<Option<i64>, String> {
        let path = self.path(Some(authorities));
        let authorities = authorities.authorities(Purpose::Servers)?;
        let authorities = authorities.iter().filter_map(|der| parse(der));
        let issuers = authorities.filter(|ca| path.iter().any(|signed| is_issuer(ca, signed)));
        Ok(issuers.map(|ca| expiry_s(&ca)).max())
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn chain(&self) -> &[CertificateDer<'static>] {
        &self.key.cert
    }

    pub(crate) fn resolver(&self) -> Arc<SingleCertAndKey> {
        Arc::new(self.key.clone().into())
    }
}

/// When the last of the CAs in `authorities` expires, in Unix seconds.
pub fn last_expiry_s(authorities: &Pem) -> Result<i64, String> {
    let all = authorities.authorities(Purpose::Servers)?;
    let last = all.iter().filter_map(|der| parse(der)).map(|ca| expiry_s(&ca)).max();
    last.ok_or_else(|| format!("{} contains a damaged certificate", authorities.name()))
}

/// The clock that certificates are checked against, in Unix seconds.
pub fn now_s() -> i64 {
    i64::try_from(UnixTime::now().as_secs()).unwrap_or(i64::MAX)
}

fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    X509Certificate::from_der(der).ok().map(|(_, certificate)| certificate)
}

/// If the signature's algorithm is not supported, the names decide.
fn is_issuer(ca: &X509Certificate<'_>, signed: &X509Certificate<'_>) -> bool {
    signed.issuer() == ca.subject()
        && matches!(
            signed.verify_signature(Some(ca.public_key())),
            Ok(()) | Err(X509Error::SignatureUnsupportedAlgorithm)
        )
}

fn refusal(name: &str, error: &Error) -> String {
    match error {
        Error::InvalidCertificate(problem) => {
            format!("{name} {}", certificate_problem(problem, "a trusted CA"))
        }
        other => format!("{name} is not usable: {other}"),
    }
}

fn expiry_s(certificate: &X509Certificate<'_>) -> i64 {
    certificate.validity().not_after.timestamp()
}

/// The URIs among the subject alternative names.
pub(crate) fn uri_names(der: &[u8]) -> Vec<String> {
    let Some(certificate) = parse(der) else { return Vec::new() };
    let Ok(Some(names)) = certificate.subject_alternative_name() else { return Vec::new() };
    let uris = names.value.general_names.iter().filter_map(|name| match name {
        GeneralName::URI(uri) => Some((*uri).to_owned()),
        _ => None,
    });
    uris.collect()
}
