#!/usr/bin/env bash
# A real Kubernetes on this machine: etcd, API server, controllers, scheduler, kubelets with containerd, kube-proxy, names, volumes that grow.
#
#   tests/k8s/cluster.sh up [MACHINES]     three by default, each a zone of its own: node0 in zone-0 ... DNS caches for DNS_SECONDS=5
#   tests/k8s/cluster.sh down
#   tests/k8s/cluster.sh kubectl ARG...    also helm (3) and helm4; paths of charts are absolute
#   tests/k8s/cluster.sh weir ARG...       target/release/weir as a client inside; `client` runs any other program so
#   tests/k8s/cluster.sh image FILE TAG    gives every machine an image of `make package`, as localhost/weir:TAG
#   tests/k8s/cluster.sh power-off N       ends the kubelet of a machine and all that runs in its pods; `power-on N`
#   tests/k8s/cluster.sh limit BYTES       no volume grows beyond it; `none` ends that
#   tests/k8s/cluster.sh cut N             lets no packet of its pods through; `join N`
#
# All of it lives in one namespace of networks, mounts and processes, with no way out of the machine, and ends with it. Needs root.
set -uo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# As the kernel names the files of loop devices.
home=$(realpath "$("$here/tools.sh" home)")
run=$home/run conf=$home/config pki=$home/config/pki packages=$home/debs/x
api=https://10.99.0.1:6443

inside() { nsenter -t "$(cat "$run/ns.pid")" -n -m -p -u "$@"; }
kubectl() { inside "$home/bin/kubectl" --kubeconfig "$conf/admin.kubeconfig" "$@"; }
ctr() { local n=$1; shift; inside "$packages/usr/bin/ctr" -a "/run/k8s/containerd$n.sock" -n k8s.io "$@"; }

# Starts a part of the cluster, and remembers its log.
part() {
  local name=$1
  shift
  setsid nice -n 5 nsenter -t "$(cat "$run/ns.pid")" -n -m -p -u env GOMAXPROCS=1 \
    PATH="$home/iptbin:$packages/usr/sbin:$packages/usr/bin:/usr/sbin:/usr/bin:/sbin:/bin" \
    XTABLES_LIBDIR="$packages/usr/lib/x86_64-linux-gnu/xtables" "$@" > "$run/$name.log" 2>&1 < /dev/null &
}

# until SECONDS COMMAND...
until_so() {
  local tries=$(($1 * 5))
  shift
  while ! "$@" > /dev/null 2>&1; do
    tries=$((tries - 1))
    [ $tries -gt 0 ] || { echo "k8s: this did not become so: $*; see $run" >&2; exit 1; }
    sleep 0.2
  done
}

# certificate NAME SUBJECT OTHER-NAMES: with a kubeconfig that uses it
certificate() {
  openssl ecparam -name prime256v1 -genkey -noout -out "$pki/$1.key"
  openssl req -new -key "$pki/$1.key" -subj "$2" -out "$pki/$1.csr"
  printf 'subjectAltName=%s\nextendedKeyUsage=serverAuth,clientAuth\n' "$3" > "$pki/$1.ext"
  openssl x509 -req -in "$pki/$1.csr" -CA "$pki/ca.crt" -CAkey "$pki/ca.key" -CAcreateserial -days 3650 -extfile "$pki/$1.ext" -out "$pki/$1.crt"
  cat > "$conf/$1.kubeconfig" <<Y
{apiVersion: v1, kind: Config, current-context: test, clusters: [{name: test, cluster: {server: "$api", certificate-authority: $pki/ca.crt}}],
 users: [{name: user, user: {client-certificate: $pki/$1.crt, client-key: $pki/$1.key}}], contexts: [{name: test, context: {cluster: test, user: user}}]}
Y
}

