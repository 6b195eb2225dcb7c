"""Prints the rows of a directory as lines of JSON. Arguments: `pyiceberg` or `duckdb`, and the directory."""

import json
import sys

reader, directory = sys.argv[1:]
if reader == "pyiceberg":
    from pyiceberg.io.pyarrow import ArrowProjectionVisitor
    from pyiceberg.table import StaticTable

    project_list = ArrowProjectionVisitor.list

    def keep_nulls(visitor, list_type, stored, values):
        """PyIceberg turns a missing list of structs into an empty one."""
        lists = project_list(visitor, list_type, stored, values)
        if lists is None:
            return None
        return type(lists).from_arrays(lists.offsets, lists.values, type=lists.type, mask=stored.is_null())

    ArrowProjectionVisitor.list = keep_nulls
    for row in StaticTable.from_metadata(directory).scan().to_arrow().to_pylist():
        print(json.dumps(row, default=str))
else:
    import duckdb

    files = f"read_parquet('{directory}/**/*.parquet', union_by_name = true)"
    for (row,) in duckdb.sql(f"SELECT to_json(t) FROM {files} t").fetchall():
        print(row)
