#!/usr/bin/env bash
# A standby in the order of Argo CD, and a quorum that has lost two of its three volumes.
# shellcheck source=tests/k8s/lib.sh
. "$(dirname "$0")/lib.sh"

echo '{image: {tag: one}, combined: true}' > "$work/values.yaml"
single=(--set "controller.replicas=1,broker.replicas=1")
topic() { echo "apply.topics.$1.partitions=1"; }

step "the reconciler creates a pair, and applies no objects to the standby"
release=weir-east
sync "${single[@]}" --set "$(topic orders)"
echo "bootstrap.servers=$(address 9092 weir-east-node-0)" > "$work/primary.properties"
secret link primary.properties="$work/primary.properties"
release=weir-west pod=weir-west-node-0
standby=("${single[@]}" --set "standby.secret=link,$(topic later)" --set 'standby.settings.partner\.wait\.ms=3000000')
sync "${standby[@]}"
await 60 prints orders admin topic list
expect 3000000 admin config describe mirror dr
! prints later admin topic list || fail "the standby has its own topic"

step "after a failover, a sync succeeds and applies them"
kubectl delete statefulset weir-east-node > /dev/null
kubectl wait --for delete pod/weir-east-node-0 --timeout 120s > /dev/null
admin mirror failover dr --force --execute > /dev/null 2>&1 || fail "$(admin mirror failover dr --force --execute 2>&1)"
kubectl delete secret link > /dev/null
sync "${standby[@]}" --set "$(topic newest)"
expect later admin topic list
kubectl delete statefulsets,deployments --all > /dev/null

step "two of three nodes lose their volumes, and the third forces a quorum"
release=weir pod=weir-node-0
helm install --wait
admin produce orders --value paid > /dev/null
restart() { kubectl delete pods -l app.kubernetes.io/instance=weir,app.kubernetes.io/name=weir --grace-period 10 > /dev/null; }
helm upgrade --set offline=true
kubectl delete pvc data-weir-node-1 data-weir-node-2 --wait=false > /dev/null
restart
await 120 admin controller force-quorum --config /etc/weir/0.properties
admin controller force-quorum --config /etc/weir/0.properties --execute > /dev/null 2>&1
helm upgrade --set offline=false
restart
await 180 prints paid admin consume orders --from earliest -e --timeout 5
kubectl rollout status statefulset/weir-node --timeout 180s > /dev/null
