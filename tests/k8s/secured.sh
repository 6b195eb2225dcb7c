#!/usr/bin/env bash
# A combined release is secured while it runs: without an outage, and with one.
# shellcheck source=tests/k8s/lib.sh
. "$(dirname "$0")/lib.sh"
pod=weir-node-0

echo '{image: {tag: one}, combined: true, schemaRegistry: {enabled: true}, external: {type: NodePort}}' > "$work/values.yaml"
secured=(--set security.certificate.secret=nodes --set-json 'security.users={"alice": {"secret": "users", "key": "password"}}')

serial() { openssl x509 -noout -serial; }
is_renewed() {
  local shown
  shown=$(cluster client openssl s_client -connect "$(address 9092)" -CAfile "$work/authority/authority.pem" < /dev/null | serial)
  [ "$shown" = "$(serial < "$work/nodes.pem")" ]
}
subjects() { cluster client curl -sS --noproxy '*' --cacert "$work/authority/authority.pem" "${@:2}" "$1://$(address 8081)/subjects"; }

step "nodes begin without TLS"
certificate
helm install --wait
admin topic create orders --partitions 6 > /dev/null
connect 9092
connect_external 31000
start_load

for stage in listeners nodes; do
  step "security.migration=$stage keeps the open clients"
  helm upgrade --wait "${secured[@]}" --set security.migration=$stage
  expect "[]" subjects http
done

step "the clients move, and security.migration=done closes the ports"
admin acl add --allow-principal User:alice --operation all --topic orders > /dev/null
connect 9095 alice
connect_external 31500 alice
secured+=(--set security.migration=done)
helm upgrade --wait "${secured[@]}"
! WEIR_BOOTSTRAP=$(address 9092) cluster weir topic list --timeout 3 > /dev/null 2>&1 || fail "port 9092 is open"
! WEIR_BOOTSTRAP=10.99.0.1:31000 cluster weir topic list --timeout 3 > /dev/null 2>&1 || fail "the external port is open"
expect 401 subjects https
expect "[]" subjects https --user "alice:$(cat "$work/password")"
expect AUTHORIZATION_FAILED as alice topic create other
cluster helm4 test weir --timeout 60s > /dev/null

step "a renewed certificate is used without a restart"
before=$(node_pods)
certificate
await 150 is_renewed
[ "$before" = "$(node_pods)" ] || fail "pods were replaced"

step "two more brokers, a rollout of both sets, and three brokers again"
helm upgrade --wait "${secured[@]}" --set broker.replicas=5
admin cluster rebalance --execute > /dev/null
secured+=(--set 'settings.log\.retention\.hours=72')
helm upgrade --wait "${secured[@]}" --set broker.replicas=5
expect log.retention.hours=72 kubectl get pod weir-broker-100 -o yaml
helm upgrade --wait "${secured[@]}"
[ "$(broker_ids)" = "0 1 2 " ] || fail "$(admin broker list)"
check_load
cluster helm4 uninstall weir --wait > /dev/null
kubectl delete pvc --all > /dev/null

step "without security.migration, all nodes change at the same time"
helm install --wait
helm upgrade "${secured[@]:0:4}"
command=$(grep -o 'kubectl .* delete pods.*' "$work/helm") || fail "Helm prints no command: $(cat "$work/helm")"
# shellcheck disable=SC2086 # Its words are ours.
cluster $command > /dev/null
await 120 as alice topic list
