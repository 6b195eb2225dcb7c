#!/usr/bin/env bash
# Keeps the compiled third-party crates between runs on one machine. The workspace itself is always compiled.
#
#   .ci/libraries.sh restore     fills target/ of a new clone; cargo compiles again whatever has changed
#   .ci/libraries.sh save        stores them after a change of the dependencies or the compiler
set -euo pipefail
cd "$(dirname "$0")/.."

cache=${WEIR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/weir}/libraries
inputs() { rustc --version && cat Cargo.toml Cargo.lock .cargo/config.toml; }

case ${1:-} in
  restore)
    if [ ! -e target ] && [ "$(head -n 1 "$cache/inputs" 2> /dev/null)" = "$(rustc --version)" ]; then
      echo "using the compiled libraries in $cache; a new machine needs longer"
      cp -a "$cache/target" target
    fi
    ;;
  save)
    if [ -d target/debug ] && ! inputs | cmp -s - "$cache/inputs"; then
      rm -rf "$cache"
      mkdir -p "$cache/target"
      # Hard links save a copy of the workspace's own files, which the next command removes.
      cp -al target/debug "$cache/target/" 2> /dev/null || cp -a target/debug "$cache/target/"
      cp -a target/CACHEDIR.TAG "$cache/target/"
      rm -rf "$cache/target/debug/incremental"
      cargo clean --quiet --locked --workspace --target-dir "$cache/target"
      inputs > "$cache/inputs"
    fi
    ;;
  *) sed -n '2,5p' "$0" >&2; exit 2 ;;
esac
