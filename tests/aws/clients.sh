#!/usr/bin/env bash
# Installs AWS's clients for the tests in this directory, once per machine.
#
#   clients.sh install short|long   `short` is what `make test` needs
#   clients.sh have short|long      exit 0 if they are installed
#   clients.sh dir                  prints where they are
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
dir=${WEIR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/weir}/aws
# pyenv looks for .python-version here, although packages are installed from another directory.
export PYENV_DIR=$here
slf4j=org.slf4j:slf4j-simple:1.7.36

# Each line is a directory, its installer and its packages. KCL and KPL need different versions of protobuf.
short="python pip boto3==1.45.15 confluent-kafka==2.16.2 aws-msk-iam-sasl-signer-python==1.0.2
javascript npm @aws-sdk/client-kinesis@3.1196.0 aws-msk-iam-sasl-signer-js@1.0.3 kafkajs@2.2.4
sdk maven software.amazon.awssdk:kinesis:2.61.10 $slf4j
iam maven software.amazon.msk:aws-msk-iam-auth:2.4.0 org.apache.kafka:kafka-clients:4.4.0 $slf4j"
long="$short
dynamodb pip moto[dynamodb]==5.2.7 flask==3.1.3 flask-cors==6.1.0
pyarrow pip pyarrow==27.0.0
kcl maven software.amazon.kinesis:amazon-kinesis-client:3.5.1 org.slf4j:slf4j-simple:2.0.17
kpl maven software.amazon.kinesis:amazon-kinesis-producer:1.1.1 org.slf4j:slf4j-simple:2.0.17
flink maven org.apache.flink:flink-clients:1.20.5 org.apache.flink:flink-connector-base:1.20.5 org.apache.flink:flink-connector-kinesis:4.3.0-1.19 $slf4j
cli conda awscli=2.36.47
tofu conda opentofu=1.11.5 terraform-provider-aws=6.46.0"

by_pip() {
  python3 -m venv .
  bin/pip -q --disable-pip-version-check install --no-compile "$@"
}

by_npm() {
  npm install --prefix . --no-package-lock --ignore-scripts --silent --no-fund --no-audit "$@"
}

by_conda() {
  micromamba create --quiet --yes --prefix "$PWD/env" --channel conda-forge "$@"
}

by_maven() {
  local package group artifact version
  {
    echo '<project xmlns="http://maven.apache.org/POM/4.0.0"><modelVersion>4.0.0</modelVersion>'
    echo '<groupId>weir.tests</groupId><artifactId>aws</artifactId><version>1</version><dependencies>'
    for package; do
      IFS=: read -r group artifact version <<< "$package"
      echo "<dependency><groupId>$group</groupId><artifactId>$artifact</artifactId><version>$version</version></dependency>"
    done
    echo '</dependencies></project>'
  } > pom.xml
  mvn -q -B dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory=libs
}

is_installed() { [ "$(cat "$dir/$1/.done" 2> /dev/null)" = "$*" ]; }

install_one() (
  is_installed "$@" && return
  echo "aws clients: installing ${*:3}" >&2
  rm -rf "${dir:?}/$1"
  mkdir -p "$dir/$1"
  cd "$dir/$1"
  "by_$2" "${@:3}" >&2 < /dev/null
  echo "$*" > .done
)

# for_each short|long COMMAND
for_each() {
  local words lines=$short
  [ "$1" = short ] || lines=$long
  while read -r -a words; do "$2" "${words[@]}"; done <<< "$lines"
}

case ${1:-} in
  install) for_each "$2" install_one; "$here/../../examples/internet-offers/run.sh" --only-install ;;
  have) for_each "$2" is_installed ;;
  dir) echo "$dir" ;;
  *) sed -n '2,6p' "$here/clients.sh" >&2; exit 2 ;;
esac
