# The long forms. Sourced by ./dev.
#
# Resumable: $NIGHTLY/passed/NAME holds the time and commit of a step's last pass. A step with a
# skipped check has not passed. Measurements are written to $FIGURES as JSON; none of them fails a step.

NIGHTLY=$CACHE/nightly
GENERATORS=$CACHE/venv-generators
# Expected time of build_dist after a change.
DIST_SECONDS=4600

# Name, expected seconds, the build that $BINARY must be, and the command. A step that calls
# `marked_tests` runs the Python tests with the marker `nightly("NAME")`.
NIGHTLY_STEPS="\
upgrade           900 optimized upgrade_long
long-operations   600 debug     marked_tests
long-workers      400 debug     marked_tests
long-sdks         500 debug     marked_tests
long-celery       400 debug     marked_tests
long-docker       600 debug     marked_tests
long-manual       300 debug     marked_tests
long-console      700 optimized marked_tests
long-python       400 optimized python_long
pythons           900 optimized pythons_long
openapi           400 optimized openapi_long
generated-clients 180 optimized generated_clients_long
backups            90 optimized backups_long
beanstalkd        300 optimized beanstalkd_long
celery           1500 optimized celery_long
celery-applications 500 optimized celery_applications_long
incidents        1500 optimized incidents_long
outbox            600 optimized outbox_long
document-pipeline 150 optimized document_pipeline_long
model             600 none      model_long
simulator        4500 none      simulator_long
schedules         120 none      slots_long
corruptions       900 none      corruptions_long
corpus           1500 none      corpus_long
entries           150 none      entries_long
history-checker    60 none      judge_long
mutants          1800 optimized mutants_long
fuzz             4800 none      fuzz_long
kill             2400 optimized run_jepsen 7200 kill --rounds 50
power            2400 optimized on_loop_devices 7200 power --rounds 34
full-disk         140 optimized on_loop_devices 400 full_disk
chaos            5400 optimized chaos_long
recovery         3000 optimized run_bench 7200 recovery
five-nodes        400 optimized five_long
new-members       500 optimized members_long
power-chaos      1100 optimized cuts_long
drill            1200 optimized drill_long
corrupt-one      2800 optimized damage_long
corrupt-all      1100 optimized run_jepsen 3600 ruin --trials 50
containers        240 optimized container_suite
egress           1000 optimized egress_long
egress-workers    500 optimized egress_workers_long
packages          300 dist      deploy_long packages
systemd           600 dist      deploy_long systemd
compose           300 dist      deploy_long compose
terraform        1200 dist      deploy_long terraform
helm              600 dist      deploy_long helm
client           1700 optimized client_long
arm              3000 optimized arm_long
cargo-install    4800 none      test_cargo_install
scale             300 dist      run_bench 1200 scale
backlog          1200 dist      backlog_long
capacity          900 optimized run_bench 7200 capacity
task-faults      1150 dist      tasks_long
task-speed        240 dist      run_bench 900 tasks
container-tasks   600 dist      containers_long
newer-engine      400 dist      newer_engine
starts           1000 dist      starts_long
egress-starts     150 dist      run_bench 1800 egress
pools            2200 dist      pools_long
cgroup-v2        1200 dist      deploy_long vm
limits           3610 dist      limits_long
deaths            400 dist      run_bench 900 deaths
strain           1800 dist      run_bench 5400 strain
soak             2760 optimized run_bench 3600 soak
catchup           400 dist      run_jepsen 1200 catchup
throughput        600 dist      run_bench 1500 throughput
console           240 dist      run_bench 3600 console
features          630 dist      features_long
hotspots           40 dist      run_bench 300 hotspots
instructions      600 optimized instructions_long
peers            1000 dist      bench_peers"

nightly_row() { awk -v name="$1" '$1 == name' <<<"$NIGHTLY_STEPS"; }

# Prints "epoch-seconds commit" of the last pass of step $1.
last_pass() { cat "$NIGHTLY/passed/$1" 2>/dev/null || echo "0 -"; }
has_passed() { [[ $(last_pass "$1") == *" $2" ]]; }
record_pass() { echo "$EPOCHSECONDS $2" >"$NIGHTLY/passed/$1"; }

