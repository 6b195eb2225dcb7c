#!/usr/bin/env bash
# The programs of others that the tests run against Weir: kcat, Apache Kafka's own tools, clients of five languages.
#
#   tests/runtimes.sh install            installs what is missing, and continues if a step fails
#   tests/runtimes.sh install-kafka      installs only Java, Maven and Apache Kafka
#   tests/runtimes.sh install-s3         installs only MinIO
#   tests/runtimes.sh have NAME          exit 0 if NAME (kcat, kafka, a client) can be used
#   tests/runtimes.sh client NAME ARG... runs tests/clients' scenario: java, java-rolling, librdkafka, aiokafka, franz-go, kafkajs;
#                                        with -access behind its name a client only logs in, by each mechanism
#                                        NAME-transactions reads commands: java, java-2.8, java-2.1, librdkafka, franz-go
#                                        NAME-share reads commands: java, java-4.3, java-4.2, librdkafka, franz-go
#                                        NAME-steady produces and consumes: java, librdkafka, franz-go, sarama, kafkajs
#   tests/runtimes.sh serializers LANGUAGE URL write|read   Confluent's serializers for python, go or javascript
#   tests/runtimes.sh handler RUNTIME NAME   becomes a Lambda handler on python, go or java; `invoke NAME PORT` serves one
#   tests/runtimes.sh avro               compares pairs of schemas with Apache Avro's Java library
#   tests/runtimes.sh kafka TOOL ARG...  runs one of Kafka's tools, e.g. kafka topics --list ...
#   tests/runtimes.sh kafka-tools        runs many of them in one JVM, as kafka_tools/Driver.java says
#   tests/runtimes.sh kafka-node FILE    formats the log.dirs of a server.properties if they are new, and becomes a Kafka node on it
#   tests/runtimes.sh old-kafka ZOOKEEPER-FILE FILE   becomes a Kafka 2.1 with its ZooKeeper
#   tests/runtimes.sh java ARG...        java with Kafka's jars on its class path
#   tests/runtimes.sh python ARG...      python with the clients of Python
#   tests/runtimes.sh nextest ARG...     cargo-nextest, which is installed first if necessary
#   tests/runtimes.sh prometheus ARG...  a Prometheus server
#   tests/runtimes.sh s3 DIR PORT        becomes an S3 server (MinIO) for AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
#   tests/runtimes.sh s3-curl ARG...     curl that signs its requests with these variables
#
# Kafka's jars and the clients' packages come once per machine, into the cache.
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)

KAFKA_VERSION=${KAFKA_VERSION:-4.4.0}
cache=${WEIR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/weir}
jars=$cache/kafka-$KAFKA_VERSION
# The oldest one that mirrors copy from.
OLD_KAFKA_VERSION=2.1.1
old_jars=$cache/kafka-$OLD_KAFKA_VERSION
clients=$cache/clients
# Earlier Java clients: one from 2021, and those with share consumers.
JAVA_CLIENT_VERSIONS=(2.8.1 4.2.0 4.3.1)
MINIO_VERSION=2025.01.20.14.49.07
NEXTEST_VERSION=0.9.132
nextest=$cache/nextest-$NEXTEST_VERSION
AVRO_VERSION=1.12.2
avro_jars=$cache/avro-$AVRO_VERSION
serializers=$here/clients/serializers
handlers=$here/clients/handlers

say() { echo "runtimes: $*" >&2; }
as_root() { if [ "$(id -u)" = 0 ]; then "$@"; else sudo "$@"; fi; }

java_client() { echo "$clients/java/kafka-clients-$1.jar"; }

has_java_clients() {
  local version
  for version in "${JAVA_CLIENT_VERSIONS[@]}"; do [ -e "$(java_client "$version")" ] || return 1; done
}

