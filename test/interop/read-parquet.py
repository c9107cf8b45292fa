"""Reads a sink's folder with each reader's defaults, and prints the rows of each as JSON.

Usage: read-parquet.py DIRECTORY, or BUCKET/PREFIX ENDPOINT KEY_ID SECRET
"""

import datetime
import json
import os
import sys

# Only the given keys and endpoint may be used.
os.environ["AWS_EC2_METADATA_DISABLED"] = "true"

import duckdb
import pandas
import polars
import pyarrow
import pyarrow.fs
import pyarrow.parquet


def plain(value):
    if isinstance(value, bytes):
        return value.hex()
    if isinstance(value, datetime.datetime):
        return value.astimezone(datetime.UTC).isoformat()
    return str(value)


path, *server = sys.argv[1:]
if server:
    endpoint, key_id, secret = server
    s3 = pyarrow.fs.S3FileSystem(endpoint_override=endpoint, access_key=key_id, secret_key=secret, region="us-east-1")
    options = {
        "aws_endpoint_url": endpoint,
        "aws_access_key_id": key_id,
        "aws_secret_access_key": secret,
        "aws_region": "us-east-1",
        "aws_allow_http": "true",
    }
    tables = {
        "pyarrow": pyarrow.parquet.read_table(path, filesystem=s3),
        "polars": polars.read_parquet(f"s3://{path}/", storage_options=options, credential_provider=None).to_arrow(),
    }
else:
    tables = {
        "duckdb": duckdb.sql(f"SELECT * FROM read_parquet('{path}/*/*.parquet')").to_arrow_table(),
        "pyarrow": pyarrow.parquet.read_table(path),
        "pandas": pyarrow.Table.from_pandas(pandas.read_parquet(path)),
        "polars": polars.read_parquet(path).to_arrow(),
    }
json.dump({name: table.to_pylist() for name, table in tables.items()}, sys.stdout, default=plain)
