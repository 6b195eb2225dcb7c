#!/usr/bin/env bash
# A release of the chart of 0.3.0 is upgraded and rolled back: released.sh helm|argo. It needs that image as localhost/weir:old.
# shellcheck source=tests/k8s/lib.sh
. "$(dirname "$0")/lib.sh"
tool=$1 new=$chart old=$work/helm-0.3.0/helm

mkdir "$work/helm-0.3.0"
git -C "$here/../.." archive 18b91f74 helm | tar -x -C "$work/helm-0.3.0"
grep -v minReadySeconds "$common" > "$work/common.yaml"
common=$work/common.yaml
cat > "$work/values.yaml" <<'VALUES'
broker: {autoscaling: {enabled: true, maxReplicas: 5, intervalSeconds: 5}}
security:
  certificate: {secret: nodes}
  superUsers: [load]
  users: {load: {secret: users, key: password}}
VALUES

# Argo CD keeps the number of brokers of that chart only with `ignoreDifferences`, for which the values stand in.
to_old() {
  chart=$old
  if [ "$tool" = helm ]; then
    cluster helm4 rollback weir 2 --wait --timeout 400s > "$work/helm" 2>&1 || fail "$(cat "$work/helm")"
  else
    sync --set image.tag=old,broker.replicas=4
  fi
}

state() {
  broker_ids
  kubectl get pvc -o jsonpath='{range .items[*]}{.metadata.uid} {.status.capacity.storage} {end}'
  admin user list
}

are_grown() { [ "$(kubectl get pvc --no-headers | grep -c 'data-weir-broker-.* 2147483648 ')" = 4 ]; }

step "0.3.0 runs with grown volumes and a fourth broker"
certificate
chart=$old
# That chart cannot install a secured cluster under Argo CD with its check.
if [ "$tool" = helm ]; then helm install --wait --set image.tag=old; else sync --set image.tag=old,upgradeCheckSeconds=0; fi
kubectl scale statefulset weir-broker --replicas 4 > /dev/null
await 120 prints "100 101 102 103 " broker_ids
admin config set broker default weir.storage.autoscaling.min.bytes=$((2 << 30)) > /dev/null
await 180 are_grown
# As the manual says, this revision stores the present number of brokers.
[ "$tool" != helm ] || helm upgrade --wait --set image.tag=old
admin topic create orders --partitions 12 > /dev/null
before=$(state)
connect 9092 load
start_load

step "the upgrade keeps the brokers, volumes and users"
chart=$new
if [ "$tool" = helm ]; then helm upgrade --wait --set image.tag=one; else sync --set image.tag=one; fi
expect weir:one kubectl get pod weir-broker-100 -o yaml
expect "$before" state

step "so does the rollback"
to_old
expect weir:old kubectl get pod weir-broker-100 -o yaml
expect "$before" state
check_load
