#!/usr/bin/env bash
# Measures `weir function run` with a Go handler: records per CPU second, memory, and latency beside a plain consumer.
#
#   tests/bench/function.sh [RECORDS]     default: 2000000
set -euo pipefail
cd "$(dirname "$0")/../.."
. tests/bench/node.sh
start_node weir
WEIR_BOOTSTRAP=127.0.0.1:$port tests/runtimes.sh python tests/bench/function.py "$weir" "${1:-2000000}"
