# Steps with times, and what is said at the end. Sourced by ./dev.
#
# `step` and `must_step` are never called inside a condition: bash would then ignore errors in
# the middle of the step's own functions.

say() { printf '%s\n' "$*" >&2; }
red() { if [ -t 2 ]; then printf '\033[31m%s\033[0m\n' "$*" >&2; else printf '%s\n' "$*" >&2; fi; }

wrong_usage() { red "./dev: $1"; usage >&2; exit 2; }
no_arguments() { [ $# -eq 0 ] || wrong_usage "unexpected arguments: $*"; }

# 75 -> "1 min 15 s"
span() {
  local seconds=$1
  if [ "$seconds" -lt 60 ]; then echo "$seconds s"; else echo "$((seconds / 60)) min $((seconds % 60)) s"; fi
}

# Exit status of a step that could check nothing (tests/skips.py).
STATUS_SKIPPED=77

# Runs a step, says its times, and notes a failure or skips; the steps after it still run.
step() {
  local record
  record=$(mktemp -d)
  run_step "$record" "$@"
  note_step "$record" "$1"
}

# Runs the step $2 and leaves its status, time and skips in the directory $1.
run_step() {
  local record=$1 name=$2 expected=$3 status began=$SECONDS
  shift 3
  say "==> $name (expected: about $(span "$expected"))"
  touch "$record/skips"
  set +e
  (set -e; export TEST_SKIPS_FILE=$record/skips; "$@")
  status=$?
  set -e
  echo "$status $((SECONDS - began))" >"$record/result"
}

# Adds the step $2, recorded in the directory $1, to the summary.
note_step() {
  local record=$1 name=$2 status=killed seconds=0 check reason
  if [ -s "$record/result" ]; then read -r status seconds <"$record/result"; fi
  TIMES+=("$seconds $name")
  while IFS=$'\t' read -r check reason; do SKIPPED+=("$check"$'\t'"$reason"); done < <(sort -u "$record/skips")
  if [ "$status" = "$STATUS_SKIPPED" ]; then
    [ -s "$record/skips" ] || SKIPPED+=("$name"$'\t'"no reason given")
    red "<== $name: SKIPPED after $(span "$seconds")"
  elif [ "$status" != 0 ]; then
    red "<== $name: FAILED with status $status after $(span "$seconds")"
    FAILED+=("$name")
  elif [ -s "$record/skips" ]; then
    red "<== $name: done in $(span "$seconds"), with SKIPPED checks"
  else
    say "<== $name: done in $(span "$seconds")"
  fi
  rm -rf -- "$record"
}

STARTED=()       # "pid record name" of the steps that run in the background

# As step, but in the background until `wait_steps`: only for steps that mostly wait. Each has its
# own range of ports; there are four beside that of the foreground.
start_step() {
  local record
  record=$(mktemp -d)
  say "==> $1: started in the background"
  TEST_PORT_RANGE=$((${#STARTED[@]} + 1))
  export TEST_PORT_RANGE
  run_step "$record" "$@" >"$record/output" 2>&1 </dev/null &
  unset TEST_PORT_RANGE
  STARTED+=("$! $record $1")
}

wait_steps() {
  local started pid record name
  for started in "${STARTED[@]}"; do
    read -r pid record name <<<"$started"
    wait "$pid" || true
    cat "$record/output" >&2
    note_step "$record" "$name"
  done
  STARTED=()
}

# A step without which the rest makes no sense.
must_step() {
  local before=${#FAILED[@]}
  step "$@"
  if [ "${#FAILED[@]}" -gt "$before" ]; then finish; fi
}

# A check that should have run and could not. Also works inside a step.
skipped() {
  red "SKIPPED $1: $2"
  if [ "$BASHPID" = "$$" ]; then SKIPPED+=("$1"$'\t'"$2"); else printf '%s\t%s\n' "$1" "$2" >>"$TEST_SKIPS_FILE"; fi
}

# A check that is not part of this command.
left_out() { LEFT_OUT+=("$1: $2"); }

is_expected_skip() { grep -qxF -- "$1" <(grep -v '^#' "$ROOT/.ci/expected-skips.txt"); }

fail_unexpected_skips() {
  local line
  for line in "${SKIPPED[@]}"; do
    is_expected_skip "${line%%$'\t'*}" || FAILED+=("unexpected skip under CI=true: ${line%%$'\t'*}")
  done
}

say_times() {
  local line
  say
  say "Times:"
  for line in "${TIMES[@]}"; do say "  $(printf '%6s s  %s' "${line%% *}" "${line#* }")"; done
}

# Prints the heading $1 and the other arguments as a list, unless there are none.
say_list() {
  local line
  [ $# -gt 1 ] || return 0
  say
  say "$1"
  for line in "${@:2}"; do say "  - ${line/$'\t'/: }"; done
}

# The summary that every command ends with.
finish() {
  if [ "${CI:-}" = true ]; then fail_unexpected_skips; fi
  if [ "${#TIMES[@]}" -gt 0 ]; then say_times; fi
  say_list "Not part of this run:" "${LEFT_OUT[@]}"
  say_list "Skipped:" "${SKIPPED[@]}"
  say_list "Failed:" "${FAILED[@]}"
  say
  if [ "${#FAILED[@]}" -gt 0 ]; then red "FAILED: ${#FAILED[@]} failed, ${#SKIPPED[@]} skipped."; exit 1; fi
  if [ "${#SKIPPED[@]}" -gt 0 ]; then red "No step failed, but ${#SKIPPED[@]} skipped."; exit 0; fi
  say "All steps passed; nothing was skipped."
  exit 0
}
