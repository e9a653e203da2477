//! Encodes a response in any of the protocols, so each action's result is written by one function.
//!
//! Invariants: empty lists and maps are omitted; the XML is well-formed whatever the text.

use std::fmt::Display;
use std::io::Write as _;

use super::protocol::{Collection, Protocol};
use super::text::is_xml_char;

const NAMESPACE: &str = "http://queue.amazonaws.com/doc/2012-11-05/";

pub(super) struct Writer {
    protocol: Protocol,
    out: Vec<u8>,
}

impl Writer {
    /// Starts the response to `action`. `has_result` is false if the action has no output.
    pub fn result(protocol: Protocol, action: &str, has_result: bool) -> Writer {
        Writer::result_in(NAMESPACE, protocol, action, has_result)
    }

    /// As `result`, in the XML namespace of another service.
    pub fn result_in(
        namespace: &str,
        protocol: Protocol,
        action: &str,
        has_result: bool,
    ) -> Writer {
        let mut writer = Writer::document_in(namespace, protocol, action);
        if protocol == Protocol::QueryJson {
            writer.open(&[action, "Response"]);
        }
        if protocol != Protocol::Json && has_result {
            writer.open(&[action, "Result"]);
        }
        writer
    }

    /// Ends what `result` started, given the same arguments.
    pub fn finish_result(mut self, action: &str, has_result: bool, request_id: &str) -> Vec<u8> {
        if self.protocol != Protocol::Json {
            if has_result {
                self.close(&[action, "Result"]);
            }
            self.open(&["ResponseMetadata"]);
            self.text("RequestId", request_id);
            self.close(&["ResponseMetadata"]);
        }
        if self.protocol == Protocol::QueryJson {
            self.close(&[action, "Response"]);
        }
        self.finish(action)
    }

    /// Starts a JSON object, or the XML element `<name>Response`.
    pub fn document(protocol: Protocol, name: &str) -> Writer {
        Writer::document_in(NAMESPACE, protocol, name)
    }

    fn document_in(namespace: &str, protocol: Protocol, name: &str) -> Writer {
        let mut writer = Writer { protocol, out: Vec::with_capacity(256) };
        if writer.is_xml() {
            writer.raw(&["<?xml version=\"1.0\"?><", name, "Response xmlns=\"", namespace, "\">"]);
        } else {
            writer.out.push(b'{');
        }
        writer
    }

    /// Ends what `document` started.
    pub fn finish(mut self, name: &str) -> Vec<u8> {
        self.close(&[name, "Response"]);
        self.out
    }

    /// Makes room for about `bytes` more.
    pub fn reserve(&mut self, bytes: usize) {
        self.out.reserve(bytes);
    }

    fn is_xml(&self) -> bool {
        self.protocol == Protocol::Query
    }

    fn raw(&mut self, parts: &[&str]) {
        parts.iter().for_each(|part| self.out.extend_from_slice(part.as_bytes()));
    }

    fn separate(&mut self) {
        if !matches!(self.out.last(), Some(b'{' | b'[')) {
            self.out.push(b',');
        }
    }

    /// Starts a member. Its name is given in parts, and needs no escaping.
    fn begin(&mut self, name: &[&str]) {
        let (before, after) = if self.is_xml() { ("<", ">") } else { ("\"", "\":") };
        if !self.is_xml() {
            self.separate();
        }
        self.raw(&[before]);
        self.raw(name);
        self.raw(&[after]);
    }

    fn end(&mut self, name: &[&str]) {
        if self.is_xml() {
            self.raw(&["</"]);
            self.raw(name);
            self.raw(&[">"]);
        }
    }

    /// Starts a member that is a structure.
    pub fn open(&mut self, name: &[&str]) {
        self.begin(name);
        if !self.is_xml() {
            self.out.push(b'{');
        }
    }

    pub fn close(&mut self, name: &[&str]) {
        if !self.is_xml() {
            self.out.push(b'}');
        }
        self.end(name);
    }

    fn string(&mut self, text: &str) {
        if !self.is_xml() {
            return serde_json::to_writer(&mut self.out, text).expect("a Vec takes any bytes");
        }
        let escaped = quick_xml::escape::escape(text);
        let mut copied = 0;
        // A parser would turn a literal CR into LF.
        for (at, special) in escaped.match_indices(|c: char| c == '\r' || !is_xml_char(c)) {
            self.raw(&[&escaped[copied..at], if special == "\r" { "&#xD;" } else { "\u{fffd}" }]);
            copied = at + special.len();
        }
        self.raw(&[&escaped[copied..]]);
    }

    pub fn text(&mut self, name: &str, text: &str) {
        self.begin(&[name]);
        self.string(text);
        self.end(&[name]);
    }

