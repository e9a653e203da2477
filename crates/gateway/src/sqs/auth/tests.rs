//! The canonical form and the parser. `tests/operations/test_access_keys.py` checks them against
//! botocore's signer.

use http::Request;
use http::request::Parts;
use ring::hmac::{self, HMAC_SHA256};

use super::canonical::string_to_sign;
use super::claim::Claim;

const TIME: &str = "20260101T000000Z";
const TIME_S: i64 = 1_767_225_600;
/// Of `POST /` to `localhost` with the body `{}`, by botocore with the secret `secret`.
const AUTHORIZATION: &str = "AWS4-HMAC-SHA256 Credential=KEY/20260101/us-east-1/sqs/aws4_request, \
    SignedHeaders=host;x-amz-date, \
    Signature=62bdc8e0edd019e40eea3446a98d9e1737f37928d71872b68f76fafbd0bd64a0";

fn head(uri: &str, headers: &[(&str, &str)]) -> Parts {
    let with = |request: http::request::Builder, &(name, value): &(&str, &str)| {
        request.header(name, value)
    };
    headers.iter().fold(Request::post(uri), with).body(()).unwrap().into_parts().0
}

fn signed(uri: &str, authorization: &str) -> Parts {
    head(uri, &[("host", "localhost"), ("x-amz-date", TIME), ("authorization", authorization)])
}

fn presigned(more: &str) -> Parts {
    let uri = format!(
        "/?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=KEY%2F20260101%2Fr%2Fsqs%2Faws4_request\
         &X-Amz-Date={TIME}&X-Amz-SignedHeaders=host&X-Amz-Signature={}{more}",
        "0".repeat(64)
    );
    head(&uri, &[("host", "localhost")])
}

fn is_valid(head: &Parts, body: &[u8]) -> bool {
    let claim = Claim::parse(head).unwrap();
    let key =
        claim.scope().split('/').fold(hmac::Key::new(HMAC_SHA256, b"AWS4secret"), |key, part| {
            hmac::Key::new(HMAC_SHA256, hmac::sign(&key, part.as_bytes()).as_ref())
        });
    string_to_sign(head, &claim, body)
        .is_ok_and(|text| hmac::verify(&key, &text, &claim.signature).is_ok())
}

fn error(head: &Parts) -> &'static str {
    Claim::parse(head).err().map_or("none", |error| error.code().unwrap().1)
}

#[test]
fn a_known_signature_covers_path_query_host_and_body() {
    assert!(is_valid(&signed("/", AUTHORIZATION), b"{}"));
    assert!(is_valid(&signed("/a/.././/", AUTHORIZATION), b"{}"));
    assert!(is_valid(&signed("/", &AUTHORIZATION.replace(", ", ",")), b"{}"));
    assert!(!is_valid(&signed("/", AUTHORIZATION), b"{ }"));
    for uri in ["/a", "/?a", "/?X-Amz-Signature=0"] {
        assert!(!is_valid(&signed(uri, AUTHORIZATION), b"{}"), "{uri}");
    }
    let without_host = |uri| head(uri, &[("x-amz-date", TIME), ("authorization", AUTHORIZATION)]);
    assert!(is_valid(&without_host("https://localhost/"), b"{}"));
    assert!(!is_valid(&without_host("https://localhost:1/"), b"{}"));
    assert!(!is_valid(&without_host("/"), b"{}"));
}

#[test]
fn malformed_parameters_have_the_codes_of_aws() {
    let (incomplete, mismatch) = ("IncompleteSignature", "SignatureDoesNotMatch");
    for (from, to, code) in [
        ("AWS4-HMAC-SHA256", "Bearer", incomplete),
        ("Credential=", "Credentials=", incomplete),
        ("SignedHeaders=host;x-amz-date, ", "", incomplete),
        ("Signature=", "Signature=0, Signature=", incomplete),
        ("aws4_request", "aws4_request/more", incomplete),
        ("host;", "", incomplete),
        ("host;", "host;host;", incomplete),
        ("host;x-amz-date", "x-amz-date;host", incomplete),
        ("host;", "Accept;host;", incomplete),
        ("20260101", "20260102", mismatch),
        ("us-east-1", "", mismatch),
        ("us-east-1", "a:b", mismatch),
        ("/sqs/", "/<a>/", mismatch),
        ("/sqs/", "/sns/", "UnsupportedOperation"),
        ("=62", "=+2", mismatch),
        ("=62", "=", mismatch),
    ] {
        assert_eq!(error(&signed("/", &AUTHORIZATION.replace(from, to))), code, "{from} -> {to}");
    }
    for time in ["", "20260101", "20261301T000000Z", "20260101T+00000Z", "2026-01-01T00:00:00Z"] {
        let request = head("/", &[("x-amz-date", time), ("authorization", AUTHORIZATION)]);
        assert_eq!(error(&request), incomplete, "{time}");
    }
    let mut unsigned_action = signed("/", AUTHORIZATION);
    unsigned_action.headers.insert("x-amz-target", "AmazonSQS.PurgeQueue".parse().unwrap());
    assert_eq!(error(&unsigned_action), incomplete);
    for more in ["&X-Amz-Expires=0", "&X-Amz-Expires=604801", "&X-Amz-Expires=x", "&X-Amz-Date=1"] {
        assert_eq!(error(&presigned(more)), incomplete, "{more}");
    }
    assert_eq!(error(&head("/?Action=ListQueues", &[])), "MissingAuthenticationToken");
}

#[test]
fn a_signature_is_valid_within_the_skew_and_a_url_until_it_expires() {
    let by_date = [("date", "Thu, 01 Jan 2026 00:00:00 -0000"), ("authorization", AUTHORIZATION)];
    for (request, last_s) in [
        (signed("/", AUTHORIZATION), 900),
        (head("/", &by_date), 900),
        (presigned(""), 900),
        (presigned("&X-Amz-Expires=5"), 5),
        (presigned("&X-Amz-Expires=604800"), 604_800),
    ] {
        let claim = Claim::parse(&request).unwrap();
        assert_eq!((claim.key_id(), &*claim.time), ("KEY", TIME));
        let valid = [-901, -900, last_s, last_s + 1].map(|s| claim.check_time(TIME_S + s).is_ok());
        assert_eq!(valid, [false, true, true, false], "{}", request.uri);
    }
}
