//! Verifies the HMAC-SHA256 signatures of GitHub, Slack, Stripe and Standard Webhooks.
//!
//! Invariants: signatures are compared in constant time; the body is signed once per key, however
//! many signatures a header has; no error quotes the request or the secret.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use bessemer_model::route::SignatureScheme;
use data_encoding::HEXLOWER_PERMISSIVE;
use ring::hmac;
use subtle::ConstantTimeEq;

/// How far a signed timestamp may be from this node's clock, in either direction.
const TOLERANCE_S: u64 = 300;

/// A request as it was received.
#[derive(Clone, Copy)]
pub struct Signed<'a> {
    /// Finds a header by its lower-case name.
    pub header: &'a dyn Fn(&str) -> Option<&'a str>,
    pub body: &'a [u8],
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SignatureError {
    /// The header of this name is missing or malformed.
    Header(&'static str),
    Mismatch,
    /// The timestamp is outside the tolerance.
    Expired,
    /// The route's secret was deleted, or is not a key of its scheme.
    SecretUnusable,
}

impl fmt::Display for SignatureError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SignatureError::Header(name) => {
                write!(
                    f,
                    "This route requires a signature; the header {name} is missing or malformed"
                )
            }
            SignatureError::Mismatch => f.write_str(
                "The signature does not match. Check that the sender and the route use the same \
                 secret, and that no proxy changes the body",
            ),
            SignatureError::Expired => write!(
                f,
                "The signed timestamp is more than {TOLERANCE_S} seconds from this node's clock. \
                 Sign the request again, or correct the clock"
            ),
            SignatureError::SecretUnusable => f.write_str(
                "The route's secret was deleted or is not a valid key. Set it again with `bessemer \
                 secret set`",
            ),
        }
    }
}

/// What the headers of a request assert.
struct Claim<'a> {
    /// What is signed before the body.
    prefix: String,
    /// Seconds since the Unix epoch.
    timestamp: Option<u64>,
    /// Encoded; one must match.
    signatures: Vec<&'a str>,
}

impl<'a> Claim<'a> {
    fn of(scheme: SignatureScheme, request: Signed<'a>) -> Result<Claim<'a>, SignatureError> {
        let header =
            |name: &'static str| (request.header)(name).ok_or(SignatureError::Header(name));
        // The items of a header that start with `tag`; at least one. Other versions are ignored.
        let items = |name: &'static str, separator: char, tag: &str| {
            let items = header(name)?.split(separator);
            let found: Vec<_> = items.filter_map(|item| item.trim().strip_prefix(tag)).collect();
            if found.is_empty() { Err(SignatureError::Header(name)) } else { Ok(found) }
        };
        let (prefix, timestamp, signatures) = match scheme {
            SignatureScheme::GitHub => {
                (String::new(), None, items("x-hub-signature-256", ',', "sha256=")?)
            }
            SignatureScheme::Slack => {
                let name = "x-slack-request-timestamp";
                let (signatures, time) = (items("x-slack-signature", ',', "v0=")?, header(name)?);
                (format!("v0:{time}:"), Some((name, time)), signatures)
            }
            SignatureScheme::Stripe => {
                let name = "stripe-signature";
                let time = items(name, ',', "t=")?[0];
                (format!("{time}."), Some((name, time)), items(name, ',', "v1=")?)
            }
            SignatureScheme::StandardWebhooks => {
                let name = "webhook-timestamp";
                let (signatures, time) = (items("webhook-signature", ' ', "v1,")?, header(name)?);
                (format!("{}.{time}.", header("webhook-id")?), Some((name, time)), signatures)
            }
        };
        let timestamp = timestamp
            .map(|(name, text)| text.parse().map_err(|_| SignatureError::Header(name)))
            .transpose()?;
        Ok(Claim { prefix, timestamp, signatures })
    }

    fn check_time(&self, now_s: u64) -> Result<(), SignatureError> {
        match self.timestamp {
            Some(at) if at.abs_diff(now_s) > TOLERANCE_S => Err(SignatureError::Expired),
            Some(_) | None => Ok(()),
        }
    }
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok()
}

