# shellcheck shell=bash
# This checkout beside the last release: ./dev upgrade-test. Sourced by ./dev.

RELEASED_COMMIT=d6a33a659a9ef9d4b580880838e9025f75d7c459 # 0.6.0
RELEASED_DIR=$CACHE/released
RELEASED=$RELEASED_DIR/bessemer-${RELEASED_COMMIT:0:8}
OPTIONS=()

# Builds the commit $1, by default the last release, once and optimized. Sets RELEASED to the binary.
build_released() {
  local wanted=${1:-$RELEASED_COMMIT} source=$RELEASED_DIR/source commit rocksdb
  commit=$(git -C "$ROOT" rev-parse --quiet --verify "$wanted^{commit}") || commit=$wanted
  RELEASED=$RELEASED_DIR/bessemer-${commit:0:8}
  [ ! -x "$RELEASED" ] || return 0
  if ! git -C "$ROOT" cat-file -e "$commit^{commit}" 2>/dev/null; then
    skipped "the released binary" "commit $commit is missing: git fetch --unshallow"
    return "$STATUS_SKIPPED"
  fi
  drop_prebuilt
  rm -rf -- "$source"
  mkdir -p "$source"
  git -C "$ROOT" archive "$commit" | tar -x -C "$source"
  # The RocksDB in the cache is that of this checkout's Cargo.lock.
  rocksdb=$(ROOT=$source locked_version librocksdb-sys)
  (
    [ "$rocksdb" = "$(locked_version librocksdb-sys)" ] || unset ROCKSDB_LIB_DIR ROCKSDB_STATIC
    cd "$source" && CARGO_TARGET_DIR=$RELEASED_DIR/target BESSEMER_BUILD_COMMIT=${commit:0:12} \
      cargo build --release --workspace --bin bessemer --locked
  ) || return
  mv "$RELEASED_DIR/target/release/bessemer" "$RELEASED"
  rm -rf -- "$source" "$RELEASED_DIR/target"
}

# Sets BINARY and RELEASED from the options or by building, and OPTIONS to the other arguments.
prepare_binaries() {
  local current="" released="" path
  while [ $# -gt 0 ]; do
    case $1 in
      --current | --released)
        path=$(cd "$CALLED_FROM" && realpath -m -- "${2:-.}")
        if [ ! -f "$path" ] || [ ! -x "$path" ]; then wrong_usage "$1 takes the path of a binary"; fi
        if [ "$1" = --current ]; then current=$path; else released=$path; fi
        shift
        ;;
      *) OPTIONS+=("$1") ;;
    esac
    shift
  done
  if [ -z "$current" ] || [ -z "$released" ]; then setup build; fi
  if [ -n "$current" ]; then BINARY=$current; else build_binary; fi
  RELEASED=${released:-$RELEASED}
  [ -x "$RELEASED" ] || must_step "build the last release" 1200 build_released
  [ -x "$RELEASED" ] || finish
  mkdir -p "$WORK" "$FIGURES"
}

upgrade_test() {
  timeout --kill-after=60 1200 python3 "$ROOT/jepsen/upgrade.py" \
    --released "$RELEASED" --binary "$BINARY" --dir "$WORK/upgrade" "${OPTIONS[@]}"
}

released_cli() {
  timeout --kill-after=30 300 python3 "$ROOT/tests/released_cli.py" \
    --released "$RELEASED" --binary "$BINARY" --dir "$WORK/released-cli"
}

# Workers, SDKs and nodes of the release and of this checkout, in every combination.
released_applications() {
  RELEASED_BINARY=$RELEASED run_pytest 900 "$ROOT/tests/operations/released_binary.py"
}

upgrade_long() {
  build_released "$RELEASED_COMMIT"
  released_cli
  released_applications
  upgrade_test
}

cmd_upgrade_test() {
  prepare_binaries "$@"
  have node || install_packages nodejs
  must_step "python tools" 35 make_venv "$VENV" "$ROOT/tests/requirements.txt"
  step "the released CLI against this server" 15 released_cli
  step "applications and clusters of both releases" 90 released_applications
  step "rolling upgrade and rollback" 480 upgrade_test
  finish
}
