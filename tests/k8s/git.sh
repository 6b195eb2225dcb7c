#!/usr/bin/env bash
# A secured release in the order of Argo CD, on a platform with rules. Start the cluster with DNS_SECONDS=30.
# shellcheck source=tests/k8s/lib.sh
. "$(dirname "$0")/lib.sh"

cat > "$work/values.yaml" <<'VALUES'
image: {tag: one}
minReadySeconds: 35
controller: &rules
  podSpec: {tolerations: [{key: kafka, operator: Exists}]}
  resources: {limits: {cpu: 1, memory: 512Mi}}
broker: {<<: *rules, replicas: 5}
security:
  certificate: {secret: nodes}
  serviceAccounts: {issuer: "https://kubernetes.default.svc"}
apply:
  topics:
    orders: {partitions: 20, config: {retention.ms: 7d}}
    visits: {}
  users:
    load: {password: {secret: users, key: password}, produce: [orders], consume: {topics: [orders, visits]}}
    "system:serviceaccount:default:shop": {produce: [visits]}
VALUES
alice=(--set-json 'apply.users.alice={"password": {"secret": "users", "key": "password"}, "produce": ["visits"]}')

# with_token ACCOUNT AUDIENCE: a pod produces a record. Prints its output and how it ended.
with_token() {
  kubectl delete pod client --ignore-not-found > /dev/null
  kubectl create -f - > /dev/null <<POD
apiVersion: v1
kind: Pod
metadata: {name: client}
spec:
  restartPolicy: Never
  serviceAccountName: $1
  tolerations: [{key: kafka, operator: Exists}]
  containers:
    - name: client
      image: localhost/weir:one
      args: [produce, visits, --value, from-$1, -b, "weir.default.svc.cluster.local:9092", --command-config, /weir/settings]
      resources: {limits: {cpu: 1, memory: 128Mi}}
      volumeMounts: [{name: weir, mountPath: /weir}]
  volumes:
    - name: weir
      projected: {sources: [{secret: {name: client}}, {serviceAccountToken: {audience: $2, path: token}}]}
POD
  kubectl wait pod client --for 'jsonpath={.status.containerStatuses[0].state.terminated}' --timeout 90s > /dev/null
  kubectl logs client
  kubectl get pod client -o 'jsonpath={.status.containerStatuses[0].state.terminated.reason}'
}

step "the first sync installs five brokers, topics and users"
kubectl taint nodes --all kafka=only:NoSchedule > /dev/null
kubectl create quota platform --hard limits.cpu=20,limits.memory=20Gi > /dev/null
certificate
sync "${alice[@]}"
expect "100 101 102 103 104 " broker_ids
as alice produce visits --value from-alice > /dev/null
connect 9092 load
start_load

step "a pod produces with its own token, but not with another audience or without an ACL"
kubectl create serviceaccount shop > /dev/null
printf '%s\n' security.protocol=SASL_SSL ssl.ca.location=/weir/ca.crt sasl.mechanism=OAUTHBEARER \
  "sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;" \
  sasl.oauthbearer.token.endpoint.url=file:/weir/token > "$work/settings"
secret client settings="$work/settings" ca.crt="$work/authority/authority.pem"
expect Completed with_token shop default-weir
expect from-shop as load consume visits --from earliest -e
expect "uthentication failed" with_token shop another-cluster
expect AUTHORIZATION_FAILED with_token default default-weir

step "a change by hand is undone"
admin config set topic orders retention.ms=30d > /dev/null
await 60 prints 604800000 admin config describe topic orders

step "the volumes grow, and no node restarts"
before=$(node_pods)
values=(--set broker.volume.growTo=2Gi)
sync "${alice[@]}" "${values[@]}"
[ "$(kubectl get pvc --no-headers | grep -c 'data-weir-broker-.* 2147483648 ')" = 5 ] || fail "$(kubectl get pvc)"
[ "$before" = "$(node_pods)" ] || fail "pods were replaced"

step "three brokers are too few for a topic: the sync fails, and all five stay"
admin topic create wide --partitions 5 --replication-factor 4 > /dev/null
values+=(--set broker.replicas=3)
! argo 40 "${alice[@]}" "${values[@]}" 2> /dev/null || fail "the sync succeeded"
await 60 prints "cannot be drained" kubectl logs deployment/weir-reconciler
[ "$before" = "$(node_pods)" ] || fail "$(admin broker list)"

step "without that topic, five brokers become three"
admin topic delete wide > /dev/null
sync "${alice[@]}" "${values[@]}"
[ "$(broker_ids)" = "100 101 102 " ] || fail "$(admin broker list)"
[[ $before == "$(node_pods | cut -d' ' -f1-3)"* ]] || fail "pods were replaced"

step "a user who leaves the values is revoked"
sync "${values[@]}"
expect "Authentication failed" as alice topic list
! prints alice admin acl list || fail "$(admin acl list)"

step "a new setting restarts the nodes one by one"
sync "${values[@]}" --set 'settings.log\.retention\.hours=72'
check_load
