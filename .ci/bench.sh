# shellcheck shell=bash
# ./dev bench. Sourced by ./dev. tests/bench/driver.py has the code that the scripts share.

# Name, expected seconds, and what it measures.
BENCHMARKS="\
throughput  600 throughput, latency and CPU per message, relative to the storage alone
release     240 throughput and tenant isolation relative to a release
instructions 600 instructions per message relative to a release, under Valgrind
tls         120 TLS relative to clear text
protocols    70 SQS relative to /3, and the beanstalkd protocol relative to beanstalkd
peers      1000 the same loads on Bessemer, NATS, RabbitMQ, and Redis with and without replicas
hotspots     40 the nodes' CPU profile under load; needs perf
push        120 push deliveries relative to pulls, a dead subscriber, and invoke
backup      170 memory and throughput during a 2 GB backup
console     240 the console's pages and /metrics with 100,000 queues and tasks
search      150 memory and throughput during a search through 1,000,000 messages
backlog     300 memory, disk and restart time with 1,000,000 messages
scale       300 latency while many long polls wake, reservations expire or messages are cleared
strain     1800 slow followers, many queues, and a short log
soak       2760 whether resources level off under all protocols, tasks, pushes and backups
recovery   3000 failover time for each kind of leader fault; needs root
jobs       1500 Python jobs relative to five other job systems; its containers need root and Docker
features    330 the cost of each feature through each interface, and workflows relative to DBOS
preload     120 CPU time and memory of a preloaded pretalx worker relative to Celery; needs root
outbox       60 a transaction with the outbox relative to on_commit, also in an outage
flow        300 many keys, a new key beside a backlog, and a large task group
capacity    900 10,000,000 tasks through a restart, a catch-up and a restore, and their cost to others
shared_limits 300 the job rate under a shared limit relative to a function's own limit
task_storage 240 rows per task relative to a release, and a backup with and without compression
moves        60 another project's throughput while 100,000 tasks move to new revisions
steps       170 a durable step relative to a post; job rate and memory with 100,000 sleeping tasks
streams      80 a stream's first item relative to invoke, the job rate beside streams, and batches
tasks       240 task start latency and throughput
starts      200 task start latency in containers; needs root and Docker
egress      150 warm container starts with egress relative to those without; needs root and Docker
pools       300 start latency in reserved slots beside a heavy tenant
fleet       180 50 runners with 2,000 tasks through a leader kill
deaths      400 time until the tasks of a dead node run elsewhere"

bench_seconds() { awk -v name="$1" '$1 == name { print $2 }' <<<"$BENCHMARKS"; }

list_benchmarks() {
  local name seconds what
  echo "Usage: ./dev bench NAME... [--binary BINARY | --dist] [OPTIONS]"
  echo "./dev bench NAME --help lists the options. Times exclude the build."
  while read -r name seconds what; do
    printf '  %-13s %3d min  %s\n' "$name" $(((seconds + 59) / 60)) "$what"
  done <<<"$BENCHMARKS"
}

# Runs the benchmark $2 on $BINARY for at most $1 seconds (0: no limit). The other arguments are
# its options, which override those given here.
run_bench() {
  local limit=$1 name=$2 script=("$ROOT/tests/bench/$2.py")
  shift 2
  case $name in
    peers) bench_peers "$@"; return ;;
    throughput) script=("$ROOT/tests/bench/bench.py") ;;
    release | instructions | task_storage) script+=(--released "$RELEASED") ;;
    jobs) script+=(--peers-python "$PEERS/venv/bin/python3") ;;
    features)
      script+=(--peers-python "$PEERS/venv/bin/python3")
      script+=(--rust-client "$TARGET/release/examples/bench_features")
      ;;
    preload) script+=(--venv "$CACHE/celery-applications/pretalx") ;;
    tasks) script=("$ROOT/jepsen/tasks.py" --bench --tasks 0 --kills 0) ;;
    egress) script=("$ROOT/jepsen/egress.py" --bench) name=egress-starts ;;
  esac
  mkdir -p "$WORK" "$FIGURES"
  # With --foreground, Ctrl-C reaches the script.
  PATH=$VENV/bin:$PATH PYTHONPATH=$ROOT/tests:$ROOT/jepsen:$ROOT/tests/console:$ROOT/sdk/python/src \
    timeout --foreground --kill-after=60 "$limit" python3 "${script[@]}" \
    --binary "$BINARY" --dir "$WORK/bench-$name" --result "$FIGURES/$name.json" "$@"
}

