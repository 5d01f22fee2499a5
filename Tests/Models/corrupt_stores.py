#!/usr/bin/env python3
"""Corrupts stores in ways that page checksums cannot show, and requires the recorded verdicts.

    corrupt_stores.py                   compares the verdicts
    corrupt_stores.py --record          records them again; review each line that changes
    corrupt_stores.py --make-stores     writes the sound stores again; --record must follow

The sound stores are the files of one member after each of several clean stops. A case takes one of them, sometimes with
a compaction that is unfinished or a log that is ahead. It then puts pages back to an earlier version, or changes rows or
bytes and repairs the checksums. Each case follows from its number.
"""
import argparse
import collections
import contextlib
import functools
import io
import os
import pathlib
import random
import re
import shutil
import sqlite3
import struct
import subprocess
import sys
import tarfile
import urllib.parse

import harness
from harness import b64

STORES = pathlib.Path(__file__).with_suffix("") / "stores.tar.xz"
VERDICTS = STORES.with_name("verdicts.txt")
VERSIONS, PAGE, SAMPLE = 8, 4096, 40
# The byte of the header that makes a file read-only for other programs, and its value without that seal.
WRITE_VERSION, UNSEALED = 18, 2

MANIFEST = """CREATE TABLE backup(
    only INTEGER PRIMARY KEY CHECK (only = 1), member_id TEXT NOT NULL, cluster_id TEXT NOT NULL,
    applied_index INTEGER NOT NULL, applied_term INTEGER NOT NULL, keys_index INTEGER NOT NULL,
    time INTEGER NOT NULL, schema INTEGER NOT NULL, nodes INTEGER NOT NULL, state_hash TEXT NOT NULL,
    created TEXT NOT NULL, log_checksum INTEGER) STRICT;
INSERT INTO backup SELECT 1, 'a', 'b', applied_index, applied_term, keys_index, applied_time,
    (SELECT max(number) FROM schema_migrations), (SELECT count(*) FROM nodes), state_hash, '2027-01-01 00:00:00', NULL
FROM state"""


def make_stores():
    rng = random.Random(1)
    # `verify` would compare the state with a log that is complete, which would hide what its other checks say.
    short_log = ["--snapshot-count=20", "--experimental-snapshot-catchup-entries=170"]
    [member] = harness.start_cluster(1, ["--history-retention=0", "--v2-max-events=40", "--enable-lease-checkpoint", *short_log])
    leases = []

    def value():
        return rng.choice("abcdef") * rng.choice([0, 5, 60, 128, 129, 400, 400, 1500, 9000])

    def key():
        return f"/registry/pods/a-long-namespace/{rng.randrange(160):03}"

    def v2(method, path, **fields):
        form = {"Content-Type": "application/x-www-form-urlencoded"}
        member.request(method, f"/v2/keys/{path}?" + urllib.parse.urlencode(fields), None, form)

    for api, name in [("role", "reader"), ("user", "ann")]:
        member.v3(f"auth/{api}/add", name=name, **({"password": "secret"} if api == "user" else {}))
    member.v3("auth/user/grant", user="ann", role="reader")
    member.v3("auth/role/grant", name="reader", perm={"key": b64("/a"), "range_end": b64("/b")})
    member.request("PUT", "/v2/auth/roles/old", '{"role":"old","permissions":{"kv":{"read":["/a*"]}}}')
    member.request("PUT", "/v2/auth/users/bob", '{"user":"bob","password":"secret","roles":["old"]}')
    with tarfile.open(STORES, "w:xz") as archive:
        for version in range(VERSIONS):
            leases.append(member.v3("lease/grant", TTL=10**8)["ID"])
            # A short round changes few pages, so that one earlier page is often all that is wrong.
            for _ in range(8 if version % 3 == 2 else 150):
                dice = rng.random()
                if dice < 0.6:
                    lease = rng.choice(leases) if rng.random() < 0.2 else 0
                    header = member.v3("kv/put", key=b64(key()), value=b64(value()), lease=lease)["header"]
                elif dice < 0.72:
                    member.v3("kv/deleterange", key=b64(key()))
                elif dice < 0.95:
                    ttl = {"ttl": 10**9} if rng.random() < 0.2 else {}
                    v2("PUT", f"d{rng.randrange(4)}/{rng.randrange(20)}", value=value()[:600], **ttl)
                else:
                    v2("DELETE", f"d{rng.randrange(4)}" + rng.choice(["", "/1", "/2", "/3"]), recursive="true")
            if version == 4:
                member.v3("lease/revoke", ID=leases.pop(0))
            if version in (3, 6):
                member.v3("kv/compaction", revision=int(header["revision"]) - 60, physical=True)
            member.stop()
            for name in ("tree.db", "log.db"):
                contents = pathlib.Path(member.dir, "member", name).read_bytes()
                entry = tarfile.TarInfo(f"{version}/{name}")
                entry.size = len(contents)
                archive.addfile(entry, io.BytesIO(contents))
            member.start()
            member.wait_until_serving()


