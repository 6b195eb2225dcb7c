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
../../tests/runtimes.sh install-kafka
../../tests/frameworks/engines.sh install spark
software opensearch > /dev/null
[ "${1:-}" != --only-install ] || exit 0

declare -A bootstrap pids
run_client() { exec python "$2" "${bootstrap[$3]}" > "$work/$1-$3.ids"; }
start() { # NAME PROGRAM CLUSTER
  in_background "$1" run_client "$@"
  pids[$1]=$!
  retry_for 60 test -s "$work/$1-$3.ids"
}
stop() {
  kill "${pids[$1]}"
  wait "${pids[$1]}" || { tail "$work/$1.log" >&2; exit 1; }
}
volumes_have_grown() { [ "$(weir storage autoscaling --output json | grep -oE '"total_bytes": ?268435456' | wc -l)" = 3 ]; }

if ./on_volume.sh "$work" true 2> /dev/null; then
  node_wrapper=$PWD/on_volume.sh
  # shellcheck disable=SC2016 # The broker sets these variables.
  more_settings=('weir.storage.autoscaling.command=mount --options-mode ignore -o "remount,size=$WEIR_TO_BYTES" "$WEIR_LOG_DIR"'
    weir.storage.autoscaling.max.bytes=268435456)
else
  echo "Storage autoscaling is skipped: this system does not allow mounts in a user namespace."
fi
start_cluster
echo "The console: http://$(address 1 4)/"

echo "1. Two fleets, billing and Spark use Apache Kafka."
bootstrap=([kafka]=$(address 0 3) [weir]=$WEIR_BOOTSTRAP)
for offset in 3 4; do require_free "$(address 0 "$offset")"; done
cat > "$work/kafka.properties" <<END
node.id=1
log.dirs=$work/kafka
process.roles=broker,controller
controller.listener.names=CONTROLLER
controller.quorum.voters=1@$(address 0 4)
listeners=PLAINTEXT://${bootstrap[kafka]},CONTROLLER://$(address 0 4)
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
END
in_background kafka ../../tests/runtimes.sh kafka-node "$work/kafka.properties"
start_opensearch
wait_until kafka weir topic list -b "${bootstrap[kafka]}"
weir topic create telemetry --partitions 3 -b "${bootstrap[kafka]}"
start north fleet.py kafka
start south fleet.py kafka
start billing billing.py kafka
spark Index.java "${bootstrap[kafka]}" "$OPENSEARCH_URL"

echo "2. Weir mirrors the topic, and the clients move one by one."
old=$work/old.properties
echo "bootstrap.servers=${bootstrap[kafka]}" > "$old"
weir mirror create --from "$old" --topics telemetry --set forward.produce=true
weir mirror verify old --from "$old" --wait
stop north
start north fleet.py weir
stop billing
retry_for 60 weir group lag billing
start billing billing.py weir
stop south
start south fleet.py weir

echo "3. The cut-over, while the fleets and billing run."
weir mirror cutover old --from "$old"
sleep 5
stop north
stop south

echo "4. Spark continues on Weir from its checkpoint."
spark Index.java "${bootstrap[weir]}" "$OPENSEARCH_URL"
if [ -n "$node_wrapper" ]; then
  retry_for 90 volumes_have_grown
  weir storage autoscaling --history
fi
retry_for 20 python check.py "$work"
stay_if "${1:-}"
