//! The part of the SQS fuzz target that covers the parameters of a signature.

use http::{HeaderValue, Request, Uri};

use super::canonical::string_to_sign;
use super::claim::Claim;

/// The lines of the body serve as these headers; an empty line leaves one out.
const HEADERS: [&str; 4] = ["authorization", "x-amz-date", "host", "x-amz-target"];

/// A request is refused with a short error, or else has a well-formed scope and string to sign.
pub(crate) fn signature(uri: &Uri, body: &[u8]) {
    let mut head = Request::new(()).into_parts().0;
    head.uri = uri.clone();
    for (name, line) in HEADERS.into_iter().zip(body.split(|byte| *byte == b'\n')) {
        if let Some(value) = HeaderValue::from_bytes(line).ok().filter(|value| !value.is_empty()) {
            head.headers.insert(name, value);
        }
    }
    let text = Claim::parse(&head).and_then(|claim| {
        let (region, service) = (claim.region(), claim.service());
        assert!(matches!(service, "sqs" | "sts"));
        assert!(claim.scope().ends_with(&format!("/{region}/{service}/aws4_request")));
        assert!(claim.check_time(1 << 40).is_err(), "every signature expires");
        string_to_sign(&head, &claim, body)
    });
    match text {
        Ok(text) => assert!(text.is_ascii() && text.split(|byte| *byte == b'\n').count() == 4),
        Err(error) => assert!(error.to_string().len() < 256, "{error}"),
    }
}