@functools.cache
def stores():
    with tarfile.open(STORES) as archive:
        return {entry.name: archive.extractfile(entry).read() for entry in archive}


def checksum(page, number):
    """As in Sources/Storage/CVFS/page_checksum.c."""
    mask = (1 << 64) - 1

    def fold(left, right):
        product = left * right
        return product & mask ^ product >> 64

    words = struct.unpack_from("<511Q", page)
    first, second = 0x9E3779B97F4A7C15 ^ number, 0xD6E8FEB86659FD93
    for position in range(0, 510, 2):
        first = fold(first ^ words[position], 0xA0761D6478BD642F) + second & mask
        second = fold(second ^ words[position + 1], 0xE7037ED1A0B428DB) ^ first
    first = fold(first ^ words[510], 0xA0761D6478BD642F) + second & mask
    return struct.pack("<Q", fold(first, second ^ 0x8EBC6AF09C88C6E3) ^ first)


def pages_of(file):
    return [file[start : start + PAGE] for start in range(0, len(file), PAGE)]


def with_checksums(file, original):
    known = pages_of(original)
    return b"".join(
        page if known[index : index + 1] == [page] else page[:-8] + checksum(page, index + 1)
        for index, page in enumerate(pages_of(file))
    )


def edited(file, edit):
    """Returns the file after `edit` has used a connection to it."""
    path = pathlib.Path(harness.SCRATCH, f"edit-{os.getpid()}.db")
    path.write_bytes(file[:WRITE_VERSION] + bytes([UNSEALED]) + file[WRITE_VERSION + 1 :])
    with contextlib.closing(sqlite3.connect(path, isolation_level=None)) as database:
        database.executescript("PRAGMA synchronous=OFF; PRAGMA secure_delete=OFF")
        edit(database)
    return with_checksums(path.read_bytes(), file)


@functools.cache
def sound_store(version, is_backup):
    file = stores()[f"{version}/tree.db"]
    return edited(file, lambda database: database.executescript(MANIFEST)) if is_backup else file


