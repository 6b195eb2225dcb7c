#!/usr/bin/env bash
# Builds target/profiled/release/weir with profile-guided optimisation.
#
#   build with counters --> run short benchmarks --> merge the counts --> build with the counts
#
# LLVM_PROFDATA names an `llvm-profdata` of rustc's LLVM version. The default is that of rustup's component llvm-tools.
set -euo pipefail
cd "$(dirname "$0")/../.."
out=$PWD/target/profiled
profdata=${LLVM_PROFDATA:-$(rustc --print target-libdir)/../bin/llvm-profdata}
llvm=$(rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')
fail() { echo "profiled_build.sh: $*" >&2; exit 1; }

[[ $("$profdata" --version 2>&1) == *"version $llvm."* ]] ||
  fail "$profdata is missing or not of LLVM $llvm; run 'rustup component add llvm-tools', or set LLVM_PROFDATA"
unshare --map-root-user --net ip link set lo up || fail "the benchmarks need a user namespace and the program ip"

# The request path.
export PROFILED_CRATES="broker coordinator host metadata protocol security storage wire"
# The request path does not depend on these, so the first build does not optimise them.
export UNRELATED_CRATES="admin aws cloud console delivery gateway iceberg registry rows tools"

build() { # [COUNTS]
  local crate packages=()
  # Cargo does not know the options that a wrapper adds.
  for crate in $PROFILED_CRATES $UNRELATED_CRATES; do packages+=(-p "$crate"); done
  cargo clean --release --target-dir "$out" "${packages[@]}"
  PROFILE_COUNTS=${1:-} RUSTC_WRAPPER=$PWD/tools/package/profiled_rustc.sh \
    cargo build --release --locked --target-dir "$out" -p tools
}

build
rm -rf "$out/counts"
# With %c, the counters are in a mapped file, so they survive when a benchmark kills its nodes.
LLVM_PROFILE_FILE=$out/counts/%m%c.profraw WEIR_BINARY=$out/release/weir tests/bench/kafka/run.sh --systems weir \
  --rounds 1 --scale 0.2 --workloads one-node three-nodes compressed flushed transactions groups --output "$out/benchmarks"
# Without --sparse, functions that did not run would be optimised for size.
"$profdata" merge --sparse --output "$out/counts.profdata" "$out/counts"
build "$out/counts.profdata"
