#!/usr/bin/env bash
# Installs Kafka, builds the load generators, and runs compare.py with these arguments in a network namespace of its own.
set -euo pipefail
cd "$(dirname "$0")/../../.."
tests/runtimes.sh install-kafka
. tests/bench/node.sh
"$(tests/go.sh)/go" build -C tests/clients/go -buildvcs=false -o "$dir/" ./load ./distance ./bench ./groupbench
BENCH_DIRECTORY=$dir WEIR_BINARY=$weir unshare --map-root-user --net \
  sh -c 'ip link set lo up && exec python3 -B tests/bench/kafka/compare.py "$@"' compare "$@"
