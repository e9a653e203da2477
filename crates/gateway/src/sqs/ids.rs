//! Request ids. Those of messages are in `bessemer_service::sqs`.

/// A random UUID.
pub(super) fn request_id() -> String {
    let (high, low) = (fastrand::u64(..), fastrand::u64(..));
    let (first, second, third) = (high >> 32, (high >> 16) & 0xffff, high & 0xfff);
    let (fourth, last) = ((low >> 48) & 0xfff, low & 0xffff_ffff_ffff);
    format!("{first:08x}-{second:04x}-4{third:03x}-8{fourth:03x}-{last:012x}")
}
