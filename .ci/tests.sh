# What ./dev test runs after the build. Sourced by ./dev.
#
# Each step ends by itself: the Rust tests by nextest's limits, the Python programs by their own
# deadlines, and `timeout` stands behind both.

export PYTHONPATH=$ROOT/tests

# A round is three faults: the leader, a follower, all three nodes.
KILL_ROUNDS_SHORT=2
KILL_ROUNDS_LONG=50
POWER_ROUNDS_LONG=34

# In one go: tests ask for more features of some crates, and all that rests on those would be compiled twice.
build_tests() { cargo build --release --workspace --locked --bins --tests; }

rust_tests() {
  if have cargo-nextest; then
    timeout --kill-after=30 1500 cargo nextest run --release --workspace --locked --no-fail-fast
  else
    timeout --kill-after=30 1500 cargo test --release --workspace --locked --no-fail-fast
  fi
}

# nextest does not run the examples in docstrings.
rust_doc_tests() { timeout --kill-after=30 600 cargo test --release --workspace --locked --doc --quiet; }

main_job() {
  timeout --kill-after=30 180 python3 "$ROOT/tests/main_job.py" \
    --binary "$BINARY" --dir "$WORK/main-job" --fresh --once </dev/null
}

readme_blocks() {
  python_run 240 "$ROOT/tests/readme.py" --binary "$BINARY" --dir "$WORK/readme"
}

iron_client() {
  python_run 300 "$ROOT/tests/clients/python_iron_mq.py" --binary "$BINARY" --dir "$WORK/iron" "$@"
}

worker_client() {
  python_run 300 "$ROOT/tests/clients/python_iron_worker.py" --binary "$BINARY" --dir "$WORK/worker"
}

bad_workers() {
  timeout --kill-after=30 200 python3 "$ROOT/tests/workers.py" --binary "$BINARY" --dir "$WORK/workers"
}

queue_workers() {
  timeout --kill-after=30 300 python3 "$ROOT/tests/queue_workers.py" \
    --binary "$BINARY" --dir "$WORK/queue-workers"
}

parity() {
  timeout --kill-after=30 200 python3 "$ROOT/tests/parity.py" --binary "$BINARY" --dir "$WORK/parity"
}

remote_runners() {
  timeout --kill-after=30 240 python3 "$ROOT/tests/remote.py" --binary "$BINARY" --dir "$WORK/remote"
}

