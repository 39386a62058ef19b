"""Usage: spark-submit [OPTIONS] spark.py PROGRAM INPUT OUTPUT_FOLDER

Counts the words of a UTF-8 text. PROGRAM is the absolute path of mapreduce on every executor."""
import shlex
import sys

from pyspark import SparkContext


def pair(record):
    if "\ufffd" in record:  # Spark puts this character in place of invalid bytes
        raise ValueError(f"the input is not UTF-8, or has U+FFFD: {record[:80]!r}")
    key, tab, value = record.partition("\t")
    return key + tab, value  # with the tab, keys have the order that the reducer expects


if len(sys.argv) != 4:
    sys.exit(__doc__)
program, source, target = sys.argv[1:]
with SparkContext(appName="mapreduce") as spark:
    parts = max(spark.defaultParallelism, 4)
    (spark.textFile(source, parts)
        .pipe(shlex.join([program, "-role", "map"]), checkCode=True)
        .map(pair)
        .repartitionAndSortWithinPartitions(parts)
        .map("".join)
        .pipe(shlex.join([program, "-role", "reduce"]), checkCode=True)
        .saveAsTextFile(target))
