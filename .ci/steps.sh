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

# Exit status of a step that could check nothing (tests/testkit/skips.py).
STATUS_SKIPPED=77

# Runs a step, says its times, and notes a failure or skips; the steps after it still run.
step() {
  local name=$1 expected=$2 skips status seconds began=$SECONDS check reason
  shift 2
  say "==> $name (expected: about $(span "$expected"))"
  skips=$(mktemp)
  set +e
  (set -e; export TEST_SKIPS_FILE=$skips; "$@")
  status=$?
  set -e
  seconds=$((SECONDS - began))
  TIMES+=("$seconds $name")
  while IFS=$'\t' read -r check reason; do SKIPPED+=("$check"$'\t'"$reason"); done < <(sort -u "$skips")
  if [ "$status" = "$STATUS_SKIPPED" ]; then
    [ -s "$skips" ] || SKIPPED+=("$name"$'\t'"no reason given")
    red "<== $name: SKIPPED after $(span "$seconds")"
  elif [ "$status" != 0 ]; then
    red "<== $name: FAILED with status $status after $(span "$seconds")"
    FAILED+=("$name")
  elif [ -s "$skips" ]; then
    red "<== $name: done in $(span "$seconds"), with SKIPPED checks"
  else
    say "<== $name: done in $(span "$seconds")"
  fi
  rm -f -- "$skips"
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
