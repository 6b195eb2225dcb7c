"""Prints the sorted rows that a reader finds on one line, with = between their values.

Arguments: the reader, a catalog's URL or a table's directory, the table's name, columns with commas, and a filter.
The AWS variables name the S3 server. The reader `pyiceberg-copy` also appends the rows again.
"""

import json
import os
import sys
import sysconfig
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

reader, place, name, columns, condition = sys.argv[1:]
is_catalog = place.startswith("http")
endpoint, key, secret = (os.environ.get(f"AWS_{it}") for it in ["ENDPOINT_URL", "ACCESS_KEY_ID", "SECRET_ACCESS_KEY"])


def pyiceberg():
    from pyiceberg.catalog.rest import RestCatalog
    from pyiceberg.table import StaticTable

    store = {"s3.endpoint": endpoint, "s3.region": "us-east-1", "s3.resolve-region": "false"}
    table = RestCatalog("test", uri=place, **store).load_table(name) if is_catalog else StaticTable.from_metadata(place)
    found = table.scan(row_filter=condition).to_arrow()
    if reader == "pyiceberg-copy":
        table.append(found)
    return [[row[it] for it in columns.split(",")] for row in found.to_pylist()]


def duckdb():
    import duckdb

    database = duckdb.connect(config={"autoinstall_known_extensions": False, "threads": 1})
    for extension in ["httpfs", "avro", "iceberg"]:
        database.load_extension(str(next(Path(sysconfig.get_path("purelib")).rglob(f"{extension}.duckdb_extension"))))
    # With this optimizer, DuckDB 2.0 fails an internal assertion on a nested field that an older file lacks.
    database.sql("SET disabled_optimizers = 'unused_columns'")
    table = f"iceberg_scan('{place.removeprefix('file://')}')"
    if is_catalog:
        store = f"ENDPOINT '{endpoint.removeprefix('http://')}', URL_STYLE 'path', USE_SSL false, REGION 'us-east-1'"
        database.sql(f"CREATE SECRET (TYPE s3, KEY_ID '{key}', SECRET '{secret}', {store})")
        options = "AUTHORIZATION_TYPE 'none', ACCESS_DELEGATION_MODE 'none'"
        database.sql(f"ATTACH '' AS weir (TYPE iceberg, ENDPOINT '{place}', {options})")
        table = f"weir.{name}"
    return database.sql(f"SELECT {columns} FROM {table} WHERE {condition}").fetchall()


def clickhouse():
    import chdb

    with build_opener(ProxyHandler({})).open(f"{place}/v1/namespaces/{name.replace('.', '/tables/')}") as response:
        location = json.load(response)["metadata-location"]
    root, file = location.replace("s3:/", endpoint).split("/metadata/")
    table = f"icebergS3('{root}', '{key}', '{secret}', SETTINGS iceberg_metadata_file_path = 'metadata/{file}')"
    return json.loads(chdb.query(f"SELECT {columns} FROM {table} WHERE {condition}", "JSONCompact").bytes())["data"]


rows = {"pyiceberg": pyiceberg, "duckdb": duckdb, "clickhouse": clickhouse}[reader.removesuffix("-copy")]()
print(" ".join(sorted("=".join("null" if it is None else str(it) for it in row) for row in rows)))
