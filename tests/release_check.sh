#!/usr/bin/env bash
# Runs make targets one after the other, and ends with a table of their results: release_check.sh SUITE...
#
# A suite that has passed with the same sources and variables of make does not run again.
# To start over, delete target/release-check.
set -euo pipefail
cd "$(dirname "$0")/.."

# A test whose program is missing fails, and is not skipped.
export CI=true

fail() { echo "release-check: $*" >&2; exit 2; }
[ $# != 0 ] || fail "SUITES is empty; \`make help-all\` lists the suites"
[ -e .git ] || fail "it needs a clone of the repository, because git identifies the sources"
makefiles=(Makefile tests/suites.mk)
for suite; do
  grep -q "^$suite:.* ##" "${makefiles[@]}" || fail "there is no suite $suite; \`make help-all\` lists the suites"
done

variables_of_tests() {
  git grep -ohP 'env::var(_os)?\("\K[A-Z_]+' -- '*tests/*.rs' | grep -vx PATH | sort -u
}

inputs() {
  local name
  git rev-parse 'HEAD^{tree}'
  git diff --binary HEAD
  git ls-files -z --others --exclude-standard | xargs -0 -r sha256sum
  [ -z "${WEIR_BINARY:-}" ] || sha256sum < "$WEIR_BINARY"
  # A shortened run, such as one with FAULTS=1, must not count for the full one. Make exports its arguments.
  for name in $(grep -ohP '\$\(\K[A-Z_]+' "${makefiles[@]}" | sort -u) $(variables_of_tests) "${!WEIR_SIM_@}"; do
    [ "$name" = SUITES ] || echo "$name=${!name:-}"
  done
}

results=target/release-check/$(inputs | sha256sum | cut -c-12)
mkdir -p "$results"

has_passed() { grep -qs '^passed ' "$results/$1.result"; }

run_suite() {
  local began=$SECONDS result=passed
  echo "release-check: running $1; its output is in $results/$1.log"
  rm -f "$results/$1.result"
  make --no-print-directory "$1" > "$results/$1.log" 2>&1 < /dev/null || result=FAILED
  echo "$result $((SECONDS - began))" > "$results/$1.result"
  has_passed "$1" || tail -n 20 "$results/$1.log"
}

print_table() {
  local suite result seconds row='%-22s %-12s %8s\n'
  # shellcheck disable=SC2059
  printf "\n$row" suite result seconds
  for suite in "${suites[@]}"; do
    result=unfinished seconds=-
    [ ! -e "$results/$suite.result" ] || read -r result seconds < "$results/$suite.result"
    # shellcheck disable=SC2059
    printf "$row" "$suite" "$result" "$seconds"
  done
  echo "The logs are in $results."
}

suites=("$@")
trap print_table EXIT
trap 'exit 130' INT TERM
status=0
for suite in "${suites[@]}"; do
  has_passed "$suite" || run_suite "$suite"
  has_passed "$suite" || status=1
done
[ "$status" = 0 ]
