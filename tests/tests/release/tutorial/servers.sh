#!/usr/bin/env bash
# Runs PostgreSQL, OpenSearch and ClickHouse's engine on their usual ports, for `first_steps.rs` and in its namespace.
# When they are ready, it prints the directory of PostgreSQL's programs.
set -euo pipefail
cd "$(dirname "$0")/../../../.."
. examples/cluster.sh
. examples/servers.sh
for name in postgres opensearch clickhouse; do software "$name" > /dev/null; done
[ "${1:-}" != --only-install ] || exit 0

WEIR_PORT=5431 start_postgres
WEIR_PORT=9198 start_opensearch
in_background clickhouse "$(software clickhouse)/bin/python" services/delivery/tests/sinks/clickhouse_front.py "$work" 8123
wait_until clickhouse is_listening 127.0.0.1:8123
software postgres
wait