# The build of the program leaves it there; the newest first.
static_shim() { ls -t "$TARGET"/release/build/bessemer-*/out/shim/*/release/bessemer-shim | head -n 1; }

# On an engine of its own, where there is one to start.
containers() {
  timeout --kill-after=60 900 python3 "$ROOT/tests/containers.py" --binary "$BINARY" --dir "$WORK/containers" "$@" \
    --shim "$(static_shim)" -- cargo test --release --workspace --locked --quiet --test containers
}

# $1 tasks, $2 nodes killed meanwhile, $3 the most seconds it may take, then more options.
tasks() {
  rm -f -- "$WORK/tasks.json"
  timeout --kill-after=60 "$3" python3 "$ROOT/jepsen/tasks.py" \
    --binary "$BINARY" --dir "$WORK/tasks" --tasks "$1" --kills "$2" --result "$WORK/tasks.json" "${@:4}"
}

# $1 rounds of each kind of kill, $2 the most seconds it may take.
kill_rounds() {
  timeout --kill-after=60 "$2" python3 "$ROOT/jepsen/kill.py" \
    --binary "$BINARY" --dir "$WORK/kill" --rounds "$1" --result "$WORK/kill.json"
}

can_cut_power() { [ "$(id -u)" -eq 0 ] && have mkfs.ext4 && [ -e /dev/loop-control ]; }

# As kill_rounds, with power cuts on loop devices.
power_rounds() {
  timeout --kill-after=60 "$2" python3 "$ROOT/jepsen/power.py" \
    --binary "$BINARY" --dir "$WORK/power" --rounds "$1" --result "$WORK/power.json"
}

# $1 `--small` or nothing, $2 the most seconds it may take. Many waiting, lapsing, cleared at once.
scale() {
  timeout --kill-after=60 "$2" python3 "$ROOT/tests/bench/scale.py" \
    --binary "$BINARY" --dir "$WORK/scale" --result "$WORK/scale.json" $1
}

# As scale, for nodes that come back by log, by snapshot, and on a new disk.
catchup() {
  timeout --kill-after=60 "$2" python3 "$ROOT/jepsen/catchup.py" \
    --binary "$BINARY" --dir "$WORK/catchup" --result "$WORK/catchup.json" $1
}

# $1 messages wait, $2 the most seconds it may take.
backlog() {
  timeout --kill-after=60 "$2" python3 "$ROOT/tests/bench/backlog.py" \
    --binary "$BINARY" --dir "$WORK/backlog" --result "$WORK/backlog.json" --messages "$1"
}

# What sick nodes, many queues and a short log cost a load. $1 the most seconds it may take, then more options.
strain() {
  timeout --kill-after=60 "$1" python3 "$ROOT/tests/bench/strain.py" \
    --binary "$BINARY" --dir "$WORK/strain" --result "$WORK/strain.json" "${@:2}"
}

# One fault of each family, in a fixed order; each leaves a trace that does not depend on luck. Random
# orders of all kinds are for ./dev nightly.
CHAOS_SHORT=(
  kill-leader kill-all pause-leader leader-alone bridge delay clock-jump power-of-majority disk-errors
  no-processor empty-disk engine-killed
)

chaos_short() {
  timeout --kill-after=60 600 "$VENV/bin/python3" "$ROOT/jepsen/chaos.py" --binary "$BINARY" --dir "$WORK/chaos" \
    --seed 1 --each-once "${CHAOS_SHORT[@]/#/--fault=}"
}

operations() {
  BESSEMER_BINARY=$BINARY python_run 1500 "$ROOT/tests/run_unittest.py" --verbose "$ROOT/tests/operations" "$@"
}

console() {
  BESSEMER_BINARY=$BINARY python_run 1500 "$ROOT/tests/run_unittest.py" --verbose "$ROOT/tests/console"
}

names() { timeout --kill-after=60 300 python3 "$ROOT/jepsen/names.py" --binary "$BINARY" --dir "$WORK/names"; }

full_disk() {
  timeout --kill-after=60 400 python3 "$ROOT/jepsen/full_disk.py" \
    --binary "$BINARY" --dir "$WORK/full-disk" --result "$WORK/full-disk.json" "$@"
}

# Seeds of every run, and of these the first few once more, in a process of their own: the same hash.
SEEDS_SHORT=200
SEEDS_TWICE=20

SIM=$TARGET/release/sim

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
  seeds 900 --seeds "$1" --resume "$2"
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

tests_fast() {
  mkdir -p "$WORK"
  step "project rules" 2 "$TARGET/release/xtask" tidy
  step "Rust tests" 180 rust_tests
  step "simulator: $SEEDS_SHORT seeds" 60 seeds_noted "$SEEDS_SHORT" "$WORK/sim.noted"
  step "simulator: determinism of $SEEDS_TWICE seeds" 6 seeds_again "$SEEDS_TWICE" "$WORK/sim.noted"
  step "history checker tests" 5 python_unit "$ROOT/jepsen"
  step "tooling tests" 5 python_unit "$ROOT/tests/tooling"
  step "smoke test with a leader kill" 10 main_job
}

tests_long() {
  # Not beside tests that create network interfaces: Chromium aborts its requests when one changes.
  start_step "web console in Chromium" 300 console
  step "Rust documentation tests" 40 rust_doc_tests
  wait_steps
  tests_that_wait
  step "tasks in containers (short)" 110 containers --short
  start_step "egress without SNAT must fail" 15 egress_control
  step "egress under faults (short)" 85 egress --short
  wait_steps
  step "kill -9, $KILL_ROUNDS_SHORT rounds of each kind" 30 kill_rounds "$KILL_ROUNDS_SHORT" 600
  step "catch-up from log, snapshot and empty disk (short)" 50 catchup --small 300
  step "directory fsync" 15 names
  step "full disks and quorum loss (short)" 40 full_disk --short
  step "chaos: one fault of each type" 120 chaos_short
}

# Side by side, since they mostly wait for timeouts and leases. Steps
# that mount disks or load the CPU run alone: a task's mount namespace would keep their disks busy.
tests_that_wait() {
  start_step "operations, first half" 240 operations --shard 1/2
  start_step "operations, second half" 240 operations --shard 2/2
  start_step "tasks while nodes are killed, paused and partitioned" 50 tasks 100 3 300 --pauses 1 --cuts 1
  step "remote runners" 35 remote_runners
  step "documentation examples" 10 readme_blocks
  step "iron-mq 0.9 on every node" 25 iron_client
  step "iron-mq 0.9 on every node, over TLS" 25 iron_client --tls
  step "iron-worker 1.3.8 on every node" 50 worker_client
  step "misbehaving workers" 20 bad_workers
  step "queue worker with a node kill" 20 queue_workers
  step "parity of bessemer run and a node" 10 parity
  wait_steps
}

note_left_out() {
  if [ "$1" = fast ]; then
    left_out "documentation tests, Iron clients, operations, the console, containers, egress and fault injection" "./dev test runs them"
  fi
  left_out "the upgrade test, scale tests, long tests and benchmarks" "./dev nightly runs them"
  left_out "Rust tests that need a mutant" "./dev mutants runs them"
}

# Ends with the times against their budget, then the summary.
finish_tests() {
  local tests_seconds=$((SECONDS - $1)) build_seconds=$1
  say
  say "Build: $(span "$build_seconds") of 40 min (cold); tests: $(span "$tests_seconds") of 25 min."
  if [ "$build_seconds" -gt 2400 ]; then red "The build exceeded its time budget."; fi
  if [ "$tests_seconds" -gt 1500 ]; then red "The tests exceeded their time budget."; fi
  finish
}
