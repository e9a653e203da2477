# shellcheck shell=bash
# ./dev package and ./dev deploy-test, and their forms in ./dev nightly. Sourced by ./dev.

PACKAGES=$TARGET/packages
# Each has a function test_NAME, which may use $BINARY and the packages in $PACKAGES.
DEPLOY_TESTS=(packages systemd compose terraform helm)

is_installed() { [ "$(dpkg-query --show --showformat='${db:Status-Status}' "$1" 2>/dev/null)" = installed ]; }

# Installs those of the given Debian packages that are missing.
require_packages() {
  local name missing=()
  for name in "$@"; do is_installed "$name" || missing+=("$name"); done
  if [ "${#missing[@]}" -gt 0 ]; then install_packages "${missing[@]}"; fi
}

setup_package() {
  have dpkg-query || { red "packages are built on Debian or Ubuntu; this machine has no dpkg"; exit 3; }
  require_rust
  require_packages binutils busybox-static ca-certificates debhelper python3
  python3 -m pip --version >/dev/null 2>&1 || install_packages python3-pip
  have npm || install_packages npm
}

# For the architecture $1, or this machine's.
make_packages() {
  python3 "$ROOT/deploy/packaging/build.py" --binary "$BINARY" --out "$PACKAGES" \
    --machine "${1:-$(uname -m)}"
}

# Sets BINARY or PACKAGES from the option $1 with the value $2.
package_option() {
  [ -n "${2:-}" ] || wrong_usage "$1 needs a path"
  local path
  path=$(cd "$CALLED_FROM" && realpath --canonicalize-missing -- "$2")
  if [ "$1" != --binary ]; then PACKAGES=$path; return; fi
  [[ -f $path && -x $path ]] || wrong_usage "--binary: $2 is not an executable file"
  BINARY=$path
}

cmd_package() {
  local build=yes machine PACKAGES=""
  machine=$(uname -m)
  while [ $# -gt 0 ]; do
    case "$1" in
      --binary) build=no; package_option "$1" "${2:-}" ;;
      --out) package_option "$1" "${2:-}" ;;
      --target)
        machine=${2:-}
        [[ $machine = aarch64 || $machine = "$(uname -m)" ]] ||
          wrong_usage "--target takes aarch64 or this machine's architecture, not '$machine'"
        ;;
      *) wrong_usage "package takes --target, --binary and --out, not $1" ;;
    esac
    shift 2
  done
  setup_package
  if [ "$machine" = "$(uname -m)" ]; then
    PACKAGES=${PACKAGES:-$TARGET/packages}
    if [ "$build" = yes ]; then setup build; build_dist; fi
  else
    # Apart from the native ones, so that `pip install packages/*.whl` works.
    PACKAGES=${PACKAGES:-$TARGET/packages-$machine}
    claim_target
    setup_arm_package
    if [ "$build" = yes ]; then must_step "aarch64 build" 2400 build_arm; BINARY=$(arm_binary); fi
  fi
  must_step "packages" 60 make_packages "$machine"
  finish
}

# Runs tests/deploy/test_$1*.py for at most $2 seconds.
deploy_unittest() {
  local VENV=$CLOUD/venv
  require_packages python3-venv
  make_venv "$VENV" "$ROOT/tests/deploy/cloud-requirements.txt"
  BESSEMER_PACKAGES=$PACKAGES BESSEMER_TEST_CACHE=$CACHE run_pytest "$2" --verbose "$ROOT/tests/deploy/test_$1"*.py
}

test_packages() {
  require_packages lintian debootstrap
  deploy_unittest packages 1800
}

test_systemd() {
  require_packages systemd debootstrap
  deploy_unittest systemd 1800
}

# Emulation is slow, so ./dev deploy-test runs this only by name.
test_vm() {
  require_packages debootstrap e2fsprogs openssh-client qemu-system-x86
  deploy_unittest vm 7200
}

# Debian 12 has only Compose 1, so without a newer one it comes from conda-forge.
test_compose() {
  local prefix=$CACHE/compose
  require_packages debootstrap
  if ! docker compose version >/dev/null 2>&1 && [ ! -x "$prefix/bin/docker-compose" ] && have micromamba; then
    micromamba create --yes --quiet --prefix "$prefix" --channel conda-forge docker-compose
  fi
  PATH=$prefix/bin:$PATH deploy_unittest compose 1200
}

# A cold build of everything, RocksDB included.
test_cargo_install() { deploy_unittest cargo_install 7200; }

cmd_deploy_test() {
  local build=yes pack=yes names=() name seconds
  while [ $# -gt 0 ]; do
    case "$1" in
      --binary) build=no; package_option "$1" "${2:-}"; shift ;;
      --packages) pack=no; package_option "$1" "${2:-}"; shift ;;
      *)
        [[ " ${DEPLOY_TESTS[*]} vm cargo-install " == *" $1 "* ]] ||
          wrong_usage "unknown deployment test $1; available: ${DEPLOY_TESTS[*]} vm cargo-install"
        names+=("$1")
        ;;
    esac
    shift
  done
  [ "${#names[@]}" -gt 0 ] || names=("${DEPLOY_TESTS[@]}")
  mkdir -p "$WORK"
  if [ "${names[*]}" = cargo-install ]; then
    # It builds its own RocksDB and binary, and installs the SDK from git.
    ROCKSDB_LIB_DIR=unused setup build
    build=no pack=no
  fi
  if [ "$build" = yes ]; then setup build; build_optimized; fi
  if [ "$pack" = yes ]; then
    setup_package
    # Not where ./dev package writes: this binary is not the release build.
    PACKAGES=$WORK/packages
    must_step "make packages" 60 make_packages
  fi
  for name in "${names[@]}"; do
    read -r _ seconds _ < <(nightly_row "${name/#vm/cgroup-v2}")
    step "deploy: $name" "$seconds" "test_${name//-/_}"
  done
  finish
}

# The deployment test $1 in ./dev nightly, on packages of the release build.
deploy_long() {
  setup_package
  PACKAGES=$WORK/packages
  make_packages "$(uname -m)"
  "test_$1"
}