install_packages() {
  local want=()
  command -v kcat >/dev/null || want+=(kcat)
  command -v javac >/dev/null || want+=(default-jdk-headless)
  python3 -c 'import venv, ensurepip' 2>/dev/null || want+=(python3-venv)
  command -v curl >/dev/null || want+=(curl)
  command -v npm >/dev/null || want+=(nodejs npm)
  { has_kafka && [ -e "$old_jars/.done" ] && [ -e "$avro_jars/.done" ] && has_java_clients && has_handlers; } || command -v mvn >/dev/null || want+=(maven)
  # tests/faults cuts links, fails disks and sets clocks wrong.
  command -v iptables >/dev/null || want+=(iptables)
  command -v ip >/dev/null || want+=(iproute2)
  type -P kill >/dev/null || want+=(procps)
  command -v mkfs.ext4 >/dev/null || want+=(e2fsprogs)
  command -v openssl >/dev/null || want+=(openssl)
  # tests/costs counts system calls and instructions.
  command -v strace >/dev/null || want+=(strace)
  command -v valgrind >/dev/null || want+=(valgrind)
  compgen -G '/usr/lib/*/faketime/libfaketimeMT.so.1' >/dev/null || want+=(libfaketime)
  apt_install "${want[@]}"
}

install_kafka() {
  command -v javac >/dev/null || apt_install default-jdk-headless
  has_kafka || command -v mvn >/dev/null || apt_install maven
  fetch_kafka
}

apt_install() {
  local want=("$@")
  [ "${#want[@]}" = 0 ] && return
  command -v apt-get >/dev/null || { say "please install: ${want[*]}"; exit 1; }
  say "installing ${want[*]}: tests run them against Weir"
  as_root apt-get update -qq
  as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${want[@]}" >&2
}

# Of org.apache.kafka, an artifact a line, with what is left out of it. Streams' tests keep their state in memory, so that
# Maven skips RocksDB for Java: 73 MB, more than all the rest. NAME@VERSION pins an artifact that is not available
# for KAFKA_VERSION. Pinned artifacts come last, so that Maven takes their dependencies from the newer ones.
kafka_artifacts='kafka_2.13
kafka-clients
kafka-tools
kafka-streams org.rocksdb:rocksdbjni
connect-api
connect-runtime
connect-file@4.3.1
connect-mirror@4.3.1'

has_kafka() { [ -e "$jars/libs/moved-classes.jar" ] && [ "$(cat "$jars/.done" 2>/dev/null)" = "$kafka_artifacts" ]; }

# The pinned connectors need some classes of their own release that Kafka 4.4 moved to another package.
fetch_moved_classes() (
  mvn -q -B -f "$jars/pom.xml" dependency:copy -Dartifact=org.apache.kafka:kafka-clients:4.3.1 -DoutputDirectory="$jars/moved" >&2
  cd "$jars/moved"
  jar xf kafka-clients-4.3.1.jar org/apache/kafka/common/utils
  jar cf moved-classes.jar org/apache/kafka/common/utils/{AppInfoParser,Exit,KafkaThread,Sanitizer}*.class
  mv moved-classes.jar "$jars/libs/"
  rm -r "$jars/moved"
)

fetch_kafka() {
  has_kafka && return
  say "fetching Apache Kafka $KAFKA_VERSION's jars into $jars"
  mkdir -p "$jars"
  {
    echo '<project xmlns="http://maven.apache.org/POM/4.0.0"><modelVersion>4.0.0</modelVersion>'
    echo '<groupId>weir.tests</groupId><artifactId>kafka</artifactId><version>1</version><dependencies>'
    local artifact version without
    while read -r artifact without; do
      IFS=@ read -r artifact version <<< "$artifact"
      echo "<dependency><groupId>org.apache.kafka</groupId><artifactId>$artifact</artifactId><version>${version:-$KAFKA_VERSION}</version>"
      [ -z "$without" ] ||
        echo "<exclusions><exclusion><groupId>${without%:*}</groupId><artifactId>${without#*:}</artifactId></exclusion></exclusions>"
      echo '</dependency>'
    done <<< "$kafka_artifacts"
    echo '<dependency><groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId><version>1.7.36</version></dependency>'
    echo '</dependencies></project>'
  } > "$jars/pom.xml"
  mvn -q -B -f "$jars/pom.xml" dependency:copy-dependencies -DoutputDirectory="$jars/libs" >&2
  fetch_moved_classes
  echo "$kafka_artifacts" > "$jars/.done"
}

