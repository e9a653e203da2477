//! What the generator makes of `proto/` is what is committed, so that no build needs a generator.
//!
//! `BESSEMER_REWRITE=1` writes it anew; a person reads the difference.

use std::path::{Path, PathBuf};

use protox::prost::Message;

const FILES: [&str; 10] = [
    "cluster",
    "codes",
    "pools",
    "projects",
    "queues",
    "runners",
    "schedules",
    "streams",
    "tasks",
    "tokens",
];
/// What is generated: the code, and the files as reflection shows them.
const GENERATED: [&str; 2] = ["bessemer.v1.rs", "descriptors.bin"];

fn here(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

fn generate(folder: &Path) {
    let proto = here("../../proto");
    let files = FILES.map(|name| proto.join(format!("bessemer/v1/{name}.proto")));
    let mut compiler = protox::Compiler::new([&proto]).expect("the folder is there");
    compiler.include_imports(true).include_source_info(true);
    let mut set = compiler.open_files(files).expect("the protos compile").file_descriptor_set();
    tonic_prost_build::configure()
        .out_dir(folder)
        .bytes(".")
        .btree_map(".")
        .build_transport(false)
        .codec_path("crate::codec::Codec")
        .compile_fds(set.clone())
        .expect("code can be generated");
    // Comments are for readers of the files.
    set.file.iter_mut().for_each(|file| file.source_code_info = None);
    std::fs::write(folder.join(GENERATED[1]), set.encode_to_vec()).expect("written");
}

#[test]
fn the_committed_code_is_that_of_the_protos() {
    let committed = here("generated");
    if std::env::var_os("BESSEMER_REWRITE").is_some() {
        generate(&committed);
    }
    let folder = tempfile::tempdir().expect("a folder");
    generate(folder.path());
    for file in GENERATED {
        let today = std::fs::read(folder.path().join(file)).expect("generated");
        let kept = std::fs::read(committed.join(file)).expect("committed");
        assert!(today == kept, "{file} is old: run this test with BESSEMER_REWRITE=1");
    }
}
