"""Runs workloads on Kafka and Weir in turns, each on a new cluster. Writes a table and a chart of the ratios."""

import argparse
import sys
from collections import defaultdict
from pathlib import Path

import basic
import limits
import production
import report

WORKLOADS = basic.WORKLOADS | production.WORKLOADS


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--workloads", nargs="+", choices=WORKLOADS, default=list(WORKLOADS))
    parser.add_argument("--systems", nargs="+", default=["kafka", "weir"],
                        help="kafka, weir, or the path of another build; a ratio is the last divided by the first")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--scale", type=float, default=1, help="a factor for sizes and durations")
    parser.add_argument("--output", type=Path, default=Path("target/bench-kafka"), help="a directory")
    parser.add_argument("--check", action="store_true", help="run the workloads of limits.py and check the last system")
    options = parser.parse_args()
    if options.check:
        options.workloads = list(dict.fromkeys(workload for workload, *_ in limits.LIMITS))
    return options


def main():
    options = parse_options()
    options.output.mkdir(parents=True, exist_ok=True)
    rows = defaultdict(lambda: {system: [] for system in options.systems})
    for workload in options.workloads:
        for number in range(options.rounds):
            for system in reversed(options.systems) if number % 2 else options.systems:
                for name, value in WORKLOADS[workload](system, options.scale):
                    print(f"round {number + 1}, {system}, {workload}: {name}: {report.short(value)}", file=sys.stderr)
                    rows[workload, name][system].append(value)
        (options.output / "table.md").write_text(report.table(rows, options.systems))
        (options.output / "ratios.svg").write_text(report.chart(rows))
    print(report.table(rows, options.systems))
    if options.check and (exceeded := limits.exceeded(rows, options.systems[-1])):
        sys.exit("\n".join(exceeded))


if __name__ == "__main__":
    main()