# Each JVM would otherwise unpack and verify the same classes. A JVM ignores an archive that does not fit it.
archive_kafka_classes() {
  [ ! "$jars/classes.jsa" -nt "$jars/.done" ] || return 0
  say "archiving Kafka's classes, so that its JVMs start faster"
  local file
  {
    cat "$(dirname "$(realpath "$(command -v java)")")/../lib/classlist" || true
    for file in "$jars"/libs/{kafka,scala-library,jackson-core,jackson-databind,argparse}*.jar; do
      jar tf "$file" | sed -n '/-/d; s/\.class$//p'
    done
  } > "$jars/classes.txt"
  java -Xshare:dump -XX:SharedClassListFile="$jars/classes.txt" -XX:SharedArchiveFile="$jars/classes.jsa" -cp "$jars/libs/*" >/dev/null
}

# Its own ZooKeeper does not run on a Java of today; 3.5.9 does.
fetch_old_kafka() {
  [ -e "$old_jars/.done" ] && return
  say "fetching Apache Kafka $OLD_KAFKA_VERSION's jars into $old_jars"
  mkdir -p "$old_jars"
  cat > "$old_jars/pom.xml" <<END
<project xmlns="http://maven.apache.org/POM/4.0.0"><modelVersion>4.0.0</modelVersion>
<groupId>weir.tests</groupId><artifactId>old-kafka</artifactId><version>1</version><dependencies>
<dependency><groupId>org.apache.zookeeper</groupId><artifactId>zookeeper</artifactId><version>3.5.9</version>
<exclusions><exclusion><groupId>org.slf4j</groupId><artifactId>slf4j-log4j12</artifactId></exclusion></exclusions></dependency>
<dependency><groupId>org.apache.kafka</groupId><artifactId>kafka_2.12</artifactId><version>$OLD_KAFKA_VERSION</version></dependency>
<dependency><groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId><version>1.7.36</version></dependency>
</dependencies></project>
END
  mvn -q -B -f "$old_jars/pom.xml" dependency:copy-dependencies -DoutputDirectory="$old_jars/libs" >&2
  touch "$old_jars/.done"
}