certificates() {
  [ -e "$pki/done" ] && return
  mkdir -p "$pki"
  openssl ecparam -name prime256v1 -genkey -noout -out "$pki/ca.key"
  openssl req -x509 -new -key "$pki/ca.key" -subj /CN=test-ca -days 3650 -out "$pki/ca.crt"
  openssl ecparam -name prime256v1 -genkey -noout -out "$pki/sa.key"
  openssl ec -in "$pki/sa.key" -pubout -out "$pki/sa.pub"
  certificate apiserver /CN=kube-apiserver DNS:localhost,DNS:kubernetes,DNS:kubernetes.default,DNS:kubernetes.default.svc,IP:127.0.0.1,IP:10.96.0.1,IP:10.99.0.1
  certificate admin /O=system:masters/CN=admin DNS:admin
  certificate manager /CN=system:kube-controller-manager DNS:manager
  certificate scheduler /CN=system:kube-scheduler DNS:scheduler
  certificate proxy /CN=system:kube-proxy DNS:proxy
  for n in 0 1 2 3 4; do certificate "node$n" "/O=system:nodes/CN=system:node:node$n" "DNS:node$n,IP:10.99.0.$((n + 1))"; done
  touch "$pki/done"
}

# The namespace, with what kubelets want to set of the kernel's settings as files of its own.
space() {
  cat > "$run/init.sh" <<'I'
mount --make-rshared /
ip link set lo up
ip addr add 10.99.0.1/32 dev lo
mount -t tmpfs tmpfs /run
mkdir /run/k8s
echo 1 > /proc/sys/net/ipv4/ip_forward
for file in vm/overcommit_memory vm/panic_on_oom kernel/panic kernel/panic_on_oops kernel/keys/root_maxkeys kernel/keys/root_maxbytes; do
  own=/run/k8s/$(echo $file | tr / _)
  cat /proc/sys/$file > "$own"
  mount --bind "$own" /proc/sys/$file
done
touch /run/k8s/ready
exec sleep infinity
I
  setsid unshare -n -m -p -u -f --kill-child --mount-proc bash "$run/init.sh" > "$run/init.log" 2>&1 < /dev/null &
  local unshare=$!
  until_so 10 grep -q . "/proc/$unshare/task/$unshare/children"
  tr -d ' ' < "/proc/$unshare/task/$unshare/children" > "$run/ns.pid"
  until_so 10 inside test -e /run/k8s/ready
}

control_plane() {
  local keys="--tls-cert-file=$pki/apiserver.crt --tls-private-key-file=$pki/apiserver.key --client-ca-file=$pki/ca.crt" manager
  part etcd "$packages/usr/bin/etcd" --data-dir "$run/etcd" --unsafe-no-fsync --log-level warn
  # Pods get the labels of their machine's zone, as they do by default from 1.35 on.
  part apiserver "$home/bin/kube-apiserver" --etcd-servers=http://127.0.0.1:2379 --advertise-address=10.99.0.1 $keys \
    --kubelet-client-certificate="$pki/admin.crt" --kubelet-client-key="$pki/admin.key" --kubelet-certificate-authority="$pki/ca.crt" \
    --kubelet-preferred-address-types=InternalIP --service-account-issuer=https://kubernetes.default.svc --service-account-key-file="$pki/sa.pub" \
    --service-account-signing-key-file="$pki/sa.key" --service-cluster-ip-range=10.96.0.0/16 --authorization-mode=Node,RBAC \
    --enable-admission-plugins=NodeRestriction --feature-gates=PodTopologyLabelsAdmission=true
  until_so 60 kubectl get --raw=/readyz
  manager="--kubeconfig=$conf/manager.kubeconfig --authentication-kubeconfig=$conf/manager.kubeconfig --authorization-kubeconfig=$conf/manager.kubeconfig"
  part manager "$home/bin/kube-controller-manager" --leader-elect=false $manager --service-account-private-key-file="$pki/sa.key" \
    --root-ca-file="$pki/ca.crt" --use-service-account-credentials --node-monitor-grace-period=20s
  part scheduler "$home/bin/kube-scheduler" --leader-elect=false --kubeconfig="$conf/scheduler.kubeconfig" \
    --authentication-kubeconfig="$conf/scheduler.kubeconfig" --authorization-kubeconfig="$conf/scheduler.kubeconfig"
}

