#!/usr/bin/env bash
# Tests the arm64 build under emulation, for `make arm64`.
#
#   arm64.sh crates   runs the short tests of the protocol, the stored formats and their checksums
#   arm64.sh data     moves a data directory between arm64 and target/release/weir, or WEIR_BINARY
set -euo pipefail
cd "$(dirname "$0")/.."
cross=tools/package/arm64.sh
native=${WEIR_BINARY:-target/release/weir}
unset WEIR_BINARY
CODECS=(none gzip snappy lz4 zstd)
RECORDS=500
fail() { echo "arm64.sh: $*" >&2; exit 1; }
weir() { "$native" "$@" --bootstrap-server 127.0.0.1:9092 --timeout 60s; }
records() { seq -f 'record %g, which is long enough to be compressed and to fill several index intervals' "$1" "$2"; }

start() { # ARCH
  local program=("$native") deadline=$((SECONDS + 180))
  [ "$1" = amd64 ] || program=("$cross" run "$($cross binary)")
  "${program[@]}" server --set "log.dirs=$data" --set offsets.topic.num.partitions=1 --set transaction.state.log.num.partitions=1 \
    --set group.initial.rebalance.delay.ms=0 >> "$work/log" 2>&1 &
  node=$!
  until curl -fs --noproxy '*' -o /dev/null http://127.0.0.1:9644/readyz; do
    kill -0 $node
    ((SECONDS < deadline)) || fail "the node is not ready"
    sleep 0.2
  done
}

# The broker compresses the records, so each architecture computes the checksums that it stores.
write() { # ROUND
  local codec
  for codec in "${CODECS[@]}"; do
    (($1 > 0)) || weir topic create "$codec" --config "compression.type=${codec/none/uncompressed}"
    records $(($1 * RECORDS + 1)) $((($1 + 1) * RECORDS)) | timeout 120 kcat -b 127.0.0.1 -P -t "$codec" -X transactional.id=writer
  done
  weir topic create "round-$1" --config "retention.ms=99999$1"
  weir user set "user-$1"
}

metadata() {
  weir topic list --output json
  weir config describe topic --output json
  weir user list --output json
}

check() { # ROUNDS
  local codec
  metadata | diff "$work/metadata" -
  for codec in "${CODECS[@]}"; do
    timeout 120 kcat -b 127.0.0.1 -C -q -t "$codec" -c $(($1 * RECORDS)) -X check.crcs=true | diff <(records 1 $(($1 * RECORDS))) -
  done
  # The group has read one record after each earlier move.
  weir consume none --group readers --from earliest --max 1 | diff <(records "$1" "$1") -
}

# The architectures take turns. Each opens the other's data after a crash and after a clean stop.
move_data() { # FIRST SECOND
  local round signals=(KILL KILL TERM TERM TERM)
  data=$work/$1
  for round in "${!signals[@]}"; do
    start "$1"
    ((round == 0)) || check "$round"
    write "$round" >> "$work/log" 2>&1
    metadata > "$work/metadata"
    kill -s "${signals[round]}" $node
    wait $node 2> /dev/null || [ "${signals[round]}" = KILL ]
    ! grep -E ' ERROR ' "$work/log" || fail "the node logged an error"
    ((round == 0)) || echo "ok: $1 opened the data of $2 after SIG${signals[round - 1]}"
    set -- "$2" "$1"
  done
  [ -n "$(find "$data" -name '*.sst')" ] || fail "RocksDB has written no table"
}

# Simulations, and tests with much data.
LONG=(sim_ 100_000 every_flipped_bit a_large_loss unordered_timestamps every_field_is_set whatever_its_size decompression_bombs
  every_message_and_version_round_trips however_long a_full_queue a_changed_bit_costs one_damaged_small_file)

test_crates() {
  local programs name directory filter status=0
  # With `tools`, the libraries have the features of the binary.
  programs=$($cross cargo test -p protocol -p storage -p tiered -p controller -p schemas -p tools --lib --test batch --test codec \
    --no-run --message-format=json-render-diagnostics | sed -n 's/.*"executable":"\([^"]*\)".*/\1/p')
  while read -r name directory filter; do
    env -C "$directory" PROPTEST_RNG_SEED=1 PROPTEST_CASES=16 "$PWD/$cross" run "$(grep -E "/$name-[0-9a-f]+$" <<< "$programs")" \
      "$filter" "${LONG[@]/#/--skip=}" < /dev/null || status=1
  done << END
batch protocol
storage storage
controller controller kv::
schemas schemas plain_text::
protocol protocol
codec protocol
tiered storage/tiered
END
  return $status
}

case ${1:-} in
  crates) test_crates ;;
  data)
    # The namespaces have free ports, and end the node if a step fails.
    [ $$ = 1 ] || WEIR_BINARY=$native exec unshare --map-root-user --net --pid --kill-child --mount-proc tests/arm64.sh data
    ip link set lo up
    work=$(mktemp -d)
    trap '[ $? = 0 ] || tail -n 50 "$work/log" >&2; rm -rf "$work"' EXIT
    move_data amd64 arm64
    move_data arm64 amd64
    ;;
  *) sed -n '2,5p' "$0" >&2; exit 2 ;;
esac