# Unpacked instead of installed, because Debian's package starts a server.
fetch_prometheus() (
  if [ -n "$(prometheus_path)" ] || ! command -v apt-get >/dev/null; then return; fi
  say "fetching prometheus, which tests the alert rules"
  mkdir -p "$cache/prometheus"
  cd "$cache/prometheus"
  download() { apt-get download -qq prometheus; }
  download || { as_root apt-get update -qq && download; }
  dpkg-deb --fsys-tarfile ./*.deb | tar -x --strip-components=3 ./usr/bin/prometheus
  rm ./*.deb
)

prometheus_path() { PATH=$PATH:$cache/prometheus type -P prometheus; }

fetch_nextest() {
  [ ! -x "$nextest/bin/cargo-nextest" ] || return 0
  say "installing cargo-nextest, which runs the tests"
  if command -v micromamba >/dev/null; then
    micromamba create --quiet --yes --prefix "$nextest" --channel conda-forge "cargo-nextest=$NEXTEST_VERSION" >&2 && return
  fi
  (cd / && cargo install --quiet --locked --debug --root "$nextest" "cargo-nextest@$NEXTEST_VERSION")
}

# Debian has no S3 server.
fetch_minio() {
  [ -z "$(minio_path)" ] || return 0
  command -v micromamba >/dev/null || { say "for the tests with S3, install micromamba or minio"; return; }
  say "fetching MinIO from conda-forge"
  micromamba create --quiet --yes --prefix "$cache/minio" --channel conda-forge "minio-server=$MINIO_VERSION" >&2
}

minio_path() { PATH=$cache/minio/bin:$PATH type -P minio; }

# MINIO_CI_CD lets it use the root file system and less memory.
s3_server() {
  MINIO_ROOT_USER=$AWS_ACCESS_KEY_ID MINIO_ROOT_PASSWORD=$AWS_SECRET_ACCESS_KEY MINIO_CI_CD=on MINIO_UPDATE=off \
    MINIO_BROWSER=off exec "$(minio_path)" server --quiet --address "127.0.0.1:$2" --certs-dir "$1/certs" "$1/objects"
}

s3_curl() {
  exec curl --no-progress-meter --fail --noproxy '*' --aws-sigv4 aws:amz:us-east-1:s3 \
    --user "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" --header 'x-amz-content-sha256: UNSIGNED-PAYLOAD' "$@"
}

fetch_java_clients() {
  local version
  mkdir -p "$clients"
  for version in "${JAVA_CLIENT_VERSIONS[@]}"; do
    [ -e "$(java_client "$version")" ] && continue
    say "fetching the Java client $version"
    mvn -q -B -f "$old_jars/pom.xml" dependency:copy -Dartifact="org.apache.kafka:kafka-clients:$version" \
      -DoutputDirectory="$clients/java" >&2
  done
}

fetch_avro() {
  [ -e "$avro_jars/.done" ] && return
  say "fetching Apache Avro $AVRO_VERSION's jars into $avro_jars"
  mkdir -p "$avro_jars"
  cat > "$avro_jars/pom.xml" <<END
<project xmlns="http://maven.apache.org/POM/4.0.0"><modelVersion>4.0.0</modelVersion>
<groupId>weir.tests</groupId><artifactId>avro</artifactId><version>1</version><dependencies>
<dependency><groupId>org.apache.avro</groupId><artifactId>avro</artifactId><version>$AVRO_VERSION</version></dependency>
</dependencies></project>
END
  mvn -q -B -f "$avro_jars/pom.xml" dependency:copy-dependencies -DoutputDirectory="$avro_jars/libs" >&2
  touch "$avro_jars/.done"
}

# pip_install LIST DIRECTORY WHAT. This and the other clients are installed again when their list of packages changes.
pip_install() {
  cmp -s "$1" "$2/.done" && return
  say "fetching $3"
  python3 -m venv --clear "$2"
  "$2/bin/pip" -q --disable-pip-version-check install -r "$1"
  cp "$1" "$2/.done"
}

# npm_install LIST DIRECTORY WHAT
npm_install() {
  cmp -s "$1" "$2/.done" && return
  say "fetching $3"
  mkdir -p "$2"
  cp "$1" "$2/"
  (cd "$2" && npm install --no-package-lock --ignore-scripts --silent --no-fund --no-audit >&2)
  cp "$1" "$2/.done"
}

fetch_python_clients() {
  pip_install "$here/clients/python/requirements.txt" "$clients/python" "the clients of Python: confluent-kafka, aiokafka"
  pip_install "$serializers/requirements.txt" "$clients/serializers-python" "Confluent's serializers for Python"
  pip_install "$here/clients/manual/requirements.txt" "$clients/manual" "the Python packages that the manual uses"
}

fetch_javascript_clients() {
  npm_install "$here/clients/javascript/package.json" "$clients/javascript" "the client of JavaScript: kafkajs"
  npm_install "$serializers/package.json" "$clients/serializers-javascript" "Confluent's serializers for JavaScript"
}

# The program runs for milliseconds, and optimizing its libraries takes a minute.
build_go_serializers() {
  local built=$clients/serializers-go
  cat "$serializers"/{go.mod,serializers.go} | cmp -s - "$built/.done" && return
  say "building Confluent's serializers for Go"
  mkdir -p "$built"
  PATH=$("$here/go.sh"):$PATH
  (cd "$serializers" && CGO_ENABLED=1 go build -buildvcs=false -gcflags='all=-N -l -dwarf=false' -ldflags='-s -w' -o "$built/serializers" .)
  cat "$serializers"/{go.mod,serializers.go} > "$built/.done"
}

build_go_client() {
  if ! cat "$here"/clients/go/{go.mod,scenario.go,*/*.go} | cmp -s - "$clients/go/.done"; then
    say "building the clients of Go: franz-go, sarama"
    mkdir -p "$clients/go"
    PATH=$("$here/go.sh"):$PATH
    (cd "$here/clients/go" && go build -o "$clients/go/scenario" . && go build -o "$clients/go/" ./*/)
    cat "$here"/clients/go/{go.mod,scenario.go,*/*.go} > "$clients/go/.done"
  fi
}

