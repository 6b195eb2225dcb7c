"""The limits of `make bench` for production workloads. Each compares a row with its floor from the same round."""

from statistics import median

# The workload, its row, the row's floor, and the largest ratio.
LIMITS = [
    ("compressed", "CPU s per million records", "floor: CPU s to decompress and write them", 3.6),
    ("cold", "CPU s per GB", "floor: CPU s per GB of `sendfile`", 2.5),
    ("distance", "round trip of 2 ms: p99, ms", "floor: p99 with one replica, 2 ms from the client, ms", 1.8),
    ("distance", "round trip of 30 ms: p99, ms", "floor: p99 with one replica, 30 ms from the client, ms", 1.55),
]


def exceeded(rows: dict[tuple[str, str], dict[str, list[float]]], system: str) -> list[str]:
    """A sentence for each limit that the median of the rounds exceeds."""
    found = []
    for workload, name, floor_name, limit in LIMITS:
        pairs = zip(rows[workload, name][system], rows[workload, floor_name][system], strict=True)
        ratio = median(value / floor for value, floor in pairs)
        if ratio > limit:
            found.append(f"{workload}: {name} is {ratio:.2f} times its floor, and the limit is {limit}")
    return found
