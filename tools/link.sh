#!/usr/bin/env bash
# Builds `weir` with the functions of hot-functions.txt next to each other. The arguments are rustc's command line.
#
# Otherwise a request runs through 500 pages of code instead of 150, and pays for translating their addresses. The
# linker needs mangled names, which differ between builds, so a first link finds them.
set -euo pipefail

"$@"

# Only Rust's own linker for this target is known to have the option.
if ! command -v nm > /dev/null || [[ $(uname -sm) != "Linux x86_64" ]]; then exit 0; fi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

arguments=("$@")
for at in "${!arguments[@]}"; do
  case ${arguments[at]} in
    --out-dir) out=${arguments[at + 1]} arguments[at + 1]=$work ;;
    extra-filename=*) binary=weir${arguments[at]#*=} ;;
  esac
done

symbols() { nm --defined-only --no-sort "$@" "$out/$binary" | cut -d' ' -f3-; }
# A long name in the list is cut after 200 characters.
paste <(symbols) <(symbols --demangle | cut -c-200) |
  awk -F'\t' 'NR == FNR { hot[$0]; next } $2 in hot { print $1 }' "$(dirname "$0")/hot-functions.txt" - > "$work/order"

# If this fails, for example with another linker, the first binary stays.
if "${arguments[@]}" -Clink-arg=-Wl,--symbol-ordering-file="$work/order" &> /dev/null; then
  mv "$work/$binary" "$out/$binary"
fi
