#!/bin/sh
# Copies this pod's files from the Secret, which has those of all nodes, and gives them mode 0600.
# With the argument `follow` it keeps them current, so that certificates renew without a restart.
set -eu
umask 077

fail() { echo "$*" >&2; exit 1; }

copy() {
  for name in "$@"; do
    source=/secret/$POD_NAME.$name target=/etc/bessemer/$name
    [ -f "$source" ] || fail "The Secret has no $POD_NAME.$name. Run bessemer cluster add-node, and apply the output of secret.sh."
    cmp -s "$source" "$target" && continue
    cat "$source" >"$target.new"
    mv "$target.new" "$target"
    echo "Installed $target"
  done
}

if [ "${1:-}" != follow ]; then
  copy bessemer.toml node.pem node.key ca.pem admin.token encryption.key
  exit
fi

trap 'exit 0' TERM
# The files of another node are for this pod's replacement, which has an empty volume.
identity() { grep -E '^(node|cluster)_id' "$1" 2>/dev/null || true; }
while true; do
  if [ "$(identity "/secret/$POD_NAME.bessemer.toml")" = "$(identity /etc/bessemer/bessemer.toml)" ]; then
    copy bessemer.toml node.pem node.key ca.pem admin.token encryption.key
  fi
  sleep 5 &
  wait $!
done
