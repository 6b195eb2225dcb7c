#!/usr/bin/env bash
# Kafka Connect in connect/, and Iceberg's sink in plugins/, for tests/bench/delivery.sh. The sink needs Connect 4.3.
set -euo pipefail

download() { # DIRECTORY GROUP:ARTIFACT:VERSION...
  local coordinates group artifact version
  {
    echo '<project xmlns="http://maven.apache.org/POM/4.0.0"><modelVersion>4.0.0</modelVersion>'
    echo '<groupId>weir.tests</groupId><artifactId>iceberg-connect</artifactId><version>1</version><dependencies>'
    for coordinates in "${@:2}"; do
      IFS=: read -r group artifact version <<< "$coordinates"
      echo "<dependency><groupId>$group</groupId><artifactId>$artifact</artifactId><version>$version</version></dependency>"
    done
    echo '</dependencies></project>'
  } > pom.xml
  mvn -q -B dependency:copy-dependencies -DoutputDirectory="$1" >&2
}

download "$1/connect" org.apache.kafka:connect-runtime:4.3.1 org.slf4j:slf4j-simple:1.7.36
download "$1/plugins/iceberg" org.apache.iceberg:iceberg-{kafka-connect,parquet,orc,aws,aws-bundle}:1.12.0 \
  org.apache.hadoop:hadoop-client-{api,runtime}:3.4.3
