#!/usr/bin/env bash
# Builds the clients and the store's proxy, and runs zones.py with these arguments in a network namespace of its own.
set -euo pipefail
cd "$(dirname "$0")/../.."
tests/runtimes.sh have s3 || { echo "bench/zones.sh: MinIO is not installed; run make test-deps" >&2; exit 1; }
dir=$(mktemp -d)
# On the brokers' disk, MinIO's flushes would wait for their logs. Its objects take up to 3 GB.
store=$(mktemp -d -p "${STORE_PARENT:-/dev/shm}")
trap 'rm -rf "$dir" "$store"' EXIT
"$(tests/go.sh)/go" build -C tests/clients/go -buildvcs=false -o "$dir/" ./zones ./slowstore
export BENCH_DIRECTORY=$dir STORE_DIRECTORY=$store WEIR_BINARY=${WEIR_BINARY:-target/release/weir}
export KAFKA_NODE_HEAP="-Xms1g -Xmx1g" JVM_TUNING=${JVM_TUNING:--XX:+UseG1GC}
export AWS_ACCESS_KEY_ID=weir-bench AWS_SECRET_ACCESS_KEY=$SRANDOM$SRANDOM$SRANDOM AWS_SESSION_TOKEN='' AWS_EC2_METADATA_DISABLED=true
unshare --map-root-user --net python3 -B tests/bench/zones.py "$@"
