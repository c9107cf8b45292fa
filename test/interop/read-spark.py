"""Reads each folder with Spark's defaults, and prints their rows as JSON, in the form of read-parquet.py.

Usage: read-spark.py DIRECTORY...
"""

import datetime
import json
import os
import sys
import time

os.environ.update(TZ="UTC", SPARK_LOCAL_IP="127.0.0.1", PYSPARK_PYTHON=sys.executable)
time.tzset()

import pyspark
from pyspark.sql import SparkSession

# The scripts that find Spark's home need the virtual environment on the PATH.
os.environ["SPARK_HOME"] = os.path.dirname(pyspark.__file__)


def plain(value):
    if isinstance(value, (bytes, bytearray)):
        return value.hex()
    if isinstance(value, datetime.datetime):
        return value.replace(tzinfo=datetime.UTC).isoformat()
    return str(value)


spark = SparkSession.builder.master("local[1]").config("spark.ui.enabled", "false").getOrCreate()
tables = [[row.asDict() for row in spark.read.parquet(path).sort("offset").collect()] for path in sys.argv[1:]]
json.dump(tables, sys.stdout, default=plain)
