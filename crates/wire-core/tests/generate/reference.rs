//! Writes `docs/reference/http-api.md`: every route with its fields, and the types that they use.

use std::collections::BTreeMap;

use protox::prost_reflect::{Kind, MessageDescriptor};

use crate::model::{Member, Operation, Place, comment, members, name_of, object, words};

const HEAD: &str = "# HTTP API reference

<!-- Generated from proto/ by `./dev fix`. Do not edit. -->

Every node serves these routes on its client port, and the same as an OpenAPI document at
`GET /v1/openapi.json`, which needs no token. Each heading is also the name of the
[gRPC](../queues/grpc.md) method.

- Send a token as `Authorization: Bearer TOKEN`. The admin token may call every route. The owner role
  includes the member role, and that includes the reader role.
- Bodies are JSON. An unknown field in a request is refused, and `null` is the same as leaving a field
  out unless its description says otherwise. Responses may gain fields.
- Times are milliseconds since the Unix epoch, and durations are milliseconds.
- A field of type `bytes` is text. If the bytes are not UTF-8, they are base64 in `FIELD_base64`.
- A retry with the same `Idempotency-Key` header returns the first result.
- With `stale=true`, a read returns the node's own state without asking the leader.
- An error is a problem document (RFC 9457), whose `code` has [a page](../errors/README.md).
- [Webhooks](../code/routes.md#webhooks) use `POST /v1/projects/{project}/codes/{code}/webhook`.
- A project's own [routes](../code/routes.md) are served below `/r/{project}`.
";

struct Page<'a> {
    operations: &'a [Operation],
    /// The types that were linked to.
    types: BTreeMap<String, MessageDescriptor>,
}

impl Page<'_> {
    fn link(&mut self, message: &MessageDescriptor) -> String {
        if message.fields().len() == 0 {
            return "`{}`".to_owned();
        }
        let name = name_of(message);
        self.types.insert(name.clone(), message.clone());
        format!("[{name}](#{})", name.replace('.', "").to_lowercase())
    }

    fn row(&mut self, member: &Member, is_request: bool) -> String {
        let one = match member.kind() {
            Kind::Bool => "boolean".to_owned(),
            Kind::Double => "number".to_owned(),
            Kind::String => "string".to_owned(),
            Kind::Bytes => "bytes".to_owned(),
            Kind::Enum(list) => format!("`{}`", words(&list).join("`, `")),
            Kind::Message(message) => self.link(&message),
            _ => "integer".to_owned(),
        };
        let kind = match (member.field.is_list(), member.field.is_map()) {
            (true, _) => format!("list of {one}"),
            (_, true) => format!("map of {one}"),
            _ => one,
        };
        let required = if is_request && member.is_required() { "Required. " } else { "" };
        let description = format!("{required}{}", member.description().replace('|', "\\|"));
        format!("| `{}` | {kind} | {} |\n", member.key(), description.trim())
    }

    fn table(&mut self, title: &str, all: &[Member], is_request: bool) -> String {
        let rows: String = all.iter().map(|member| self.row(member, is_request)).collect();
        if rows.is_empty() {
            return rows;
        }
        format!("\n| {title} | type | description |\n|---|---|---|\n{rows}")
    }

    fn operation(&mut self, operation: &Operation, verb: &str, path: &str) -> String {
        let method = &operation.method;
        let mut facts = format!("Requires {}", operation.permission());
        match operation.options.number("cluster_version") {
            0 => facts += ".",
            version => facts += &format!(" and cluster version {version}."),
        }
        if operation.options.flag("any_version") {
            facts += " Works at every cluster version.";
        }
        if operation.has_key() {
            facts += " Accepts `Idempotency-Key`.";
        }
        if operation.is_unary() && !operation.is_raw() {
            facts +=
                &format!(" Returns {} with {}.", operation.status(), self.link(&method.output()));
        }
        let text = format!("{} {facts}", operation.description());
        let mut query = members(self.operations, &method.input());
        query.retain(|member| member.place == Place::Query);
        let query = self.table("query parameter", &query, true);
        let body =
            self.table("body field", &object(self.operations, &operation.body(), true), true);
        format!("\n### {}\n\n`{verb} {path}`\n\n{}\n{query}{body}", method.name(), text.trim())
    }

    fn message(&mut self, message: &MessageDescriptor) -> String {
        let description = comment(&message.parent_file(), message.path());
        let description =
            if description.is_empty() { description } else { format!("\n{description}\n") };
        let fields = self.table("field", &object(self.operations, message, false), true);
        format!("\n### {}\n{description}{fields}", name_of(message))
    }
}

pub fn page(operations: &[Operation]) -> String {
    let mut page = Page { operations, types: BTreeMap::new() };
    let (mut text, mut service) = (HEAD.to_owned(), None);
    for operation in operations {
        let Some((verb, path)) = &operation.route else { continue };
        let own = operation.method.parent_service();
        if service.replace(own) != Some(own) {
            text += &format!("\n## {}\n", own.name());
        }
        text += &page.operation(operation, verb, path);
    }
    let mut types = BTreeMap::new();
    while let Some((name, message)) = page.types.pop_first() {
        types.entry(name).or_insert_with(|| page.message(&message));
    }
    text + "\n## Types\n" + &types.into_values().collect::<String>()
}
