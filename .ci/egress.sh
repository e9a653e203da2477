# shellcheck shell=bash
# ./dev egress, and its forms in ./dev test --all and ./dev nightly. Sourced by ./dev.

egress() {
  mkdir -p "$WORK"
  # With --foreground, Ctrl-C reaches the lab.
  timeout --foreground --kill-after=30 1800 python3 "$ROOT/jepsen/egress.py" \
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

# Has no summary of steps: the lab's last line and exit status are the result.
cmd_egress() {
  case " $*" in
    *" --help"* | *" -h"*) ;;
    *" --binary"*) setup egress ;;
    *) setup egress; setup build; build_binary ;;
  esac
  cd "$CALLED_FROM" || exit
  egress "$@"
}
