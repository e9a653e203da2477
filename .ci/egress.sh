# shellcheck shell=bash
# ./dev egress, and its forms in ./dev test --all and ./dev nightly. Sourced by ./dev.

egress() {
  local python=python3
  mkdir -p "$WORK"
  if [[ " $*" == *[\ =]workers* ]]; then python=$VENV/bin/python3; fi
  # With --foreground, Ctrl-C reaches the lab.
  timeout --foreground --kill-after=30 1800 "$python" "$ROOT/jepsen/egress.py" \
    --binary "$BINARY" --dir "$WORK/egress" "$@"
}

# Passes if a run without SNAT fails, and does so because of wrong sources.
egress_control() {
  local output status=0
  output=$(egress --without-snat --dir "$WORK/egress-control") || status=$?
  if [ "$status" = 1 ] && [[ "${output##*$'\n'}" =~ ,\ [1-9][0-9]*\ wrong\ sources$ ]]; then
    echo "without SNAT, as expected: ${output##*$'\n'}"
    return
  fi
  echo "$output"
  [ "$status" != "$STATUS_SKIPPED" ] || return "$status"
  red "a run without SNAT must fail with wrong sources"
  return 1
}

egress_long() {
  egress --result "$FIGURES/egress.json"
  egress_control
}

egress_workers_long() {
  must_step "optimized small worker" 120 cargo build --release --workspace --locked --bin bessemer-worker
  egress --only workers
  egress --only workers --bench --result "$FIGURES/egress-tunnel.json"
}

# Has no summary of steps: the lab's last line and exit status are the result.
cmd_egress() {
  case " $*" in
    *" --help"* | *" -h"*) ;;
    *[\ =]workers*)
      setup test
      if [[ " $*" != *" --binary"* ]]; then claim_target; must_step "build" 440 build_programs bessemer bessemer-worker; fi ;;
    *" --binary"*) setup egress ;;
    *) setup egress; setup build; build_binary ;;
  esac
  cd "$CALLED_FROM" || exit
  egress "$@"
}
