# shellcheck shell=bash
# The cargo commands of ./dev. Sourced by it.
#
# Invariant: every command of the test profile resolves the same features, so they share one build.
# Cargo derives features from the selected packages, and from whether any test is selected.

CARGO_TEST=(cargo test --workspace --locked)

claim_target() {
  if [ ! -d "$TARGET" ]; then
    mkdir -p "$TARGET"
    touch "$TARGET/.made-by-bessemer-dev"
  fi
}

# Builds the named programs. `expressions` is the smallest test, selected only for the features.
build_programs() { cargo build --workspace --locked --test expressions "${@/#/--bin=}"; }

build_binary() {
  claim_target
  must_step "build" 440 build_programs bessemer
}

build_optimized() {
  claim_target
  must_step "optimized build" 900 cargo build --release --workspace --locked --bin bessemer
  # shellcheck disable=SC2034 # The other parts of ./dev read it.
  BINARY=$TARGET/release/bessemer
}

# The programs of the Rust client that Python tests run under a worker.
TEST_EXAMPLES=(--example=conformance --example=axum_shop --example=test_app)

build_sim() { build_programs sim; }
build_container_tests() { cargo build --workspace --locked --bin bessemer --test containers "${TEST_EXAMPLES[@]}"; }
build_tests() { cargo build --workspace --locked --bins --tests "${TEST_EXAMPLES[@]}"; }

# Prints where the build script of `bessemer` has left the shim of $BINARY.
static_shim() {
  local dir=shim
  if [ "$BINARY" = "$TARGET/debug/bessemer" ]; then dir=test-shim; fi
  echo "$TARGET/$dir/$(fuzz_triple)/release/bessemer-shim"
}

run_rust_tests() {
  local runner=(cargo test)
  if have cargo-nextest; then runner=(cargo nextest run); fi
  timeout --foreground --kill-after=30 1500 "${runner[@]}" --locked --no-fail-fast "$@"
}

# The tests of the nextest profile $1, with a report in $REPORTS. Without nextest, all tests.
rust_tests() {
  local options=()
  if have cargo-nextest; then
    printf "[profile.%s.junit]\npath = '''%s'''\n" "$1" "$REPORTS/rust.xml" >"$WORK/nextest.toml"
    # One more than the cores, because many tests wait for timeouts.
    options=(--test-threads $(($(nproc) + 1)) --profile "$1" --tool-config-file "dev:$WORK/nextest.toml")
  else
    say "cargo-nextest is missing, so all Rust tests run, and their durations are not recorded"
  fi
  run_rust_tests --workspace --tests "${options[@]}"
}

# Prints the directory of the crate $1, given as engine, bessemer-engine or crates/engine.
crate_dir() {
  local name=${1%/} dir
  for dir in "$ROOT"/{crates,tools}/*; do
    if [[ ${dir##*/} = "${name#bessemer-}" || $dir = "$ROOT/$name" ]]; then echo "$dir"; return; fi
  done
  return 1
}

is_crate() { crate_dir "$1" >/dev/null; }
package_in() { sed -n '/^name = /{s/.*"\(.*\)"/\1/p;q;}' "$1/Cargo.toml"; }

# The tests of the crate $1 whose names contain $2. `bessemer` is selected only for the features.
crate_tests() {
  local dir package path targets=()
  dir=$(crate_dir "$1")
  package=$(package_in "$dir")
  if [ ! -e "$dir/src/lib.rs" ]; then
    targets=(--bin "$package")
  elif ! grep -A1 -xF '[lib]' "$dir/Cargo.toml" | grep -qxF 'test = false'; then
    targets=(--lib)
  fi
  for path in "$dir"/tests/*.rs "$dir"/tests/*/main.rs; do
    if [ -e "$path" ]; then targets+=(--test "$(basename "${path%/main.rs}" .rs)"); fi
  done
  run_rust_tests -p bessemer -p "$package" "${targets[@]}" "${@:2}"
}

# Only in crates that have a code block in a docstring: rustdoc analyzes each crate again.
rust_doc_tests() {
  local dir packages=()
  for dir in "$ROOT"/{crates,tools}/*; do
    if grep -rqE '^\s*//[/!] ```' "$dir/src"; then packages+=(-p "$(package_in "$dir")"); fi
  done
  timeout --kill-after=30 600 cargo test --locked --doc --quiet -p bessemer "${packages[@]}"
}

# xtask runs the bessemer binary for the CLI and configuration references.
xtask() {
  build_programs xtask bessemer
  "$TARGET/debug/xtask" "$@"
}

generate_protocol() { BESSEMER_REWRITE=1 "${CARGO_TEST[@]}" --test generate; }

# Clippy and rustdoc use the same features and the same compiler wrapper, so that they share one
# analysis of every crate. The features add the fuzz targets and the mutants, and the example selects
# the features of the tests.
ALL_CODE=(--workspace --locked --lib --example million --features "bessemer-fuzz/fuzz,bessemer/mutants,bessemer-simulator/mutants")
cargo_with_clippy() { RUSTC_WORKSPACE_WRAPPER=clippy-driver CLIPPY_ARGS=-Dwarnings cargo "$@"; }
check_clippy() { cargo_with_clippy check "${ALL_CODE[@]}" --keep-going --bins --tests --examples; }
check_rustdoc() { RUSTDOCFLAGS="-D warnings" cargo_with_clippy doc --no-deps "${ALL_CODE[@]}" --bin={bessemer,mutants,sim,xtask}; }
