#!/bin/bash
# Brings a machine to a running node or runner. A timer repeats it every minute, which retries
# whatever was not ready and installs renewed certificates. It never restarts a running service.
set -euo pipefail
umask 022
# shellcheck source=/dev/null
source /etc/bessemer-aws/machine.env
export AWS_REGION DEBIAN_FRONTEND=noninteractive

SETTINGS=/etc/bessemer-aws/bessemer.env
MOUNT=/var/lib/bessemer
UNIT=bessemer.service
[ "$ROLE" = node ] || UNIT=bessemer-runner.service
WORK=$(mktemp -d /run/bessemer-converge.XXXXXX)
trap 'rm -rf -- "$WORK"' EXIT

fail() { echo "$*" >&2; exit 1; }
is_set() { grep -q "^BESSEMER_$1='[^']" "$SETTINGS"; }
is_installed() { [ "$(dpkg-query -W -f '${db:Status-Status}' "$1" 2>/dev/null)" = installed ]; }
apt_install() { apt-get install -y -qq --no-install-recommends -o DPkg::Lock::Timeout=300 "$@"; }
# Debian 12's AWS CLI does not read this variable itself.
cloud() { aws ${AWS_ENDPOINT_URL:+--endpoint-url "$AWS_ENDPOINT_URL"} --cli-connect-timeout 10 "$@"; }

install_packages() {
  local wanted=(awscli ca-certificates) missing=() name
  if is_set CONTAINER_ENGINE; then wanted+=(docker.io apparmor nftables iproute2); fi
  for name in "${wanted[@]}"; do is_installed "$name" || missing+=("$name"); done
  if [ "${#missing[@]}" -gt 0 ]; then
    apt-get update -qq
    apt_install "${missing[@]}"
  fi
  is_installed bessemer && return
  cloud s3api get-object --bucket "$PACKAGE_BUCKET" --key "$PACKAGE_KEY" "$WORK/bessemer.deb" >/dev/null
  sha256sum --check --status <<<"$PACKAGE_SHA256  $WORK/bessemer.deb" ||
    fail "$PACKAGE_KEY does not have the expected SHA-256. Upload it again, and replace this instance."
  apt_install "$WORK/bessemer.deb"
}

mount_volume() {
  local device=/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_${VOLUME_ID/-/} status=0 type
  mountpoint -q "$MOUNT" && return
  [ -b "$device" ] || fail "Volume $VOLUME_ID is not attached yet."
  type=$(blkid --probe --output value --match-tag TYPE "$device") || status=$?
  # A file system with a damaged superblock has no type either, but has a backup superblock.
  if [ "$status" = 2 ] && ! dumpe2fs -h -o superblock=32768 -o blocksize=4096 "$device" &>/dev/null; then
    mkfs.ext4 -q -b 4096 -m 0 -L bessemer "$device"
  elif [ "$type" != ext4 ]; then
    fail "Volume $VOLUME_ID is neither empty nor a sound ext4 file system. Repair it, or replace the node."
  fi
  grep -q " $MOUNT " /etc/fstab || echo "$device $MOUNT ext4 noatime,nofail 0 2" >>/etc/fstab
  systemctl daemon-reload
  mkdir -p "$MOUNT"
  mount "$MOUNT"
  # If the mount failed at boot, so did the unit's start, which systemd does not retry.
  if systemctl is-enabled --quiet "$UNIT"; then systemctl start --no-block "$UNIT"; fi
}

# Only if the volume has grown.
grow_volume() {
  local device size
  device=$(findmnt --noheadings --output SOURCE "$MOUNT")
  size=$(blockdev --getsize64 "$device")
  [ "$size" != "$(cat /run/bessemer-volume-size 2>/dev/null)" ] || return 0
  if resize2fs "$device"; then echo "$size" >/run/bessemer-volume-size; fi
}

# As a /32, which the kernel never chooses for other traffic. cloud-init may have added it with the
# subnet's prefix.
add_egress_address() {
  local interface address
  interface=$(ip -o -4 address show to "$PRIVATE_IP/32" | awk '{ print $2 }')
  ip address replace "$EGRESS_IP/32" dev "$interface"
  for address in $(ip -o -4 address show to "$EGRESS_IP/32" | awk '$4 !~ /\/32$/ { print $4 }'); do
    ip address delete "$address" dev "$interface"
  done
}

identity() { grep -E '^(node|cluster)_id' "$1/bessemer.toml"; }

# Replaces each changed file atomically. The service reloads certificates, keys and runner.tokens
# by itself, and the other files when it restarts.
install_files() {
  local file target
  cloud secretsmanager get-secret-value --secret-id "$SECRET_ID" --query SecretString --output text >"$WORK/secret" ||
    fail "Cannot read this machine's credentials. On a new stack, run stack.py init and stack.py publish."
  mkdir -p "$WORK/files" /etc/bessemer
  base64 --decode "$WORK/secret" | tar -xz -C "$WORK/files"
  if [ "$ROLE" = node ] && systemctl is-enabled --quiet "$UNIT" &&
    [ "$(identity "$WORK/files")" != "$(identity /etc/bessemer)" ]; then
    fail "The published files are for another node. Replace this instance and its volume."
  fi
  cp "$SETTINGS" "$WORK/files/bessemer.env"
  for file in "$WORK"/files/*; do
    target=/etc/bessemer/${file##*/}
    cmp -s "$file" "$target" && continue
    install -m 600 -o "$OWNER" "$file" "$target.new"
    sync "$target.new"
    mv "$target.new" "$target"
    echo "Installed $target"
  done
}

# Runs the program as the service would.
as_service() {
  (
    set -a
    # shellcheck source=/dev/null
    source "$SETTINGS"
    setpriv --reuid "$OWNER" --regid "$OWNER" --init-groups bessemer "$@"
  )
}

restore() {
  local paused=()
  # A node that joins later has no members, and gets its data from the cluster.
  grep -q '^members' /etc/bessemer/bessemer.toml || return 0
  [[ ! -e $MOUNT/data/node || -e $MOUNT/data/restore-unfinished ]] || return 0
  if [ "$RESTORE_PAUSED" = true ]; then paused=(--pause-tasks --pause-pushes); fi
  as_service backup restore "$RESTORE_SOURCE" --config /etc/bessemer/bessemer.toml "${paused[@]}"
}

configure_unit() {
  local directory=/etc/systemd/system/$UNIT.d
  mkdir -p "$directory"
  if [ "$OWNER" = root ]; then ln -sf /usr/share/bessemer/systemd/root.conf "$directory/"; fi
  # Without its volume, a node would start empty on the root volume. The timeout covers its drain.
  printf '[Unit]\nRequiresMountsFor=%s\n[Service]\nTimeoutStopSec=45\n' "$MOUNT" >"$directory/aws.conf"
  systemctl daemon-reload
}

OWNER=bessemer
if is_set CONTAINER_ENGINE || is_set EGRESS_ADDRESSES; then OWNER=root; fi

install_packages
if [ "$ROLE" = node ]; then
  mount_volume
  grow_volume
  if [ -n "$EGRESS_IP" ]; then add_egress_address; fi
fi
install_files
systemctl is-enabled --quiet "$UNIT" && exit

if [ "$ROLE" = node ]; then
  # A new instance may give the user another id.
  chown -R "$OWNER:" "$MOUNT"
  as_service config check --config /etc/bessemer/bessemer.toml
  if [ -n "$RESTORE_SOURCE" ]; then restore; fi
  configure_unit
fi
systemctl enable --now --no-block "$UNIT"
echo "Started $UNIT"