# Makes step $1 start over, but keeps the time of its last pass.
forget_pass() {
  if [ -e "$NIGHTLY/passed/$1" ]; then sed -i 's/ .*/ -/' "$NIGHTLY/passed/$1"; fi
  if [ "$1" = simulator ]; then rm -f -- "$NIGHTLY"/seeds-*; fi
  rm -f -- "$NIGHTLY/passed/$1".*
}

# The running step and its commit.
NIGHTLY_STEP="" NIGHTLY_COMMIT=""

part_passed() { has_passed "$NIGHTLY_STEP.$1" "$NIGHTLY_COMMIT"; }

# Runs the command after $1 as part $1 of the running step, unless it has passed on this commit.
# After a failure the other parts still run, and then the step fails. Never call it in a condition.
part() {
  local skips status
  if part_passed "$1"; then say "$1: already passed on this commit"; return; fi
  skips=$(<"$TEST_SKIPS_FILE")
  set +e
  (set -e; "${@:2}")
  status=$?
  set -e
  if [ "$status" = "$STATUS_SKIPPED" ]; then
    [ "$(<"$TEST_SKIPS_FILE")" != "$skips" ] || skipped "$1" "no reason given"
  elif [ "$status" != 0 ]; then
    red "$1: FAILED with status $status"
    trap 'exit 1' EXIT
  elif [ -n "$NIGHTLY_STEP" ] && [ "$(<"$TEST_SKIPS_FILE")" = "$skips" ]; then
    record_pass "$NIGHTLY_STEP.$1" "$NIGHTLY_COMMIT"
  fi
}

least_recent_first() {
  local name
  for name in "$@"; do echo "$(last_pass "$name") $name"; done | sort --stable -n -k1,1 | cut -d' ' -f3
}

list_nightly() {
  local name seconds build at commit passed
  printf '%-16s %7s  %-9s  %s\n' name minutes build "last passed"
  while read -r name seconds build _; do
    read -r at commit < <(last_pass "$name")
    if [ "$at" = 0 ]; then passed=never; else printf -v passed '%(%F %R)T %s' "$at" "$commit"; fi
    printf '%-16s %7d  %-9s  %s\n' "$name" $(((seconds + 59) / 60)) "$build" "$passed"
  done <<<"$NIGHTLY_STEPS"
}

cmd_nightly() {
  local again=no minutes="" names=() name commit
  while [ $# -gt 0 ]; do
    case $1 in
      --list) list_nightly; return ;;
      --again) again=yes ;;
      --minutes)
        [[ ${2:-} =~ ^[1-9][0-9]{0,4}$ ]] || wrong_usage "nightly --minutes takes a number of minutes"
        minutes=$2
        shift
        ;;
      -*) wrong_usage "nightly takes --list, --minutes and --again, not $1" ;;
      *)
        [ -n "$(nightly_row "$1")" ] || wrong_usage "unknown long test $1; see ./dev nightly --list"
        names+=("$1")
        ;;
    esac
    shift
  done
  commit=$(version)
  if [ "${#names[@]}" -eq 0 ]; then
    while read -r name _; do
      if [ "$again" = no ] && has_passed "$name" "$commit"; then
        left_out "$name" "already passed on this commit; --again reruns it"
      else
        names+=("$name")
      fi
    done <<<"$NIGHTLY_STEPS"
  fi
  if [ "$again" = yes ]; then for name in "${names[@]}"; do forget_pass "$name"; done; fi
  if [ -n "$minutes" ]; then mapfile -t names < <(least_recent_first "${names[@]}"); fi
  setup test
  claim_target
  mkdir -p "$NIGHTLY/passed" "$WORK" "$FIGURES"
  say "commit $commit; progress is recorded in $NIGHTLY, and measurements in $FIGURES"
  nightly "$commit" "$minutes" "${names[@]}"
  finish
}

