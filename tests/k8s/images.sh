#!/usr/bin/env bash
# Runs the container images on the containerd of `make k8s`, without Kubernetes: images.sh [DIRECTORY]
#
# DIRECTORY has the files of `make package`. If it has image indexes, it uses them, and also runs their arm64 images under
# emulation. It needs root, and runs in new namespaces without outside access.
set -euo pipefail
[ $$ = 1 ] || exec unshare --net --uts --pid --kill-child --mount-proc "$0" "$@"
root=$(cd "$(dirname "$0")/../.." && pwd)
packages=${1:-$root/target/package}
home=$("$root/tests/k8s/tools.sh" home)
version=$(sed -n 's/^version = "\(.*\)"/\1/p' "$root/Cargo.toml")
weir=localhost/weir:$version testcontainers=localhost/weir-testcontainers:8.0.0
export PATH=$home/iptbin:$home/debs/x/usr/sbin:$home/debs/x/usr/bin:$PATH CONTAINERD_ADDRESS=/run/containerd/containerd.sock
fail() { echo "images.sh: $*" >&2; exit 1; }

wait_for() {
  local deadline=$((SECONDS + 120))
  until "$@" > /dev/null 2>&1; do
    ((SECONDS < deadline)) || fail "timed out: $*; $(tail -n 20 /run/*.log)"
    sleep 0.2
  done
}

start_containerd() {
  printf '%s\n' 'version = 2' 'root = "/run/images"' \
    'disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]' > /run/containerd.toml
  containerd -c /run/containerd.toml > /run/containerd.log 2>&1 &
  wait_for ctr version
}

# Containers use the network "container". Its port P is published on loopback as 1P, and 9092 also as itself.
create_network() {
  local port
  ip link set lo up
  ip netns add container
  ip link add outside up type veth peer name eth0 netns container
  ip address add 192.0.2.2/24 dev outside
  printf '%s\n' 'link set lo up' 'link set eth0 up' 'address add 192.0.2.1/24 dev eth0' | ip -n container -batch -
  echo 1 > /proc/sys/net/ipv4/conf/outside/route_localnet
  iptables -t nat -A POSTROUTING -o outside -j MASQUERADE
  for port in 9092 19092 19093 19096 19644; do
    iptables -t nat -A OUTPUT -p tcp -d 127.0.0.1 --dport $port -j DNAT --to-destination "192.0.2.1:${port#1}"
  done
}

has_no_containers() { [ -z "$(ctr containers list -q)" ]; }

remove_containers() {
  local name
  for name in $(ctr tasks list -q); do ctr tasks kill --signal KILL "$name" || true; done
  wait_for has_no_containers
}

run() { ctr run --rm --cgroup '' --seccomp --with-ns network:/run/netns/container "$@" < /dev/null; }

# serves ARG...: the container "node" serves a client, and stops cleanly.
serves() {
  run "$@" > /run/node.log 2>&1 &
  wait_for curl -fsS --noproxy '*' http://127.0.0.1:19644/readyz
  echo hello | timeout 60 kcat -b 127.0.0.1:9092 -P -t greetings
  [ "$(timeout 60 kcat -b 127.0.0.1:9092 -C -t greetings -q -e)" = hello ] || fail "cannot read the record: $(cat /run/node.log)"
  ctr tasks kill node
  wait $! || fail "the node did not stop cleanly: $(cat /run/node.log)"
}

# The emulator is mounted with its libraries, so the kernel needs no handler for arm64 programs.
check_arm64() {
  local qemu file program options=(--platform linux/arm64 --env QEMU_CPU=neoverse-n1)
  qemu=$(type -P qemu-aarch64) || fail "qemu-aarch64 is missing; run 'tools/deps.sh arm64'"
  for file in "$qemu" $(ldd "$qemu" | grep -oE '/[^ ]+'); do options+=(--mount "type=bind,src=$file,dst=$file,options=bind:ro"); done
  serves "${options[@]}" "$weir" node "$qemu" /usr/bin/weir server
  for program in weir sh cat cut grep hostname sed sleep; do
    run "${options[@]}" "$testcontainers" "$program" "$qemu" "/usr/bin/$program" --version > /dev/null
  done
  echo "ok: the arm64 images"
}

mount -t tmpfs tmpfs /run
create_network
start_containerd
trap remove_containers EXIT
arch=multiarch
[ -e "$packages/weir-$version-$arch.oci.tar" ] || arch=amd64
for file in "weir-$version-$arch.oci.tar" "testcontainers-weir-$version-$arch.tar"; do
  ctr images import --all-platforms "$packages/$file" > /dev/null
done
serves "$weir" node
echo "ok: weir-$version-$arch.oci.tar"
mkdir /run/module
for module in java-apache java-confluent java-zookeeper python python-kraft go node node-sasl own-settings; do
  "$root/tests/tests/release/package/testcontainers.sh" $module /run/module $testcontainers > /run/records
  [ "$(cat /run/records)" = hello ] || fail "$module: cannot read the record"
  remove_containers
  echo "ok: $module"
done
if [ $arch = multiarch ]; then check_arm64; else echo "SKIPPED: no image index; 'make package ARCH=arm64' adds it"; fi
