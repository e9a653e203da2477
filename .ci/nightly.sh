# The long forms. Sourced by ./dev.
#
# Resumable: a step that passed is noted with the commit it passed on and is not run again for
# that commit. `--again` forgets the notes. Measurements are written to $FIGURES as JSON; none
# of them fails a step.

NIGHTLY=$CACHE/nightly

nightly() {
  local commit
  commit=$(version)
  [ "$1" = no ] || rm -rf -- "$NIGHTLY"
  mkdir -p "$NIGHTLY" "$WORK" "$FIGURES"
  say "commit $commit; progress is recorded in $NIGHTLY"
  long "$commit" "upgrade" 900 upgrade_long
  long "$commit" "OpenAPI" 400 openapi_long
  long "$commit" "backups" 90 backups_long
  long "$commit" "beanstalkd's replies" 300 beanstalkd_long
  long "$commit" "model-test" 600 model_long
  long "$commit" "simulator" 3600 simulator_long
  long "$commit" "scheduled runs" 120 slots_long
  long "$commit" "corruptions" 900 corruptions_long
  long "$commit" "many entries" 150 entries_long
  long "$commit" "history checker" 60 judge_long
  long "$commit" "mutants" 1800 mutants_long
  long "$commit" "fuzz" 1200 fuzz_long
  long "$commit" "kill" 2400 kill_long
  if can_cut_power; then
    long "$commit" "power" 2400 power_long
    long "$commit" "full disks" 140 full_disk
  else
    skipped "power cuts and full disks" "they need root, mkfs.ext4 and loop devices"
  fi
  long "$commit" "chaos" 3700 chaos_long
  long "$commit" "leader failover" 3000 leaders_long
  long "$commit" "five nodes" 400 five_long
  long "$commit" "new members" 500 members_long
  long "$commit" "evidence" 700 evidence_long
  long "$commit" "many power cuts" 1100 cuts_long
  long "$commit" "disk corruption on one node" 2800 damage_long
  long "$commit" "disk corruption on all nodes" 1100 ruin_long
  long "$commit" "container faults and registries" 240 containers
  long "$commit" "egress" 600 egress_long
  build_dist
  deploy_nightly "$commit"
  long "$commit" "scale" 300 scale_long
  long "$commit" "backlog" 1200 backlog_long
  long "$commit" "tasks" 1150 tasks_long
  long "$commit" "task-speed" 240 task_speed_long
  long "$commit" "containers" 600 containers_long
  long "$commit" "containers on a newer engine" 400 newer_engine
  long "$commit" "task start latency" 1000 starts_long
  long "$commit" "task starts with egress" 150 egress_bench
  long "$commit" "pools" 2200 pools_long
  long "$commit" "cgroup v2" 60 groups_v2
  long "$commit" "limits" 3610 limits_long
  long "$commit" "task recovery after node loss" 400 deaths_long
  long "$commit" "strain" 5400 strain_long
  long "$commit" "catchup" 400 catchup_long
  long "$commit" "bench" 600 bench_long
  long "$commit" "console and metrics" 240 bench_console
  if have perf; then
    long "$commit" "hotspots" 40 hotspots
  else
    skipped "hotspots" "perf is missing: install linux-perf"
  fi
  setup_peers
  if [ -n "$NATS$RABBITMQ" ]; then
    long "$commit" "peers" "$(peers_seconds "$PEERS_SECS" "$PEERS_ROUNDS")" peers_long
  fi
  say "measurements are in $FIGURES"
}

backups_long() {
  BESSEMER_BINARY=$BINARY \
    python_run 600 "$ROOT/tests/run_unittest.py" --verbose --pattern backup_nightly.py "$ROOT/tests/operations"
}

beanstalkd_long() {
  BEANSTALKD_SEEDS=200 BESSEMER_BINARY=$BINARY python_run 1800 "$ROOT/tests/run_unittest.py" \
    --pattern test_beanstalkd_differential.py "$ROOT/tests/operations"
}

