# What benchmarks of several processes share, to be sourced: a directory, a port, and an end that leaves nothing behind.
# Whoever starts a process adds it to `pids`; a launcher becomes what it launches, or waits for it.
# shellcheck shell=bash
dir=$(mktemp -d)
port=$((20000 + RANDOM % 10000))
pids=()
stop() {
  for pid in "${pids[@]}"; do pkill -P "$pid" 2>/dev/null || true; kill "$pid" 2>/dev/null || true; done
  # A stopped process handles the signal only when it continues.
  kill -CONT "${pids[@]}" 2>/dev/null || true
  wait 2>/dev/null || true
  rm -rf "$dir"
}
trap stop EXIT