def begin_compaction(database, rng):
    """Leaves what `RevisionSweep` leaves within a round: it has deleted the first of its rows, and stored no progress."""
    compacted, current = database.execute("SELECT compacted, revision FROM state").fetchone()
    revision = rng.randint(compacted + 1, current)
    database.execute("UPDATE state SET compacted = ?, checksum = NULL", [revision])
    doomed = database.execute(
        "SELECT previous FROM revisions WHERE revision <= ?1 UNION"
        " SELECT change FROM revisions WHERE revision < ?1 AND version = 0 ORDER BY 1",
        [revision],
    ).fetchall()
    for table in ("deleted", "revisions"):
        database.executemany(f"DELETE FROM {table} WHERE change = ?", doomed[: len(doomed) * (revision % 4) // 3])


def corrupt_row(database, rng, earlier):
    """Changes, removes or adds a row, and describes that. `earlier` is a connection to an earlier version."""
    tables = [name for (name,) in database.execute("SELECT name FROM sqlite_schema WHERE type = 'table' ORDER BY 1")]
    table = rng.choice(tables + ["revisions"] * 20 + ["newest"] * 8 + ["deleted"] * 6 + ["state", "change_values"] * 3)
    layout = database.execute(f'PRAGMA table_info("{table}")').fetchall()
    columns = [f'"{column[1]}"' for column in layout]
    select = f'SELECT * FROM "{table}" ORDER BY {", ".join(columns)}'
    rows = database.execute(select).fetchall()
    blank = [{"INTEGER": 1, "TEXT": "x", "BLOB": b"x"}[column[2]] for column in layout]
    action = rng.choice(["change"] * 4 + ["remove", "add", "bring back"]) if rows else "add"
    row = list(rng.choice(rows or [blank]))
    if action in ("change", "remove"):
        database.execute(f'DELETE FROM "{table}" WHERE ' + " AND ".join(f"{name} IS ?" for name in columns), row)
    column = rng.randrange(len(row)) if action == "change" else 0
    if action == "bring back" and table != "backup":
        row = rng.choice([old for old in earlier.execute(select) if old not in rows] or [row])
    elif action != "remove":
        old = blank[column] if row[column] is None else row[column]
        choices = [rng.choice(rows or [blank])[column]] * 2 + [None] * (not layout[column][3])
        if isinstance(old, int):
            choices += [old ^ 1, max(old - 1, -1), old // 2, 0, -1, 2**63 - 1, min(old + rng.randrange(1, 30), 2**63 - 1)]
        else:
            choices += [old + blank[column], old[:-1], old[:-1] + blank[column], old[:0]]
        row[column] = rng.choice([choice for choice in choices if choice != row[column]])
    if action != "remove":
        with contextlib.suppress(sqlite3.IntegrityError):
            database.execute(f'INSERT OR REPLACE INTO "{table}" VALUES ({",".join("?" * len(row))})', row)
    return f"{action} {table}"


def corrupt_store(number, is_backup):
    """Returns the description of a case, its state database and its log."""
    rng = random.Random(number)
    version = rng.randrange(1, VERSIONS)
    is_log_ahead = version + 1 < VERSIONS and rng.random() < 0.25
    file = sound_store(version, is_backup)
    parts = [f"version {version}"] + ["log ahead"] * is_log_ahead
    if rng.random() < 0.3:
        file = edited(file, lambda database: begin_compaction(database, rng))
        parts.append("compacting")
    kind = rng.choice(["page"] * 3 + ["pages"] * 2 + ["row"] * 8 + ["rows"] * 2 + ["bit", "swap"])
    earlier = sound_store(rng.choice([version - 1, rng.randrange(version)]), is_backup)
    pages = pages_of(file)
    if kind in ("page", "pages"):
        stale = [(index, old) for index, (old, new) in enumerate(zip(pages_of(earlier), pages)) if old != new]
        for index, old in rng.sample(stale, 1 if kind == "page" else 2):
            pages[index] = old
            parts.append(f"earlier page {index + 1}")
        file = b"".join(pages)
    elif kind in ("row", "rows"):
        with connect_to_copy(earlier) as old_rows:
            for _ in range(1 if kind == "row" else 2):
                file = edited(file, lambda database: parts.append(corrupt_row(database, rng, old_rows)))
    else:
        # The leaves of the tables, of which the first byte gives the type, and bytes 3 and 4 the number of cells.
        index = rng.choice([index for index, page in enumerate(pages) if page[0] in (10, 13) and page[4] > 1])
        page = bytearray(pages[index])
        pointer = 8 + 2 * rng.randrange(page[4] - 1)
        if kind == "swap":
            page[pointer : pointer + 4] = page[pointer + 2 : pointer + 4] + page[pointer : pointer + 2]
        else:
            start = int.from_bytes(page[pointer : pointer + 2], "big")
            page[min(start + rng.randrange(16), PAGE - 9)] ^= 1 << rng.randrange(8)
        file = with_checksums(b"".join(pages[:index] + [bytes(page)] + pages[index + 1 :]), file)
        parts.append(f"{kind} in page {index + 1}")
    return ", ".join(parts), file, stores()[f"{version + is_log_ahead}/log.db"]


def connect_to_copy(file):
    path = pathlib.Path(harness.SCRATCH, f"earlier-{os.getpid()}.db")
    path.write_bytes(file)
    return contextlib.closing(sqlite3.connect(f"file:{path}?immutable=1", uri=True))


COMMANDS = {
    "verify-directory": "etcliteutl verify data",
    "snapshot-status": "etcliteutl snapshot status backup.db",
    "verify-backup": "etcliteutl verify backup.db --scratch-dir .",
    "restore": "etcliteutl restore backup.db --data-dir restored",
    "backup": "etcliteutl backup data new.db",
    "compact": "etcliteutl compact data --into compacted",
}


def outcomes(names, directory, backup):
    """Returns the exit status and the output of each command."""
    work = pathlib.Path(harness.SCRATCH, f"case-{os.getpid()}")
    (work / "data/member").mkdir(parents=True)
    for name, contents in [("data/member/tree.db", directory[1]), ("data/member/log.db", directory[2]), ("backup.db", backup[1])]:
        (work / name).write_bytes(contents)
    # This confirms that the log needs no WAL.
    (work / "data/member/log.db.end").touch()

    def run(command):
        program, *arguments = command.split()
        done = subprocess.run(
            [os.path.join(harness.BIN, program), *arguments], cwd=work, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=120
        )
        return done.returncode, done.stdout.decode(errors="replace")

    found = {name: run(COMMANDS[name]) for name in names}
    if "compact" in found:
        left = {entry.name for entry in work.iterdir()} - {"data", "backup.db"}
        made = {"restore": "restored", "backup": "new.db", "compact": "compacted"}
        assert left == {file for name, file in made.items() if found[name][0] == 0}, (left, found)
        if "compacted" in left:
            status, output = run("etcliteutl snapshot status compacted/member/snap/db")
            assert status == 0, f"the result of compact is corrupt: {output}"
    shutil.rmtree(work)
    return found


def verdicts(found):
    """One word for each command. The exit status of a rejection is part of it."""
    words = {}
    for name, (status, output) in found.items():
        leftovers = re.search(r"unused data that cannot be erased \((.*?)\)\.", output)
        words[name] = f"exit-{status}" if status else f"leftovers({leftovers[1]})" if leftovers else "sound"
    return words


def try_case(number, recorded):
    """Returns the case's line of verdicts, and its differences from the recorded line, if there is one."""
    directory, backup = corrupt_store(number, False), corrupt_store(number, True)
    found = outcomes(COMMANDS, directory, backup)
    words = verdicts(found)
    expected = dict(zip(COMMANDS, recorded.split(" | ")[1:])) if recorded else words
    line = " | ".join([f"{number}: {directory[0]}", *expected.values()])
    # `compact` also has the check of `backup`, which a recorded verdict may lack.
    if expected["compact"] == "sound":
        expected = {**expected, "compact": expected["backup"]}
    return line, [f"{name}: {word}, not {expected[name]}:\n{found[name][1]}" for name, word in words.items() if word != expected[name]]


def expect_compact_to_reject_a_corrupt_value_that_the_log_replaces():
    """The result would pass the full check, with the wrong value as an earlier revision."""
    with connect_to_copy(stores()["7/tree.db"]) as later:
        kept = {change for (change,) in later.execute("SELECT change FROM newest")}

    def zero_value(database):
        replaced = max({change for (change,) in database.execute("SELECT change FROM newest WHERE sum IS NOT NULL")} - kept)
        database.execute("UPDATE revisions SET value = zeroblob(length(value)) WHERE change = ?", [replaced])

    directory = None, edited(stores()["6/tree.db"], zero_value), stores()["7/log.db"]
    status, output = outcomes(["restore", "backup", "compact"], directory, (None, b""))["compact"]
    assert status == 1 and "state_hash" in output, output


def expect_counters_that_would_overflow_to_be_rejected():
    """The log is ahead, so applying it increments them."""
    for update in ["UPDATE newest SET version = ?", "UPDATE revisions SET depth = ?"]:
        file = edited(stores()["6/tree.db"], lambda database: database.execute(update, [2**63 - 1]))
        found = outcomes(["restore", "backup", "compact"], (None, file, stores()["7/log.db"]), (None, b""))
        assert found["backup"][0] == found["compact"][0] == 1, found


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--record", action="store_true")
    parser.add_argument("--make-stores", action="store_true")
    options = parser.parse_args()
    if options.make_stores:
        return make_stores()
    expect_compact_to_reject_a_corrupt_value_that_the_log_replaces()
    expect_counters_that_would_overflow_to_be_rejected()
    recorded = [None] * SAMPLE if options.record else VERDICTS.read_text().splitlines()[1:]
    results = [try_case(number, recorded[number]) for number in range(SAMPLE)]
    if options.record:
        VERDICTS.write_text("\n".join([" | ".join(["case", *COMMANDS]), *(line for line, _ in results)]) + "\n")
    failures = [f"case {line}\n" + "\n".join(differences) for line, differences in results if differences]
    print(*failures[:20], sep="\n\n")
    counts = collections.Counter(line.split(" | ")[1].split("(")[0] for line, _ in results)
    print(f"{len(failures)} of {len(results)} cases differ; the verdicts on the directories: {dict(counts)}")
    sys.exit(bool(failures))


if __name__ == "__main__":
    main()
