#!/usr/bin/env bash
# Cargo calls rustc through this script for the crates of the workspace (.cargo/config.toml).
#
# Test programs are compiled without optimization, which would cost more than it saves. The libraries that they link
# and the `weir` binary keep the release profile. Cargo's profiles cannot make this distinction.
# Long runs and measurements are optimized: they set OPTIMIZE_TESTS=true, or are in a program named `figures`.
if [[ " $* " == *" --test "* && ${CARGO_CRATE_NAME:-} != figures && ${OPTIMIZE_TESTS:-} != true ]]; then
  exec "$@" -C opt-level=0 -C debug-assertions=off -C codegen-units=16
fi
# Crates that run rarely get only the most useful passes of LLVM. They compile a third faster, and are 8 % larger.
if [[ " $* " == *" --crate-type lib "*" -C opt-level=z "* && " $* " == *" --emit=dep-info,metadata,link "* ]]; then
  passes='cgscc(inline,function(sroa,simplifycfg,early-cse)),globaldce'
  passes+=',function(instcombine<no-verify-fixpoint>,memcpyopt,dse,simplifycfg),mergefunc'
  few_passes=(-C no-prepopulate-passes -C "passes=$passes")
  # Another version of LLVM may not know these names.
  probe=$(mktemp -d)
  "$1" - --crate-type lib --emit obj --out-dir "$probe" "${few_passes[@]}" < /dev/null &> /dev/null || few_passes=()
  rm -rf "$probe"
  exec "$@" "${few_passes[@]}"
fi
# An optimized `weir` is linked with its hot functions together.
if [[ " $* " == *" --crate-name weir "*" --crate-type bin --emit=dep-info,link -C opt-level="* ]]; then
  exec "$(dirname "$0")/link.sh" "$@"
fi
exec "$@"
