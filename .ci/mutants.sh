# Planted bugs: ./dev mutants. Sourced by ./dev.
#
# Two builds, each in a folder of its own, so that no program with planted bugs lies where people
# look for the real one: our own mutants behind the feature `mutants`; openraft's as patches of a copy
# of the pinned version, in a copy of this checkout, which is then built against it.

MUTANTS=$CACHE/mutants
MUTANTS_TARGET=$MUTANTS/target
MUTANTS_SOURCE=$MUTANTS/source
MUTANTS_OPENRAFT=$MUTANTS/openraft
# At most, per mutant.
MUTANTS_SEEDS=200

mutants() {
  mkdir -p "$MUTANTS"
  if [ $# -gt 0 ]; then one_mutant "$1"; return; fi
  must_step "build mutants" 400 build_mutants
  step "tests that need a mutant" 120 test_planted
  step "mutants" 900 hunt
  step "container mutants" 400 hunt_in_containers
  if can_cut_power; then
    must_step "build bessemer with mutants" 400 build_planted
    step "mutants in real processes" 1500 hunt_on_machines
  else
    skipped "mutants in real processes" "they need root, mkfs.ext4 and loop devices"
  fi
  must_step "build patched openraft" 400 build_patched
  step "openraft mutants" 120 hunt_patched
}

one_mutant() {
  if in_library "$1"; then
    must_step "build patched openraft" 400 build_patched
    step "mutant $1" 60 hunt_patched_one "$1"
  elif in_containers "$1"; then
    step "mutant $1" 400 hunt_in_containers --only "$1"
  elif on_machines "$1"; then
    must_step "build bessemer with mutants" 400 build_planted
    step "mutant $1" 400 hunt_on_machines --only "$1"
  else
    must_step "build mutants" 400 build_mutants
    step "mutant $1" 60 hunt --only "$1"
  fi
}

# Names of openraft's mutants: those the patches ask for.
library_mutants() { grep -rhoE 'planted\("[^"]+"\)' "$ROOT/tools/simulator/mutants" | cut -d'"' -f2 | sort -u; }
in_library() { library_mutants | grep -qxF "$1"; }
in_containers() { grep -qF "\"$1\" \"runner/containers/" "$ROOT/crates/seam/src/mutants.rs"; }

on_machines() { grep -qE "\"$1\" \"(storage|host|runner/process)/" "$ROOT/crates/seam/src/mutants.rs"; }

build_mutants() {
  CARGO_TARGET_DIR=$MUTANTS_TARGET cargo build --profile mutants --quiet --locked \
    -p bessemer-simulator --features mutants --bins
}

# Those that are ignored where nothing is planted.
test_planted() {
  CARGO_TARGET_DIR=$MUTANTS_TARGET timeout --kill-after=30 1800 cargo test --profile mutants --quiet \
    --locked -p bessemer-simulator --features mutants --test simulator -- seeds::planted that_lies
}

hunt() { timeout --kill-after=30 10800 "$MUTANTS_TARGET/mutants/mutants" --seeds "$MUTANTS_SEEDS" "$@"; }

# Those that need an engine of containers are found by the tests of the runner.
hunt_in_containers() {
  local tests=(cargo test --profile mutants --quiet --locked -p bessemer-runner --features bessemer-seam/mutants --test containers)
  # ./dev nightly has built its own.
  [ "$BINARY" != "$TARGET/debug/bessemer" ] || (
    [ "${ROCKSDB_LIB_DIR:-}" != "$(rocksdb_dir)" ] || unset ROCKSDB_LIB_DIR
    IS_TEST_PROFILE=yes setup build
    build_binary
  )
  CARGO_TARGET_DIR=$MUTANTS_TARGET "${tests[@]}" --no-run
  CARGO_TARGET_DIR=$MUTANTS_TARGET timeout --kill-after=60 1800 python3 "$ROOT/tests/containers.py" --planted "$@" \
    --binary "$BINARY" --dir "$WORK/containers" --shim "$(static_shim)" -- "${tests[@]}"
}

build_planted() {
  CARGO_TARGET_DIR=$MUTANTS_TARGET cargo build --profile mutants --quiet --locked -p bessemer --features mutants
}

# Those in the place of which the simulation has something else.
hunt_on_machines() {
  mkdir -p "$WORK"
  timeout --kill-after=60 7200 python3 "$ROOT/jepsen/planted.py" --binary "$MUTANTS_TARGET/mutants/bessemer" --dir "$WORK/planted" "$@"
}

hunt_patched() {
  local name
  for name in $(library_mutants); do hunt_patched_one "$name"; done
}

hunt_patched_one() {
  OPENRAFT_PLANTED=$1 timeout --kill-after=30 3600 "$MUTANTS_TARGET/mutants/mutants" \
    --library --only "$1" --seeds "$MUTANTS_SEEDS"
}

# The version that Cargo.lock pins, from where cargo keeps sources; patched.
patched_openraft() {
  local source
  source=$(crate_source openraft)
  [ -n "$source" ] || { red "the openraft source is missing: run ./dev build, then retry"; return 1; }
  rm -rf -- "$MUTANTS_OPENRAFT"
  cp -r "$source" "$MUTANTS_OPENRAFT"
  rm -f -- "$MUTANTS_OPENRAFT/.cargo-ok"
  local patch
  for patch in "$ROOT"/tools/simulator/mutants/*.patch; do
    patch --quiet -p1 -d "$MUTANTS_OPENRAFT" <"$patch"
  done
}

# Builds in a copy: a patched dependency changes Cargo.lock. What is built is where `build_mutants` leaves
# its program: whoever hunts has built last.
build_patched() {
  patched_openraft
  rm -rf -- "$MUTANTS_SOURCE"
  mkdir -p "$MUTANTS_SOURCE"
  # With their timestamps, so that cargo can reuse the crates that do not depend on openraft.
  cp -rp "$ROOT/Cargo.toml" "$ROOT/Cargo.lock" "$ROOT/crates" "$ROOT/tools" "$ROOT/.cargo" "$MUTANTS_SOURCE"
  (cd "$ROOT" && cp -rp --parents tests/fuzz "$MUTANTS_SOURCE")
  [ ! -d "$ROOT/proto" ] || cp -r "$ROOT/proto" "$MUTANTS_SOURCE"
  (cd "$MUTANTS_SOURCE" && CARGO_TARGET_DIR=$MUTANTS_TARGET cargo build --profile mutants --quiet \
    --config "patch.crates-io.openraft.path=\"$MUTANTS_OPENRAFT\"" \
    -p bessemer-simulator --features mutants --bin mutants)
}
