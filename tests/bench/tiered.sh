#!/usr/bin/env bash
# Measures tiered storage with MinIO on loopback: recent records, old records, and the time until a new replica is in sync.
#
#   [LARGE_MB=10000] [OLD_MB=1350] [RECENT_MB=2000] [SEGMENT_MB=128] [DELAY_MS=30] [STREAM_MB=25] tests/bench/tiered.sh
#
# LARGE_MB is the size of the topic that gets a new replica, and OLD_MB is read from each of its four partitions. It needs
# twice LARGE_MB of disk space. The broker, the store and the client share the cores of this machine. Old records are
# also read through a proxy that delays each response by DELAY_MS and limits it to STREAM_MB per second.
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")/../.."
large_mb=${LARGE_MB:-10000} old_mb=${OLD_MB:-1350} recent_mb=${RECENT_MB:-2000} segment_mb=${SEGMENT_MB:-128}
delay_ms=${DELAY_MS:-30} stream_mb=${STREAM_MB:-25}
# The default of remote.log.reader.threads.
downloads=10
binary=${WEIR_BINARY:-target/release/weir}
segment_bytes=$((segment_mb << 20))
fail() { echo "bench/tiered.sh: $*" >&2; exit 1; }
((old_mb >= segment_mb && old_mb + 4 * segment_mb <= large_mb / 4)) ||
  fail "OLD_MB must be at least SEGMENT_MB, and four segments less than a quarter of LARGE_MB"
tests/runtimes.sh have s3 || fail "MinIO is not installed; run make test-deps"
. tests/bench/processes.sh
direct=http://127.0.0.1:$((port + 5))
endpoint=$direct
export AWS_ACCESS_KEY_ID=weir-bench AWS_SECRET_ACCESS_KEY=$SRANDOM$SRANDOM$SRANDOM AWS_SESSION_TOKEN=''

