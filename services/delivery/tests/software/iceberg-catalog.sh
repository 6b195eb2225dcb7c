#!/usr/bin/env bash
# The jars of Iceberg's reference REST catalog, for iceberg/Catalog.java.
set -euo pipefail

dependency() {
  echo "<dependency><groupId>$1</groupId><artifactId>$2</artifactId><version>$3</version>${4:-}</dependency>"
}

{
  echo '<project xmlns="http://maven.apache.org/POM/4.0.0"><modelVersion>4.0.0</modelVersion>'
  echo '<groupId>weir.tests</groupId><artifactId>iceberg-catalog</artifactId><version>1</version><dependencies>'
  for name in core aws aws-bundle; do dependency org.apache.iceberg "iceberg-$name" 1.12.0; done
  dependency org.apache.iceberg iceberg-core 1.12.0 '<classifier>tests</classifier>'
  for name in api runtime; do dependency org.apache.hadoop "hadoop-client-$name" 3.4.3; done
  dependency org.xerial sqlite-jdbc 3.50.3.0
  dependency org.eclipse.jetty.ee10 jetty-ee10-servlet 12.1.12
  echo '</dependencies></project>'
} > pom.xml
mvn -q -B dependency:copy-dependencies -DoutputDirectory="$1/lib" >&2
echo "$1/lib"