fn from_base64(text: &str) -> Option<Vec<u8>> {
    STANDARD_NO_PAD.decode(text.trim_end_matches('=')).ok()
}

/// The keys that `secret` may stand for; none is empty. A Standard Webhooks secret is base64 after
/// `whsec_`. Without that prefix, some senders decode it and others do not.
fn keys(scheme: SignatureScheme, secret: &str) -> Vec<Vec<u8>> {
    let keys = match (scheme, secret.strip_prefix("whsec_")) {
        (SignatureScheme::StandardWebhooks, Some(encoded)) => [from_base64(encoded.trim()), None],
        (SignatureScheme::StandardWebhooks, None) => [from_base64(secret), Some(secret.into())],
        // A secret that was pasted or saved with white space around it.
        _ => {
            [Some(secret.into()), Some(secret.trim()).filter(|key| *key != secret).map(Into::into)]
        }
    };
    keys.into_iter().flatten().filter(|key| !key.is_empty()).collect()
}

/// The part of `verify` that ignores the body.
pub(crate) fn check_headers(
    scheme: SignatureScheme,
    request: Signed<'_>,
    now_s: u64,
) -> Result<(), SignatureError> {
    Claim::of(scheme, request)?.check_time(now_s)
}

/// Returns a hash of the signed text. `now_s` is seconds since the Unix epoch.
pub(crate) fn verify(
    scheme: SignatureScheme,
    secret: &str,
    request: Signed<'_>,
    now_s: u64,
) -> Result<blake3::Hash, SignatureError> {
    let (claim, keys) = (Claim::of(scheme, request)?, keys(scheme, secret));
    if keys.is_empty() {
        return Err(SignatureError::SecretUnusable);
    }
    let decode = if scheme == SignatureScheme::StandardWebhooks { from_base64 } else { from_hex };
    let is_signed_with = |key: &Vec<u8>| {
        let mut context = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, key));
        context.update(claim.prefix.as_bytes());
        context.update(request.body);
        let expected = context.sign();
        let mut given = claim.signatures.iter().copied().filter_map(decode);
        given.any(|given| expected.as_ref().ct_eq(&given).into())
    };
    if !keys.iter().any(is_signed_with) {
        return Err(SignatureError::Mismatch);
    }
    claim.check_time(now_s)?;
    Ok(blake3::Hasher::new().update(claim.prefix.as_bytes()).update(request.body).finalize())
}

#[cfg(test)]
mod tests {
    use super::SignatureError::*;
    use super::*;

    #[derive(Clone)]
    struct Case {
        scheme: SignatureScheme,
        secret: &'static str,
        /// The signature is in the last.
        headers: Vec<(&'static str, String)>,
        body: &'static str,
        now_s: u64,
    }

    impl Case {
        fn verify(&self) -> Result<(), SignatureError> {
            let find = |name: &str| self.headers.iter().find(|(known, _)| *known == name);
            let header = |name: &str| find(name).map(|(_, value)| value.as_str());
            let request = Signed { header: &header, body: self.body.as_bytes() };
            verify(self.scheme, self.secret, request, self.now_s).map(drop)
        }

        fn with_signature(&self, change: impl Fn(&str) -> String) -> Case {
            let mut case = self.clone();
            let (_, value) = case.headers.last_mut().unwrap();
            *value = change(value);
            case
        }
    }

