#!/usr/bin/env bash
# A secured release on a cluster that runs: `tests/k8s/cluster.sh up`, an image as localhost/weir:one, and then
#
#   tests/k8s/secured.sh            each step has a line; the first promise that is broken ends it, with what was said instead
#
# Certificates and passwords are made for it, and removed with it.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
release=secured
names=$release-weir-nodes.default.svc.cluster.local
# Machines reach pods, and no addresses of Services.
broker=$release-weir-node-0.$names:9092

cluster() { "$here/cluster.sh" "$@"; }
kubectl() { cluster kubectl "$@"; }
weir() { "${WEIR_BINARY:-$here/../../target/release/weir}" "$@"; }
step() { printf '%(%T)T %s\n' -1 "$*"; }
fail() { echo "secured: $*" >&2; exit 1; }

# helm COMMAND VALUES...: the newest Helm with the chart
chart() {
  local command=$1
  shift
  cluster helm4 "$command" $release "$here/../../helm" -f "$here/values.yaml" --set image.tag=one,combined=true "$@" > "$work/helm" 2>&1 ||
    fail "$(cat "$work/helm")"
}

# says TEXT COMMAND...: whatever becomes of the command, it says so
says() {
  local text=$1 told
  shift
  told=$("$@" 2>&1) || true
  [[ $told == *"$text"* ]] || fail "\"$text\" was expected of $*: $told"
}

# until_so SECONDS COMMAND...
until_so() {
  local end=$((SECONDS + $1))
  shift
  until "$@" > /dev/null 2>&1; do
    [ $SECONDS -lt $end ] || fail "this did not become so: $*"
    sleep 1
  done
}

# secret NAME FILE=PATH...: makes it, or gives it another content
secret() {
  local name=$1
  shift
  kubectl create secret generic "$name" "${@/#/--from-file=}" --dry-run=client -o yaml | kubectl apply -f - > /dev/null
}

certificate() {
  weir security certificate "$work/authority" $release-weir.default --host "*.$names" --host "$release-weir.default.svc.cluster.local" --out "$work/nodes.pem" > /dev/null
  secret nodes tls-combined.pem="$work/nodes.pem" ca.crt="$work/authority/authority.pem"
}

# What a broker shows to clients.
shown() {
  cluster client openssl s_client -connect "$broker" -CAfile "$work/authority/authority.pem" -verify_return_error < /dev/null 2> /dev/null |
    openssl x509 -noout -serial
}
is_renewed() { [ "$(shown)" = "$(openssl x509 -noout -serial < "$work/nodes.pem")" ]; }

# as USER PASSWORD COMMAND...: a client that logs in
as() {
  local user=$1 password=$2
  shift 2
  cat > "$work/$user.properties" <<P
security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location=$work/authority/authority.pem
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="$user" password="$password";
P
  WEIR_BOOTSTRAP=$broker WEIR_COMMAND_CONFIG=$work/$user.properties cluster weir "$@"
}
admin() { kubectl exec $release-weir-node-0 -- weir "$@"; }

weir security init "$work/authority" > /dev/null 2>&1
openssl rand -hex 16 > "$work/password"
password=$(cat "$work/password")

step "nodes begin without TLS"
chart install --wait --timeout 180s
cluster helm4 test $release --timeout 60s > /dev/null

step "they get a certificate, and all change at once"
certificate
nodes=(--set security.certificate.secret=nodes)
chart upgrade "${nodes[@]}"
command=$(grep -o 'kubectl .* delete pods.*' "$work/helm") || fail "Helm does not say how: $(cat "$work/helm")"
# shellcheck disable=SC2086 # Its words are ours.
cluster $command > /dev/null
kubectl rollout status "statefulset/$release-weir-node" --timeout 180s > /dev/null
cluster helm4 test $release --timeout 60s > /dev/null

step "a user has the password of a Secret"
secret passwords alice="$work/password"
nodes+=(--set-json 'security.users={"alice": {"secret": "passwords", "key": "alice"}}')
chart upgrade --wait --timeout 180s "${nodes[@]}"
says AUTHORIZATION_FAILED as alice "$password" topic create orders
admin acl add --allow-principal User:alice --operation all --topic orders --group orders > /dev/null
as alice "$password" topic create orders > /dev/null
as alice "$password" produce orders --value hello > /dev/null
says hello as alice "$password" consume orders --from earliest --max 1 --timeout 30
says "Authentication failed" as alice wrong topic list

step "a renewed certificate counts without a restart"
before=$(kubectl get pods -o jsonpath='{.items[*].metadata.uid}')
certificate
until_so 150 is_renewed
[ "$before" = "$(kubectl get pods -o jsonpath='{.items[*].metadata.uid}')" ] || fail "pods were replaced"

step "more brokers, and fewer: they are drained by the certificate"
chart upgrade --wait --timeout 180s "${nodes[@]}" --set broker.replicas=4
admin topic create many --partitions 12 > /dev/null
[[ $(admin broker list) =~ 100\ .*false\ +[1-9] ]] || fail "the new broker leads nothing: $(admin broker list)"
chart upgrade --wait --timeout 300s "${nodes[@]}"
says hello as alice "$password" consume orders --from earliest --max 1 --timeout 30

cluster helm4 uninstall $release > /dev/null
step "all of it is so"
