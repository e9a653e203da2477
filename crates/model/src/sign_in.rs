//! The sign-in of a person whom an OpenID Connect provider identified. Needs cluster version 3.

use crate::ids::TokenId;
use crate::units::Millis;

/// Unexpired sign-ins of a cluster. A further one is rejected.
pub const SIGN_INS_MAX: usize = 4_096;
/// Sign-ins of one person. A further one ends the one that would expire first.
pub const PERSON_SIGN_INS_MAX: usize = 10;
/// Limits an issuer, a subject, a name and each group.
pub const SIGN_IN_TEXT_BYTES_MAX: usize = 255;
/// Mapped groups of one person.
pub const SIGN_IN_GROUPS_MAX: usize = 100;

/// It stores groups and no roles, so that a changed mapping applies to existing sign-ins.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SignInRecord {
    pub id: TokenId,
    /// As in `TokenRecord`.
    pub secret_hash: [u8; 32],
    pub issuer: Box<str>,
    /// The provider's permanent id of the person.
    pub subject: Box<str>,
    /// For display only.
    pub name: Box<str>,
    /// The person's groups that were mapped at the time of the sign-in. A mapped email address is
    /// stored here after a space, with which no mapped group can start.
    pub groups: Vec<Box<str>>,
    pub created_at: Millis,
    pub expires_at: Millis,
}
