"""Reads a stopped member's files as users do, with Python's sqlite3 module and the shell: sql_views.py GUIDE DATA_DIR CHANGES...

Runs each query of the guide, and checks each row of each view against the rule for bytes. Prints the views that have literals.
"""

import collections
import re
import sqlite3
import subprocess
import sys
import unicodedata
from pathlib import Path

GUIDE, MEMBER, CHANGES = Path(sys.argv[1]), Path(sys.argv[2]) / "member", sys.argv[3:]
VALUES = {"value": ("raw_value", "size"), "previous_value": ("raw_previous_value", "previous_size"),
          "prevValue": ("raw_previous_value", "previous_size")}
FILES = [MEMBER / "tree.db", MEMBER / "log.db", *MEMBER.glob("history/log-*.db"), *CHANGES]


def shown(raw: bytes, is_value: bool) -> str:
    text = raw.decode(errors="surrogateescape")
    is_text = all(unicodedata.category(letter) not in ("Cc", "Cs") or (is_value and "\t" <= letter <= "\r") for letter in set(text))
    return text if is_text else f"X'{raw.hex().upper()}'"


def check_row(row: dict) -> None:
    for column, text in row.items():
        if column in VALUES:
            raw, size = (row[name] for name in VALUES[column])
            assert (text, size) == ((None, None) if raw is None else (shown(raw, True), len(raw))), (column, row)
        elif column == "key" and "raw_key" in row:
            assert text == shown(row["raw_key"], False), row
        elif isinstance(text, str):
            assert text == shown(text.encode(), False), (column, row)


def views_of(database: sqlite3.Connection) -> list[str]:
    query = "SELECT name FROM sqlite_schema WHERE type = 'view' AND name <> 'stored_values' OR name = 'history'"
    return [name for name, in database.execute(query)]


queries = re.findall(r'^(?:\$ sqlite3 [^"]*")?(select .*?)(?:;|(?<!\\)"(?: +#.*)?)$', GUIDE.read_text(), re.MULTILINE)
unused, literals = {query.replace("\\", "") for query in queries}, collections.Counter()
assert len(unused) > 10, unused
for file in FILES:
    database = sqlite3.connect(f"file:{file}?mode=ro", uri=True)
    database.row_factory = sqlite3.Row
    for view in views_of(database):
        for row in map(dict, database.execute(f"SELECT * FROM {view}")):
            check_row(row)
            literals[view] += sum(isinstance(text, str) and text.startswith("X'") for text in row.values())
        for query in (query.replace("\\", "") for query in queries if f" from {view} " in query):
            database.execute(query).fetchall()
            assert b"\x1b" not in subprocess.check_output(["sqlite3", "-readonly", file, query])
            unused.discard(query)
    # The GLOB for the rows of format 1 is slow, and must not run for others.
    globbed = []
    database.create_function("glob", 2, lambda _, text, found=globbed: found.append(text))
    for view in set(views_of(database)) - {"entries"}:
        database.execute(f"SELECT * FROM {view}").fetchall()
    assert not any(globbed), globbed[:3]
assert not unused, unused
print(*(view for view, count in sorted(literals.items()) if count))
