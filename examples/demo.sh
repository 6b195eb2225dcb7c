#!/usr/bin/env bash
# Four nodes with traffic, a schema, groups, functions, a stream and a delivery. One broker is lost and healed.
# It runs until Ctrl-C.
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

kinesis() { # OPERATION JSON
  curl -fsS --aws-sigv4 aws:amz:us-east-1:kinesis --user dummy:dummy -H 'Content-Type: application/x-amz-json-1.1' \
    -H "X-Amz-Target: Kinesis_20131202.$1" -d "$2" "$AWS_ENDPOINT_URL"
}

put_click() {
  kinesis PutRecord "{\"StreamName\": \"clicks\", \"PartitionKey\": \"$RANDOM\", \"Data\": \"$(printf '{"page": %s}' $((RANDOM % 9)) | base64)\"}"
}

is_healed() { weir broker list | awk '$1 == 4 && $6 == 0 { found = 1 } END { exit !found }'; }

lose_a_broker() {
  touch "$work/node-4.off"
  kill -KILL "$(cat "$work/node-4.pid")" || true
  printf '\nBroker 4 was killed. The traffic continues, and after 30 s the balancer replaces its replicas.\n'
  until is_healed 2> /dev/null; do sleep 2; done
  printf '\nHealed: each partition has three replicas without broker 4.\n\n'
  weir broker list || true
  rm "$work/node-4.off"
  printf '\nBroker 4 starts again. To give it replicas, run: weir cluster rebalance --execute\n'
}

echo "Starting four nodes..."
node_count=4
more_settings=(weir.balancer.lost.after.ms=30000 {offsets.topic,transaction.state.log,share.coordinator.state.topic}".num.partitions=4")
handler=$(realpath "$(dirname "$0")/demo_handler.sh")
start_cluster
echo '{"type": "record", "name": "Order", "fields": [
  {"name": "id", "type": "long"}, {"name": "item", "type": "string"}, {"name": "cents", "type": "int"}]}' > "$work/order.avsc"
{
  weir topic create orders --partitions 6
  weir topic create emails
  # The handler returns its event, so each record keeps its partition.
  weir topic create large-orders --partitions 6
  kinesis CreateStream '{"StreamName": "clicks", "ShardCount": 2}'
  weir schema create orders-value "$work/order.avsc"
  in_background orders repeat 1 produce orders --encode --key-separator ' '
  in_background emails repeat 1 produce emails
  in_background billing repeat 1 weir consume orders --group billing --from earliest
  in_background clicks repeat 1 put_click
  in_background reports repeat 1 weir function run reports --topic orders --from earliest --batch-size 10 --concurrency 1 -- "$handler" 1
  in_background select repeat 1 weir function run select-large --topic orders --from earliest --window 2s --decode value \
    --filter '{"value": {"cents": [{"numeric": [">", 32000]}]}}' --output-topic large-orders -- "$handler" 0
  for _ in 1 2; do in_background mailers repeat 1 weir consume emails --share mailers; done
  weir delivery create lake --topic orders --to "file://$work/lake/orders" --format parquet --interval 10s --from earliest
} > /dev/null

cat <<END

Open the console: http://$(address 1 4)/

  Topics      "orders" has Avro records, which the console decodes.
  Groups      "billing" keeps up, "reports" is slow after 70 s, and "mailers" share a queue.
  Functions   "select-large" copies some orders to "large-orders". "reports" takes a second for ten orders.
  Streams     "clicks" gets its records through the Kinesis API.
  Deliveries  "lake" writes Parquet files to $work/lake
  Balancer    In 30 s, the demo kills broker 4, and the cluster heals itself.

Things to try in another terminal:

$(print_connection)
  weir group lag reports --why
  weir consume orders --max 5 --decode
  weir consume clicks --max 2
  weir function list
  weir delivery describe lake
  weir cluster balancer
  kill -KILL \$(cat "\$EXAMPLE/node-2.pid")    # the traffic continues, and the node returns after 20 s

Ctrl-C stops everything and deletes the data.
END
in_background pause sleep 30
wait $!
lose_a_broker
wait
