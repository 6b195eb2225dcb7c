#!/usr/bin/env bash
# Leaves librocksdb.a and its header c.h in a directory: compile.sh DIRECTORY. build.rs runs it with cargo's variables.
#
# Sections are kept apart, so the linker drops every unused function before it resolves that function's references.
# The C API of the parts that are left out can therefore stay in `c.cc`.
set -euo pipefail

out=$1
cache=${WEIR_CACHE:-${XDG_CACHE_HOME:-${HOME:-$out}/.cache}/weir}

# The sources of a unit have at most this many bytes together: it then takes about 2 GB of memory to compile.
UNIT_BYTES=1000000

# Transactions, backups, other databases on top of RocksDB, and what tests and its own tools use.
LEFT_OUT='^(test_util|tools)/|^utilities/(agg_merge|backup|blob_db|cassandra|checkpoint|convenience|copy_engine|leveldb_options|memory|option_change_migration|options|persistent_cache|secondary_index|simulator_cache|sorted_run_builder)/|^utilities/transactions/([^s]|lock/)|^utilities/(cache_dump|debug|env_mirror|fault_injection|types_util)|^util/build_version\.cc$'

manifest=$("$CARGO" metadata --locked --format-version 1 --filter-platform "$TARGET" --manifest-path sources/Cargo.toml |
  grep -oE '"manifest_path":"[^"]*/librocksdb-sys[^"/]*/Cargo.toml"' | cut -d'"' -f4)
rocksdb=${manifest%/*}
library=$cache/rocksdb-$CARGO_PKG_VERSION-$TARGET-$(cksum < "$0" | cut -d' ' -f1).a
work=$out/units

# The definitions are those of the published crate on Linux. No flag names a processor, so the binary runs on all.
# The database holds only megabytes, and its time goes to syncs. -O1 would take a third longer to compile.
# With -Og, GCC cannot force the inlining that xxHash asks for.
FLAGS=(-std=c++20 -Og -fPIE -fvisibility=hidden -ffunction-sections -fdata-sections -w -include cstdint
  -I"$rocksdb/rocksdb/include" -I"$rocksdb/rocksdb" -I"$rocksdb" -I"$DEP_LZ4_INCLUDE"
  -DNDEBUG=1 -DXXH_NO_INLINE_HINTS=1 -DLZ4=1 -DHAVE_ALIGNED_NEW -DHAVE_UINT128_EXTENSION
  -DOS_LINUX -DROCKSDB_PLATFORM_POSIX -DROCKSDB_LIB_IO_POSIX -DROCKSDB_SCHED_GETCPU_PRESENT
  -DROCKSDB_AUXV_GETAUXVAL_PRESENT -DROCKSDB_FALLOCATE_PRESENT -DROCKSDB_RANGESYNC_PRESENT)

# Writes the units: unit-NN.cc, each a list of #include.
units() {
  local bytes=$UNIT_BYTES number=9 source size
  while read -r source; do
    size=$(stat -c %s "$rocksdb/rocksdb/$source")
    if [ $((bytes + size)) -gt "$UNIT_BYTES" ]; then number=$((number + 1)) bytes=0; fi
    bytes=$((bytes + size))
    echo "#include \"$rocksdb/rocksdb/$source\"" >> "$work/unit-$number.cc"
  done < <(grep -vE "$LEFT_OUT" "$rocksdb/rocksdb_lib_sources.txt" | sort)
  echo "#include \"$rocksdb/build_version.cc\"" > "$work/version.cc"
}

compile() {
  rm -rf "$work"
  mkdir -p "$work"
  units
  printf '%s\n' "$work"/*.cc | xargs -P "$NUM_JOBS" -I '{}' "${CXX:-c++}" "${FLAGS[@]}" -c '{}' -o '{}.o'
  rm -f "$library.new"
  ar crs "$library.new" "$work"/*.o
  mv "$library.new" "$library"
  rm -r "$work"
}

mkdir -p "$cache"
# Two builds at once would compile it twice.
exec 9> "$cache/lock"
flock 9
[ -e "$library" ] || compile
cp "$library" "$out/librocksdb.a"
cp "$rocksdb/rocksdb/include/rocksdb/c.h" "$out/c.h"
