# shellcheck shell=bash
# This checkout beside the last release: ./dev upgrade-test and ./dev compare. Sourced by ./dev.

RELEASED_COMMIT=3e918f055b7aa1b4e02cb1e9afa3800506e99359
RELEASED_DIR=$CACHE/released
RELEASED=$RELEASED_DIR/bessemer-${RELEASED_COMMIT:0:7}
OPTIONS=()

# Builds the release from git history, once, with the same profile and command as this checkout.
build_released() {
  local source=$RELEASED_DIR/source rocksdb
  [ ! -x "$RELEASED" ] || return 0
  if ! git -C "$ROOT" cat-file -e "$RELEASED_COMMIT^{commit}" 2>/dev/null; then
    skipped "the released binary" "commit $RELEASED_COMMIT is missing: git fetch --unshallow"
    return "$STATUS_SKIPPED"
  fi
  rm -rf -- "$source"
  mkdir -p "$source"
  git -C "$ROOT" archive "$RELEASED_COMMIT" | tar -x -C "$source"
  # The RocksDB in the cache is that of this checkout's Cargo.lock.
  rocksdb=$(ROOT=$source locked_version librocksdb-sys)
  [ "$rocksdb" = "$(locked_version librocksdb-sys)" ] || unset ROCKSDB_LIB_DIR ROCKSDB_STATIC
  (cd "$source" && CARGO_TARGET_DIR=$RELEASED_DIR/target cargo_build)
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
  [ -x "$RELEASED" ] || must_step "build the last release" 600 build_released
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

upgrade_long() {
  build_released
  released_cli
  upgrade_test
}

cmd_upgrade_test() {
  prepare_binaries "$@"
  step "the released CLI against this server" 15 released_cli
  step "rolling upgrade and rollback" 120 upgrade_test
  finish
}

cmd_compare() {
  prepare_binaries "$@"
  step "comparison with the release" 240 env PYTHONPATH="$ROOT/tests" python3 "$ROOT/tests/bench/release.py" \
    --released "$RELEASED" --binary "$BINARY" --dir "$WORK/compare" \
    --result "$FIGURES/compare.json" "${OPTIONS[@]}"
  step "TLS beside clear text" 120 env PYTHONPATH="$ROOT/tests" python3 "$ROOT/tests/bench/tls.py" \
    --binary "$BINARY" --dir "$WORK/compare" --result "$FIGURES/tls-cost.json" "${OPTIONS[@]}"
  add_servers
  step "SQS and beanstalkd" 70 env PYTHONPATH="$ROOT/tests" python3 "$ROOT/tests/bench/protocols.py" \
    --binary "$BINARY" --dir "$WORK/compare" --result "$FIGURES/protocols.json" "${OPTIONS[@]}"
  finish
}
