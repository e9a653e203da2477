//! A destination rule as one command line argument.

use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{EgressAction, EgressProtocol, EgressRule};

const FORM: &str = "write each rule as one quoted argument, such as \"allow 10.8.0.0/24\" or \
                    \"deny 192.0.2.7:5432-5440/tcp\"";

/// `ACTION NETWORK[:PORT[-PORT]][/PROTOCOL]`. The node checks the network and the range.
pub fn parse(text: &str) -> Result<EgressRule, String> {
    let [action, destination] = text.split_whitespace().collect::<Vec<_>>()[..] else {
        return Err(FORM.into());
    };
    let action = EgressAction::from_word(action)?;
    if destination.matches(':').count() > 1 {
        return Err(format!("rules cover only IPv4; {FORM}"));
    }
    let (destination, protocol) = match destination.rsplit_once('/') {
        Some((rest, word)) if word.starts_with(char::is_alphabetic) => {
            (rest, EgressProtocol::from_word(word)?)
        }
        _ => (destination, EgressProtocol::Unspecified),
    };
    let port = |text: &str| match text.parse::<u16>() {
        Ok(port @ 1..) => Ok(Some(u32::from(port))),
        _ => Err(format!("{text:?} is not a port from 1 to 65535")),
    };
    let (network, first_port, last_port) = match destination.split_once(':') {
        Some((network, ports)) => {
            let (first, last) = ports.split_once('-').unwrap_or((ports, ports));
            (network, port(first)?, port(last)?)
        }
        None => (destination, None, None),
    };
    let (action, protocol) = (action.into(), protocol.into());
    Ok(EgressRule { action, network: network.to_owned(), protocol, first_port, last_port })
}

pub fn written(rule: &EgressRule) -> String {
    let network = rule.network.strip_suffix("/32").unwrap_or(&rule.network);
    let ports = match (rule.first_port, rule.last_port) {
        (Some(first), Some(last)) if first != last => format!(":{first}-{last}"),
        (Some(port), _) => format!(":{port}"),
        (None, _) => String::new(),
    };
    let separator = if rule.protocol() == EgressProtocol::Unspecified { "" } else { "/" };
    format!("{} {network}{ports}{separator}{}", rule.action().word(), rule.protocol().word())
}