openapi_long() {
  OPENAPI_EXAMPLES=200 BESSEMER_BINARY=$BINARY \
    python_run 3600 -m unittest discover -s "$ROOT/tests/operations" -p test_openapi.py
}

# The commit, and a mark of what was changed since.
version() {
  local commit changes
  commit=$(git -C "$ROOT" rev-parse --short HEAD 2>/dev/null || echo unknown)
  changes=$(git -C "$ROOT" diff HEAD -- . ':!docs' 2>/dev/null || true)
  [ -z "$changes" ] || commit+="-$(sha256sum <<<"$changes" | cut -c1-8)"
  echo "$commit"
}

# What the simulator is made of: seeds of other code are others. Not its tests, nor what it leaves out.
simulated_code() {
  (cd "$ROOT" && {
    git ls-files --cached --others --exclude-standard |
      grep -E '^(crates|tools)/(model|seam|engine|placement|timetable|duties|log|replica|runner|service|node|history|simulator)/src/' |
      grep -vE '_tests\.rs$|^crates/runner/src/(process|containers)/|^tools/simulator/src/bin/mutants\.rs$' |
      xargs -d '\n' sha256sum
    cargo tree --locked -p bessemer-simulator -e normal --prefix none --format '{p}' | sed 's/ (.*//' | sort -u
  } | sha256sum | cut -c1-12)
}

