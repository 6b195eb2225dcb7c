#!/usr/bin/env bash
# Takes the steps of one Kafka module of Testcontainers in a copy of the unpacked image, and then uses the node with kcat.
#
#   testcontainers.sh MODULE ROOT USER WORKING-DIRECTORY VARIABLE...   the last three come from the image's configuration
#
# It needs root, and runs in new namespaces. The client uses the container's own port instead of a published one.
set -euo pipefail
[ $$ = 1 ] || exec unshare --net --uts --pid --kill-child --mount-proc "$0" "$@"
module=$1 root=$2-$1 user=$3 directory=$4 variables=("${@:5}")
cp -a "$2" "$root"
trap '[ $? = 0 ] || cat "$root.log" >&2' EXIT

ip link set lo up
ip address add 192.0.2.1/32 dev lo
hostname container
printf '127.0.0.1 localhost\n192.0.2.1 container\n' > "$root/etc/hosts"
mkdir "$root"/{dev,proc}
touch "$root"/dev/{null,urandom} "$root.log"
for device in null urandom; do mount --bind "/dev/$device" "$root/dev/$device"; done
mount -t proc proc "$root/proc"

inside() {
  env -i "${variables[@]}" "$(type -P unshare)" --root "$root" --wd "$directory" --setuid "${user%:*}" --setgid "${user#*:}" "$@"
}

port=9093 broker_port=9092 host=container
[[ $module != java-apache && $module != java-confluent ]] || port=9092 broker_port=9093
[[ $module != python* ]] || host="\$(hostname -i | cut -d' ' -f1)"
listeners=PLAINTEXT://0.0.0.0:$port,BROKER://0.0.0.0:$broker_port
advertised=PLAINTEXT://localhost:$port,BROKER://$host:$broker_port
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
  port=9096 listeners+=,SECURE://0.0.0.0:9096 advertised+=,SECURE://localhost:9096 protocols+=,SECURE:SASL_SSL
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
  wrong-setting) use_kraft; variables+=(KAFKA_NUM_PARTITIONS=many) ;;
  *) exit 2 ;;
esac
variables+=("KAFKA_LISTENERS=$listeners" "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=$protocols" KAFKA_BROKER_ID=1
  KAFKA_INTER_BROKER_LISTENER_NAME=BROKER KAFKA_OFFSETS_TOPIC_{REPLICATION_FACTOR,NUM_PARTITIONS}"=1"
  KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS=0 KAFKA_LOG_FLUSH_INTERVAL_MESSAGES=9223372036854775807)

# Unlike the scripts of the modules, this one stops at a failed step.
printf '%s\n' '#!/bin/bash' 'set -e' "export KAFKA_ADVERTISED_LISTENERS=$advertised" "${steps[@]}" "${start[@]}" > "$root$file"
chmod 755 "$root$file"
inside sh -c "sleep 0.1 && $interpreter $file" > "$root.log" 2>&1 &

is_started() {
  if [ -n "$line" ]; then grep -qF "$line" "$root.log"; else inside /bin/bash -c "< /dev/tcp/localhost/$port" 2> /dev/null; fi
}
until is_started; do
  kill -0 $!
  ((SECONDS < 120))
  sleep 0.05
done
[ -z "$line" ] || curl -fsS --noproxy '*' -o /dev/null http://127.0.0.1:9644/readyz

echo hello | timeout 60 kcat -b "localhost:$port" "${client[@]}" -P -t greetings -X transactional.id=writer
timeout 60 kcat -b "localhost:$port" "${client[@]}" -G readers -X auto.offset.reset=earliest -q -c 1 greetings
