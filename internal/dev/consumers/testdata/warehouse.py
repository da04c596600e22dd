"""Prints the copy of a table as JSON lines, once it has all records. Arguments: the sink, their number, SQL, a path."""
import json
import sys
import time

sink, records, statements = sys.argv[1], int(sys.argv[2]), sys.argv[3].split(";")[:-1]


def wait(count):
    deadline = time.monotonic() + 120
    while (n := count()) < records and time.monotonic() < deadline:
        time.sleep(0.5)
    if n != records:
        sys.exit(f"the sink has {n} records, want {records}")


if sink == "clickhouse":
    from chdb.session import Session

    db = Session("clickhouse")
    db.query("SET date_time_output_format = 'iso', output_format_json_quote_decimals = 1")
    table, *feed = statements[:-1]
    counter = "CREATE MATERIALIZED VIEW inserted ENGINE = Memory AS SELECT id FROM orders"  # orders drops old versions
    for statement in [table, counter, *feed]:
        db.query(statement)
    wait(lambda: int(str(db.query("SELECT count() FROM inserted", "CSV"))))
    db.query("DETACH TABLE orders_topic SYNC")  # waits for the last insert
    print(db.query(statements[-1], "JSONEachRow"), end="")
    db.close()
else:
    import duckdb
    from pyiceberg.table import StaticTable

    def scan():
        return StaticTable.from_metadata(sys.argv[4]).scan().to_arrow()

    wait(lambda: len(scan()))
    orders_log = scan()
    for row in duckdb.sql(statements[0]).to_arrow_table().to_pylist():
        print(json.dumps(row, default=str))