# Runs step $2 unless it has passed on commit $1 before.
long() {
  local note="$NIGHTLY/$1-$2" before=$((${#FAILED[@]} + ${#SKIPPED[@]}))
  if [ -e "$note" ]; then left_out "$2" "already passed on this commit; --again reruns it"; return; fi
  step "$2" "$3" "$4"
  if [ $((${#FAILED[@]} + ${#SKIPPED[@]})) -eq "$before" ]; then touch "$note"; fi
}

model_long() {
  BESSEMER_MODEL_OPS=1000000 timeout --kill-after=30 3600 \
    cargo test --release --workspace --locked --test engine -- --nocapture model
}

SEEDS_LONG=20000

# The same program, a quarter faster.
build_sim_long() { cargo build --profile seeds --quiet --locked -p bessemer-simulator --bin sim; }

# Goes on where it stopped, as long as the simulated code is the same.
simulator_long() {
  build_sim_long
  SIM=$TARGET/seeds/sim
  local failed=0
  seeds 14400 --seeds "$SEEDS_LONG" --resume "$NIGHTLY/seeds-$(simulated_code)" || failed=1
  seeds_noted 1000 "$WORK/sim.noted" || failed=1
  seeds_again 1000 "$WORK/sim.noted" || failed=1
  return "$failed"
}

# A hundred thousand slots of schedules while clocks jump.
slots_long() {
  BESSEMER_TESTS=full timeout --kill-after=30 900 \
    cargo test --release --workspace --locked --test slots -- --nocapture
}

# Random changes of a valid history, a thousand per check.
corruptions_long() {
  BESSEMER_TESTS=full timeout --kill-after=30 3600 \
    cargo test --release --workspace --locked --test corruptions -- --nocapture
}

# As many entries as have ended the nodes of openraft's issue 2116.
entries_long() {
  BESSEMER_TESTS=full timeout --kill-after=30 900 \
    cargo test --release --workspace --locked --test cluster -- --nocapture entries:: >"$WORK/entries.out"
  grep -o '{"entries".*}' "$WORK/entries.out" >"$FIGURES/entries.json"
}

mutants_long() {
  mkdir -p "$MUTANTS"
  build_mutants
  test_planted
  hunt
  hunt_in_containers
  if can_cut_power; then
    build_planted
    hunt_on_machines
  fi
  build_patched
  hunt_patched
}

fuzz_long() {
  local name names
  mapfile -t names < <(fuzz_targets)
  fuzz_build "${names[@]}"
  for name in "${names[@]}"; do fuzz_one "$name" "$FUZZ_SECS"; done
}

kill_long() {
  kill_rounds "$KILL_ROUNDS_LONG" 7200
  cp "$WORK/kill.json" "$FIGURES/kill.json"
}

power_long() {
  power_rounds "$POWER_ROUNDS_LONG" 7200
  cp "$WORK/power.json" "$FIGURES/power.json"
}

# $1 minutes of what the rest chooses.
chaos() {
  timeout --kill-after=60 $(($1 * 60 + 1800)) "$VENV/bin/python3" "$ROOT/jepsen/chaos.py" --binary "$BINARY" --dir "$WORK/chaos" \
    --minutes "$1" "${@:2}"
}

# Everything that can go wrong, for an hour; its last part with the kinds that follow each other most closely.
chaos_long() {
  chaos 40
  chaos 20 --fault kill-leader --fault kill-follower --fault kill-majority --fault kill-all --fault power-of-one \
    --fault power-of-majority --fault power-of-all --fault torn-write --fault leader-alone --fault leader-mute
}

five_long() { chaos 5 --nodes 5; }

members_long() { chaos 30 --workload queues --fault new-member --faults-max 100; }

# A short history of each kind of work, for anybody to judge again.
evidence_long() {
  local work
  for work in queues ordering-keys transfers tenants tasks pools containers streams old-client push \
    fifo priorities; do
    chaos 1 --faults-max 8 --workload "$work" --publish "$ROOT/docs/evidence/$work.jsonl.xz"
  done
}

# How soon others lead.
leaders_long() {
  python_run 7200 "$ROOT/tests/bench/recovery.py" --binary "$BINARY" --dir "$WORK/recovery" --result "$FIGURES/recovery.json"
}

cuts_long() {
  chaos 16 --workload queues --fault power-of-one --fault power-of-majority --fault power-of-all --fault torn-write
}

# A follower's disk gives back something else: it is found, and the node replaced. New nodes of short runs have little to catch up with.
damage_long() { chaos 45 --faults-max 25 --runs 20 --workload queues --fault bit-flips --fault truncated --fault misplaced-block; }

# The same on all nodes at once.
ruin_long() {
  timeout --kill-after=60 3600 python3 "$ROOT/jepsen/ruin.py" --binary "$BINARY" --dir "$WORK/ruin" --trials 50 \
    --result "$FIGURES/ruin.json"
}

scale_long() {
  scale "" 1200
  cp "$WORK/scale.json" "$FIGURES/scale.json"
}

backlog_long() {
  backlog 1000000 1500
  cp "$WORK/backlog.json" "$FIGURES/backlog.json"
  # Takes 45 GB of disk.
  backlog 10000000 3600
  cp "$WORK/backlog.json" "$FIGURES/backlog-large.json"
}

tasks_long() {
  tasks 1000 20 1800 --pauses 50 --cuts 10 --frozen 3
  cp "$WORK/tasks.json" "$FIGURES/tasks.json"
}

task_speed_long() {
  tasks 0 0 900 --bench
  cp "$WORK/tasks.json" "$FIGURES/task-speed.json"
}

containers_long() {
  tasks 1000 20 1800 --containers --pauses 5 --losing 0.05
  cp "$WORK/tasks.json" "$FIGURES/containers.json"
  python_run 400 "$ROOT/tests/parity.py" --containers --binary "$BINARY" --dir "$WORK/parity"
  if have debootstrap; then
    python3 "$ROOT/.ci/stacks.py" python --dir "$CACHE/stacks"
    python3 "$ROOT/.ci/stacks.py" sh --dir "$CACHE/stacks"
    python_run 400 "$ROOT/tests/clients/python_iron_worker.py" \
      --stacks "$CACHE/stacks" --binary "$BINARY" --dir "$WORK/worker"
  else
    skipped "IronWorker client with containers" "debootstrap is missing"
  fi
}

# The same tests on the engine of a later Debian, which is unpacked and not installed.
NEWER=trixie
newer_engine() {
  if ! have debootstrap || ! have dpkg-deb; then
    skipped "containers on a newer engine" "debootstrap or dpkg-deb is missing"
    return
  fi
  local root=$CACHE/$NEWER deb name
  if [ ! -e "$root" ]; then
    rm -rf -- "$root.new"
    debootstrap --foreign --variant=minbase --include=docker.io,iptables,procps "$NEWER" "$root.new" >/dev/null
    for deb in "$root.new"/var/cache/apt/archives/*.deb; do dpkg-deb -x "$deb" "$root.new"; done
    # Else made when the package is installed.
    for name in iptables ip6tables; do ln -sf "$name-nft" "$root.new/usr/sbin/$name"; done
    mv "$root.new" "$root"
  fi
  BESSEMER_TEST_ENGINE_USR=$root/usr containers
}

# A kernel of its own, since this one may have version 1.
groups_v2() {
  if ! have qemu-system-x86_64 || ! have apt-get || ! have busybox || ! have cpio; then
    skipped "cgroup v2" "qemu-system-x86_64, busybox, cpio or apt-get is missing"
    return
  fi
  python_run 300 "$ROOT/tests/groups_v2.py" --binary "$BINARY" --dir "$WORK/groups-v2"
}

starts_long() {
  timeout --kill-after=30 900 python3 "$ROOT/tests/bench/starts.py" \
    --binary "$BINARY" --dir "$WORK/starts" --result "$FIGURES/starts.json"
  timeout --kill-after=30 5400 python3 "$ROOT/tests/bench/starts.py" --many 10000 \
    --binary "$BINARY" --dir "$WORK/starts" --result "$FIGURES/many.json"
}

pools_long() {
  python_run 600 "$ROOT/tests/bench/pools.py" --binary "$BINARY" --dir "$WORK/pools" --result "$FIGURES/pools.json"
  python_run 600 "$ROOT/tests/bench/pools.py" --containers reuse --binary "$BINARY" --dir "$WORK/pools" \
    --result "$FIGURES/pools-containers.json"
  python_run 2400 "$ROOT/tests/bench/pools.py" --containers fresh --tasks 301 --binary "$BINARY" --dir "$WORK/pools" \
    --result "$FIGURES/pools-fresh.json"
}

limits_long() {
  timeout --kill-after=30 4000 python3 "$ROOT/jepsen/limits.py" --binary "$BINARY" --dir "$WORK/limits" \
    --seconds 3600 --kill-every 300 --result "$FIGURES/limits.json"
  timeout --kill-after=30 300 python3 "$ROOT/jepsen/limits.py" --binary "$BINARY" --dir "$WORK/limits" \
    --seconds 120 --limit 3 --result "$FIGURES/idle.json"
}

deaths_long() {
  python_run 900 "$ROOT/tests/bench/deaths.py" --binary "$BINARY" --dir "$WORK/deaths" --result "$FIGURES/deaths.json"
}

judge_long() { cargo run --release --quiet --locked -p bessemer-history --example million; }

strain_long() {
  strain 9000
  cp "$WORK/strain.json" "$FIGURES/strain.json"
}

catchup_long() {
  catchup "" 1200
  cp "$WORK/catchup.json" "$FIGURES/catchup.json"
}

bench_long() {
  timeout --kill-after=30 1500 python3 "$ROOT/tests/bench/bench.py" \
    --binary "$BINARY" --dir "$WORK/bench" --result "$FIGURES/bench.json"
}

bench_console() {
  mkdir -p "$WORK" "$FIGURES"
  PYTHONPATH=$ROOT/tests:$ROOT/tests/console python_run 3600 "$ROOT/tests/bench/console.py" \
    --binary "$BINARY" --dir "$WORK/bench-console" --result "$FIGURES/console.json" "$@"
}

hotspots() {
  mkdir -p "$WORK" "$FIGURES"
  timeout --kill-after=30 300 python3 "$ROOT/tests/bench/hotspots.py" \
    --binary "$BINARY" --dir "$WORK/hotspots" --result "$FIGURES/hotspots.json"
  say "results: $FIGURES/hotspots.json"
}

peers_long() {
  build_peers
  peers "$PEERS_SECS" "$PEERS_ROUNDS"
}
