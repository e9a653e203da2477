//! The build script: generates the module `latest` from `descriptors/latest.bin`, which `./dev fix`
//! writes.

mod setters;

use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};

use prost::Message;
use prost_types::{DescriptorProto, FileDescriptorSet, MethodDescriptorProto};
use tonic_prost_build::configure;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const PACKAGE: &str = ".bessemer.v1.";

fn main() -> Result<()> {
    println!("cargo::rerun-if-changed=descriptors");
    let set = FileDescriptorSet::decode(&*fs::read("descriptors/latest.bin")?)?;
    let mut code = types(&set)? + &operations(&set)?;
    code.extend(messages(&set).map(|message| setters::code(PACKAGE, message)));
    Ok(fs::write(out_dir()?.join("latest.rs"), code)?)
}

fn out_dir() -> Result<PathBuf> {
    Ok(env::var_os("OUT_DIR").ok_or("OUT_DIR is not set")?.into())
}

fn messages(set: &FileDescriptorSet) -> impl Iterator<Item = &DescriptorProto> {
    set.file.iter().flat_map(|file| &file.message_type)
}

/// prost's code, without the properties that a new field or variant would take away.
fn types(set: &FileDescriptorSet) -> Result<String> {
    configure()
        .build_client(false)
        .build_server(false)
        .type_attribute(".", "#[non_exhaustive]")
        .bytes(".")
        .btree_map(".")
        .boxed(setters::BOXED)
        .compile_fds(set.clone())?;
    let mut code = fs::read_to_string(out_dir()?.join("bessemer.v1.rs"))?;
    // prost derives these where the present fields allow it, and has no option to turn that off.
    for derives in ["Copy, PartialEq, Eq, Hash", "Copy, PartialEq", "PartialEq, Eq, Hash"] {
        code = code.replace(&format!("(Clone, {derives}, ::prost"), "(Clone, PartialEq, ::prost");
    }
    Ok(code)
}

/// The traits by which the client sends each request.
fn operations(set: &FileDescriptorSet) -> Result<String> {
    let mut code = "use bessemer_wire_core::operation as op;\n".to_owned();
    let services = set.file.iter().flat_map(|file| &file.service);
    for method in services.flat_map(|service| &service.method) {
        let name = method.input_type().trim_start_matches(PACKAGE);
        let request = messages(set).find(|message| message.name() == name);
        code += &operation(method, request.ok_or("a request is not a top-level message")?);
    }
    Ok(code)
}

/// Implements `Operation` with the `Spec` of the same request in `bessemer-wire-core`.
fn operation(method: &MethodDescriptorProto, request: &DescriptorProto) -> String {
    let [name, response] = [method.input_type(), method.output_type()].map(setters::type_path);
    let has = |name: &str| request.field.iter().any(|field| field.name() == name);
    let mut code = format!(
        "impl op::Operation for {name} {{
            type Response = {response};
            const SPEC: op::Spec = <bessemer_wire_core::v1::{name} as op::Operation>::SPEC;\n"
    );
    let is_name = |name: &str| {
        request.field.iter().any(|field| field.name() == name && setters::is_plain_string(field))
    };
    if is_name("project") {
        let resources = ["Queue", "Code", "Task", "Schedule"].map(|one| (one, one.to_lowercase()));
        let arms = resources.iter().filter(|(_, field)| is_name(field));
        let arms: Vec<_> =
            arms.map(|(one, field)| format!("op::Resource::{one} => &self.{field},")).collect();
        code += &format!(
            "fn target(&self) -> op::Target<'_> {{
                let name: &str = match Self::SPEC.resource {{
                    op::Resource::Cluster => return op::Target::default(), {} _ => \"\",
                }};
                op::Target {{ project: &self.project, name }}
            }}\n",
            arms.concat()
        );
    }
    if has("stale") {
        code += "fn is_stale(&self) -> bool { self.stale }\n";
    }
    if has("idempotency_key") {
        code += "fn idempotency_key(&mut self) -> Option<&mut String> {
            Some(&mut self.idempotency_key)
        }\n";
    }
    code += "}\n";
    if !method.client_streaming() {
        let shape = if method.server_streaming() { "ServerStreaming" } else { "Unary" };
        code += &format!("impl op::{shape} for {name} {{}}\n");
    }
    code
}