# Sets RELEASED to the binary $1, or to a build of the commit $1, by default the last release.
select_released() {
  local path
  path=$(cd "$CALLED_FROM" && realpath --canonicalize-missing -- "${1:-.}")
  if [[ -f $path && -x $path ]]; then RELEASED=$path; return; fi
  [ -z "$1" ] || git -C "$ROOT" cat-file -e "$1^{commit}" 2>/dev/null ||
    wrong_usage "--released: $1 is neither an executable file nor a commit"
  setup build
  must_step "build ${1:-the last release}" 1200 build_released "$1"
  # A step cannot set variables. This call finds the binary in the cache.
  build_released "$1" || finish
}

add_python_peers() {
  must_step "Taskiq, PgQueuer and DBOS" 30 make_venv "$PEERS/venv" "$ROOT/tests/bench/requirements.txt"
}

# Not with --workspace, which would add the features of every crate's tests.
build_bench_client() {
  must_step "optimized Rust client" 300 cargo build --release --locked -p bessemer-client --example bench_features
}

features_long() {
  add_python_peers
  build_bench_client
  run_bench 1800 features
}

cmd_bench() {
  local names=() options=() build=build_optimized released="" name
  while [[ ${1:--} != -* ]]; do
    [ -n "$(bench_seconds "$1")" ] || wrong_usage "unknown benchmark $1; ./dev bench lists them"
    case $1 in peers | hotspots) build=build_dist ;; esac
    names+=("$1")
    shift
  done
  if [ "${#names[@]}" -eq 0 ]; then
    [[ ${1:--h} =~ ^(-h|--help)$ ]] || wrong_usage "bench takes a name before its options"
    list_benchmarks
    return
  fi
  while [ $# -gt 0 ]; do
    case $1 in
      --binary=* | --released=*) set -- "${1%%=*}" "${1#*=}" "${@:2}"; continue ;;
      --binary) build=""; package_option --binary "${2:-}"; shift ;;
      --dist) build=build_dist ;;
      --released)
        [[ -n ${2:-} && " ${names[*]} " =~ \ (release|instructions|task_storage)\  ]] ||
          wrong_usage "--released takes a binary or a commit, and applies to release, instructions and task_storage"
        released=$2
        shift
        ;;
      -h | --help)
        if [ "${names[0]}" = console ]; then setup browser; fi
        if [ "${names[0]}" = jobs ]; then setup jobs; fi
        if [[ ${names[0]} =~ ^(outbox|features)$ ]]; then setup outbox; fi
        run_bench 60 "${names[0]}" --help
        return
        ;;
      *) options+=("$1") ;;
    esac
    shift
  done
  for name in "${names[@]}"; do
    case $name in
      release | task_storage) select_released "$released" ;;
      instructions) setup instructions; select_released "$released" ;;
      protocols) add_servers ;;
      console) setup browser ;;
      egress | pools | recovery | starts) setup egress ;;
      jobs)
        setup jobs
        add_redis
        add_databases
        add_python_peers
        ;;
      features) setup browser; setup egress; add_databases; add_python_peers ;;
      preload) setup redis; add_redis ;;
      outbox) setup outbox ;;
      peers) setup peers ;;
      soak) setup jobs ;;
    esac
  done
  if [ -n "$build" ]; then setup build; "$build"; fi
  if [[ -n $build && " ${names[*]} " == *" features "* ]]; then build_bench_client; fi
  cd "$CALLED_FROM" || exit
  for name in "${names[@]}"; do
    step "bench $name" "$(bench_seconds "$name")" run_bench 0 "$name" "${options[@]}"
  done
  finish
}
