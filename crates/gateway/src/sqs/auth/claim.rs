//! Parses what a request says about its signature, from `Authorization` or a presigned URL.
//!
//! Invariant: an error repeats no text of the client, except the well-formed name of a service.

use std::borrow::Cow;

use chrono::{DateTime, NaiveDate};
use data_encoding::HEXLOWER_PERMISSIVE;
use http::header::{AUTHORIZATION, DATE};
use http::request::Parts;

use super::AuthError;

pub(super) const ALGORITHM: &str = "AWS4-HMAC-SHA256";
/// The one query parameter of a presigned URL that is not signed.
pub(super) const SIGNATURE: &str = "X-Amz-Signature";
const TARGET: &str = "x-amz-target";
const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";
const SKEW_S_MAX: i64 = 15 * 60;
const EXPIRES_S_MAX: i64 = 7 * 86_400;
/// Of a region or a service.
const NAME_BYTES_MAX: usize = 64;

/// The parameters of a signature. They are well-formed, but not verified.
pub(super) struct Claim<'a> {
    /// `KEY_ID/DATE/REGION/SERVICE/aws4_request`, for `sqs` or `sts`.
    credential: Cow<'a, str>,
    /// `YYYYMMDDTHHMMSSZ`.
    pub time: Cow<'a, str>,
    /// `time` in seconds since the Unix epoch.
    time_s: i64,
    /// Separated by `;`, strictly ascending, with `host`.
    pub signed_headers: Cow<'a, str>,
    pub signature: [u8; 32],
    /// For how long a presigned URL is valid; `None` for a signature in the header.
    pub expires_s: Option<i64>,
}

/// The same as the request has them.
#[derive(Default)]
struct Given<'a> {
    credential: Option<Cow<'a, str>>,
    time: Option<Cow<'a, str>>,
    signed_headers: Option<Cow<'a, str>>,
    signature: Option<Cow<'a, str>>,
    expires_s: Option<i64>,
}

fn incomplete(why: &str) -> AuthError {
    AuthError::Incomplete(why.to_owned())
}

fn wrong_algorithm() -> AuthError {
    incomplete("Unsupported signing algorithm. Use AWS4-HMAC-SHA256 and an access key.")
}

fn set_once<'a>(slot: &mut Option<Cow<'a, str>>, value: Cow<'a, str>) -> Result<(), AuthError> {
    match slot.replace(value) {
        None => Ok(()),
        Some(_) => Err(incomplete("A parameter of the signature is given twice.")),
    }
}

impl<'a> Given<'a> {
    fn in_header(head: &'a Parts, authorization: &'a str) -> Result<Given<'a>, AuthError> {
        let parameters = authorization.split_once(' ').filter(|(name, _)| *name == ALGORITHM);
        let mut given = Given::default();
        for parameter in parameters.ok_or_else(wrong_algorithm)?.1.split(',') {
            let (slot, value) = match parameter.trim().split_once('=') {
                Some(("Credential", value)) => (&mut given.credential, value),
                Some(("SignedHeaders", value)) => (&mut given.signed_headers, value),
                Some(("Signature", value)) => (&mut given.signature, value),
                _ => return Err(incomplete("The Authorization header has an unknown parameter.")),
            };
            set_once(slot, value.into())?;
        }
        let time = head.headers.get("x-amz-date").or_else(|| head.headers.get(DATE));
        given.time = time.and_then(|time| time.to_str().ok()).map(|time| {
            // Only the Date header has a form with spaces.
            match time.contains(' ').then(|| DateTime::parse_from_rfc2822(time)) {
                Some(Ok(parsed)) => shown(parsed.timestamp()).into(),
                Some(Err(_)) | None => time.into(),
            }
        });
        Ok(given)
    }

    fn in_query(query: &'a str) -> Result<Given<'a>, AuthError> {
        let (mut given, mut algorithm, mut expires) = (Given::default(), None, None);
        for (name, value) in form_urlencoded::parse(query.as_bytes()) {
            let slot = match &*name {
                "X-Amz-Algorithm" => &mut algorithm,
                "X-Amz-Expires" => &mut expires,
                "X-Amz-Credential" => &mut given.credential,
                "X-Amz-Date" => &mut given.time,
                "X-Amz-SignedHeaders" => &mut given.signed_headers,
                SIGNATURE => &mut given.signature,
                // Signature Version 2.
                "SignatureVersion" => return Err(wrong_algorithm()),
                _ => continue,
            };
            set_once(slot, value)?;
        }
        match algorithm.as_deref() {
            Some(ALGORITHM) => {}
            None if given.credential.is_none() && given.signature.is_none() => {
                return Err(AuthError::Missing);
            }
            _ => return Err(wrong_algorithm()),
        }
        // Some presigners omit it; the URL then lasts as long as a signed request.
        let expires_s = expires.map_or(Some(SKEW_S_MAX), |text| text.parse().ok());
        given.expires_s = expires_s.filter(|seconds| (1..=EXPIRES_S_MAX).contains(seconds));
        match given.expires_s {
            Some(_) => Ok(given),
            None => Err(incomplete("X-Amz-Expires must be from 1 to 604800 seconds.")),
        }
    }
}

