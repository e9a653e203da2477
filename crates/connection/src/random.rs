//! Random bytes from the operating system, for keys, tokens and names.

use data_encoding::HEXLOWER;

/// `N` bytes from the system's generator; waits while it is not seeded yet (early boot).
pub fn random_bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0u8; N];
    getrandom::fill(&mut bytes).expect("the kernel provides random bytes");
    bytes
}

/// `N` random bytes as `2 * N` lower-case hex digits.
pub fn random_hex<const N: usize>() -> String {
    HEXLOWER.encode(&random_bytes::<N>())
}
