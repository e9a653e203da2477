//! The name in a certificate that binds it to one node of one cluster.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// Everything but the unreserved characters of RFC 3986.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The URI subject alternative name of a node: `urn:bessemer:CLUSTER_ID:node:NODE_ID`.
pub fn node_uri(cluster_id: &str, node: u64) -> String {
    format!("urn:bessemer:{}:node:{node}", utf8_percent_encode(cluster_id, ESCAPED))
}

/// The node id in `uri`, if it is exactly the name of a node of this cluster.
pub fn node_of(uri: &str, cluster_id: &str) -> Option<u64> {
    let node = uri.rsplit_once(':')?.1.parse().ok()?;
    (uri == node_uri(cluster_id, node)).then_some(node)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_belongs_to_one_cluster() {
        assert_eq!(node_uri("eu prod:1", 7), "urn:bessemer:eu%20prod%3A1:node:7");
        assert_eq!(node_of(&node_uri("eu prod:1", 7), "eu prod:1"), Some(7));
        for other in ["urn:bessemer:b:node:7", "urn:bessemer:a:node:+7", "urn:bessemer:a:node:", ""]
        {
            assert_eq!(node_of(other, "a"), None, "{other}");
        }
    }
}
