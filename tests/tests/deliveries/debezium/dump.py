"""Prints each of the given Iceberg tables on a line, as JSON whose values PostgreSQL can parse."""

import base64
import json
import sys

import pyarrow as pa
from pyiceberg.table import StaticTable

JULIAN_EPOCH = 2440588
DAY_MICROS = 86_400_000_000


def clock(micros: int) -> str:
    seconds, fraction = divmod(micros, 1_000_000)
    return f"{seconds // 3600:02}:{seconds // 60 % 60:02}:{seconds % 60:02}.{fraction:06}"


def moment(count: int, infinity: int, unit_micros: int) -> str:
    """Python's own dates lack most of the years."""
    if abs(count) == infinity:
        return "infinity" if count > 0 else "-infinity"
    days, micros = divmod(count * unit_micros, DAY_MICROS)
    return f"J{JULIAN_EPOCH + days} {clock(micros)}"


def shown(value: pa.Scalar, is_nested: bool) -> object:
    if not value.is_valid:
        return None
    match value:
        case pa.MapScalar():
            return dict(value.as_py())
        case pa.ListScalar():
            return [shown(item, True) for item in value]
        case pa.StructScalar():
            return {name: shown(item, True) for name, item in value.items()}
        case pa.Date32Scalar():
            return moment(value.value, 2**31 - 1, DAY_MICROS)
        case pa.TimestampScalar():
            return moment(value.value, 2**63 - 1, 1)
        case pa.Time64Scalar():
            return clock(value.value)
    plain = value.as_py()
    if isinstance(plain, bytes):
        return base64.b64encode(plain).decode() if is_nested else "\\x" + plain.hex()
    return str(plain)


for place in sys.argv[1:]:
    table = StaticTable.from_metadata(place).scan().to_arrow()
    rows = [{name: shown(table[name][at], False) for name in table.column_names} for at in range(len(table))]
    print(json.dumps(rows))