    /// A string that needs no escaping, such as an id or a digest.
    pub fn token(&mut self, name: &str, value: &dyn Display) {
        let quote = if self.is_xml() { "" } else { "\"" };
        self.literal(name, &format_args!("{quote}{value}{quote}"));
    }

    /// A number or a boolean.
    pub fn literal(&mut self, name: &str, value: &dyn Display) {
        self.begin(&[name]);
        write!(self.out, "{value}").expect("a Vec takes any bytes");
        self.end(&[name]);
    }

    fn plural(&self, collection: &Collection) -> &'static str {
        if self.protocol == Protocol::Json { collection.json } else { collection.query_json }
    }

    /// For a list that clients expect even when it is empty. XML cannot express that.
    pub fn empty_list(&mut self, list: &Collection) {
        if !self.is_xml() {
            self.literal(self.plural(list), &"[]");
        }
    }

    /// `value` writes the whole value of the item with the given index.
    fn items(&mut self, list: &Collection, count: usize, value: Write<'_>) {
        if self.is_xml() {
            for index in 0..count {
                self.begin(&[list.query]);
                value(self, index);
                self.end(&[list.query]);
            }
        } else if count > 0 {
            self.begin(&[self.plural(list)]);
            self.out.push(b'[');
            for index in 0..count {
                self.separate();
                value(self, index);
            }
            self.out.push(b']');
        }
    }

    fn structure(&mut self, index: usize, members: Write<'_>) {
        let (before, after) = if self.is_xml() { ("", "") } else { ("{", "}") };
        self.raw(&[before]);
        members(self, index);
        self.raw(&[after]);
    }

    /// A list of structures. `members` writes those of the item with the given index.
    pub fn list(&mut self, list: &Collection, count: usize, members: Write<'_>) {
        self.items(list, count, &|writer, index| writer.structure(index, members));
    }

    pub fn texts(&mut self, list: &Collection, texts: &[String]) {
        self.items(list, texts.len(), &|writer, index| writer.string(&texts[index]));
    }

    fn entries(&mut self, map: &Collection, keys: &[&str], value: Write<'_>) {
        if self.protocol != Protocol::Json {
            self.list(map, keys.len(), &|writer, index| {
                writer.text(map.key, keys[index]);
                writer.begin(&["Value"]);
                value(writer, index);
                writer.end(&["Value"]);
            });
        } else if !keys.is_empty() {
            self.open(&[map.json]);
            for (index, key) in keys.iter().enumerate() {
                self.separate();
                self.string(key);
                self.out.push(b':');
                value(self, index);
            }
            self.close(&[map.json]);
        }
    }

    /// A map of structures. `members` writes those of the value with the given index.
    pub fn map(&mut self, map: &Collection, keys: &[&str], members: Write<'_>) {
        self.entries(map, keys, &|writer, index| writer.structure(index, members));
    }

    pub fn text_map(&mut self, map: &Collection, entries: &[(&str, String)]) {
        let keys: Vec<&str> = entries.iter().map(|(key, _)| *key).collect();
        self.entries(map, &keys, &|writer, index| writer.string(&entries[index].1));
    }
}

/// Writes a part of the item with the given index.
type Write<'a> = &'a dyn Fn(&mut Writer, usize);

#[cfg(test)]
mod tests {
    use super::super::protocol::TAGS;
    use super::*;

    fn written(protocol: Protocol) -> String {
        let mut writer = Writer::result(protocol, "A", true);
        writer.list(&Collection::new("Items", "Item"), 2, &|writer, index| {
            writer.literal("N", &index);
        });
        writer.texts(&Collection::new("Urls", "Url"), &[]);
        writer.text_map(&TAGS, &[("<k>", "&\r\0\"".to_owned())]);
        String::from_utf8(writer.finish_result("A", true, "id")).expect("UTF-8")
    }

    #[test]
    fn one_result_has_three_encodings() {
        assert_eq!(
            written(Protocol::Json),
            r#"{"Items":[{"N":0},{"N":1}],"Tags":{"<k>":"&\r\u0000\""}}"#
        );
        assert_eq!(
            written(Protocol::QueryJson),
            concat!(
                r#"{"AResponse":{"AResult":{"Items":[{"N":0},{"N":1}],"#,
                r#""Tags":[{"Key":"<k>","Value":"&\r\u0000\""}]},"#,
                r#""ResponseMetadata":{"RequestId":"id"}}}"#
            )
        );
        assert_eq!(
            written(Protocol::Query),
            format!(
                "<?xml version=\"1.0\"?><AResponse xmlns=\"{NAMESPACE}\"><AResult>\
                 <Item><N>0</N></Item><Item><N>1</N></Item><Tag><Key>&lt;k&gt;</Key>\
                 <Value>&amp;&#xD;\u{fffd}&quot;</Value></Tag></AResult>\
                 <ResponseMetadata><RequestId>id</RequestId></ResponseMetadata></AResponse>"
            )
        );
    }
}
