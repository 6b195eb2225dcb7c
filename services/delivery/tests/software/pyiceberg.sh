#!/usr/bin/env bash
# PyIceberg, which reads and changes the tables of the tests. Prints the path of its Python.
set -euo pipefail

python3 -m venv "$1/venv"
"$1/venv/bin/pip" -q --disable-pip-version-check install --no-compile 'pyiceberg[pyarrow]==0.12.0' >&2
echo "$1/venv/bin/python"
