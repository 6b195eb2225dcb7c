#!/usr/bin/env bash
# Iceberg's jars for Spark, and in spark/ those of Spark itself.
set -euo pipefail

"$(dirname "${BASH_SOURCE[0]}")/../../../../tests/frameworks/engines.sh" install spark
ln -s ../../engines/spark/libs spark
for name in iceberg-spark-runtime-4.1_2.13 iceberg-aws-bundle; do
  mvn -q -B dependency:copy "-Dartifact=org.apache.iceberg:$name:1.12.0" -DoutputDirectory="$1" >&2
done
