#!/usr/bin/env bash
# Compares `weir produce` and `weir consume` with kcat, on one node and a topic of four partitions.
#
#   tests/bench/commands.sh [RECORDS]        of 100 bytes each
#
# Both producers are idempotent. Each line shows the fastest of three runs.
set -euo pipefail
cd "$(dirname "$0")/../.."
records=${1:-5000000}
weir=${WEIR_BINARY:-target/release/weir}
dir=$(mktemp -d)
port=$((20000 + RANDOM % 10000))
export WEIR_BOOTSTRAP=127.0.0.1:$port

"$weir" server --set "log.dirs=$dir/data" --set weir.http.address= \
  --set "listeners=PLAINTEXT://$WEIR_BOOTSTRAP,CONTROLLER://127.0.0.1:$((port + 1))" \
  --set "controller.quorum.voters=1@127.0.0.1:$((port + 1))" 2> "$dir/log" &
node=$!
trap 'kill "$node"; wait "$node"; rm -rf "$dir"' EXIT
for _ in $(seq 100); do "$weir" topic list > /dev/null 2>&1 && break; sleep 0.1; done
seq -f '%099.0f' "$records" > "$dir/lines"

# measure NAME COMMAND...: in the command, TOPIC stands for a topic that is different in each run.
measure() {
  local name=$1 TIMEFORMAT='%R %U %S'
  shift
  for run in 1 2 3; do
    { time "${@//TOPIC/$run}" < "$dir/lines" > "$dir/output"; } 2>&1
  done | sort -n | awk -v name="$name" 'NR == 1 {printf "%-13s %5.2f s %5.2f CPU s\n", name, $1, $2 + $3}'
}
check_output() {
  [ "$(wc -l < "$dir/output")" = "$records" ] || { echo "the consumer did not print $records records" >&2; exit 1; }
}

for topic in {weir,kcat}{1,2,3}; do "$weir" topic create "$topic" -p 4 > /dev/null; done
measure 'weir produce' "$weir" produce weirTOPIC
measure 'kcat -P' kcat -b "$WEIR_BOOTSTRAP" -P -t kcatTOPIC -X enable.idempotence=true
measure 'weir consume' "$weir" consume weirTOPIC --from earliest --max "$records"
check_output
# With its default queue, kcat pauses for a second whenever the queue is full.
measure 'kcat -C' kcat -b "$WEIR_BOOTSTRAP" -C -t weirTOPIC -o beginning -c "$records" -q \
  -X queued.min.messages=10000000 -X queued.max.messages.kbytes=2097151
check_output
