#!/usr/bin/env bash
# Cargo calls rustc through this script for the crates of the workspace (.cargo/config.toml).
#
# Test programs are compiled without optimization, which would cost more than it saves. The libraries that they link
# and the `weir` binary keep the release profile. Cargo's profiles cannot make this distinction.
# Long runs and measurements are optimized: they set OPTIMIZE_TESTS=true, or are in a program named `figures`.
if [[ " $* " == *" --test "* && ${CARGO_CRATE_NAME:-} != figures && ${OPTIMIZE_TESTS:-} != true ]]; then
  exec "$@" -C opt-level=0 -C debug-assertions=off -C codegen-units=16
fi
exec "$@"
