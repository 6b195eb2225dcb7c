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
duckdb_python=$(software duckdb)
mosquitto=$(unpack_packages mosquitto)
../../tests/frameworks/engines.sh install flink
cache=${WEIR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/weir}
jars=$cache/examples/truck-temperatures-jars
if ! cmp -s pom.xml "$jars/.done"; then
  echo "downloading Camel, Flink SQL and Beam"
  rm -rf "$jars"
  install -D -m 644 pom.xml "$jars/pom.xml"
  for profile in bridge flink beam; do
    mvn -q -B -f "$jars/pom.xml" -P "$profile" dependency:copy-dependencies -DoutputDirectory="$jars/$profile"
  done
  cp pom.xml "$jars/.done"
fi
[ "${1:-}" != --only-install ] || exit 0
start_cluster
java=(java -Xmx768m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC "-Djava.io.tmpdir=$work")
MQTT_ADDRESS=$(address 0 3)
WEBHOOK_URL=http://$(address 0 4)/
export MQTT_ADDRESS WEBHOOK_URL
require_free "$MQTT_ADDRESS"
require_free "$(address 0 4)"

weir topic create readings --partitions 3
weir topic create deviations --partitions 1
weir delivery create lake --topic readings --from earliest --interval 2s --to "iceberg+file://$work/lake/readings"
in_background webhook python webhook.py "$(address 0 4)" "$work/alerts.json"
in_background function weir function run alert --topic deviations --from earliest -- python -m awslambdaric handler.alert
in_background flink "${java[@]}" -cp "$cache/engines/flink/libs/*:$jars/flink/*" RunSql.java deviations.sql

# Without a configuration file, Mosquitto listens only on loopback.
in_background mosquitto env LD_LIBRARY_PATH="$mosquitto/libraries" "$mosquitto/usr/sbin/mosquitto" -v -p "${MQTT_ADDRESS#*:}"
wait_until mosquitto is_listening "$MQTT_ADDRESS"
in_background bridge "${java[@]}" -cp "$jars/bridge/*" -Dcamel.main.routesIncludePattern=file:bridge.yaml org.apache.camel.main.Main
wait_until bridge grep -q 'SUBACK to bridge' "$work/mosquitto.log"
wait_until flink grep -q 'Completed checkpoint' "$work/flink.log"

start=$(($(date +%s) - 60))
python sensors.py "$start" 0 30 "$work/anomalies.json" > "$work/readings.json"
wait_until flink test -s "$work/alerts.json"
echo "first alert: $(head -n 1 "$work/alerts.json")"
# Each node leads one partition of the readings.
echo "killing node 1 in the middle of two anomalies"
kill -KILL "$(cat "$work/node-1.pid")"
python sensors.py "$start" 30 60 "$work/anomalies.json" >> "$work/readings.json"

echo "running Beam"
javac -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -proc:none -cp "$jars/beam/*" -d "$work/classes" BeamDeviations.java
in_background beam "${java[@]}" -cp "$work/classes:$jars/beam/*" BeamDeviations "$(wc -l < "$work/readings.json")" "$work/beam.json"
wait_until beam test -e "$work/beam.json"
"$duckdb_python" check.py "$work" || { tail "$work"/{bridge,flink,function}.log >&2; exit 1; }
stay_if "${1:-}"
