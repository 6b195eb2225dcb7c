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
software postgres > /dev/null
debezium=$(install_jars debezium io.debezium:debezium-connector-postgres:3.7.1.Final)
spark_jars=$(install_jars spark-avro-jdbc org.apache.spark:spark-avro_2.13:4.1.4 org.postgresql:postgresql:42.7.13)
[ "${1:-}" != --only-install ] || exit 0
for offset in 3 4; do require_free "$(address 0 "$offset")"; done
start_cluster
start_postgres
python database.py < tables.sql
for topic in clicks shop.public.demand prices; do weir topic create "$topic" --partitions 2; done

echo "1. Debezium streams the table demand."
cat > "$work/connect.properties" <<END
bootstrap.servers=$WEIR_BOOTSTRAP
listeners=http://$(address 0 3)
plugin.path=${debezium%/*}
plugin.discovery=service_load
offset.storage.file.filename=$work/connect.offsets
key.converter=org.apache.kafka.connect.json.JsonConverter
key.converter.schemas.enable=false
value.converter=org.apache.kafka.connect.json.JsonConverter
value.converter.schemas.enable=false
END
cat > "$work/debezium.properties" <<END
name=shop
connector.class=io.debezium.connector.postgresql.PostgresConnector
database.hostname=$PGHOST
database.port=$PGPORT
database.user=$PGUSER
database.dbname=$PGDATABASE
plugin.name=pgoutput
publication.autocreate.mode=filtered
table.include.list=public.demand
topic.prefix=shop
END
in_background connect ../../tests/runtimes.sh java org.apache.kafka.connect.cli.ConnectStandalone "$work"/{connect,debezium}.properties
# Debezium reports single changes only after its snapshot.
has_snapshot() { [ -n "$(weir consume shop.public.demand --from earliest --exit-at-end)" ]; }
retry_for 90 has_snapshot

echo "2. A function computes prices, and deliveries fill PostgreSQL and Iceberg."
MODEL_URL=http://$(address 0 4)
export MODEL_URL
in_background model python model.py "${MODEL_URL##*:}"
in_background function weir function run reprice --topic shop.public.demand --from earliest --output-topic prices \
  -- python -m awslambdaric handler.reprice
weir delivery create prices --topic prices --from earliest --interval 1s \
  --to "postgres://$PGHOST:$PGPORT/$PGDATABASE" --set "user=$PGUSER" --set table=prices
weir delivery create lake --topic shop.public.demand --from earliest --interval 1s \
  --to "iceberg+file://$work/lake/demand" --set mode=debezium

echo "3. Spark counts the clicks."
weir schema create clicks-value click.avsc
for _ in {1..3000}; do echo "{\"visitor\": $RANDOM, \"product\": $((RANDOM % (1 + RANDOM % 20)))}"; done > "$work/clicks.json"
weir produce clicks --encode < "$work/clicks.json"
SPARK_JARS=$spark_jars spark CountClicks.java "$WEIR_BOOTSTRAP" "http://$(address 1 5)" \
  "jdbc:postgresql://$PGHOST:$PGPORT/$PGDATABASE?user=$PGUSER"
retry_for 30 python check.py "$work/clicks.json" "$work/lake/demand"
stay_if "${1:-}"
