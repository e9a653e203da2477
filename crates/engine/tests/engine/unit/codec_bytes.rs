//! Unit tests of `src/codec/bytes.rs`.

use bessemer_engine::internals::codec::bytes::*;

#[test]
fn numbers_of_every_length_read_back() {
    for shift in 0..64 {
        for value in [1u64 << shift, (1u64 << shift) - 1, u64::MAX >> shift] {
            let mut writer = Writer::default();
            writer.var(value);
            writer.fixed(value);
            let bytes = writer.finish();
            let mut reader = Reader::new("number", &bytes);
            assert_eq!(reader.var(), Ok(value));
            assert_eq!(reader.fixed(), Ok(value));
            assert_eq!(reader.end(), Ok(()));
        }
    }
}

#[test]
fn a_number_has_one_form() {
    for padded in [&[0x80, 0][..], &[0x81, 0], &[0x81, 0x80, 0], &[0xff, 0x80, 0x80, 0]] {
        assert!(Reader::new("number", padded).var().is_err(), "{padded:?}");
    }
    assert_eq!(Reader::new("number", &[0]).var(), Ok(0));
}

#[test]
fn a_record_gains_fields_without_changing_its_older_form() {
    let encode = |first, second| {
        let mut writer = Writer::default();
        writer.u8(9);
        writer.number_field(1, first, 0);
        writer.number_field(2, second, 5);
        writer.finish()
    };
    let decode = |bytes: &[u8]| {
        let mut reader = Reader::new("row", &bytes[1..]);
        let fields = (reader.number_field(1, 0)?, reader.number_field(2, 5)?);
        reader.end().map(|()| fields)
    };
    assert_eq!(encode(0, 5), [9]);
    for fields in [(0, 5), (2, 5), (0, 0), (300, 1)] {
        assert_eq!(decode(&encode(fields.0, fields.1)), Ok(fields));
    }
    let (explicit_default, out_of_order, unknown) = ([9, 2, 5], [9, 2, 1, 1, 1], [9, 3, 1]);
    for bytes in [&explicit_default[..], &out_of_order, &unknown] {
        assert!(decode(bytes).is_err(), "{bytes:?}");
    }
}

#[test]
fn a_length_beyond_the_input_is_malformed() {
    let mut writer = Writer::default();
    writer.var(u64::MAX);
    let bytes = writer.finish();
    assert!(Reader::new("text", &bytes).slice().is_err());
    assert!(Reader::new("number", &[0xff; 10]).var().is_err());
}
