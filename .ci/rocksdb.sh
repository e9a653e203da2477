# RocksDB, compiled once for the optimized profiles, and where no prebuilt one works. Sourced by ./dev.
#
# Its crate compiles 343 files, each with the same headers: 20 to 40 minutes on two cores. Sixteen of them
# included by one take as long as two or three alone. The flags are those of the crate's build.rs for
# Linux. On machines other than x86-64, and where this fails, the crate compiles it as ever.

ROCKSDB_FLAGS=(
  -O2 -std=c++20 -include cstdint -w -fPIC -ffunction-sections -fdata-sections
  -DNDEBUG=1 -DLZ4=1 -DHAVE_ALIGNED_NEW -DHAVE_UINT128_EXTENSION -DOS_LINUX
  -DROCKSDB_PLATFORM_POSIX -DROCKSDB_LIB_IO_POSIX -DROCKSDB_SCHED_GETCPU_PRESENT
  -DROCKSDB_AUXV_GETAUXVAL_PRESENT -DROCKSDB_FALLOCATE_PRESENT -DROCKSDB_RANGESYNC_PRESENT
)
ROCKSDB_FILES_PER_PART=16

# The version of crate $1 that Cargo.lock pins.
locked_version() { sed -n "/^name = \"$1\"\$/{n;s/^version = \"\\(.*\\)\"/\\1/p;}" "$ROOT/Cargo.lock"; }

# Where cargo keeps the sources of crate $1.
crate_source() { compgen -G "${CARGO_HOME:-$HOME/.cargo}/registry/src/*/$1-$(locked_version "$1")" | head -n 1; }

rocksdb_dir() { echo "$CACHE/rocksdb-$(locked_version librocksdb-sys)"; }
built_before() { [ -e "$(rocksdb_dir)/librocksdb.a" ]; }

# From here on cargo links the library made here. Who names another one by the environment keeps it.
use_rocksdb() {
  if [ -n "${ROCKSDB_LIB_DIR:-}" ] || [ "$(uname -sm)" != "Linux x86_64" ]; then return; fi
  if ! built_before && [ ! -e "$(rocksdb_dir)/failed" ]; then step "RocksDB" 400 try_rocksdb; fi
  if built_before; then export ROCKSDB_LIB_DIR ROCKSDB_STATIC=1; ROCKSDB_LIB_DIR=$(rocksdb_dir); fi
}

# Tried once: where it fails it would again.
try_rocksdb() {
  local dir status
  dir=$(rocksdb_dir)
  cargo fetch --locked --quiet
  mkdir -p "$dir"
  exec 9>"$dir/lock"
  flock 9
  if built_before; then return; fi
  set +e
  (set -e; compile_rocksdb "$dir" x86-64-v2)
  status=$?
  if [ "$status" -ne 0 ]; then
    touch "$dir/failed"
    say "the RocksDB unity build failed; falling back to the slower build of its crate"
  fi
  return 0
}

# Writes librocksdb.a into $1 once it is whole. $2 is for -march, and $3 a cross compiler's prefix.
compile_rocksdb() {
  local making=$1/making source include
  source=$(crate_source librocksdb-sys)
  include=$(crate_source lz4-sys)/liblz4/lib
  rm -rf -- "$making"
  mkdir "$making"
  grep -v '^ *util/build_version.cc$' "$source/rocksdb_lib_sources.txt" | sed 's/^ *\(.*[^ ]\) *$/#include "\1"/' |
    split --lines "$ROCKSDB_FILES_PER_PART" --numeric-suffixes --additional-suffix .cc - "$making/part"
  cp "$source/build_version.cc" "$making"
  (cd "$making" && printf '%s\n' ./*.cc | xargs -P "$(nproc)" -I {} \
    "${3:-}g++" -march="$2" "${ROCKSDB_FLAGS[@]}" \
    -I"$source/rocksdb/include" -I"$source/rocksdb" -I"$source" -I"$include" -c {})
  "${3:-}ar" crs "$making/librocksdb.a" "$making"/*.o
  mv "$making/librocksdb.a" "$1"
  rm -rf -- "$making"
}
