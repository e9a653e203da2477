//! Random bytes from the operating system, for keys, tokens and names.

/// `N` bytes from the system's generator; waits while it is not seeded yet (early boot).
pub fn random_bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0u8; N];
    getrandom::fill(&mut bytes).expect("the kernel provides random bytes");
    bytes
}

/// `N` random bytes as `2 * N` lower-case hex digits.
pub fn random_hex<const N: usize>() -> String {
    let mut text = String::with_capacity(N * 2);
    for byte in random_bytes::<N>() {
        text.push(char::from_digit(u32::from(byte >> 4), 16).expect("a nibble is a hex digit"));
        text.push(char::from_digit(u32::from(byte & 15), 16).expect("a nibble is a hex digit"));
    }
    text
}
