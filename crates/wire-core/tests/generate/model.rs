//! Operations and the JSON form of messages, as the protos and their options define them.
//!
//! A definition that the generated code could not serve is a panic that names it.

use std::collections::BTreeMap;

use protox::prost_reflect::{
    DescriptorPool, DynamicMessage, EnumDescriptor, FieldDescriptor, FileDescriptor, Kind,
    MessageDescriptor, MethodDescriptor, ReflectMessage,
};

/// The value of one of our options.
pub struct Options(DynamicMessage);

impl Options {
    pub fn of(all: &DynamicMessage, name: &str) -> Options {
        let extension = all.descriptor().parent_pool().get_extension_by_name(name).expect(name);
        Options(all.get_extension(&extension).as_message().expect("a message").clone())
    }

    pub fn flag(&self, name: &str) -> bool {
        self.0.get_field_by_name(name).and_then(|value| value.as_bool()).expect(name)
    }

    pub fn number(&self, name: &str) -> u32 {
        self.0.get_field_by_name(name).and_then(|value| value.as_u32()).expect(name)
    }

    /// `None` if it is empty.
    pub fn text(&self, name: &str) -> Option<String> {
        let value = self.0.get_field_by_name(name).expect(name);
        value.as_str().filter(|text| !text.is_empty()).map(str::to_owned)
    }

    /// The name of an enum's value; `None` if it is unspecified.
    fn variant(&self, name: &str) -> Option<String> {
        let number = self.0.get_field_by_name(name)?.as_enum_number().filter(|at| *at != 0)?;
        let kind = self.0.descriptor().get_field_by_name(name)?.kind();
        Some(kind.as_enum()?.get_value(number)?.name().to_owned())
    }
}

pub struct Operation {
    pub method: MethodDescriptor,
    pub options: Options,
    pub name: String,
    /// HTTP method and path.
    pub route: Option<(String, String)>,
    pub action: String,
    pub resource: String,
    pub admission: String,
}

impl Operation {
    fn of(method: MethodDescriptor) -> Operation {
        let options = Options::of(&method.options(), "bessemer.v1.operation");
        let need = |name: &str, value: Option<String>| {
            value.unwrap_or_else(|| panic!("{} needs (operation).{name}", method.full_name()))
        };
        let route = options.text("route").map(|route| {
            let (verb, path) = route.split_once(' ').expect("a route is METHOD PATH");
            for name in path.split(['{', '}']).skip(1).step_by(2) {
                assert!(method.input().get_field_by_name(name).is_some(), "{route}: no {name}");
            }
            (verb.to_owned(), path.to_owned())
        });
        let [action, resource, admission] =
            ["action", "resource", "admission"].map(|name| need(name, options.variant(name)));
        let name = need("name", options.text("name"));
        Operation { method, options, name, route, action, resource, admission }
    }

    pub fn is_unary(&self) -> bool {
        !self.method.is_client_streaming() && !self.method.is_server_streaming()
    }

    /// Whether its HTTP bodies are bytes of the user's instead of JSON.
    pub fn is_raw(&self) -> bool {
        self.options.flag("raw")
    }

    pub fn status(&self) -> u16 {
        if self.options.flag("creates") { 201 } else { 200 }
    }

    /// The message that the JSON body is.
    pub fn body(&self) -> MessageDescriptor {
        let request = self.method.input();
        let Some(name) = self.options.text("body") else { return request };
        let field = request.get_field_by_name(&name).expect("body names a field");
        field.kind().as_message().expect("body names a message").clone()
    }

    pub fn has_key(&self) -> bool {
        self.method.input().get_field_by_name("idempotency_key").is_some()
    }

    /// The comments on the rpc and on its request.
    pub fn description(&self) -> String {
        let (method, request) = (&self.method, self.method.input());
        let own = comment(&method.parent_file(), method.path());
        format!("{own} {}", comment(&request.parent_file(), request.path())).trim().to_owned()
    }

    /// Who may call it.
    pub fn permission(&self) -> &'static str {
        match self.action.as_str() {
            "READ" | "IDENTIFY" => "the reader role",
            "ADMINISTER" | "ERASE" => "the owner role",
            "OPERATE" => "the admin token",
            "RUN" => "a runner token",
            "CHECKPOINT" => "the task's own token",
            "SCALE" => "an operator token or a runner token of the pool",
            _ => "the member role",
        }
    }
}

pub fn operations(pool: &DescriptorPool) -> Vec<Operation> {
    let methods = pool.services().flat_map(|service| service.methods().collect::<Vec<_>>());
    methods.map(Operation::of).collect()
}

/// As `reflect::Place`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Place {
    Body,
    Path,
    Query,
    Elsewhere,
}

/// A field of a message's JSON form.
pub struct Member {
    pub field: FieldDescriptor,
    pub options: Options,
    pub place: Place,
    /// The flattened field that holds it, and its index among the members of that message.
    pub within: Option<(FieldDescriptor, usize)>,
}

impl Member {
    pub fn key(&self) -> String {
        self.options.text("name").unwrap_or_else(|| self.field.name().to_owned())
    }