handler_sources() { cat "$handlers"/{go.mod,handler.go,pom.xml,Handler.java,requirements.txt}; }
has_handlers() { handler_sources | cmp -s - "$clients/handlers/.done"; }

build_handlers() {
  local built=$clients/handlers
  has_handlers && return
  pip_install "$handlers/requirements.txt" "$built/python" "AWS's Lambda runtimes"
  cp "$handlers/pom.xml" "$built/"
  rm -rf "$built/libs"
  mvn -q -B -f "$built/pom.xml" dependency:copy-dependencies -DoutputDirectory="$built/libs" >&2
  javac -Xlint:all,-path -Werror -cp "$built/libs/*" -d "$built/classes" "$handlers/Handler.java"
  PATH=$("$here/go.sh"):$PATH
  (cd "$handlers" && go vet . && go build -buildvcs=false -o "$built/handler" .)
  handler_sources > "$built/.done"
}

run_handler() {
  local built=$clients/handlers
  export AWS_EC2_METADATA_DISABLED=true AWS_ACCESS_KEY_ID=dummy AWS_SECRET_ACCESS_KEY=dummy AWS_ENDPOINT_URL=http://127.0.0.1:1
  cd "$handlers"
  case $1 in
    python) exec "$built/python/bin/python" -B -m awslambdaric "app.$2" ;;
    invoke) exec "$built/python/bin/python" -B invoke_server.py "$2" "$3" ;;
    go) exec "$built/handler" "$2" ;;
    java) class_path="$built/classes:$built/libs/*" jvm com.amazonaws.services.lambda.runtime.api.client.AWSLambda "Handler::$2" ;;
    *) say "no Lambda runtime for $1"; exit 2 ;;
  esac
}

# A step that fails does not stop the others. Each runs in a subshell outside of a condition, where `set -e` applies.
install_all() {
  local step failed=()
  set +e
  for step in install_packages fetch_nextest fetch_kafka archive_kafka_classes fetch_old_kafka fetch_java_clients fetch_avro fetch_python_clients \
    fetch_javascript_clients build_go_client build_go_serializers build_handlers fetch_minio fetch_prometheus; do
    (set -e; "$step")
    [ $? = 0 ] || failed+=("$step")
  done
  set -e
  [ "${#failed[@]}" = 0 ] || { say "these steps failed: ${failed[*]}"; exit 1; }
}