    /// The examples that GitHub, Slack and the Standard Webhooks libraries publish. That of Stripe
    /// was computed with Python's `hmac`.
    fn cases() -> [Case; 4] {
        let case = |scheme, secret, headers: &[(&'static str, &str)], body, now_s| {
            let headers = headers.iter().map(|(name, value)| (*name, (*value).into())).collect();
            Case { scheme, secret, headers, body, now_s }
        };
        let github = "sha256=757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17";
        let slack = "v0=a2114d57b48eac39b9ad189dd8316235a7b4a8d21a10bd27519666489c69b503";
        let stripe =
            "t=1700000000,v1=c89214b5b5da833daed6f0b8c5bb6bd58cea9022bd80ccc78230f3942d632925";
        [
            case(
                SignatureScheme::GitHub,
                "It's a Secret to Everybody",
                &[("x-hub-signature-256", github)],
                "Hello, World!",
                0,
            ),
            case(
                SignatureScheme::Slack,
                "8f742231b10e8888abcd99yyyzzz85a5",
                &[("x-slack-request-timestamp", "1531420618"), ("x-slack-signature", slack)],
                "token=xyzz0WbapA4vBCDEFasx0q6G&team_id=T1DC2JH3J&team_domain=testteamnow&\
                 channel_id=G8PSS9T3V&channel_name=foobar&user_id=U2CERLKJA&user_name=roadrunner&\
                 command=%2Fwebhook-collect&text=&response_url=https%3A%2F%2Fhooks.slack.com%2F\
                 commands%2FT1DC2JH3J%2F397700885554%2F96rGlfmibIGlgcZRskXaIFfN&\
                 trigger_id=398738663015.47445629121.803a0bc887a14d10d2c447fce8b6703c",
                1_531_420_618,
            ),
            case(
                SignatureScheme::Stripe,
                "whsec_test",
                &[("stripe-signature", stripe)],
                r#"{"id":"evt_1"}"#,
                1_700_000_000,
            ),
            case(
                SignatureScheme::StandardWebhooks,
                "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw",
                &[
                    ("webhook-id", "msg_p5jXN8AQM9LWM0D4loKWxJek"),
                    ("webhook-timestamp", "1614265330"),
                    ("webhook-signature", "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="),
                ],
                r#"{"test": 2432232314}"#,
                1_614_265_330,
            ),
        ]
    }

    #[test]
    fn a_signature_needs_its_secret_its_body_and_every_header() {
        for case in cases() {
            assert_eq!(case.verify(), Ok(()), "{:?}", case.scheme);
            assert_eq!(Case { body: "", ..case.clone() }.verify(), Err(Mismatch));
            assert_eq!(Case { secret: "whsec_AAAA", ..case.clone() }.verify(), Err(Mismatch));
            let shortened = case.with_signature(|value| value[..value.len() - 4].into());
            assert_eq!(shortened.verify(), Err(Mismatch));
            for index in 0..case.headers.len() {
                let (mut changed, mut lacking) = (case.clone(), case.clone());
                changed.headers[index].1 = changed.headers[index].1.replace(['0', '1'], "2");
                assert!(changed.verify().is_err());
                let (name, _) = lacking.headers.remove(index);
                assert_eq!(lacking.verify(), Err(Header(name)));
            }
        }
    }

    #[test]
    fn a_timestamp_may_be_five_minutes_off() {
        for case in &cases()[1..] {
            let at =
                |offset| Case { now_s: case.now_s.saturating_add_signed(offset), ..case.clone() };
            let verdicts = [-301, -300, 300, 301].map(|offset| at(offset).verify());
            assert_eq!(verdicts, [Err(Expired), Ok(()), Ok(()), Err(Expired)]);
        }
    }

    #[test]
    fn one_of_several_signatures_is_enough() {
        let [_, _, stripe, standard] = cases();
        let several = stripe.with_signature(|own| format!("v1=00,v1=é, {own},v0=11,t=1"));
        assert_eq!(several.verify(), Ok(()));
        let downgraded = stripe.with_signature(|own| own.replace("v1=", "v0="));
        assert_eq!(downgraded.verify(), Err(Header("stripe-signature")));
        assert_eq!(standard.with_signature(|own| format!("v1a,AA v1,AA {own}")).verify(), Ok(()));
    }

    #[test]
    fn a_standard_secret_may_lack_its_prefix_but_not_its_key() {
        let [.., standard] = cases();
        let with = |secret| Case { secret, ..standard.clone() }.verify();
        assert_eq!(with("MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"), Ok(()));
        assert_eq!([with("whsec_"), with("whsec_!")], [Err(SecretUnusable); 2]);
    }
}
