#!/usr/bin/env bash
# Runs AWS's clients against Weir, in a network namespace that has only loopback.
#
#   run.sh short|long [TEST...]   a TEST is MODULE[.CLASS[.METHOD]]; $WEIR_BINARY is the binary
#
# The exit code is 77 if no namespace can be made.
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
form=${1:-}
[[ $form == short || $form == long ]] || { sed -n '2,6p' "$here/run.sh" >&2; exit 2; }
shift

# The PID namespace ends all processes with the tests. Some containers cannot mount /proc for it.
namespace=()
for options in {,'--map-root-user '}{'--pid --kill-child --mount-proc',--mount}; do
  read -r -a candidate <<< "unshare --net --uts $options"
  if "${candidate[@]}" ip link set lo up 2> /dev/null; then
    namespace=("${candidate[@]}")
    break
  fi
done
[ "${#namespace[@]}" != 0 ] || { echo "aws tests: unshare and ip cannot make a network namespace" >&2; exit 77; }

[ -n "${WEIR_BINARY:-}" ] || make -C "$here/../.." quick >&2
weir=$(realpath -e "${WEIR_BINARY:-$here/../../target/debug/weir}")
clients=$("$here/clients.sh" dir)
"$here/clients.sh" have "$form" || { echo "aws tests: run tests/aws/clients.sh install $form" >&2; exit 1; }

scratch=$(mktemp -d -t weir-aws.XXXXXX)
mkdir "$scratch/home"
running=()
finish() {
  local pid
  for pid in $(jobs -pr); do kill -KILL "$pid"; done
  if [ -n "${KEEP:-}" ]; then echo "aws tests: the logs are in $scratch" >&2; else rm -rf "$scratch"; fi
}
trap finish EXIT

# Without a second address, getaddrinfo with AI_ADDRCONFIG finds no IPv4 host, not even localhost.
prepare='ip link set lo up && ip address add 192.0.2.1/32 dev lo && hostname localhost'

start() {
  env -i PATH="$PATH" LANG=C.UTF-8 TZ=UTC HOME="$scratch/home" TMPDIR="$scratch" WEIR="$weir" AWS_TEST_CLIENTS="$clients" \
    AWS_ACCESS_KEY_ID=dummy AWS_SECRET_ACCESS_KEY=dummy AWS_REGION=us-east-1 AWS_DEFAULT_REGION=us-east-1 \
    AWS_ENDPOINT_URL=http://127.0.0.1:1 AWS_EC2_METADATA_DISABLED=true PYTHONPYCACHEPREFIX="$clients/python/bytecode" \
    "${namespace[@]}" sh -c "$prepare"' && exec "$@"' sh \
    "$clients/python/bin/python" -W ignore -m unittest --verbose "$@" &
  running+=($!)
}

cd "$here"
if [ $# != 0 ]; then
  start "$@"
elif [ "$form" = short ]; then
  start short_*.py
else
  for module in idle_*.py; do start "$module"; done
  start short_*.py long_*.py
fi
status=0
for pid in "${running[@]}"; do wait "$pid" || status=1; done
[ "$status" = 0 ]
