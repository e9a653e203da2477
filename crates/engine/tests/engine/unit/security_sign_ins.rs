//! Unit tests of `src/security/sign_ins.rs`.

use bessemer_engine::internals::security::sign_ins::*;
use bessemer_model::sign_in::{PERSON_SIGN_INS_MAX, SIGN_INS_MAX, SignInRecord};
use bessemer_model::{Millis, Rejection, TokenId};

fn record(number: usize, person: usize) -> SignInRecord {
    SignInRecord {
        id: TokenId::new(number.to_string()),
        secret_hash: [0; 32],
        issuer: "issuer".into(),
        subject: person.to_string().into(),
        name: "name".into(),
        groups: Vec::new(),
        created_at: Millis(0),
        expires_at: Millis(1 + number as u64),
    }
}

#[test]
fn a_full_table_has_room_only_in_place_of_an_own_or_an_expired_sign_in() {
    let full = || (0..SIGN_INS_MAX).map(|it| record(it, it / PERSON_SIGN_INS_MAX)).collect();
    let removed = |person, now| check(full(), &record(SIGN_INS_MAX, person), Millis(now));
    assert!(matches!(removed(SIGN_INS_MAX, 0), Err(Rejection::OverQuota { .. })));
    assert_eq!(removed(SIGN_INS_MAX, 1).unwrap(), [TokenId::new("0")]);
    assert_eq!(removed(1, 0).unwrap(), [TokenId::new("10")]);
}
