#!/usr/bin/env bash
# Runs the example and checks its result. See README.md. With --only-install, it only installs the packages.
# With --stay, the cluster runs until Ctrl-C.
set -euo pipefail
# shellcheck source=examples/cluster.sh
. "$(dirname "$0")/../cluster.sh"
check_arguments "$@"
cd "$(dirname "$0")"
use_python
[ "${1:-}" != --only-install ] || exit 0
start_cluster

weir topic create signups --partitions 2
weir topic create offers --partitions 1
in_background function weir function run add-bandwidths --topic signups --from earliest --event-source aws:kinesis \
  -- python -m awslambdaric handler.add_bandwidths

python put_signups.py > "$work/signups.json"
python read_offers.py < "$work/signups.json" || { tail "$work/function.log" >&2; exit 1; }
stay_if "${1:-}"