run_client() {
  local name=$1
  shift
  case $name in
    java) jvm "$here/clients/java/Scenario.java" "$@" ;;
    java-rolling) jvm "$here/clients/java/Rolling.java" "$@" ;;
    librdkafka) exec "$clients/python/bin/python" "$here/clients/python/librdkafka.py" "$@" ;;
    aiokafka) exec "$clients/python/bin/python" "$here/clients/python/aio.py" "$@" ;;
    franz-go) exec "$clients/go/scenario" "$@" ;;
    kafkajs) NODE_PATH=$clients/javascript/node_modules exec node "$here/clients/javascript/scenario.js" "$@" ;;
    java-access) jvm "$here/clients/java/Access.java" "$@" ;;
    librdkafka-access) exec "$clients/python/bin/python" "$here/clients/python/librdkafka_access.py" "$@" ;;
    aiokafka-access) exec "$clients/python/bin/python" "$here/clients/python/aio_access.py" "$@" ;;
    franz-go-access) exec "$clients/go/access" "$@" ;;
    kafkajs-access) NODE_PATH=$clients/javascript/node_modules exec node "$here/clients/javascript/access.js" "$@" ;;
    java-transactions) jvm "$here/clients/java/Transactions.java" "$@" ;;
    java-2.8-transactions) class_path="$(java_client 2.8.1):$old_jars/libs/*" jvm "$here/clients/java/Transactions.java" "$@" ;;
    java-2.1-transactions) class_path="$old_jars/libs/*" jvm "$here/clients/java/Transactions.java" "$@" ;;
    librdkafka-transactions) exec "$clients/python/bin/python" "$here/clients/python/librdkafka_transactions.py" "$@" ;;
    franz-go-transactions) exec "$clients/go/transactions" "$@" ;;
    java-share) jvm "$here/clients/java/Share.java" "$@" ;;
    java-4.3-share) class_path="$(java_client 4.3.1):$jars/libs/*" jvm "$here/clients/java/Share.java" "$@" ;;
    java-4.2-share) class_path="$(java_client 4.2.0):$jars/libs/*" jvm "$here/clients/java/Share.java" "$@" ;;
    librdkafka-share) exec "$clients/python/bin/python" "$here/clients/python/librdkafka_share.py" "$@" ;;
    franz-go-share) exec "$clients/go/share" "$@" ;;
    java-steady) jvm "$here/clients/java/Steady.java" "$@" ;;
    librdkafka-steady) exec "${CLIENT_PYTHON:-$clients/python/bin/python}" "$here/clients/python/librdkafka_steady.py" "$@" ;;
    franz-go-steady | sarama-steady) exec "$clients/go/steady" "${name%-steady}" "$@" ;;
    kafkajs-steady) NODE_PATH=$clients/javascript/node_modules exec node "$here/clients/javascript/steady.js" "$@" ;;
    franz-go-throughput) exec "$clients/go/throughput" "$@" ;;
    slow-store) exec "$clients/go/slowstore" "$@" ;;
    *) say "no such client: $name"; exit 2 ;;
  esac
}

run_serializers() {
  local installed=$clients/serializers-$1 arguments=("$serializers/schemas.json" "${@:2}")
  case $1 in
    python) exec "$installed/bin/python" "$serializers/serializers.py" "${arguments[@]}" ;;
    go) exec "$installed/serializers" "${arguments[@]}" ;;
    javascript) NODE_PATH=$installed/node_modules exec node "$serializers/serializers.js" "${arguments[@]}" ;;
    *) say "no serializers for $1"; exit 2 ;;
  esac
}

# Compiles a program of one file once, and prints the directory of its classes.
compiled() { # SOURCE CLASS-PATH
  local classes new
  classes=$cache/classes/$({ echo "$2"; cat "$1"; } | sha256sum | cut -c-32)
  if [ ! -d "$classes" ]; then
    mkdir -p "$cache/classes"
    new=$(mktemp -d "$classes.XXXXXX")
    javac -J-XX:TieredStopAtLevel=1 -encoding UTF-8 -proc:none -cp "$2" -d "$new" "$1" > "$new/output" 2>&1 || { cat "$new/output" >&2; exit 1; }
    # Another test may have been faster.
    mv -T "$new" "$classes" 2>/dev/null || rm -r "$new"
  fi
  echo "$classes"
}

