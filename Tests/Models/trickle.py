#!/usr/bin/env python3
"""Checks what a few writes a second cost the disk, flushes included, and that the commands which read files see each of them."""
import concurrent.futures
import contextlib
import os
import pathlib
import re
import sqlite3
import struct
import subprocess
import time
import uuid

from harness import SCRATCH, UTL, b64, children, start_cluster, until, utl

# The budgets, as syncs and bytes. A write has a value of 500 bytes. A slow machine takes longer, and so may flush more often.
MEMBER_WRITE, MEMBER_SECOND = (1, 4_500), (0.8, 14_000)
RECORDER_WRITE, RECORDER_SECOND = (0, 2_500), (0.85, 14_000)
# The measurement can begin just before one flush, and end just after another.
FLUSH_SECONDS = 10
WRITES_A_SECOND = 4
PRELOAD = os.path.join(SCRATCH, "counters.so")


class Meter:
    """Counts the syncs of one process, and the bytes that it passes to the kernel."""

    def __init__(self, name):
        self.file = pathlib.Path(SCRATCH, name + ".counters")
        self.file.write_bytes(bytes(32))
        self.environment = {"LD_PRELOAD": PRELOAD, "COUNTERS_FILE": str(self.file)}

    def read(self, process):
        written = re.search(r"wchar: (\d+)", pathlib.Path(f"/proc/{process.pid}/io").read_text())[1]
        return struct.unpack("4q", self.file.read_bytes())[2], int(written)


def flushed_revision(directory):
    with contextlib.closing(sqlite3.connect(f"file:{directory}/member/tree.db?mode=ro", uri=True, timeout=30)) as database:
        return database.execute("SELECT revision FROM state").fetchone()[0]


def trickle(member, writes):
    for number in range(writes):
        member.v3("kv/put", key=b64(f"/leases/{number % 10}"), value=b64(os.urandom(500)))
        time.sleep(1 / WRITES_A_SECOND)


def burst(member):
    """Makes the history choose large pages."""
    for batch in range(4):
        puts = [{"request_put": {"key": b64(f"/pods/{batch}/{n}"), "value": b64(os.urandom(12_000))}} for n in range(100)]
        revision = int(member.v3("kv/txn", success=puts)["header"]["revision"])
        assert until(lambda: flushed_revision(member.dir) == revision, 60)


def check_cost(name, source, directory, read, write_budget, second_budget):
    trickle(source, 40)
    writes = 120
    before, start, flushed = read(), time.monotonic(), set()
    for _ in range(writes // 10):
        flushed.add(flushed_revision(directory))
        trickle(source, 10)
    assert len(flushed) >= 3, f"{name}: the trickle is not flushed while it lasts"
    for unit, first, last, each_write, each_second in zip(("syncs", "bytes"), before, read(), write_budget, second_budget):
        budget = writes * each_write + (time.monotonic() - start + FLUSH_SECONDS) * each_second
        print(f"{name}: {last - first} {unit} for {writes} writes; the budget is {budget:.0f}")
        assert 0 < last - first <= budget


def succeed(*arguments):
    status, output = utl(*arguments)
    assert status == 0, output
    return output


def read_directly(directory):
    return succeed("get", directory, "/latest")


def read_history(directory):
    return succeed("history", directory, "/latest")


def read_backup(directory):
    backup = f"{SCRATCH}/{uuid.uuid4()}.db"
    succeed("backup", directory, backup)
    return read_directly(backup)


def read_restored_history(directory):
    restored = f"{SCRATCH}/{uuid.uuid4()}"
    succeed("restore", "--archive", directory + "/member/history", "--data-dir", restored)
    return read_directly(restored)


def check_commands(source, directory):
    # The last one causes a flush, so the second round begins long before the next.
    for read in 2 * [read_directly, read_history, read_backup, read_restored_history]:
        value = uuid.uuid4().hex[:12]
        source.v3("kv/put", key=b64("/latest"), value=b64(value))
        trickle(source, 4)
        output = read(directory)
        assert value in output, f"{read.__name__} of {directory} lacks a write:\n{output}"


def check_member(member, meter):
    burst(member)
    check_cost("member", member, member.dir, lambda: meter.read(member.process), MEMBER_WRITE, MEMBER_SECOND)


def check_cluster_and_recorder(members):
    meter, directory = Meter("recorder"), SCRATCH + "/recording"
    command = [UTL, "record", "--endpoints", members[0].url, "--data-dir", directory]
    recorder = subprocess.Popen(command, stderr=subprocess.PIPE, text=True, env=os.environ | meter.environment)
    children.append(recorder)
    assert any("after revision" in line for line in recorder.stderr), "the recorder has exited"
    check_cost("recorder", members[0], directory, lambda: meter.read(recorder), RECORDER_WRITE, RECORDER_SECOND)
    check_commands(members[0], directory)
    check_commands(members[0], members[0].dir)


def main():
    counters = pathlib.Path(__file__).resolve().parents[1] / "EndToEndTests/Costs/counters.c"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", PRELOAD, counters, "-ldl"], check=True)
    meter = Meter("member")
    [single] = start_cluster(1, environment=meter.environment, prefix="single")
    members = start_cluster(3)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        for task in [pool.submit(check_member, single, meter), pool.submit(check_cluster_and_recorder, members)]:
            task.result()
    print("ok")


main()