    /// The oneof that it is in; `optional` makes one too, which does not count.
    pub fn oneof(&self) -> Option<String> {
        let oneof = self.field.containing_oneof().filter(|oneof| !oneof.is_synthetic())?;
        Some(oneof.name().to_owned())
    }

    /// The name of the flag that null sets.
    pub fn removed_by(&self) -> Option<String> {
        let name = format!("{}_removed", self.field.name());
        self.field.parent_message().get_field_by_name(&name).map(|_| name)
    }

    pub fn is_required(&self) -> bool {
        self.options.flag("required") || self.place == Place::Path
    }

    pub fn description(&self) -> String {
        comment(&self.field.parent_message().parent_file(), self.field.path())
    }

    /// The type of its value, or of its entries.
    pub fn kind(&self) -> Kind {
        match self.field.kind() {
            Kind::Message(entry) if self.field.is_map() => entry.map_entry_value_field().kind(),
            kind => kind,
        }
    }

    fn check(&self) {
        let is_single = !self.field.is_list() && !self.field.is_map();
        let is_supported = match (self.kind(), self.place) {
            (Kind::String, _) => true,
            (Kind::Bool | Kind::Uint32 | Kind::Uint64 | Kind::Enum(_), place) => {
                place != Place::Path
            }
            (Kind::Int64 | Kind::Double | Kind::Message(_), Place::Body) => true,
            (Kind::Message(_), Place::Query) => is_single,
            (Kind::Bytes, Place::Body | Place::Elsewhere) => is_single,
            _ => false,
        };
        assert!(is_supported, "/v1 cannot carry {} there", self.field.full_name());
    }
}

/// The members of `message` in the order of its declaration, with flattened fields replaced.
pub fn members(operations: &[Operation], message: &MessageDescriptor) -> Vec<Member> {
    let operation = operations.iter().find(|operation| operation.method.input() == *message);
    let route = operation.and_then(|operation| operation.route.as_ref());
    let mut all = Vec::new();
    for declared in &message.descriptor_proto().field {
        let field = message.get_field_by_name(declared.name()).expect("it is declared");
        let (name, options) = (field.name(), Options::of(&field.options(), "bessemer.v1.json"));
        if options.flag("flatten") {
            let inner = members(operations, field.kind().as_message().expect("a message"));
            let held = |(at, member)| Member { within: Some((field.clone(), at)), ..member };
            all.extend(inner.into_iter().enumerate().map(held));
            continue;
        }
        let is_removal = name.ends_with("_removed") && field.containing_oneof().is_some();
        let place = match route {
            _ if options.flag("skip") || is_removal || name == "idempotency_key" => {
                Place::Elsewhere
            }
            Some((_, path)) if path.contains(&format!("{{{name}}}")) => Place::Path,
            Some((verb, _)) if verb == "GET" || operation.is_some_and(Operation::is_raw) => {
                Place::Query
            }
            _ => Place::Body,
        };
        all.push(Member { field, options, place, within: None });
    }
    all.iter().for_each(Member::check);
    assert!(all.len() <= 64, "{} has too many fields", message.full_name());
    all
}

/// The members that a JSON object has: the whole body if `is_root`, else one inside it.
pub fn object(operations: &[Operation], message: &MessageDescriptor, is_root: bool) -> Vec<Member> {
    let mut all = members(operations, message);
    all.retain(|member| match member.place {
        Place::Body => true,
        Place::Path => !is_root && member.field.name() != "project",
        Place::Query | Place::Elsewhere => false,
    });
    all
}

/// `roots` and all messages inside them, by name.
pub fn reachable(
    roots: impl IntoIterator<Item = MessageDescriptor>,
) -> BTreeMap<String, MessageDescriptor> {
    let (mut found, mut pending) = (BTreeMap::new(), roots.into_iter().collect::<Vec<_>>());
    while let Some(message) = pending.pop() {
        if message.is_map_entry() || found.insert(name_of(&message), message.clone()).is_none() {
            pending.extend(message.fields().filter_map(|field| field.kind().as_message().cloned()));
        }
    }
    found
}

/// The name without the package.
pub fn name_of(message: &MessageDescriptor) -> String {
    message.full_name().trim_start_matches("bessemer.v1.").to_owned()
}

/// The words of an enum, from number 1.
pub fn words(list: &EnumDescriptor) -> Vec<String> {
    let default = list.default_value();
    let prefix = default.name().strip_suffix("UNSPECIFIED").expect("0 is PREFIX_UNSPECIFIED");
    let word = |number| {
        let value = list.get_value(number).expect("numbers have no gaps");
        value.name().strip_prefix(prefix).expect("names share a prefix").to_lowercase()
    };
    (1..list.values().len() as i32).map(word).collect()
}

/// The comment above a declaration, on one line.
pub fn comment(file: &FileDescriptor, path: &[i32]) -> String {
    let info = file.file_descriptor_proto().source_code_info.iter();
    let mut places = info.flat_map(|info| &info.location).filter(|place| place.path == path);
    let text = places.find_map(|place| place.leading_comments.as_deref()).unwrap_or_default();
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}
