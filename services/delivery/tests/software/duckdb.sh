#!/usr/bin/env bash
# DuckDB with its Iceberg extension. Prints the path of its Python.
#
# DuckDB publishes extensions only on its own server, so these packages are copies. DuckDB checks their signatures.
set -euo pipefail

python3 -m venv "$1/venv"
"$1/venv/bin/pip" -q --disable-pip-version-check install --no-compile --only-binary :all: --no-deps duckdb==2.0.0 \
  duckdb-extension-{iceberg,avro,httpfs}==2.0.0 >&2
echo "$1/venv/bin/python"
