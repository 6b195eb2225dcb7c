# shellcheck shell=bash
# What the scenarios in Bash share. Each needs `tests/k8s/cluster.sh up`, and an image as localhost/weir:one. It prints a line
# for each step, and ends at the first broken promise. Its certificates and passwords are removed with it.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
work=$(mktemp -d)
trap 'touch "$work/stop"; wait; rm -rf "$work"' EXIT
chart=$here/../../helm
common=$here/values.yaml
release=weir
# The pod in which commands run. Machines reach pods, and no addresses of Services.
pod=weir-broker-100

cluster() { "$here/cluster.sh" "$@"; }
kubectl() { cluster kubectl "$@"; }
weir() { "${WEIR_BINARY:-$here/../../target/release/weir}" "$@"; }
admin() { kubectl exec "$pod" -c weir -- weir "$@"; }
address() { echo "${2:-$pod}.$release-nodes.default.svc.cluster.local:$1"; }
step() { printf '%(%T)T %s\n' -1 "$*"; }

fail() {
  echo "failed: $*" >&2
  kubectl get pods >&2
  kubectl logs -l job-name --all-containers --ignore-errors --prefix --tail 10 >&2 || true
  kubectl logs "deployment/$release-reconciler" --tail 10 >&2 || true
  exit 1
}

# helm COMMAND OPTION...: the newest Helm with the chart, the common values, and those in $work/values.yaml
helm() {
  cluster helm4 "$1" "$release" "$chart" -f "$common" -f "$work/values.yaml" --timeout 400s "${@:2}" > "$work/helm" 2>&1 ||
    fail "$(cat "$work/helm")"
}

# argo SECONDS OPTION...: the same in the order of Argo CD
argo() { python3 "$here/argo.py" "$1" "$release" "$chart" -f "$common" -f "$work/values.yaml" "${@:2}"; }
sync() { argo 400 "$@" || fail "the sync"; }

prints() { [[ $("${@:2}" 2>&1) == *"$1"* ]]; }

# expect TEXT COMMAND...: the command prints the text, whether it succeeds or not
expect() { prints "$@" || fail "expected \"$1\" from ${*:2}: $("${@:2}" 2>&1)"; }

# await SECONDS COMMAND...
await() {
  local end=$((SECONDS + $1))
  until "${@:2}" > /dev/null 2>&1; do
    [ $SECONDS -lt $end ] || fail "timed out: ${*:2}: $("${@:2}" 2>&1)"
    sleep 1
  done
}

# secret NAME FILE=PATH...: creates it, or changes its content
secret() {
  local name=$1
  shift
  kubectl create secret generic "$name" "${@/#/--from-file=}" --dry-run=client -o yaml | kubectl apply -f - > /dev/null
}

# Issues or renews the certificate in the Secret `nodes`. All users have the password in the Secret `users`.
certificate() {
  if [ ! -d "$work/authority" ]; then
    weir security init "$work/authority" > /dev/null 2>&1
    openssl rand -hex 16 > "$work/password"
    secret users password="$work/password"
  fi
  weir security certificate "$work/authority" "$release.default" --out "$work/nodes.pem" \
    --host "*.$release-nodes.default.svc.cluster.local" --host "$release.default.svc.cluster.local" \
    --host=10.99.0.{1..5} > /dev/null
  secret nodes tls-combined.pem="$work/nodes.pem" ca.crt="$work/authority/authority.pem"
}

# The client settings of a user, for kcat and weir.
login() {
  printf '%s\n' security.protocol=SASL_SSL "ssl.ca.location=$work/authority/authority.pem" sasl.mechanism=SCRAM-SHA-512 \
    "sasl.username=$1" "sasl.password=$(cat "$work/password")"
}

# as USER COMMAND...
as() {
  login "$1" > "$work/$1.properties"
  WEIR_BOOTSTRAP=$(address 9092) WEIR_COMMAND_CONFIG=$work/$1.properties cluster weir "${@:2}"
}

node_pods() { kubectl get pods -l app.kubernetes.io/name=weir -o jsonpath='{.items[*].metadata.uid}'; }
broker_ids() { admin broker list | awk 'NR > 1 { printf "%s ", $1 }'; }

# connect PORT [USER]: where and how the load connects from now on
connect() { set_client inside "$(address "$1"),$(address "$1" "${pod%-*}-$((${pod##*-} + 1))")" "${@:2}"; }

# connect_external NODE_PORT [USER]: the same for a second client of the load, which takes turns with the first
connect_external() { set_client outside "10.99.0.1:$1,10.99.0.2:$(($1 + 1))" "${@:2}"; }

set_client() {
  {
    echo "bootstrap.servers=$2"
    [ $# = 2 ] || login "$3"
  } > "$work/next"
  mv "$work/next" "$work/$1.kcat"
}
kcat() { cluster client kcat -q -F "${client:-$work/inside.kcat}" "$@"; }

write_batch() {
  seq -f "$SRANDOM-%g" 30 > "$work/batch"
  if kcat -P -t orders -X acks=all -X message.timeout.ms=60000 -X sticky.partitioning.linger.ms=0 -E -l "$work/batch" 2> "$work/kcat.log"; then
    cat "$work/batch" >> "$work/acknowledged"
  else
    tail -n 3 "$work/kcat.log" >> "$work/faults"
  fi
}

# Writes numbers to the topic `orders`, and notes partitions that are below their minimum of two in-sync replicas.
start_load() {
  rm -f "$work/stop"
  touch "$work/acknowledged" "$work/faults"
  (
    while [ ! -e "$work/stop" ]; do
      for client in "$work"/*.kcat; do write_batch; done
      kcat -L -t orders 2> /dev/null | grep -E 'isrs: [0-9]*($|, )' >> "$work/faults" || true
      sleep 0.5
    done
  ) &
}

check_load() {
  touch "$work/stop"
  wait
  [ ! -s "$work/faults" ] || fail "the load saw: $(cat "$work/faults")"
  kcat -C -t orders -e | sort > "$work/read"
  [ -s "$work/acknowledged" ] || fail "no record was acknowledged"
  [ -z "$(sort "$work/acknowledged" | comm -23 - "$work/read")" ] || fail "records are lost"
  step "all $(wc -l < "$work/acknowledged") acknowledged records are there"
}
