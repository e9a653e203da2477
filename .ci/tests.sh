# ./dev test and its tiers. Sourced by ./dev.
#
# Each step ends by itself: the Rust tests by nextest's limits, the Python programs by their own
# deadlines, and `timeout` stands behind both.

# Where every script finds testkit.
export PYTHONPATH=$ROOT/tests

# Python tests mostly wait for timeouts and leases, so there are more workers than cores.
TEST_WORKERS=${TEST_WORKERS:-4}
SIM=$TARGET/debug/sim
# The JUnit reports of the last run of a tier.
REPORTS=$WORK/reports

# Runs pytest on $BINARY for at most $1 seconds, with the other arguments.
run_pytest() {
  local PATH=$PATH python
  # Tasks start python3 very often, and a version manager's shim takes longer than Python itself.
  python=$(python3 -c 'import sys; print(sys.executable)')
  [ "$python" -ef "$(command -v python3)" ] || PATH=${python%/*}:$PATH
  mkdir -p "$WORK"
  # With --foreground, Ctrl-C reaches pytest. On SIGINT it cleans up and prints its failures.
  BESSEMER_BINARY=$BINARY TEST_WORK_DIR=$WORK timeout --foreground --signal=INT --kill-after=60 "$1" \
    "$VENV/bin/python3" -m pytest -c "$ROOT/pytest.ini" "${@:2}"
}

# On an engine of its own, where there is one to start.
containers() {
  timeout --kill-after=60 1500 python3 "$ROOT/tests/containers.py" --binary "$BINARY" --dir "$WORK/containers" "$@" \
    --shim "$(static_shim)" -- "${CARGO_TEST[@]}" --quiet --test containers
}

# Runs the simulator on all cores, within $1 seconds, with the rest; tells what failed, or how many ran.
seeds() {
  local out=$WORK/sim.out
  if timeout --kill-after=30 "$1" "$SIM" --jobs "$(nproc)" "${@:2}" >"$out"; then
    grep 'seeds failed' "$out"
  else
    grep -v '^seed' "$out"
    return 1
  fi
}

# What became of each seed, with its hash, in the file $2 after `seeds $1` of all of them.
seeds_noted() {
  rm -f -- "$2"
  seeds 900 --seeds "$1" --resume "${@:2}"
}

# The first $1 seeds once more, in another process: as they are noted in the file $2.
seeds_again() {
  local again=$WORK/sim.again
  rm -f -- "$again"
  # Also where errors are not looked at, as in a condition.
  seeds 3600 --seeds "$1" --resume "$again" || return 1
  if grep -vxFf "$2" "$again"; then
    red "nondeterminism: these seeds produced a different hash in the first run"
    return 1
  fi
}

# Prepares a tier. The arguments are those of `setup_and_build`.
build_for_tier() {
  rm -rf -- "$REPORTS"
  mkdir -p "$REPORTS"
  setup_and_build "$@"
}

project_rules() { step "project rules" 5 "$TARGET/debug/xtask" tidy; }

# Runs $1 seeds with the options after $2, and the first $2 of them again.
simulate() {
  step "simulator: $1 seeds" $(($1 * 2)) seeds_noted "$1" "$WORK/sim.noted" "${@:3}"
  step "simulator: determinism of $2 seeds" $(($2 * 2)) seeds_again "$2" "$WORK/sim.noted"
}

python_tests() { run_pytest 3600 -n "$TEST_WORKERS" --junitxml="$REPORTS/python.xml" "$@"; }

# A step that was killed may have left half a report.
say_slowest() { python3 "$ROOT/.ci/durations.py" "$REPORTS" >&2 || true; }

tests_quick() {
  build_for_tier quick 1000 build_tests
  project_rules
  step "Rust tests" 200 rust_tests quick
  simulate 4 2
  step "Python tests" 150 python_tests --quick
  say_slowest
  left_out "slow tests, and those that need root or Docker" "./dev test --all runs them"
}

all_rust_tests() {
  step "Rust tests" 300 rust_tests default
  # With 30 seeds or fewer, too little happens for `--coverage`.
  simulate 40 8 --coverage
  step "Rust documentation tests" 10 rust_doc_tests
  left_out "Rust tests that need a mutant" "./dev mutants runs them"
}

# Runs the Python tests of CI that the options after $1 select. They are expected to take $1 seconds.
all_python_tests() {
  step "Python tests" "$1" python_tests --ci --record="$REPORTS/durations.txt" "${@:2}"
}

# $1 is a part of .ci/run, or --record, or empty for all parts. Each part builds only what it needs.
tests_all() {
  case $1 in
    rust | python | tooling | faults) REPORTS=$REPORTS/$1 ;;
    "" | --record) ;;
    *) wrong_usage "test --all takes rust, python, tooling, faults or --record, not $1" ;;
  esac
  case $1 in
    rust)
      build_for_tier test 1000 build_tests
      all_rust_tests ;;
    python)
      build_for_tier test 700 build_container_tests
      all_python_tests 450 --part python ;;
    tooling)
      build_for_tier test 700 build_programs bessemer xtask
      project_rules
      all_python_tests 30 --part tooling ;;
    faults)
      build_for_tier test 700 build_programs bessemer
      all_python_tests 550 --part faults ;;
    *)
      build_for_tier test 1000 build_tests
      project_rules
      all_rust_tests
      all_python_tests 1000
      if [ "$1" = --record ]; then cp "$REPORTS/durations.txt" "$ROOT/tests/durations.txt"; fi ;;
  esac
  say_slowest
  left_out "the upgrade test, the long forms of the other tests, and benchmarks" "./dev nightly runs them"
}

tests_of_crate() {
  setup build
  claim_target
  step "tests of $1" 30 crate_tests "$@"
}

tests_of_path() {
  (cd "$CALLED_FROM" && [ -e "${1%%::*}" ]) || wrong_usage "test: $1 is neither a crate nor a path"
  if [ "$(id -u)" -eq 0 ]; then setup test; else setup quick; fi
  build_binary
  cd "$CALLED_FROM"
  step "$1" 60 run_pytest 3600 "$@"
}

cmd_test() {
  case "${1:-}" in
    "") no_arguments "${@:2}"; tests_quick ;;
    --all) no_arguments "${@:3}"; tests_all "${2:-}" ;;
    -*) wrong_usage "test takes --all, a crate or a path, not $1" ;;
    *) if is_crate "$1"; then tests_of_crate "$@"; else tests_of_path "$@"; fi ;;
  esac
  finish
}
