#!/usr/bin/env bash
# PyArrow, which reads and writes Parquet files for the tests of the crate rows. Prints the path of its Python.
set -euo pipefail

python3 -m venv "$1/venv" >&2
"$1/venv/bin/pip" install --quiet --no-compile 'pyarrow==27.0.0' >&2
echo "$1/venv/bin/python"
