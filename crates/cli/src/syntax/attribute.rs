//! A message attribute as an argument: `NAME[:TYPE]=VALUE`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bessemer_wire_core::v1::MessageAttribute;

/// Returns the name and the attribute. The server validates both.
pub fn parse(text: &str) -> Result<(String, MessageAttribute), &'static str> {
    let (key, value) = text.split_once('=').ok_or("use NAME=VALUE or NAME:TYPE=VALUE")?;
    let (name, data_type) = key.split_once(':').unwrap_or((key, "String"));
    let value = match is_binary(data_type) {
        true => STANDARD.decode(value).map_err(|_| "a Binary value must be base64")?,
        false => value.into(),
    };
    Ok((name.to_owned(), MessageAttribute { r#type: data_type.to_owned(), value: value.into() }))
}

fn is_binary(data_type: &str) -> bool {
    data_type.split('.').next() == Some("Binary")
}

/// As `--attribute` takes it.
pub fn shown(
    (name, MessageAttribute { r#type: data_type, value }): (&String, &MessageAttribute),
) -> String {
    match data_type.as_str() {
        "String" => format!("{name}={}", String::from_utf8_lossy(value)),
        _ if is_binary(data_type) => format!("{name}:{data_type}={}", STANDARD.encode(value)),
        _ => format!("{name}:{data_type}={}", String::from_utf8_lossy(value)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_attribute_is_shown_as_it_is_given() {
        for text in ["a=b=c:d", "a=", "n:Number.int=4", "b:Binary.png=AP8="] {
            let (name, value) = parse(text).unwrap();
            assert_eq!(shown((&name, &value)), text);
        }
        assert_eq!(parse("b:Binary=AP8=").unwrap().1.value, &b"\0\xff"[..]);
        assert!(parse("a").is_err() && parse("b:Binary=?").is_err());
    }
}
