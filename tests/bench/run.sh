#!/usr/bin/env bash
# Runs benchmarks on the optimized binary, one after the other: run.sh WORKLOAD...
# `make bench WORKLOADS=...` calls it. README.md in this directory describes each workload.
set -euo pipefail
cd "$(dirname "$0")/../.."
WEIR_BINARY=$(realpath "${WEIR_BINARY:-target/release/weir}")
export WEIR_BINARY

beside_kafka=(one-node three-nodes compressed flushed cold backlog transactions distance groups tls share-groups
  streams-groups)
others=(costs limits scale streams tiered zones commands registry delivery function kinesis size mirror isolation console
  metrics)

measurements() { # JVM_TUNING ARGUMENT...
  KAFKA_NODE_HEAP='-Xms1g -Xmx1g' JVM_TUNING=$1 cargo test --release --locked -p tests --test measurements -- \
    --test-threads 1 "${@:2}"
}

run() {
  case $1 in
    costs) COSTS=${COSTS:-full} measurements -XX:+UseG1GC costs:: --include-ignored ;;
    limits) tests/bench/kafka/run.sh --check --systems weir --output target/bench/limits ;;
    scale) SCALE=${SCALE:-full} measurements '' scale:: --nocapture ;;
    registry) tests/bench/registry.py; tests/bench/validation.sh ;;
    kinesis) tests/aws/run.sh short bench_kinesis ;;
    mirror) tests/bench/mirror.sh 1000000 ;;
    isolation) tests/bench/shared.sh ;;
    console) for part in pages cost; do tests/console/run.sh node tests/console/bench.js "$part"; done ;;
    metrics) tests/run.sh --profile long --run-ignored only --no-capture figures_of_a_scrape ;;
    streams | tiered | zones | commands | delivery | function | size) "tests/bench/$1.sh" ;;
    *) tests/bench/kafka/run.sh --rounds "${ROUNDS:-3}" --workloads "$1" --output "target/bench/$1" ;;
  esac
}

known=" ${beside_kafka[*]} ${others[*]} "
for workload in "${@:-}"; do
  [[ $workload =~ ^[a-z-]+$ && $known == *" $workload "* ]] ||
    { echo "bench: there is no workload '$workload'; choose from:${known% }" >&2; exit 2; }
done
for workload; do run "$workload"; done
