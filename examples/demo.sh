#!/usr/bin/env bash
# Three nodes with generated traffic, a schema, two groups, a queue and a delivery. It runs until Ctrl-C.
set -euo pipefail
# shellcheck source=examples/cluster.sh
. "$(dirname "$0")/cluster.sh"

# About 100 lines per second.
orders() {
  local id items=(book lamp desk chair pen)
  for ((id = 1; ; id++)); do
    echo "customer-$((RANDOM % 500)) {\"id\": $id, \"item\": \"${items[RANDOM % 5]}\", \"cents\": $RANDOM}"
    ((id % 20)) || sleep 0.2
  done
}

emails() {
  while sleep 0.2; do echo "{\"to\": \"customer-$((RANDOM % 500))@example.com\", \"template\": \"receipt\"}"; done
}

produce() { "$1" | weir produce "$@"; }

repeat() { # PAUSE COMMAND...
  while true; do
    "${@:2}" > /dev/null || true
    sleep "$1"
  done
}

echo "Starting three nodes..."
start_cluster
echo '{"type": "record", "name": "Order", "fields": [
  {"name": "id", "type": "long"}, {"name": "item", "type": "string"}, {"name": "cents", "type": "int"}]}' > "$work/order.avsc"
{
  weir topic create orders --partitions 6
  weir topic create emails
  weir schema register orders-value "$work/order.avsc"
  in_background orders repeat 1 produce orders --encode --key-separator ' '
  in_background emails repeat 1 produce emails
  in_background billing repeat 1 weir consume orders --group billing --from earliest
  in_background reports repeat 10 weir consume orders --group reports --from earliest --max 300
  for _ in 1 2; do in_background mailers repeat 1 weir consume emails --share mailers; done
  weir delivery create lake --topic orders --to "file://$work/lake/orders" --format parquet --interval 10s --from earliest
} > /dev/null

cat <<END

Open the console: http://$(address 1 4)/

  Topics      "orders" has Avro records, which the console decodes.
  Groups      "billing" keeps up, "reports" falls behind, and "mailers" share a queue.
  Deliveries  "lake" writes Parquet files to $work/lake

Things to try in another terminal:

  ${WEIR_COMMAND_CONFIG:+unset WEIR_COMMAND_CONFIG; }export PATH=$(printf %q "${WEIR%/*}"):\$PATH WEIR_BOOTSTRAP=$WEIR_BOOTSTRAP
  kill -KILL \$(cat $(printf %q "$work/node-2.pid"))    # the traffic continues, and the node returns after 20 s
  weir group lag reports --why
  weir consume orders --max 5 --decode --registry http://$(address 1 5)
  weir delivery describe lake

Ctrl-C stops everything and deletes the data.
END
wait
