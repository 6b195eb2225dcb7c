#!/usr/bin/env bash
# Installs chDB, which is ClickHouse's engine as a library for Python. Debian's server is from 2018.
set -euo pipefail

python3 -m venv "$1"
"$1/bin/pip" -q --disable-pip-version-check install --no-deps chdb-core==26.12.0 >&2
