//! The generator: writes Rust code, OpenAPI and the HTTP reference from `proto/`.
//!
//! Its output is committed, so that no build needs it. As a test it checks that the output is
//! current; with `BESSEMER_REWRITE=1`, which `./dev fix` sets, it writes the files.

mod model;
mod openapi;
mod reference;
mod released;
mod rust;

use std::fs;
use std::path::{Path, PathBuf};

use protox::prost::Message;

/// The services whose tonic client the workspace uses.
const CLIENTS: [&str; 11] = [
    "Cluster", "Code", "Pool", "Project", "Queue", "Runner", "Schedule", "Stream", "Task", "Token",
    "Tunnel",
];

fn repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

fn compile() -> protox::Compiler {
    let entries = fs::read_dir(repository("proto/bessemer/v1")).expect("the folder exists");
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.expect("readable").path()).collect();
    files.sort();
    let mut compiler = protox::Compiler::new([repository("proto")]).expect("the folder exists");
    compiler.include_imports(true).include_source_info(true);
    if let Err(error) = compiler.open_files(files) {
        panic!("{error:?}");
    }
    compiler
}

/// prost's and tonic's code, and the descriptors for server reflection.
fn messages(compiler: &protox::Compiler) -> (Vec<u8>, Vec<u8>) {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let mut set = compiler.file_descriptor_set();
    let mut used = set.clone();
    for file in &mut used.file {
        file.service.retain(|it| CLIENTS.contains(&it.name().trim_end_matches("Service")));
    }
    tonic_prost_build::configure()
        .out_dir(folder.path())
        .bytes(".")
        .btree_map(".")
        .boxed(".bessemer.v1.QueueWorker.task")
        .build_server(false)
        .build_transport(false)
        .codec_path("crate::codec::Codec")
        .compile_fds(used)
        .expect("code can be generated");
    set.file.iter_mut().for_each(|file| file.source_code_info = None);
    (fs::read(folder.path().join("bessemer.v1.rs")).expect("generated"), set.encode_to_vec())
}

/// The package's own files with their comments, from which the Rust client generates its types.
fn client_descriptors(compiler: &protox::Compiler) -> Vec<u8> {
    let mut set = compiler.file_descriptor_set();
    set.file.retain(|file| file.package() == "bessemer.v1");
    for info in set.file.iter_mut().filter_map(|file| file.source_code_info.as_mut()) {
        // prost needs only declarations, whose paths have an even length, and no line numbers.
        info.location.retain(|location| location.path.len() % 2 == 0);
        info.location.iter_mut().for_each(|location| location.span.clear());
    }
    set.encode_to_vec()
}

#[test]
fn generated_files_are_current() {
    let compiler = compile();
    let operations = model::operations(&compiler.descriptor_pool());
    let (code, descriptors) = messages(&compiler);
    let document = serde_json::to_string_pretty(&openapi::document(&operations)).expect("JSON");
    let outputs = [
        ("crates/wire-core/generated/bessemer.v1.rs", code),
        ("crates/wire-core/generated/descriptors.bin", descriptors),
        ("crates/wire-core/generated/operations.rs", rust::code(&operations).into()),
        ("crates/wire-core/generated/openapi.json", (document + "\n").into()),
        ("crates/client/descriptors/latest.bin", client_descriptors(&compiler)),
        ("docs/reference/http-api.md", reference::page(&operations).into()),
    ];
    for (path, generated) in outputs {
        let is_current = fs::read(repository(path)).is_ok_and(|kept| kept == generated);
        if !is_current {
            assert!(
                std::env::var_os("BESSEMER_REWRITE").is_some(),
                "{path} is stale: run ./dev fix"
            );
            fs::write(repository(path), generated).expect("writable");
        }
    }
}
