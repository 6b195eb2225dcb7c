#!/usr/bin/env bash
# Runs the tests of the workspace with cargo-nextest, which gets the arguments. Lists the slowest and the skipped tests.
set -euo pipefail
cd "$(dirname "$0")/.."

# The same commit gives the same result. `make properties` searches with other seeds.
export PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-1}

target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
# Without the variable, each test would ask cargo whether the binary is up to date.
[ -n "${WEIR_BINARY:-}" ] || cargo build --locked -p tools
WEIR_BINARY=$(realpath -e "${WEIR_BINARY:-$target/debug/weir}")
export WEIR_BINARY

report=target/nextest/junit.xml
rm -f "$report"
status=0
tests/runtimes.sh nextest run --locked --workspace "$@" || status=$?
[ -e "$report" ] || exit "$status"

echo "slowest tests ($report has all times):"
sed -nE 's/.*<testcase name="([^"]*)" classname="([^"]*)".* time="([0-9]+).*/\3 \2 \1/p' "$report" | sort -rn \
  | awk 'NR <= 15 {printf "%5d s  %s %s\n", $1, $2, $3}'
sed -n 's/.*PIN: /to find a planted bug sooner, pin /p' "$report"
skipped=$(sed -n 's/.*SKIPPED: //p' "$report" | sort)
if [ -n "$skipped" ]; then
  echo "$(wc -l <<< "$skipped") tests or parts of tests were skipped:"
  uniq -c <<< "$skipped" | sort -rn
else
  echo "no test lacked a program"
fi
exit "$status"
