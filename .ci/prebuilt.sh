# shellcheck shell=bash
# Prebuilt RocksDB and jemalloc for the test profile. Sourced by ./dev.
#
# Invariants: a library has the version in Cargo.lock, and is used only after a program that links it
# has run here. All are linked statically, so a binary needs nothing from the cache and runs as any
# user. Optimized builds never use them.

PREBUILT=$CACHE/prebuilt

# The version of the C library in crate $1: 5.3.0 for 0.6.1+5.3.0-1-ge13c.
native_version() { locked_version "$1" | sed 's/.*+//; s/-.*//'; }

# Selects each prebuilt library that works here, unless the environment names another.
use_prebuilt() {
  local dir
  if [ "${BESSEMER_PREBUILT:-1}" = 0 ]; then return; fi
  dir=$PREBUILT/jemalloc-$(native_version tikv-jemalloc-sys)
  if [ -z "${JEMALLOC_OVERRIDE:-}" ] && have_prebuilt jemalloc "$dir"; then
    export JEMALLOC_OVERRIDE=$dir/libjemalloc_pic.a
  fi
  dir=$PREBUILT/rocksdb-$(native_version librocksdb-sys)
  if [ -z "${ROCKSDB_LIB_DIR:-}" ] && have_prebuilt rocksdb "$dir"; then
    export ROCKSDB_LIB_DIR=$dir
    unset ROCKSDB_STATIC
  fi
}

# Returns to the source builds, for an optimized build within a command of the test profile.
drop_prebuilt() {
  if [[ ${JEMALLOC_OVERRIDE:-} = "$PREBUILT"/* ]]; then unset JEMALLOC_OVERRIDE; fi
  if [[ ${ROCKSDB_LIB_DIR:-} = "$PREBUILT"/* ]]; then unset ROCKSDB_LIB_DIR; use_rocksdb; fi
}

# Whether library $1 works in directory $2. A failed download or probe is not repeated.
have_prebuilt() (
  local name=$1 dir=$2
  mkdir -p "$PREBUILT" && exec 9>"$PREBUILT/lock" && flock 9 || return
  if have micromamba && grep -qs "^micromamba is missing" "$dir/log"; then rm -f -- "$dir/failed"; fi
  if [ ! -e "$dir/works" ] && [ ! -e "$dir/failed" ]; then
    say "==> installing prebuilt $name"
    rm -rf -- "$dir" && mkdir -p "$dir/download" && cd "$dir" || return
    if "install_$name" "${dir##*-}" >log 2>&1; then touch works; else touch failed; fi
    rm -rf download
  fi
  if [ -e "$dir/works" ]; then return; fi
  say "$name is built from source: $(tail -n 1 "$dir/log") (see $dir/log; delete its directory to retry)"
  return 1
)

# Compiles and runs the C program on standard input, with the arguments as flags.
run_probe() {
  cat >download/probe.c && cc download/probe.c -o download/probe "$@" -lm -pthread && download/probe && return
  echo "the prebuilt library does not work on this machine"
  return 1
}

# Installs version $1 into the current directory, like the next function.
install_jemalloc() {
  unpack_debian "$PWD/download" libjemalloc-dev || return
  if ! grep -q "JEMALLOC_VERSION \"$1-" download/usr/include/jemalloc/jemalloc.h; then
    echo "libjemalloc-dev does not have version $1"
    return 1
  fi
  # The crate's build leaves out the C++ operators too.
  cp download/usr/lib/*/libjemalloc_pic.a . && ar d libjemalloc_pic.a jemalloc_cpp.pic.o &&
    run_probe -Idownload/usr/include libjemalloc_pic.a <<'C'
#include <jemalloc/jemalloc.h>
int main(void) { return !mallocx(1, 0); }
C
}

# conda-forge's RocksDB needs a newer libstdc++ than Debian 12 has, and four compression libraries.
install_rocksdb() {
  local conda=$PWD/download/conda
  [ "$(uname -sm)" = "Linux x86_64" ] || { echo "this machine is not x86-64 Linux"; return 1; }
  have micromamba || { echo "micromamba is missing"; return 1; }
  MAMBA_ROOT_PREFIX=$conda-root CONDA_PKGS_DIRS=$conda-packages MAMBA_REGISTER_ENVS=false \
    timeout --foreground 600 micromamba create --yes --quiet --no-deps --prefix "$conda" \
    --override-channels --channel conda-forge "rocksdb=$1=*_default" libstdcxx-devel_linux-64 &&
    unpack_debian "$PWD/download" lib{snappy,zstd,lz4}-dev zlib1g-dev &&
    cp "$conda"/lib/{librocksdb.a,gcc/*/*/libstdc++.a} download/usr/lib/*/lib{snappy,zstd,z,lz4}.a . &&
    strip --strip-debug libstdc++.a || return
  # Outside the linker's search path, where they would shadow other crates' libraries.
  mkdir static && mv ./*.a static || return
  # The crate links one library. This linker script makes that name stand for all of them. Its
  # paths are relative, so the cache can be moved.
  echo "GROUP(" static/*.a ")" >librocksdb.so
  run_probe -I"$conda/include" -L. -lrocksdb <<'C'
#include <rocksdb/c.h>
int main(void) {
  char *error = 0;
  rocksdb_options_t *options = rocksdb_options_create();
  rocksdb_options_set_create_if_missing(options, 1);
  rocksdb_options_set_compression(options, rocksdb_lz4_compression);
  rocksdb_t *db = rocksdb_open(options, "download/db", &error);
  if (db) rocksdb_close(db);
  return !db;
}
C
}