# Benchmarks set JVM_TUNING, and get neither the archive nor the options for short runs.
jvm() {
  local path=${class_path:-$jars/libs/*} archive=()
  if [ -z "${class_path:-}${JVM_TUNING+set}" ] && [ -e "$jars/classes.jsa" ]; then
    archive=(-XX:SharedArchiveFile="$jars/classes.jsa" -Xlog:disable)
  fi
  if [[ $1 == *.java ]]; then
    path+=:$(compiled "$1" "$path")
    set -- "$(basename "$1" .java)" "${@:2}"
  fi
  exec java ${KAFKA_HEAP:--Xms64m -Xmx384m} ${JVM_TUNING--XX:TieredStopAtLevel=1 -XX:+UseSerialGC} -Xshare:auto "${archive[@]}" \
    -Dorg.slf4j.simpleLogger.defaultLogLevel="${LOGLEVEL:-warn}" -cp "$path" "$@"
}

kafka_tool() {
  local tool=$1 class
  shift
  class=$(sed -n "s/^$tool //p" "$here/kafka_tools/classes.txt")
  [ -n "$class" ] || { say "no such tool: $tool"; exit 2; }
  jvm "$class" "$@"
}

kafka_node() {
  local data founds=
  data=$(sed -n 's/^log\.dirs=//p' "$1")
  # Where nobody says who votes, this node founds a quorum that others may join.
  grep -q '^controller\.quorum\.voters=' "$1" || founds=--standalone
  [ -e "$data/meta.properties" ] || (jvm kafka.tools.StorageTool format -t AAAAAAAAAAAAAAAAAAAAAQ $founds -c "$1")
  KAFKA_HEAP=${KAFKA_NODE_HEAP:--Xms256m -Xmx512m} LOGLEVEL=info jvm kafka.Kafka "$1"
}

case ${1:-} in
  install) install_all ;;
  install-kafka) install_kafka ;;
  install-s3) fetch_minio; minio_path >/dev/null ;;
  have)
    case ${2:-} in
      kcat | strace | valgrind) command -v "$2" >/dev/null ;;
      prometheus) prometheus_path >/dev/null ;;
      s3) minio_path >/dev/null ;;
      kafka | java | java-rolling) command -v javac >/dev/null && has_kafka ;;
      java-2.8 | java-4.2 | java-4.3) command -v javac >/dev/null && has_java_clients ;;
      old-kafka | java-2.1) command -v javac >/dev/null && [ -e "$old_jars/.done" ] ;;
      librdkafka | aiokafka) [ -e "$clients/python/.done" ] ;;
      franz-go | sarama) [ -e "$clients/go/.done" ] ;;
      kafkajs) [ -e "$clients/javascript/.done" ] ;;
      serializers-* | manual) [ -e "$clients/$2/.done" ] ;;
      handlers) has_handlers ;;
      avro) command -v javac >/dev/null && [ -e "$avro_jars/.done" ] ;;
      *) exit 2 ;;
    esac
    ;;
  kafka) shift; kafka_tool "$@" ;;
  kafka-tools) jvm "$here/kafka_tools/Driver.java" ;;
  kafka-node) kafka_node "$2" ;;
  client) shift; run_client "$@" ;;
  serializers) shift; run_serializers "$@" ;;
  handler) shift; run_handler "$@" ;;
  avro) class_path="$avro_jars/libs/*" jvm "$serializers/AvroOracle.java" ;;
  old-kafka)
    exec java -Xms64m -Xmx384m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Dzookeeper.jmx.log4j.disable=true -Dzookeeper.admin.enableServer=false \
      -Dorg.slf4j.simpleLogger.defaultLogLevel=warn -cp "$old_jars/libs/*" "$here/tests/migration/mirror/OldKafka.java" "$2" "$3"
    ;;
  nextest) fetch_nextest; exec "$nextest/bin/cargo-nextest" "$@" ;;
  prometheus) shift; exec "$(prometheus_path)" "$@" ;;
  s3) s3_server "$2" "$3" ;;
  s3-curl) shift; s3_curl "$@" ;;
  java) shift; jvm "$@" ;;
  python) shift; exec "$clients/python/bin/python" "$@" ;;
  *) sed -n '2,26p' "$0" >&2; exit 2 ;;
esac
