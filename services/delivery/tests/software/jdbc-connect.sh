#!/usr/bin/env bash
# Debezium's JDBC sink in plugins/, for the Kafka Connect of iceberg-connect.sh, and the clients of its test in python/.
set -euo pipefail

cat > pom.xml <<'END'
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>weir.tests</groupId><artifactId>jdbc-connect</artifactId><version>1</version>
  <dependencies>
    <dependency>
      <groupId>io.debezium</groupId><artifactId>debezium-connector-jdbc</artifactId><version>3.5.0.Final</version>
    </dependency>
  </dependencies>
</project>
END
# A second copy of Jackson conflicts with that of Connect.
mvn -q -B dependency:copy-dependencies -DexcludeGroupIds=com.fasterxml.jackson -DoutputDirectory="$1/plugins/jdbc" >&2
python3 -m venv venv
venv/bin/pip -q --disable-pip-version-check install --no-compile --target python pg8000==1.31.8 confluent-kafka==2.16.2 >&2
