"""Formats results. `rows` maps a workload and a row's name to the values of each system, one for each round."""

from statistics import median


def short(value):
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def with_range(values):
    return f"{short(median(values))} ({short(min(values))} to {short(max(values))})"


def ratio(name, first, last):
    """Of the medians. Floors and idle times describe the machine, and values whose ranges overlap rank no system."""
    if name.startswith("floor") or "idle time" in name or not median(first):
        return ""
    if min(first) <= max(last) and min(last) <= max(first):
        return "ranges overlap"
    return f"{median(last) / median(first):.2g}"


def table(rows, systems):
    lines = [["workload", "measurement", *systems, "ratio"], ["---"] * (len(systems) + 3)]
    for (workload, name), values in rows.items():
        compared = ratio(name, values[systems[0]], values[systems[-1]]) if len(systems) > 1 else ""
        lines.append([f"`{workload}`", name, *(with_range(values[system]) for system in systems), compared])
    return "".join(f"| {' | '.join(line)} |\n" for line in lines)
