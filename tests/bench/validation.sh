#!/usr/bin/env bash
# Measures the CPU time that schema validation costs one broker: the id check as a ratio to the same requests without
# validation, and the payload check of each format in MB per CPU second.
#
#   tests/bench/validation.sh [ROUNDS]     default: 25
#
# In each round, a topic with validation and one without get the same requests. WEIR_BINARY selects another build.
set -euo pipefail
cd "$(dirname "$0")/../.."
rounds=${1:-25}
weir=${WEIR_BINARY:-target/release/weir}
. tests/bench/processes.sh
registry=127.0.0.1:$((port + 2))

"$weir" server --set node.id=1 --set "log.dirs=$dir/weir" --set weir.http.address= \
  --set "listeners=PLAINTEXT://127.0.0.1:$port,CONTROLLER://127.0.0.1:$((port + 1))" \
  --set "controller.quorum.voters=1@127.0.0.1:$((port + 1))" --set "weir.registry.address=$registry" \
  2> "$dir/weir.log" &
pids+=("$!")
deadline=$((SECONDS + 60))
until "$weir" topic list -b "127.0.0.1:$port" > /dev/null 2>&1; do
  if ! kill -0 "${pids[0]}" 2> /dev/null || ((SECONDS > deadline)); then
    echo "weir did not start:" >&2
    tail "$dir/weir.log" >&2
    exit 1
  fi
  sleep 0.2
done
python3 tests/bench/validation.py "$weir" "${pids[0]}" "$port" "$registry" "$rounds"
