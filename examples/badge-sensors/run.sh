#!/usr/bin/env bash
# Runs the example and checks its result. See README.md. With --only-install, it only installs the packages.
# With --stay, the cluster runs until Ctrl-C.
set -euo pipefail
# shellcheck source=examples/cluster.sh
. "$(dirname "$0")/../cluster.sh"
# shellcheck source=examples/servers.sh
. "$(dirname "$0")/../servers.sh"
check_arguments "$@"
cd "$(dirname "$0")"
use_python
software postgres > /dev/null
software opensearch > /dev/null
rsyslog=$(unpack_packages rsyslog rsyslog-kafka)
[ "${1:-}" != --only-install ] || exit 0
start_cluster
start_postgres
start_opensearch

require_free "$(address 0 3)"
in_background function python remove_personal_fields.py "$(address 0 3)"
wait_until function is_listening "$(address 0 3)"
transform=function+http://$(address 0 3)/

weir config set broker default "weir.aws.destinations=lake=file://$work/lake" "weir.aws.functions=remove-personal-fields=$transform"
python create_stream.py
options=(--topic firehose.badges --from earliest --interval 1s --transform "$transform")
weir delivery create database "${options[@]}" --to "postgres://postgres@$PGHOST:$PGPORT/postgres" --set table=badges
weir delivery create search "${options[@]}" --to "opensearch+$OPENSEARCH_URL" --set index=badges

mkdir "$work/gates" "$work/rsyslog"
export GATE_LOG=$work/gates/badges.log
in_background rsyslog env LD_LIBRARY_PATH="$rsyslog/libraries" STATE_DIRECTORY="$work/rsyslog" \
  "$rsyslog/usr/sbin/rsyslogd" -n -i NONE -f "$PWD/rsyslog.conf" -M "$rsyslog"/usr/lib/*-linux-*/rsyslog

check() {
  python check.py "$work/readings.json" "$work/lake" "$@" && return
  weir delivery list >&2
  tail "$work/function.log" "$work/rsyslog.log" >&2
  exit 1
}
is_retrying() { [[ $(weir delivery describe database) == *retrying* ]]; }

python gates.py >> "$work/readings.json"
check PostgreSQL

echo "stopping PostgreSQL and rotating the log"
stop_postgres
mv "$GATE_LOG" "$GATE_LOG.1"
python gates.py >> "$work/readings.json"
check OpenSearch Parquet
wait_until postgres is_retrying
weir delivery list

echo "starting PostgreSQL and rotating the log"
start_postgres
mv "$GATE_LOG" "$GATE_LOG.2"
python gates.py >> "$work/readings.json"
check PostgreSQL OpenSearch Parquet
stay_if "${1:-}"
