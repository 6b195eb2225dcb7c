#!/usr/bin/env bash
# Takes the steps of one Kafka module of Testcontainers in the image, and then uses the node with kcat. It needs root.
#
#   testcontainers.sh MODULE ROOT USER WORKING-DIRECTORY VARIABLE...
#       In new namespaces, in a copy of the unpacked image ROOT. The last three come from the image's configuration.
#   testcontainers.sh MODULE DIRECTORY IMAGE
#       On the containerd of tests/k8s/images.sh, which publishes the port P as 1P. DIRECTORY is empty.
set -euo pipefail
[[ $# = 3 || $$ = 1 ]] || exec unshare --net --uts --pid --kill-child --mount-proc "$0" "$@"
module=$1 root=$2-$1 variables=("${@:5}")
cp -a "$2" "$root"
trap '[ $? = 0 ] || cat "$root.log" >&2' EXIT
mkdir -p "$root"/{dev,proc,tmp,usr/sbin,etc/kafka/secrets}
printf '127.0.0.1 localhost\n192.0.2.1 container\n' > "$root/etc/hosts"
touch "$root.log"

wait_for() {
  until "$@"; do
    kill -0 $!
    ((SECONDS < 120))
    sleep 0.05
  done
}

if [ $# = 3 ]; then
  image=$3 published=1
  inside() { ctr tasks exec --exec-id "$RANDOM" "$module" "$@" < /dev/null; }
  find_process() { process=$(ctr tasks list | awk -v name="$module" '$1 == name && $3 == "RUNNING" {print $2}') && [ -n "$process" ]; }
  # As with the modules, the container waits until its script is copied into it.
  start_container() {
    ctr run --rm --cgroup '' --seccomp --hostname container --with-ns network:/run/netns/container "${variables[@]/#/--env=}" \
      "$image" "$module" sh -c "until [ -f $file ]; do sleep 0.1; done; $interpreter $file" > "$root.log" 2>&1 &
    wait_for find_process
    cp -r "$root/etc" "/proc/$process/root"
    cp "$root$file" "/proc/$process/root$file.new"
    mv "/proc/$process/root$file"{.new,}
  }
else
  user=$3 directory=$4 published=''
  inside() {
    env -i "${variables[@]}" "$(type -P unshare)" --root "$root" --wd "$directory" --setuid "${user%:*}" --setgid "${user#*:}" "$@"
  }
  start_container() {
    ip link set lo up
    ip address add 192.0.2.1/32 dev lo
    hostname container
    touch "$root"/dev/{null,urandom}
    for device in null urandom; do mount --bind "/dev/$device" "$root/dev/$device"; done
    mount -t proc proc "$root/proc"
    inside sh -c "sleep 0.1 && $interpreter $file" > "$root.log" 2>&1 &
  }
fi

port=9093 broker_port=9092 http_port=9644 host=container
[[ $module != java-apache && $module != java-confluent ]] || port=9092 broker_port=9093
[[ $module != python* ]] || host="\$(hostname -i | cut -d' ' -f1)"
listeners=PLAINTEXT://0.0.0.0:$port,BROKER://0.0.0.0:$broker_port
advertised=PLAINTEXT://localhost:$published$port,BROKER://$host:$broker_port
protocols=BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT
scripts=/etc/confluent/docker id=4L6g3nShT-eMCtK--X86sw
file=/tmp/start.sh interpreter='' steps=() client=() line='Transitioning from RECOVERY to RUNNING'

use_kraft() {
  listeners+=,CONTROLLER://0.0.0.0:9094 protocols+=,CONTROLLER:PLAINTEXT
  variables+=(KAFKA_NODE_ID=1 'KAFKA_PROCESS_ROLES=broker,controller' KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER
    KAFKA_CONTROLLER_QUORUM_VOTERS=1@localhost:9094)
  [ "$module" = go ] || variables+=("CLUSTER_ID=$id")
}

use_zookeeper() {
  steps+=('echo clientPort=2181 > zookeeper.properties' 'zookeeper-server-start zookeeper.properties &'
    'export KAFKA_ZOOKEEPER_CONNECT=localhost:2181')
  line='[KafkaServer id=1] started'
}

format_with() { # OPTIONS
  steps+=("sed -i /KAFKA_ZOOKEEPER_CONNECT/d $scripts/configure"
    "echo 'kafka-storage format --ignore-formatted -c /etc/kafka/kafka.properties $1' >> $scripts/configure")
}

use_sasl() {
  local store=/etc/kafka/secrets/server.keystore.pfx
  openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -keyout "$root.key" -out "$root.pem" 2> /dev/null
  openssl pkcs12 -export -inkey "$root.key" -in "$root.pem" -passout pass:store > "$root$store"
  port=9096 listeners+=,SECURE://0.0.0.0:9096 advertised+=,SECURE://localhost:${published}9096 protocols+=,SECURE:SASL_SSL
  variables+=(KAFKA_SSL_{PROTOCOL=TLSv1.2,KEYSTORE_LOCATION="$store",KEYSTORE_PASSWORD=store,KEYSTORE_TYPE=PKCS12}
    KAFKA_SASL_ENABLED_MECHANISMS=SCRAM-SHA-512
    'KAFKA_LISTENER_NAME_SECURE_SCRAM-SHA-512_SASL_JAAS_CONFIG=org.apache.kafka.common.security.scram.ScramLoginModule required;')
  format_with "-t $id --add-scram \"SCRAM-SHA-512=[name=ann,password=example]\""
  client=(-X{security.protocol=SASL_SSL,ssl.ca.location="$root.pem",sasl.{mechanism=SCRAM-SHA-512,username=ann,password=example}})
}

start=("$scripts/run")
if [[ $module == python* || $module == go ]]; then
  start=(". $scripts/bash-config" "$scripts/configure" "$scripts/launch")
  file=/usr/sbin/start.sh interpreter='sh'
fi
case $module in
  java-apache) use_kraft; start=(/etc/kafka/docker/run) ;;
  java-confluent) use_kraft ;;
  java-zookeeper) use_zookeeper; steps+=("echo > $scripts/ensure") ;;
  python) use_zookeeper ;;
  python-kraft) use_kraft; format_with "-t $id"; line='Kafka Server started' ;;
  go) use_kraft; format_with "-t \"\$(kafka-storage random-uuid)\""; steps+=("echo > $scripts/ensure") ;;
  node) use_kraft; line= ;;
  node-sasl) use_kraft; use_sasl; line= ;;
  own-settings)
    use_zookeeper
    http_port=9096
    variables+=("KAFKA_WEIR_HTTP_ADDRESS=0.0.0.0:$http_port" KAFKA_SUPER_USERS=User:ANONYMOUS
      KAFKA_AUTHORIZER_CLASS_NAME=kafka.security.authorizer.AclAuthorizer)
    ;;
  wrong-setting) use_kraft; variables+=(KAFKA_NUM_PARTITIONS=many) ;;
  *) exit 2 ;;
