# shellcheck shell=bash
# Three machines with the Debian package, and clients of Kafka, the registry and Kinesis. It needs root, and must be sourced in
# new namespaces: the package is installed into overlays of /etc, /usr and /var.

install_package() {
  local dir
  mount -t tmpfs tmpfs /run
  for dir in etc usr var; do
    mkdir -p /run/overlay/$dir/{upper,work}
    mount -t overlay overlay -o "lowerdir=/$dir,upperdir=/run/overlay/$dir/upper,workdir=/run/overlay/$dir/work" /$dir
  done
  mkdir -p /run/bin /run/systemd/system
  printf '#!/bin/sh\necho "$*" >> /run/systemctl.calls\n' > /run/bin/systemctl
  chmod +x /run/bin/systemctl
  PATH=/run/bin:$PATH dpkg -i "$1"
  cat > /run/bin/ssh <<'SSH'
#!/bin/bash
exec nsenter -t "$(cat "/run/$1/pid")" --net --mount --uts --wd="/run/$1/home" bash -e -c "${*:2}"
SSH
  # It knows only `systemctl restart weir`.
  cat > /run/bin/systemctl <<'SYSTEMCTL'
#!/bin/bash
unit() { sed -n "s/^$1=//p" /usr/lib/systemd/system/weir.service; }
if pid=$(cat "/run/$HOSTNAME/weir.pid" 2> /dev/null) && kill "$pid"; then
  while grep -qs '^State:.[^Z]' "/proc/$pid/status"; do sleep 0.1; done
fi
cd /
env -i setpriv --reuid "$(unit User)" --regid "$(unit User)" --clear-groups $(unit ExecStart) >> "$SESSION/nodes/$HOSTNAME.log" 2>&1 &
echo $! > "/run/$HOSTNAME/weir.pid"
SYSTEMCTL
  chmod +x /run/bin/*
  PATH=/run/bin:/usr/bin:/usr/sbin
}

create_machines() {
  local id node
  mkdir -p "$SESSION/nodes"
  ip link add lan up type bridge
  ip address add 192.0.2.100/24 dev lan
  for id in 1 2 3; do
    node=node$id
    echo "192.0.2.$id $node" >> /etc/hosts
    mkdir -p /run/$node/home
    cp -a /var/lib/weir /run/$node/data
    cp -a /etc/weir /run/$node/etc
    unshare --net --mount --uts bash -c "echo \$\$ > /run/$node/pid; exec sleep infinity" &
    until [ -s /run/$node/pid ]; do sleep 0.1; done
    ip link add $node up master lan type veth peer name eth0 netns "$(cat /run/$node/pid)"
    # shellcheck disable=SC2029 # The names expand here.
    ssh $node "hostname $node; mount --bind /run/$node/etc /etc/weir; mount --bind /run/$node/data /var/lib/weir
      ip link set lo up; ip link set eth0 up; ip address add 192.0.2.$id/24 dev eth0"
  done
}

# start_nodes SETTINGS FORMAT: with the settings of node 1, the registry and the AWS listener. FORMAT is a file with the
# command that formats a node.
start_nodes() {
  local id cluster
  cluster=$(weir storage random-uuid)
  for id in 1 2 3; do
    sed "s/^node.id=1/node.id=$id/; /^advertised/s/node1/node$id/g" "$1" > /run/node$id/etc/server.properties
    printf '%s\n' offsets.topic.num.partitions=1 weir.aws.anonymous.remote.enable=true \
      weir.registry.address=0.0.0.0:8081 weir.aws.address=0.0.0.0:4567 weir.{aws,registry}.hosts=node$id >> /run/node$id/etc/server.properties
    # shellcheck disable=SC2029 # The command expands here.
    ssh node$id "$(sed "s/ ID / $cluster /" "$2"); systemctl restart weir"
  done
  weir broker wait 3 -b node1:9092 --timeout 120
}

# The clients read their settings before each request.
use_open_listeners() {
  echo bootstrap.servers=node1:9092,node2:9092,node3:9092 > kcat.conf
  echo 'scheme=http login=() key=any:any' > clients.conf
}

use_credentials() {
  printf '%s\n' bootstrap.servers=node1:9095,node2:9095,node3:9095 security.protocol=SASL_SSL sasl.mechanism=SCRAM-SHA-512 \
    ssl.ca.location=authority/authority.pem sasl.username=billing "sasl.password=$(cat billing.password)" > next
  mv next kcat.conf
  echo "scheme=https login=(--user billing:$(cat billing.password)) key=$1" > next
  mv next clients.conf
}

# request PORT PATH OPTION...: like a load balancer, it tries the next node unless one has refused the client
request() {
  local node status response=response-$BASHPID
  for node in ${nodes:-node1 node2 node3 node1 node2 node3 node1 node2 node3}; do
    status=$(curl -s -o "$response" -w '%{http_code}' --noproxy '*' --max-time 20 --cacert authority/authority.pem "${@:3}" \
      "${scheme:?}://$node:$1$2" || true)
    case $status in 200) return ;; 4*) break ;; esac
    sleep 0.5
  done
  echo "$scheme, port $1: $status $(cat "$response")"
  return 1
}

kinesis() {
  request 4567 / --aws-sigv4 aws:amz:us-east-1:kinesis --user "${key:?}" -H "X-Amz-Target: Kinesis_20131202.$1" \
    -H 'Content-Type: application/x-amz-json-1.1' -d "$2"
}

# Each client makes one request.
round() {
  local scheme key login=()
  # shellcheck source=/dev/null
  . ./clients.conf
  echo kafka | kcat -q -E -F kcat.conf -P -t orders -X acks=all -X message.timeout.ms=60000 &&
    request 8081 /subjects/orders-value/versions/latest "${login[@]}" &&
    kinesis PutRecord '{"StreamName": "orders", "PartitionKey": "a", "Data": "a2luZXNpcw=="}'
}

reach_each_shard_through_each_node() {
  local scheme key login node hash
  local -x WEIR_BOOTSTRAP=node2:9094
  # shellcheck source=/dev/null
  . ./clients.conf
  [ -e billing.key ] || WEIR_BOOTSTRAP=node2:9092
  weir broker wait 1 --timeout 120
  weir partition elect preferred --all
  for node in node{1,2,3}; do
    for hash in 0 "15$(printf %037d 0)" "34$(printf %037d 0)"; do
      nodes="$node $node $node" kinesis PutRecord '{"StreamName": "orders", "PartitionKey": "a", "Data": "eA==", "ExplicitHashKey": "'"$hash"'"}'
    done
  done
}

start_clients() {
  use_open_listeners
  scheme=http key=any:any kinesis CreateStream '{"StreamName": "orders", "ShardCount": 3}'
  echo '"string"' > order.avsc
  weir schema create orders-value order.avsc --registry http://node1:8081
  touch rounds failures
  while [ ! -e stop ]; do
    if round > output 2>&1; then echo >> rounds; else echo "$(date +%T) failed: $(cat output)" >> failures; fi
    sleep 0.2
  done &
  clients=$!
}

# Waits for two more rounds, and prints the failures.
await_rounds() {
  local count=$(($(wc -l < rounds) + 2))
  until [ "$(wc -l < rounds)" -ge $count ] || [ -s failures ]; do sleep 0.2; done
  cat failures
}

stop_clients() {
  touch stop
  wait "$clients"
}