# machine N: a containerd and a kubelet, in control groups and a network of their own
machine() {
  local n=$1 group
  inside ip addr add "10.99.0.$((n + 1))/32" dev lo 2> /dev/null
  for group in cpu cpuacct cpuset memory devices freezer blkio pids systemd unified; do mkdir -p "/sys/fs/cgroup/$group/k8st-node$n"; done
  for group in cpus mems; do cat "/sys/fs/cgroup/cpuset/cpuset.$group" > "/sys/fs/cgroup/cpuset/k8st-node$n/cpuset.$group"; done
  mkdir -p "$conf/cni$n" "$run/kubelet$n"
  cat > "$conf/cni$n/10.conflist" <<Y
{"cniVersion": "1.0.0", "name": "k8s", "plugins": [{"type": "bridge", "bridge": "cni$n", "isGateway": true, "ipMasq": false, "hairpinMode": true,
 "ipam": {"type": "host-local", "dataDir": "/run/k8s/ipam$n", "ranges": [[{"subnet": "10.244.$n.0/24"}]], "routes": [{"dst": "0.0.0.0/0"}]}}]}
Y
  cat > "$conf/containerd$n.toml" <<Y
version = 2
root = "$run/containerd$n"
state = "/run/k8s/containerd$n"
disabled_plugins = ["io.containerd.snapshotter.v1.btrfs", "io.containerd.snapshotter.v1.zfs", "io.containerd.snapshotter.v1.aufs",
  "io.containerd.snapshotter.v1.devmapper", "io.containerd.nri.v1.nri"]
[grpc]
  address = "/run/k8s/containerd$n.sock"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "localhost/pause:1"
  restrict_oom_score_adj = true
  enable_unprivileged_ports = true
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "$packages/usr/lib/cni"
    conf_dir = "$conf/cni$n"
  [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
    runtime_type = "io.containerd.runc.v2"
    [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc.options]
      BinaryName = "$packages/usr/sbin/runc"
Y
  cat > "$conf/kubelet$n.yaml" <<Y
---
{apiVersion: kubelet.config.k8s.io/v1beta1, kind: KubeletConfiguration, address: 10.99.0.$((n + 1)), healthzBindAddress: 10.99.0.$((n + 1)),
 cgroupDriver: cgroupfs, cgroupRoot: /k8st-node$n, containerRuntimeEndpoint: "unix:///run/k8s/containerd$n.sock", failSwapOn: false,
 authentication: {anonymous: {enabled: false}, webhook: {enabled: true}, x509: {clientCAFile: $pki/ca.crt}}, authorization: {mode: Webhook},
 tlsCertFile: $pki/node$n.crt, tlsPrivateKeyFile: $pki/node$n.key, clusterDNS: [10.96.0.10], clusterDomain: cluster.local, resolvConf: "",
 evictionHard: {memory.available: "0%", nodefs.available: "0%", nodefs.inodesFree: "0%", imagefs.available: "0%"}, imageGCHighThresholdPercent: 100,
 podLogsDir: $run/logs$n, makeIPTablesUtilChains: false, oomScoreAdj: 0, nodeStatusUpdateFrequency: 4s, volumeStatsAggPeriod: 10s, syncFrequency: 5s}
Y
  part "containerd$n" containerd -c "$conf/containerd$n.toml"
  until_so 20 ctr "$n" version
  ctr "$n" images import "$home/images/pause.tar" > /dev/null
  kubelet "$n"
}

kubelet() {
  part "kubelet$1" "$home/bin/kubelet" --config="$conf/kubelet$1.yaml" --kubeconfig="$conf/node$1.kubeconfig" --hostname-override="node$1" \
    --node-ip="10.99.0.$(($1 + 1))" --root-dir="$run/kubelet$1" --node-labels="topology.kubernetes.io/zone=zone-$1"
}

are_ready() { [ "$(kubectl get nodes --no-headers 2> /dev/null | grep -cw Ready)" = "$1" ]; }

up() {
  local machines=${1:-3} n
  down
  mkdir -p "$run" "$conf"
  certificates > "$run/pki.log" 2>&1
  space
  control_plane
  for n in $(seq 0 $((machines - 1))); do machine "$n"; done
  part proxy "$home/bin/kube-proxy" --kubeconfig="$conf/proxy.kubeconfig" --hostname-override=node0 --proxy-mode=iptables --conntrack-max-per-core=0 \
    --conntrack-tcp-timeout-established=0 --conntrack-tcp-timeout-close-wait=0
  cat > "$conf/Corefile" <<Y
.:53 {
  errors
  kubernetes cluster.local in-addr.arpa {
    kubeconfig $conf/admin.kubeconfig
    pods insecure
    ttl ${DNS_SECONDS:-5}
  }
  cache ${DNS_SECONDS:-5}
}
Y
  part coredns "$home/bin/coredns" -conf "$conf/Corefile"
  printf 'nameserver 10.99.0.1\nsearch default.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n' > "$conf/resolv.conf"
  part volumes python3 -u "$here/volumes.py" "$pki" "$run/volumes"
  kubectl apply -f "$here/objects.yaml" > /dev/null
  # Of the Prometheus operator: its objects are taken, and nobody acts upon them.
  kubectl apply --server-side -f "$home/crds" > /dev/null
  until_so 60 are_ready "$machines"
}

down() {
  local device
  [ -s "$run/ns.pid" ] || return 0
  kill -9 "$(cat "$run/ns.pid")" 2> /dev/null && sleep 2
  for device in $(losetup -a | grep "$run/volumes" | cut -d: -f1); do losetup -d "$device"; done
  for _ in 1 2 3; do
    find /sys/fs/cgroup -depth -type d \( -path '*/k8st-node*' -o -path '/sys/fs/cgroup/*/k8s.io*' \) -exec rmdir {} + 2> /dev/null
  done
  rm -rf "$run"
}

power_off() {
  local process words
  for process in /proc/[0-9]*; do
    words=$(tr '\0' ' ' < "$process/cmdline" 2> /dev/null) || continue
    case $words in
      *kubelet*"hostname-override=node$1 "*) kill -9 "${process#/proc/}" ;;
      *containerd-shim-runc-v2*"containerd$1.sock"*) kill -9 $(cat "$process"/task/*/children) 2> /dev/null ;;
    esac
  done
}

# A program that finds the cluster's names.
client() { inside unshare -m --propagation private sh -c 'mount --bind "$0" /etc/resolv.conf; exec "$@"' "$conf/resolv.conf" "$@"; }

image() {
  local n name
  name=$(tar -xOf "$1" ./index.json | grep -om1 'localhost/weir:[^"]*')
  for n in $(kubectl get nodes -o name | sed 's/.*node//'); do
    ctr "$n" images import --base-name localhost/weir "$1" > /dev/null
    ctr "$n" images tag --force "$name" "localhost/weir:$2" > /dev/null
  done
}

command=${1:-}
[ $# -gt 0 ] && shift
case $command in
  up | down | kubectl | client | image) "$command" "$@" ;;
  helm | helm4)
    inside env HELM_CACHE_HOME="$run/helm" HELM_CONFIG_HOME="$run/helm" HELM_DATA_HOME="$run/helm" "$home/bin/$command" --kubeconfig "$conf/admin.kubeconfig" "$@"
    ;;
  weir) client env -u WEIR_BINARY WEIR_BOOTSTRAP="${WEIR_BOOTSTRAP:-weir-broker-100.weir-nodes:9092,weir-broker-101.weir-nodes:9092}" "${WEIR_BINARY:-$here/../../target/release/weir}" "$@" ;;
  power-off) power_off "$1" ;;
  power-on) kubelet "$1" ;;
  limit) if [ "$1" = none ]; then rm -f "$run/volumes/limit"; else echo "$1" > "$run/volumes/limit"; fi ;;
  cut | join)
    inside env PATH="$home/iptbin:$PATH" XTABLES_LIBDIR="$packages/usr/lib/x86_64-linux-gnu/xtables" \
      iptables "$([ "$command" = cut ] && echo -I || echo -D)" FORWARD -i "cni$1" -j DROP
    ;;
  *) sed -n '2,13p' "$0" >&2; exit 2 ;;
esac
