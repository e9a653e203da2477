# What ./dev test runs after the build. Sourced by ./dev.
#
# Each step ends by itself: the Rust tests by nextest's limits, the Python programs by their own
# deadlines, and `timeout` stands behind both.

# A round is three faults: the leader, a follower, all three nodes.
KILL_ROUNDS_SHORT=3
KILL_ROUNDS_LONG=50
POWER_ROUNDS_SHORT=2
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
  python_run 300 "$ROOT/tests/clients/python_iron_mq.py" --binary "$BINARY" --dir "$WORK/iron"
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
  timeout --kill-after=60 900 python3 "$ROOT/tests/containers.py" --binary "$BINARY" --dir "$WORK/containers" \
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
  timeout --kill-after=60 "$2" python3 "$ROOT/jepsen/scale.py" \
    --binary "$BINARY" --dir "$WORK/scale" --result "$WORK/scale.json" $1
}

# As scale, for nodes that come back by log, by snapshot, and on a new disk.
catchup() {
  timeout --kill-after=60 "$2" python3 "$ROOT/jepsen/catchup.py" \
    --binary "$BINARY" --dir "$WORK/catchup" --result "$WORK/catchup.json" $1
}

# $1 messages wait, $2 the most seconds it may take.
backlog() {
  timeout --kill-after=60 "$2" python3 "$ROOT/jepsen/backlog.py" \
    --binary "$BINARY" --dir "$WORK/backlog" --result "$WORK/backlog.json" --messages "$1"
}

# What a load costs others, and sick nodes a load. $1 the most seconds it may take, then more options.
strain() {
  timeout --kill-after=60 "$1" python3 "$ROOT/jepsen/strain.py" \
    --binary "$BINARY" --dir "$WORK/strain" --result "$WORK/strain.json" "${@:2}"
}

# What goes wrong on real machines, for 90 s. A harness that failed has judged nothing, and tries once more; where a fault
# left no trace, or none can be injected, that is told and fails nobody.
chaos_short() {
  local status turn
  for turn in 1 2; do
    status=0
    timeout --kill-after=60 400 "$VENV/bin/python3" "$ROOT/jepsen/chaos.py" --binary "$BINARY" --dir "$WORK/chaos" --minutes 1.5 || status=$?
    say "    time $turn ended with status $status"
    case $status in
      0 | 4 | 5) return 0 ;;
      1) return 1 ;;
    esac
  done
  return "$status"
}

names() { timeout --kill-after=60 300 python3 "$ROOT/jepsen/names.py" --binary "$BINARY" --dir "$WORK/names"; }

full_disk() {
  timeout --kill-after=60 400 python3 "$ROOT/jepsen/full_disk.py" \
    --binary "$BINARY" --dir "$WORK/full-disk" --result "$WORK/full-disk.json"
}

# Seeds of every run, and of these the first few once more, in a process of their own: the same hash.
SEEDS_SHORT=300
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
    red "these seeds had another hash the first time"
    return 1
  fi
}

tests_fast() {
  mkdir -p "$WORK"
  step "house rules" 10 xtask tidy
  step "Rust tests" 180 rust_tests
  step "simulator: $SEEDS_SHORT seeds" 90 seeds_noted "$SEEDS_SHORT" "$WORK/sim.noted"
  step "simulator: $SEEDS_TWICE seeds once more" 6 seeds_again "$SEEDS_TWICE" "$WORK/sim.noted"
  step "checker on planted histories" 5 python_unit
  step "main job: leader killed in the middle" 40 main_job
}

tests_long() {
  step "Rust documentation tests" 120 rust_doc_tests
  step "examples of the documents" 60 readme_blocks
  step "iron-mq 0.9 on every node" 90 iron_client
  step "iron-worker 1.3.8 on every node" 40 worker_client
  step "workers that misbehave" 10 bad_workers
  step "a queue with a worker while a node is killed" 40 queue_workers
  step "bessemer run as a node runs it" 15 parity
  step "runners that are no nodes" 60 remote_runners
  step "tasks in containers" 240 containers
  step "tasks while nodes are killed and stand still" 95 tasks 200 5 300 --pauses 1 --cuts 1 --frozen 1
  step "kill -9, $KILL_ROUNDS_SHORT rounds of each kind" 150 kill_rounds "$KILL_ROUNDS_SHORT" 600
  step "scale, small form" 40 scale --small 300
  step "coming back by log, by snapshot, on a new disk, small form" 60 catchup --small 300
  if can_cut_power; then
    step "power cuts, $POWER_ROUNDS_SHORT rounds of each kind" 120 power_rounds "$POWER_ROUNDS_SHORT" 600
    if have strace; then
      step "names of files are made durable" 30 names
    else
      not_checked "names of files are made durable" "strace is missing"
    fi
    step "full disks and lost majorities" 140 full_disk
    step "everything that can go wrong, for 90 s" 150 chaos_short
  else
    not_checked "power cuts, full disks, and all else that can go wrong" "they need root, mkfs.ext4 and loop devices"
  fi
}

say_not_run_always() {
  if [ "$1" = fast ]; then
    skipped "Rust documentation tests" "left out by --fast"
    skipped "examples of the documents" "left out by --fast"
    skipped "iron-mq 0.9 on every node" "left out by --fast"
    skipped "iron-worker 1.3.8 on every node" "left out by --fast"
    skipped "workers that misbehave" "left out by --fast"
    skipped "a queue with a worker while a node is killed" "left out by --fast"
    skipped "bessemer run as a node runs it" "left out by --fast"
    skipped "runners that are no nodes" "left out by --fast"
    skipped "tasks in containers" "left out by --fast"
    skipped "tasks while nodes are killed and stand still" "left out by --fast"
    skipped "kill -9 rounds" "left out by --fast"
    skipped "scale; coming back" "left out by --fast"
    skipped "power cuts, full disks, and all else that can go wrong" "left out by --fast; they need root"
  fi
  skipped "kill -9, $KILL_ROUNDS_LONG rounds, and the other long forms" "too long here; ./dev nightly runs them"
}

# Ends with the times against their budget, then failures, then what was left out.
finish_tests() {
  local tests_seconds=$((SECONDS - $1)) build_seconds=$1
  say
  say "Build: $(span "$build_seconds") of 40 min (cold); tests: $(span "$tests_seconds") of 25 min."
  if [ "$build_seconds" -gt 2400 ]; then red "The build is over its budget."; fi
  if [ "$tests_seconds" -gt 1500 ]; then red "The tests are over their budget."; fi
  finish
}
