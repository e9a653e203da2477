//! The MD5 digests by which SDKs verify bodies and attributes.

use std::fmt::{self, Display};

use bessemer_model::{Attribute, AttributeKind};
use md5::{Digest as _, Md5};

/// Displayed as lowercase hex.
#[derive(Clone, Copy)]
pub(super) struct Digest(u128);

impl Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

pub(super) fn of_body(body: &[u8]) -> Digest {
    Digest(u128::from_be_bytes(Md5::digest(body).into()))
}

/// `None` if there are no attributes.
pub(super) fn of_attributes(attributes: &[Attribute]) -> Option<Digest> {
    if attributes.is_empty() {
        return None;
    }
    let mut sorted: Vec<&Attribute> = attributes.iter().collect();
    // The order of strings in Java and .NET, whose SDKs verify this digest.
    sorted.sort_by(|left, right| left.name.encode_utf16().cmp(right.name.encode_utf16()));
    let mut md5 = Md5::new();
    let put = |md5: &mut Md5, bytes: &[u8]| {
        md5.update((bytes.len() as u32).to_be_bytes());
        md5.update(bytes);
    };
    for attribute in sorted {
        put(&mut md5, attribute.name.as_bytes());
        put(&mut md5, attribute.data_type.as_bytes());
        md5.update([if attribute.kind() == Some(AttributeKind::Binary) { 2_u8 } else { 1 }]);
        put(&mut md5, &attribute.value);
    }
    Some(Digest(u128::from_be_bytes(md5.finalize().into())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digests_match_known_vectors() {
        assert_eq!(of_body(b"a").to_string(), "0cc175b9c0f1b6a831c399e269772661");
        let attributes = [
            Attribute { name: "a".into(), data_type: "Binary".into(), value: vec![0, 0xff] },
            Attribute { name: "Z".into(), data_type: "Number.int".into(), value: b"42".into() },
        ];
        let digest = of_attributes(&attributes).expect("there are attributes");
        assert_eq!(digest.to_string(), "c4e33e702bddaa52f4848bae252c3615");
        let attributes = ["ｱ", "𠮷", "größe"].map(|name| Attribute::text(name, "1"));
        let digest = of_attributes(&attributes).expect("there are attributes");
        assert_eq!(digest.to_string(), "144614d8509685cc5ffe66cf2e311f44");
    }
}
