#!/usr/bin/env bash
# Runs the simulations with new seeds until they have used CPU_MINUTES (default 60). With SEED=n it replays one seed.
set -euo pipefail
cd "$(dirname "$0")/.."

# Each round runs every simulation with this many seeds.
round_seeds=${ROUND_SEEDS:-50}
simulate() {
  SIM=long cargo test --release --locked -p controller -p operations -p storage -p tests --lib --test sim sim "$@"
}

if [ -n "${SEED:-}" ]; then
  WEIR_SIM_SEED=$SEED simulate -- --nocapture
  exit
fi

simulate --no-run
measured=$(mktemp)
trap 'rm -f "$measured"' EXIT
first=$(($(date +%s) * 1000))
seed=$first used_seconds=0 skipped=() TIMEFORMAT='%0U + %0S'
while ((used_seconds < ${CPU_MINUTES:-60} * 60)); do
  echo "seeds from $seed, after $used_seconds CPU seconds"
  { time WEIR_SIM_FIRST_SEED=$seed WEIR_SIM_SEEDS=$round_seeds simulate --quiet -- "${skipped[@]}" 2>&3; } 3>&2 2> "$measured"
  used_seconds=$((used_seconds + $(< "$measured"))) seed=$((seed + round_seeds))
  # The searches for injected bugs always use the same seeds.
  skipped=(--skip sim_finds_ --skip sim_detects_)
done
echo "$((seed - first)) seeds from $first on passed in $used_seconds CPU seconds"
