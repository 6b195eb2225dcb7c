#!/usr/bin/env bash
# Cargo calls rustc through this script during profiled_build.sh, which sets the variables.
crate=${CARGO_CRATE_NAME:-none}
if [[ " weir $PROFILED_CRATES " == *" $crate "* ]]; then
  # A mapped file of counters has no room for profiles of values.
  set -- "$@" -Cllvm-args=-disable-vp
  [ -z "$PROFILE_COUNTS" ] || exec "$@" -Cprofile-use="$PROFILE_COUNTS"
  # With counters, rustc keeps unused sections, and those of RocksDB refer to code that is not compiled.
  exec "$@" -Cprofile-generate -Cllvm-args=-runtime-counter-relocation -Clink-arg=-Wl,--gc-sections
fi
if [[ -z $PROFILE_COUNTS && " $UNRELATED_CRATES " == *" $crate "* ]]; then
  exec "$@" -Copt-level=0 -Cdebug-assertions=off
fi
exec "$@"