weir() { "$binary" "$@" -b "127.0.0.1:$port"; }
client() { # ACTION TOPIC FIRST-PARTITION LAST-PARTITION MB-OF-EACH
  tests/runtimes.sh client franz-go-throughput -bootstrap "127.0.0.1:$port" -topic "$2" -first "$3" -last "$4" -mb "$5" "$1"
}
await() { # COMMAND...
  local deadline=$((SECONDS + 600))
  until "$@" > /dev/null 2>&1; do
    { kill -0 "${pids[@]}" && ((SECONDS < deadline)); } || { tail "$dir"/*.log >&2; fail "gave up waiting for: $*"; }
    sleep "${pause:-0.2}"
  done
}
calculate() { awk "BEGIN {printf \"%.${2:-0}f\", $1}"; } # EXPRESSION [DECIMALS]
now() { date +%s.%N; }
seconds_of() { local start; start=$(now); "$@" > /dev/null; calculate "$(now) - $start" 3; }
cpu() { awk -v t="$(getconf CLK_TCK)" '{print ($14 + $15) / t}' "/proc/$broker/stat"; }
# The sum of a column of `weir topic describe`.
total() { weir topic describe "$1" -o json | awk -F: -v c="\"$2\"" 'index($1, c) {s += $2} END {printf "%.0f", s}'; }
# Whether each of the four partitions has at most so many segments in a column.
has_at_most() { (($(total "$1" "$2") <= 4 * $3 * segment_bytes)); }
# Whether the store has all closed segments of a topic.
is_copied() {
  weir topic describe "$1" -o json | awk -F: -v most="$segment_bytes" '/"uncopied_bytes"/ {n++; if ($2 + 0 > most) late = 1}
    END {exit late || n != 4}'
}
create() { # TOPIC SETTING...
  local topic=$1 settings=()
  shift
  for setting in "segment.bytes=$segment_bytes" "$@"; do settings+=(--config "$setting"); done
  weir topic create "$topic" --partitions 4 --replication-factor 1 "${settings[@]}" > /dev/null
}
start_node() { # ID ROLES LISTENERS
  "$binary" server --set "node.id=$1" --set "process.roles=$2" --set "listeners=$3" --set "log.dirs=$dir/node-$1" \
    --set "controller.quorum.voters=1@127.0.0.1:$((port + 1))" --set cluster.id=bench --set weir.http.address= \
    --set remote.log.storage.system.enable=true --set remote.log.manager.task.interval.ms=1000 \
    --set weir.remote.deleted.retention.ms=0 --set weir.remote.storage.url=s3://bench \
    --set "weir.remote.storage.endpoint=$endpoint" --set weir.remote.storage.region=us-east-1 2> "$dir/node-$1.log" &
  pids+=("$!")
}
start_first_node() {
  start_node 1 broker,controller "PLAINTEXT://127.0.0.1:$port,CONTROLLER://127.0.0.1:$((port + 1))"
  broker=${pids[-1]}
  await weir topic list
}

recent() { # NAME TOPIC SETTING...
  local name=$1 topic=$2 before produce produce_cpu consume
  shift
  create "$@"
  sync
  before=$(cpu)
  produce=$(seconds_of client produce "$topic" 0 3 $((recent_mb / 4)))
  [ "$topic" != copied ] || await is_copied "$topic"
  produce_cpu=$(calculate "($(cpu) - $before) * 1000 / $recent_mb" 2)
  before=$(cpu)
  consume=$(seconds_of client consume "$topic" 0 3 $((recent_mb / 4)))
  echo "| $name | $(calculate "$recent_mb / $produce") | $produce_cpu | $(calculate "$recent_mb / $consume") |" \
    "$(calculate "($(cpu) - $before) * 1000 / $recent_mb" 2) |"
  weir topic delete "$topic" > /dev/null
}

# Downloads the first segments of these partitions, as MinIO's directory lists them, and prints the bytes.
download() { # FIRST-PARTITION LAST-PARTITION
  local partition objects object transfers=()
  for partition in $(seq "$1" "$2"); do
    objects=("$dir/s3/objects/bench/bench/topics/$large_id/$partition"/*.log)
    for object in "${objects[@]:0:old_mb / segment_mb}"; do
      transfers+=(--output /dev/null "$endpoint/${object#"$dir/s3/objects/"}")
    done
  done
  tests/runtimes.sh s3-curl --parallel --parallel-immediate --parallel-max "$downloads" --write-out '%{size_download}\n' \
    "${transfers[@]}" | awk '{s += $1} END {printf "%.0f", s}'
}

# The CPU seconds per GB of a program that only passes downloads on to a socket.
floor() { # FIRST-PARTITION LAST-PARTITION
  local listening
  {
    read -r listening
    endpoint=http://127.0.0.1:$listening downloads=1 download "$@" > /dev/null
    cat
  } < <(timeout 600 python3 tests/bench/relay.py $((port + 5)))
}

# The first download fills the page cache of the store for both readers. The broker's cache does not have the records.
old() { # STORE FIRST-PARTITION LAST-PARTITION
  local store=$1
  shift
  local count=$(($2 - $1 + 1)) bytes plain seconds before through
  bytes=$(endpoint=$direct download "$@")
  seconds=$(seconds_of download "$@")
  plain=$(calculate "$bytes / 1e6 / $seconds")
  before=$(cpu)
  seconds=$(seconds_of client consume large "$@" "$old_mb")
  through=$(calculate "$count * $old_mb / $seconds")
  echo "| $store | $count | $plain | $through | $(calculate "100 * $through / $plain") % |" \
    "$(calculate "($(cpu) - $before) * 1000 / ($count * $old_mb)" 2) | $(floor "$@") |"
}

is_in_sync() { weir topic describe "$1" -o json | tr -d ' \n' | grep -oE '"isr":\[[12],[12]\]' | wc -l | grep -qx 4; }
add_replica() { # TOPIC
  local partition moves=()
  for partition in 0 1 2 3; do moves+=("{\"topic\": \"$1\", \"partition\": $partition, \"replicas\": [1, 2]}"); done
  (IFS=,; echo "{\"partitions\": [${moves[*]}]}") > "$dir/plan.json"
  weir partition reassign --file "$dir/plan.json" --execute --no-wait 2> "$dir/reassign.log"
  pause=0.02 await is_in_sync "$1"
}
replica() { # NAME TOPIC
  local seconds copied
  sync
  seconds=$(seconds_of add_replica "$2")
  copied=$(du -cbs "$dir/node-2/$2"-?/*.log | awk 'END {print $1}')
  echo "| $1 | $(calculate "$seconds" 2) | $(calculate "$copied / 1e6") |"
}

tests/runtimes.sh s3 "$dir/s3" $((port + 5)) > "$dir/s3.log" 2>&1 &
pids+=("$!")
await tests/runtimes.sh s3-curl --request PUT "$endpoint/bench"
start_first_node

echo "| $recent_mb MB of recent records | produce MB/s | broker CPU s/GB | consume MB/s | broker CPU s/GB |"
echo '|---|---|---|---|---|'
recent 'not tiered' plain
recent 'tiered, copied later' deferred remote.storage.enable=true remote.copy.lag.ms=3600000
recent 'tiered, copied immediately' copied remote.storage.enable=true

create large remote.storage.enable=true "local.retention.bytes=$((2 * segment_bytes))"
large_id=$(sed -n 's/^topic_id: *//p' "$dir/node-1/large-0/partition.metadata")
start=$(now)
client produce large 0 3 $((large_mb / 4))
await is_copied large
echo
echo "$large_mb MB were produced and copied in $(calculate "$(now) - $start") s."
await has_at_most large local_bytes 3
local_mb=$(($(total large local_bytes) / 1000000))

echo
echo "| store | partitions with old records | $downloads parallel downloads MB/s | through Weir MB/s | ratio | broker CPU s/GB | floor |"
echo '|---|---|---|---|---|---|---|'
old loopback 0 0
old loopback 1 3
kill "$broker"
wait "$broker"
unset 'pids[-1]'
endpoint=http://127.0.0.1:$((port + 6))
tests/runtimes.sh client slow-store -listen "127.0.0.1:$((port + 6))" -store "127.0.0.1:$((port + 5))" \
  -delay "${delay_ms}ms" -mb "$stream_mb" &
pids+=("$!")
start_first_node
old "$delay_ms ms, $stream_mb MB/s per request" 0 0

create small
client produce small 0 3 $((local_mb / 4))
start_node 2 broker "PLAINTEXT://127.0.0.1:$((port + 2))"
await "$binary" topic list -b "127.0.0.1:$((port + 2))"
echo
echo '| new replica | seconds until in sync | MB copied |'
echo '|---|---|---|'
replica "not tiered, $local_mb MB" small
replica "tiered, $large_mb MB, of which $local_mb MB are local" large
