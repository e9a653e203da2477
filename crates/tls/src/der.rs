//! Splits DER into elements, to recognize formats. Clients are built without an X.509 parser.

pub(crate) const INTEGER: u8 = 0x02;
pub(crate) const OCTET_STRING: u8 = 0x04;
pub(crate) const OID: u8 = 0x06;
pub(crate) const SEQUENCE: u8 = 0x30;
/// The constructed tag `[0]`.
pub(crate) const CONTEXT_0: u8 = 0xa0;

/// A tag and its contents.
pub(crate) type Element<'a> = (u8, &'a [u8]);

/// The first element and what follows it. An indefinite length, which PKCS#12 files may have,
/// takes all the rest.
pub(crate) fn split(bytes: &[u8]) -> Option<(Element<'_>, &[u8])> {
    let (&[tag, first], rest) = bytes.split_first_chunk()?;
    let (length, rest) = match first {
        0..0x80 => (usize::from(first), rest),
        0x80 => (rest.len(), rest),
        0x81..=0x84 => {
            let (digits, rest) = rest.split_at_checked(usize::from(first - 0x80))?;
            (digits.iter().fold(0, |length, digit| (length << 8) | usize::from(*digit)), rest)
        }
        _ => return None,
    };
    let (contents, rest) = rest.split_at_checked(length)?;
    Some(((tag, contents), rest))
}

/// The consecutive elements of `bytes`; `None` if one is damaged.
pub(crate) fn elements(mut bytes: &[u8]) -> Option<Vec<Element<'_>>> {
    let mut all = Vec::new();
    while !bytes.is_empty() {
        let (element, rest) = split(bytes)?;
        all.push(element);
        bytes = rest;
    }
    Some(all)
}

/// The fields of the sequence that `bytes` starts with.
pub(crate) fn fields(bytes: &[u8]) -> Option<Vec<Element<'_>>> {
    let ((SEQUENCE, contents), _) = split(bytes)? else { return None };
    elements(contents)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncated_input_has_no_fields() {
        let whole = [SEQUENCE, 0x81, 5, INTEGER, 1, 3, OID, 0];
        assert_eq!(fields(&whole).unwrap(), [(INTEGER, &[3][..]), (OID, &[][..])]);
        assert!((0..whole.len()).all(|end| fields(&whole[..end]).is_none()));
        assert_eq!(fields(&[SEQUENCE, 0x84, 0xff, 0xff, 0xff, 0xff]), None);
    }
}