impl<'a> Claim<'a> {
    /// Refuses: `Missing`, `Incomplete`, `OtherService`; `Mismatch` for the scope of another day.
    pub fn parse(head: &'a Parts) -> Result<Claim<'a>, AuthError> {
        let given = match head.headers.get(AUTHORIZATION) {
            Some(header) => Given::in_header(head, header.to_str().unwrap_or_default())?,
            None => Given::in_query(head.uri.query().unwrap_or_default())?,
        };
        let required = |value: Option<Cow<'a, str>>, name: &str| {
            value.ok_or_else(|| AuthError::Incomplete(format!("The signature requires {name}.")))
        };
        let credential = required(given.credential, "Credential")?;
        let signed_headers = required(given.signed_headers, "SignedHeaders")?;
        let signature = from_hex(&required(given.signature, "Signature")?);
        let time = required(given.time, "X-Amz-Date or Date")?;
        let time_s = seconds(&time)
            .ok_or_else(|| incomplete("X-Amz-Date must have the form 20260101T000000Z."))?;
        check_credential(&credential, &time)?;
        check_signed_headers(head, &signed_headers)?;
        let signature = signature.ok_or_else(|| {
            AuthError::Mismatch("The signature must be 64 hexadecimal digits.".to_owned())
        })?;
        let expires_s = given.expires_s;
        Ok(Claim { credential, time, time_s, signed_headers, signature, expires_s })
    }

    pub fn key_id(&self) -> &str {
        self.credential.split('/').next().unwrap_or_default()
    }

    /// The credential without the key's id.
    pub fn scope(&self) -> &str {
        self.credential.split_once('/').unwrap_or_default().1
    }

    pub fn region(&self) -> &str {
        self.credential.split('/').nth(2).unwrap_or_default()
    }

    pub fn service(&self) -> &str {
        self.credential.split('/').nth(3).unwrap_or_default()
    }

    /// Refuses a signature that is not valid at `now_s`. SDKs recognize the start of these texts,
    /// and correct their clock by the response's `Date`.
    pub fn check_time(&self, now_s: i64) -> Result<(), AuthError> {
        let (time, life_s) = (&self.time, self.expires_s.unwrap_or(SKEW_S_MAX));
        let why = if now_s > self.time_s + life_s {
            let (oldest, now) = (shown(now_s - life_s), shown(now_s));
            format!("Signature expired: {time} is now earlier than {oldest} ({now} - {life_s} s).")
        } else if now_s < self.time_s - SKEW_S_MAX {
            let (newest, now) = (shown(now_s + SKEW_S_MAX), shown(now_s));
            format!(
                "Signature not yet current: {time} is still later than {newest} ({now} + \
                 {SKEW_S_MAX} s)."
            )
        } else {
            return Ok(());
        };
        Err(AuthError::Mismatch(why))
    }
}

fn check_credential(credential: &str, time: &str) -> Result<(), AuthError> {
    let mut parts = credential.split('/');
    let [Some(_), Some(date), Some(region), Some(service), Some("aws4_request"), None] =
        [(); 6].map(|()| parts.next())
    else {
        return Err(incomplete("Credential must be KEY_ID/DATE/REGION/sqs/aws4_request."));
    };
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let is_name =
        |text: &str| (1..=NAME_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_allowed);
    let why = if time.get(..8) != Some(date) {
        "Date in Credential scope does not match the date of the request."
    } else if !is_name(region) {
        "Credential should be scoped to a valid region, such as us-east-1."
    } else if !is_name(service) {
        "Credential should be scoped to correct service: 'sqs'."
    } else if matches!(service, "sqs" | "sts") {
        return Ok(());
    } else {
        return Err(AuthError::OtherService(service.to_owned()));
    };
    Err(AuthError::Mismatch(why.to_owned()))
}

fn check_signed_headers(head: &Parts, names: &str) -> Result<(), AuthError> {
    // A repeated name would also make the canonical request much larger than the request.
    let is_sorted = names.split(';').is_sorted_by(|left, right| left < right);
    if !is_sorted || names.bytes().any(|byte| byte.is_ascii_uppercase()) {
        return Err(incomplete("SignedHeaders must be lower-case, sorted and distinct."));
    }
    let is_signed = |name: &str| names.split(';').any(|signed| signed == name);
    if !is_signed("host") {
        return Err(incomplete("'Host' or ':authority' must be in SignedHeaders."));
    }
    // Otherwise whoever sees a request could repeat it with another action.
    if head.headers.contains_key(TARGET) && !is_signed(TARGET) {
        return Err(incomplete("'X-Amz-Target' must be in SignedHeaders."));
    }
    Ok(())
}

/// Reads `YYYYMMDDTHHMMSSZ`. Several times faster than chrono's parser of formats.
fn seconds(time: &str) -> Option<i64> {
    let (date, clock) = time.strip_suffix('Z')?.split_once('T')?;
    let number = |digits: &str, length: usize| {
        let is_valid = digits.len() == length && digits.bytes().all(|byte| byte.is_ascii_digit());
        digits.parse::<u32>().ok().filter(|_| is_valid)
    };
    let (date, clock) = (number(date, 8)?, number(clock, 6)?);
    let day = NaiveDate::from_ymd_opt((date / 10_000) as i32, date / 100 % 100, date % 100)?;
    Some(day.and_hms_opt(clock / 10_000, clock / 100 % 100, clock % 100)?.and_utc().timestamp())
}

fn shown(time_s: i64) -> String {
    DateTime::from_timestamp(time_s, 0).unwrap_or_default().format(TIME_FORMAT).to_string()
}

fn from_hex(digits: &str) -> Option<[u8; 32]> {
    HEXLOWER_PERMISSIVE.decode(digits.as_bytes()).ok()?.try_into().ok()
}
