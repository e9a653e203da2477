//! Which errors of a function are retried.

use bessemer_client::tasks::Failure;
use bessemer_client::{Error, Outcome};

#[test]
fn only_a_missing_permission_is_not_retried() {
    for (code, is_permanent) in [("Forbidden", true), ("QuotaExceeded", false)] {
        let error = Error { code: code.into(), detail: String::new(), outcome: Outcome::Refused };
        assert_eq!(Failure::from(error).is_permanent(), is_permanent, "{code}");
    }
}