# Runs the steps named after $2 on commit $1. Unless $2 is empty, a step starts only if it is
# expected to end within $2 minutes of the start of ./dev. Each build is made when first needed.
nightly() {
  local commit=$1 minutes=$2 name row build needed before ran=no
  local -A binaries=([none]=$BINARY)
  shift 2
  for name in "$@"; do
    read -ra row < <(nightly_row "$name")
    needed=${row[1]} build=${row[2]}
    if [ "$build" = dist ] && ! has_passed build-dist "$commit"; then needed=$((needed + DIST_SECONDS)); fi
    if [ -n "$minutes" ] && [ $((SECONDS + needed)) -gt $((minutes * 60)) ]; then
      left_out "$name" "needs about $(span "$needed"), more than remained of $minutes min"
      continue
    fi
    if [ -z "${binaries[$build]:-}" ]; then
      "build_$build"
      binaries[$build]=$BINARY
      record_pass "build-$build" "$commit"
    fi
    BINARY=${binaries[$build]} before=$((${#FAILED[@]} + ${#SKIPPED[@]})) ran=yes
    # A rerun that fails must not leave the step recorded as passed on this commit.
    if has_passed "$name" "$commit"; then forget_pass "$name"; fi
    NIGHTLY_STEP=$name NIGHTLY_COMMIT=$commit
    step "$name" "${row[1]}" "${row[@]:3}"
    if [ $((${#FAILED[@]} + ${#SKIPPED[@]})) -eq "$before" ]; then record_pass "$name" "$commit"; fi
  done
  if [ $# -gt 0 ] && [ "$ran" = no ]; then skipped "nightly" "no step fits in $minutes min"; fi
}

# Runs jepsen/$2.py for at most $1 seconds. The other arguments override the options given here.
run_jepsen() {
  python_run "$1" "$ROOT/jepsen/$2.py" --binary "$BINARY" --dir "$WORK/$2" --result "$FIGURES/$2.json" "${@:3}"
}

can_cut_power() { [ "$(id -u)" -eq 0 ] && have mkfs.ext4 && [ -e /dev/loop-control ]; }

on_loop_devices() {
  if can_cut_power; then run_jepsen "$@"; else skipped "$2" "it needs root, mkfs.ext4 and loop devices"; fi
}

# The build of CI, with the example programs of the Rust client. It has the libraries of ./dev test,
# because others would make Cargo compile it again.
build_debug() {
  must_step "build" 700 with_test_libraries build_container_tests
  BINARY=$TARGET/debug/bessemer
}

with_test_libraries() {
  if [ "${ROCKSDB_LIB_DIR:-}" = "$(rocksdb_dir)" ]; then unset ROCKSDB_LIB_DIR; fi
  use_prebuilt
  use_rocksdb
  "$@"
}

# Runs the Python tests whose marker names the running step. The arguments go to pytest.
marked_tests() { run_pytest 3600 -n "$TEST_WORKERS" --nightly "$NIGHTLY_STEP" "$@"; }

python_long() {
  add_haproxy
  marked_tests
}
backups_long() { run_pytest 600 "$ROOT/tests/operations/backup_nightly.py"; }
beanstalkd_long() { BEANSTALKD_SEEDS=200 run_pytest 1800 "$ROOT/tests/operations/test_beanstalkd_differential.py"; }
outbox_long() { OUTBOX_FAULTS=long run_pytest 3600 "$ROOT/tests/sdk_python/test_outbox_faults.py" -rP; }
document_pipeline_long() { marked_tests -rP; }
openapi_long() { OPENAPI_EXAMPLES=200 marked_tests; }

# The oldest and the newest Python that the SDK supports.
PYTHON_OLDEST=3.9 PYTHON_NEWEST=3.14

pythons_long() {
  if ! have micromamba; then
    skipped "pythons" "micromamba is missing; it installs Python $PYTHON_OLDEST and $PYTHON_NEWEST from conda-forge"
    return
  fi
  part oldest oldest_python
  part newest newest_python
}

# The test kit needs a later Python. So the oldest runs the tests that need no cluster, and then the
# tasks of the tests whose workers find their interpreter on the PATH.
oldest_python() {
  local tests=$ROOT/tests/sdk_python bin=$CACHE/python-$PYTHON_OLDEST/bin
  add_python "$PYTHON_OLDEST" pytest asgiref
  PYTHONPATH=$ROOT/sdk/python/src timeout --kill-after=30 300 "$bin/python3" -B -m pytest -q -c /dev/null \
    --rootdir "$ROOT" -p no:cacheprovider "$tests"/test_sdk_{callables,eager}.py
  PATH=$bin:$PATH run_pytest 1800 "$tests"/test_{task_isolation,concurrent_tasks,sdk_steps}.py
}

newest_python() {
  local VENV=$CACHE/python-$PYTHON_NEWEST/venv PATH=$CACHE/python-$PYTHON_NEWEST/bin:$PATH
  add_python "$PYTHON_NEWEST"
  make_venv "$VENV" "$ROOT/tests/requirements.txt"
  # The tests of the Rust client need its example programs, which the optimized build does not have.
  run_pytest 3600 -n "$TEST_WORKERS" "$ROOT/tests/sdk_python" -m "not rust_examples"
}

# Go clients from the proto files and from the OpenAPI document, by the commands of the manual.
generated_clients_long() {
  setup generators
  make_venv "$GENERATORS" "$ROOT/.ci/requirements-generators.txt"
  PATH=$PATH:$GENERATORS/bin run_pytest 1800 "$ROOT/tests/operations/generated_clients_nightly.py"
}

# Celery's own integration tests, on Redis and on Bessemer.
celery_long() {
  setup redis
  add_redis
  python_run 5400 "$ROOT/tests/celery_suite/run.py" --binary "$BINARY" --cache "$CACHE/celery" \
    --dir "$WORK/celery" --result "$FIGURES/celery.json"
}

# Public Celery applications, by the recipes of the manual. Each has a Python that it supports.
celery_applications_long() {
  local tests=$ROOT/tests/celery_applications venvs=$CACHE/celery-applications entry name python
  if ! have micromamba; then
    skipped "celery-applications" "micromamba is missing; it installs Python from conda-forge"
    return
  fi
  for entry in airflow:3.12 pretalx:3.13 pretix:3.12 superset:3.12; do
    name=${entry%:*} python=${entry#*:}
    add_python "$python"
    "$VENV/bin/uv" venv --quiet --clear --python "$CACHE/python-$python/bin/python3" "$venvs/$name"
    "$VENV/bin/uv" pip sync --quiet --python "$venvs/$name" "$tests/requirements/$name.txt"
  done
  CELERY_APPLICATIONS=$venvs run_pytest 3600 "$tests/applications_nightly.py"
}

# The same jobs through the same incidents, on Bessemer and with Celery on Redis.
incidents_long() {
  setup redis
  add_redis
  add_haproxy
  PATH=$VENV/bin:$PATH PYTHONPATH=$ROOT/tests:$ROOT/sdk/python/src BESSEMER_BINARY=$BINARY \
    python_run 3600 -m incidents --dir "$WORK/incidents" --result "$FIGURES/incidents.json"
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
      grep -E '^(crates|tools)/(model|seam|engine|placement|timetable|json-text|duties|log|replica|runner|service|node|history|simulator)/src/' |
      grep -vE '_tests\.rs$|^crates/runner/src/(process|containers)/|^tools/simulator/src/bin/mutants\.rs$' |
      xargs -d '\n' sha256sum
    cargo tree --locked -p bessemer-simulator -e normal --prefix none --format '{p}' | sed 's/ (.*//' | sort -u
  } | sha256sum | cut -c1-12)
}

model_long() {
  BESSEMER_MODEL_OPS=1000000 timeout --kill-after=30 3600 \
    cargo test --release --workspace --locked --test engine -- --nocapture model
}

SEEDS_LONG=10000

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
    cargo test --release --workspace --locked --test simulator -- --nocapture slots::
}

# Random changes of a valid history, a thousand per check.
corruptions_long() {
  BESSEMER_TESTS=full timeout --kill-after=30 3600 \
    cargo test --release --workspace --locked --test corruptions -- --nocapture
}

# Every mutation of the fuzz corpus; other runs take a twentieth.
corpus_long() {
  BESSEMER_TESTS=full timeout --kill-after=30 5400 cargo test --release --workspace --locked --tests fuzz::
}

# As many entries as have ended the nodes of openraft's issue 2116.
entries_long() {
  BESSEMER_TESTS=full timeout --kill-after=30 900 \
    cargo test --release --workspace --locked --test cluster -- --nocapture entries:: >"$WORK/entries.out"
  grep -o '{"entries".*}' "$WORK/entries.out" >"$FIGURES/entries.json"
}

# Each part makes its own build, so a resumed run builds only what it still needs.
mutants_long() {
  mkdir -p "$MUTANTS"
  part tests test_planted
  part simulated in_order build_mutants hunt
  part openraft in_order build_patched hunt_patched
  part containers hunt_in_containers
  if can_cut_power; then
    part processes in_order build_planted hunt_on_machines
  else
    skipped "mutants in real processes" "they need root, mkfs.ext4 and loop devices"
  fi
}

in_order() {
  local command
  for command in "$@"; do "$command"; done
}

fuzz_long() {
  local name names
  mapfile -t names < <(fuzz_targets)
  fuzz_build "${names[@]}"
  for name in "${names[@]}"; do part "$name" fuzz_one "$name" "$FUZZ_SECS_LONG"; done
}

# $1 minutes of what the rest chooses.
chaos() {
  timeout --kill-after=60 $(($1 * 60 + 1800)) "$VENV/bin/python3" "$ROOT/jepsen/chaos.py" --binary "$BINARY" --dir "$WORK/chaos" \
    --minutes "$1" "${@:2}"
}

# Seven parts of ten minutes. Parts 5 and 6 have the faults that follow each other most closely, and
# part 7 leaves CPU time for short jobs. A part is skipped if a workload cannot run or checks nothing.
chaos_long() {
  local number
  for number in 1 2 3 4; do
    chaos_part "$number"
  done
  for number in 5 6; do
    chaos_part "$number" \
      --fault=kill-{leader,follower,majority,all} --fault=power-of-{one,majority,all} \
      --fault=torn-write --fault=leader-{alone,mute}
  done
  chaos_part 7 --workload={short-jobs,job-streams,batches,volumes}
}

chaos_part() {
  part "chaos-$1" chaos 10 --result "$FIGURES/chaos-$1.json" \
    --publish "$ROOT/docs/evidence/chaos-$1.jsonl.xz" "${@:2}"
}

# The drill of the Debian package, against its nodes under faults and against a server with mutants.
drill_long() {
  setup_package
  PACKAGES=$WORK/packages
  make_packages "$(uname -m)"
  mkdir -p "$MUTANTS"
  build_planted
  BESSEMER_PACKAGES=$PACKAGES BESSEMER_MUTANTS_BINARY=$MUTANTS_TARGET/mutants/bessemer \
    run_pytest 1800 "$ROOT/jepsen/drill_nightly.py"
}

five_long() { chaos 5 --nodes 5; }

members_long() { chaos 30 --workload queues --fault new-member --faults-max 100; }

cuts_long() {
  chaos 16 --workload queues --fault power-of-one --fault power-of-majority --fault power-of-all --fault torn-write
}

# A follower's disk gives back something else: it is found, and the node replaced. New nodes of short runs have little to catch up with.
damage_long() { chaos 45 --faults-max 25 --runs 20 --workload queues --fault bit-flips --fault truncated --fault misplaced-block; }

instructions_long() {
  setup instructions
  build_released "$RELEASED_COMMIT"
  run_bench 1800 instructions
}

backlog_long() {
  run_bench 1500 backlog
  # Takes 45 GB of disk.
  run_bench 3600 backlog --messages 10000000 --result "$FIGURES/backlog-large.json"
}

tasks_long() {
  run_jepsen 1800 tasks --tasks 1000 --kills 20 --pauses 50 --cuts 10 --frozen 3 --result "$FIGURES/task-faults.json"
}

container_suite() {
  local CARGO_TEST=("${CARGO_TEST[@]}" --release)
  "${CARGO_TEST[@]}" --test containers --no-run
  containers
}

containers_long() {
  run_jepsen 1800 tasks --tasks 1000 --kills 20 --containers --pauses 5 --losing 0.05 --result "$FIGURES/containers.json"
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
  export BESSEMER_TEST_ENGINE_USR=$root/usr
  container_suite
  # Only this engine supports the Container Device Interface.
  run_pytest 600 "$ROOT/tests/operations/test_container_resources.py" -k "cdi or unmounted or granted or device"
}

starts_long() {
  run_bench 900 starts
  run_bench 5400 starts --many 10000 --result "$FIGURES/many.json"
}

pools_long() {
  run_bench 600 pools
  run_bench 600 pools --containers reuse --result "$FIGURES/pools-containers.json"
  run_bench 2400 pools --containers fresh --tasks 301 --result "$FIGURES/pools-fresh.json"
}

limits_long() {
  run_jepsen 4000 limits --seconds 3600 --kill-every 300
  run_jepsen 300 limits --seconds 120 --limit 3 --result "$FIGURES/idle.json"
}

judge_long() { cargo run --release --quiet --locked -p bessemer-history --example million; }