esac
variables+=("KAFKA_LISTENERS=$listeners" "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=$protocols" KAFKA_BROKER_ID=1
  KAFKA_INTER_BROKER_LISTENER_NAME=BROKER KAFKA_OFFSETS_TOPIC_{REPLICATION_FACTOR,NUM_PARTITIONS}"=1"
  KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS=0 KAFKA_LOG_FLUSH_INTERVAL_MESSAGES=9223372036854775807)

# Unlike the scripts of the modules, this one stops at a failed step.
printf '%s\n' '#!/bin/bash' 'set -e' "export KAFKA_ADVERTISED_LISTENERS=$advertised" "${steps[@]}" "${start[@]}" > "$root$file"
chmod 755 "$root$file"
start_container

is_started() {
  if [ -n "$line" ]; then grep -qF "$line" "$root.log"; else inside /bin/bash -c "< /dev/tcp/localhost/$port" 2> /dev/null; fi
}
wait_for is_started
[ -z "$line" ] || curl -fsS --noproxy '*' -o /dev/null "http://127.0.0.1:$published$http_port/readyz"

echo hello | timeout 60 kcat -b "localhost:$published$port" "${client[@]}" -P -t greetings -X transactional.id=writer
timeout 60 kcat -b "localhost:$published$port" "${client[@]}" -G readers -X auto.offset.reset=earliest -q -c 1 greetings

# Commands in the container use the listener of the brokers.
[[ $(inside weir broker list --timeout 60s) == *$broker_port* ]]
inside weir produce greetings --value inside --timeout 60s >&2
[ "$module" != own-settings ] || inside weir acl list --timeout 60s >&2
