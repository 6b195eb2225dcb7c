"""Runs workloads on Kafka and Weir, and writes a table. Each round has new clusters, and these take turns."""

import argparse
import contextlib
import sys
from collections import defaultdict
from pathlib import Path
from statistics import median

import basic
import features
import limits
import production
import report

WORKLOADS = basic.WORKLOADS | production.WORKLOADS | features.WORKLOADS


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--workloads", nargs="+", choices=WORKLOADS, default=list(WORKLOADS))
    parser.add_argument("--systems", nargs="+", default=["kafka", "weir"],
                        help="kafka, weir, or the path of another build; a ratio is the last divided by the first")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--scale", type=float, default=1, help="a factor for sizes and durations")
    parser.add_argument("--output", type=Path, default=Path("target/bench"), help="a directory")
    parser.add_argument("--check", action="store_true", help="run the workloads of limits.py and check the last system")
    options = parser.parse_args()
    if options.check:
        options.workloads = list(dict.fromkeys(workload for workload, *_ in limits.LIMITS))
    return options


def run_round(workload, systems, scale):
    """The median of the turns, by the row's name and the system. A change in the machine's speed meets all systems."""
    values = defaultdict(list)
    with contextlib.ExitStack() as running:
        runs = [running.enter_context(contextlib.closing(WORKLOADS[workload](system, scale))) for system in systems]
        for turns in zip(*runs, strict=True):
            for system, rows in zip(systems, turns, strict=True):
                for name, value in rows.items():
                    print(f"{workload}, {system}: {name}: {report.short(value)}", file=sys.stderr)
                    values[name, system].append(value)
    return {key: median(of_turns) for key, of_turns in values.items()}


def main():
    options = parse_options()
    options.output.mkdir(parents=True, exist_ok=True)
    rows = defaultdict(lambda: {system: [] for system in options.systems})
    for workload in options.workloads:
        for number in range(options.rounds):
            systems = options.systems[::-1] if number % 2 else options.systems
            for (name, system), value in run_round(workload, systems, options.scale).items():
                rows[workload, name][system].append(value)
            (options.output / "table.md").write_text(report.table(rows, options.systems))
    print(report.table(rows, options.systems))
    if options.check and (exceeded := limits.exceeded(rows, options.systems[-1])):
        sys.exit("\n".join(exceeded))


if __name__ == "__main__":
    main()
