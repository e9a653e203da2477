#!/bin/sh
# Restores a backup into an empty volume. The arguments are those of `bessemer backup restore`.
set -eu

# A node that joins later has no members, and gets its data from the cluster.
grep -q '^members' /etc/bessemer/bessemer.toml || exit 0
[ ! -e "$BESSEMER_DATA_DIR/node" ] || [ -e "$BESSEMER_DATA_DIR/restore-unfinished" ] || exit 0
exec /usr/bin/bessemer backup restore --config /etc/bessemer/bessemer.toml "$@"
