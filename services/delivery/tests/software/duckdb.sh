#!/usr/bin/env bash
# DuckDB with its Iceberg extension. Prints the path of its Python.
#
# DuckDB publishes extensions only on its own server, so these packages are copies. DuckDB checks their signatures.
set -euo pipefail

python3 -m venv "$1/venv"
"$1/venv/bin/pip" -q --disable-pip-version-check install --no-compile --only-binary :all: --no-deps duckdb==1.5.5 \
  duckdb-extension-{iceberg,avro,httpfs}==1.5.5 >&2
echo "$1/venv/bin/python"
