#!/usr/bin/env bash
# Measures a delivery of JSON to an Iceberg table in MinIO, beside Iceberg's Kafka Connect sink.
#
#   [RECORDS=1000000] tests/bench/delivery.sh [weir|connect]...     default: both
#
# Each gets RECORDS to warm up and RECORDS that count, with one task, commits every 10 s and no compaction. CPU time and
# memory are those of `weir delivery worker` and of Connect. They share the last core with MinIO and the catalog, and the
# broker and the producers have the first. For the floor of the producer's p99, another cluster on the last core runs the
# same backfills. WEIR_BINARY selects another build.
set -euo pipefail
cd "$(dirname "$0")/../.."
weir=${WEIR_BINARY:-target/release/weir}
fail() { echo "bench/delivery.sh: $*" >&2; exit 1; }
[ $# != 0 ] || set -- weir connect
tests/runtimes.sh have s3 || fail "MinIO is not installed; run make test-deps"
tests/runtimes.sh have librdkafka || fail "the Python clients are not installed; run make test-deps"
catalog_jars=$(services/delivery/tests/software.sh iceberg-catalog)
connect_jars=$(services/delivery/tests/software.sh iceberg-connect)
read -r first_core last_core < <(python3 -c 'import os; cores = os.sched_getaffinity(0); print(min(cores), max(cores))')
((first_core != last_core)) || fail "it needs two cores"
. tests/bench/processes.sh
catalog=http://127.0.0.1:$((port + 3))
export WEIR_BOOTSTRAP=127.0.0.1:$port AWS_ENDPOINT_URL=http://127.0.0.1:$((port + 2)) AWS_REGION=us-east-1
export AWS_ACCESS_KEY_ID=weir-bench AWS_SECRET_ACCESS_KEY=$SRANDOM$SRANDOM$SRANDOM AWS_EC2_METADATA_DISABLED=true
unset AWS_SESSION_TOKEN
files=(io-impl=org.apache.iceberg.aws.s3.S3FileIO "s3.endpoint=$AWS_ENDPOINT_URL" s3.path-style-access=true)

start() { # NAME CORE COMMAND...
  taskset -c "$2" "${@:3}" > "$dir/$1.log" 2>&1 &
  pids+=("$!")
}
await() { # COMMAND...
  local deadline=$((SECONDS + 90))
  until "$@" > /dev/null 2>&1; do
    ((SECONDS < deadline)) || { tail "$dir"/*.log >&2; fail "gave up waiting for: $*"; }
    sleep 0.2
  done
}
# Measures the process that was started last, and stops it.
measure() { # SYSTEM
  taskset -c "$first_core" tests/runtimes.sh python tests/bench/delivery.py "$1" "${pids[-1]}" "$weir" "$catalog" \
    "$dir/records" "${RECORDS:-1000000}" || { tail "$dir"/*.log >&2; fail "the run of $1 failed"; }
  kill -KILL "${pids[-1]}"
  wait "${pids[-1]}" 2> /dev/null || true
  unset 'pids[-1]'
}

start_node() { # NAME CORE PORT
  start "$1" "$2" "$weir" server --set node.id=1 --set "log.dirs=$dir/$1" --set weir.http.address= \
    --set "listeners=PLAINTEXT://127.0.0.1:$3,CONTROLLER://127.0.0.1:$(($3 + 1))" \
    --set "controller.quorum.voters=1@127.0.0.1:$(($3 + 1))" --set offsets.topic.replication.factor=1 \
    --set transaction.state.log.replication.factor=1 --set transaction.state.log.min.isr=1 \
    --set weir.delivery.run.on.brokers=false --set weir.delivery.allowed.destinations=loopback,s3://lake/
  await "$weir" topic list -b "127.0.0.1:$3"
}

start_workers() {
  export OTHER_BOOTSTRAP=127.0.0.1:$((port + 5))
  start_node other-node "$last_core" $((port + 5))
  start other-worker "$last_core" "$weir" delivery worker -b "$OTHER_BOOTSTRAP"
  export OTHER_WORKER=$!
  start worker "$last_core" "$weir" delivery worker
}

start_connect() {
  cat > "$dir/connect.properties" <<END
bootstrap.servers=$WEIR_BOOTSTRAP
listeners=http://127.0.0.1:$((port + 4))
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.json.JsonConverter
value.converter.schemas.enable=false
offset.storage.file.filename=$dir/connect.offsets
plugin.path=$connect_jars/plugins
plugin.discovery=service_load
END
  cat > "$dir/sink.properties" <<END
name=connect
connector.class=org.apache.iceberg.connect.IcebergSinkConnector
tasks.max=1
topics=connect
iceberg.tables=bench.connect
iceberg.tables.auto-create-enabled=true
iceberg.control.commit.interval-ms=10000
iceberg.control.commit.timeout-ms=10000
iceberg.kafka.auto.offset.reset=earliest
iceberg.catalog.type=rest
iceberg.catalog.uri=$catalog
END
  printf 'iceberg.catalog.%s\n' "${files[@]}" >> "$dir/sink.properties"
  "$weir" topic create control-iceberg -p 1 > /dev/null
  start connect "$last_core" java -Xmx512m -Dorg.slf4j.simpleLogger.defaultLogLevel=warn -cp "$connect_jars/connect/*" \
    org.apache.kafka.connect.cli.ConnectStandalone "$dir/connect.properties" "$dir/sink.properties"
}

start_node node "$first_core" "$port"
start store "$last_core" tests/runtimes.sh s3 "$dir/s3" $((port + 2))
start catalog "$last_core" java -Xmx256m -XX:TieredStopAtLevel=1 -cp "$catalog_jars/*" \
  services/delivery/tests/iceberg/Catalog.java $((port + 3)) "uri=jdbc:sqlite:$dir/catalog.db" jdbc.schema-version=V1 \
  clients=1 warehouse=s3://lake/tables "${files[@]}"
await tests/runtimes.sh s3-curl -X PUT "$AWS_ENDPOINT_URL/lake"
await curl --noproxy '*' --fail "$catalog/v1/config"

for system; do
  "$weir" topic create "$system" -p 4 > /dev/null
  case $system in
    weir) start_workers ;;
    connect) start_connect ;;
    *) fail "unknown system $system; expected weir or connect" ;;
  esac
  measure "$system"
done
