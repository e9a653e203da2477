# shellcheck shell=bash
# ./dev package --target aarch64, and the step `arm` of ./dev nightly. Sourced by ./dev.
#
# Debian's cross compiler builds the C and C++ parts and links, so the program needs the same
# libraries as a native build. It has no profile-guided optimization, whose training must run it.

ARM_TRIPLE=aarch64-unknown-linux-gnu
ARM_TOOLS=aarch64-linux-gnu
ARM_BUILD=$CROSS/aarch64

# Packaging runs the program for its version and man pages. qemu-user registers no binfmt handler.
setup_arm_package() { require_packages "binutils-$ARM_TOOLS" libstdc++6-arm64-cross qemu-user; }

setup_arm_build() {
  require_packages g++ "g++-$ARM_TOOLS" make
  have_libclang || install_packages libclang-dev
  use_rust_targets "$ARM_TRIPLE"
}

arm_rocksdb_dir() { CACHE=$ARM_BUILD rocksdb_dir; }

build_arm_rocksdb() (
  dir=$(arm_rocksdb_dir)
  mkdir -p "$dir"
  exec 9>"$dir/lock"
  flock 9
  if [ -e "$dir/librocksdb.a" ]; then return; fi
  cargo fetch --locked --quiet
  # RocksDB checks at run time whether the CPU has these extensions.
  compile_rocksdb "$dir" armv8-a+crc+crypto "$ARM_TOOLS-"
)

# The linker is set by a variable, so that the nested build of the shim inherits it.
cargo_arm() {
  env -u JEMALLOC_OVERRIDE ROCKSDB_LIB_DIR="$(arm_rocksdb_dir)" ROCKSDB_STATIC=1 \
    CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER="$ARM_TOOLS-gcc" \
    CC_aarch64_unknown_linux_gnu="$ARM_TOOLS-gcc" \
    BINDGEN_EXTRA_CLANG_ARGS_aarch64_unknown_linux_gnu="--sysroot=/usr/$ARM_TOOLS" \
    cargo "$@" --locked --target "$ARM_TRIPLE" --target-dir "$ARM_BUILD/target"
}

arm_binary() { echo "$ARM_BUILD/target/$ARM_TRIPLE/dist/bessemer"; }

build_arm() {
  setup_arm_build
  build_arm_rocksdb
  cargo_arm build --profile dist --package bessemer
}

# The shim needs PR_SET_CHILD_SUBREAPER, which Debian 12's QEMU refuses. That of Debian 13 is linked
# statically, so it is unpacked from this machine's mirror, and not installed.
add_arm_qemu() {
  local dir=$CROSS/qemu mirror
  export BESSEMER_QEMU=$dir/qemu-aarch64
  if [ -x "$BESSEMER_QEMU" ]; then return; fi
  mirror=$(apt-get indextargets --format "\$(REPO_URI)" 'Label: Debian' | sed -n 1p)
  [ -n "$mirror" ] || { red "apt knows no Debian mirror. On Debian, run: apt-get update"; return 1; }
  mkdir -p "$dir/new"
  echo "deb $mirror trixie main" >"$dir/new/sources.list"
  echo "Dir::Etc { SourceList \"$dir/new/sources.list\"; SourceParts \"-\"; };" >"$dir/new/apt.conf"
  APT_CONFIG=$dir/new/apt.conf CACHE=$dir/new unpack_debian "$dir/new" qemu-user
  mv "$dir/new/usr/bin/qemu-aarch64" "$dir"
  rm -rf -- "$dir/new"
}

# Packages the aarch64 program $1, and tests it beside the x86-64 program $BINARY.
test_arm() {
  local PACKAGES=$WORK/packages-aarch64
  rm -rf -- "$PACKAGES"
  setup_package
  setup_arm_package
  add_arm_qemu
  BINARY=$1 make_packages aarch64
  make_venv "$VENV" "$ROOT/tests/requirements.txt"
  BESSEMER_PACKAGES=$PACKAGES run_pytest 1800 --verbose "$ROOT/tests/deploy/test_arm.py"
}

arm_long() {
  if [ "$(uname -m)" != x86_64 ]; then skipped arm "it needs an x86-64 machine"; return; fi
  build_arm
  test_arm "$(arm_binary)"
}
