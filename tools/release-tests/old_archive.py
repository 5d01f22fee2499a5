#!/usr/bin/env python3
"""Checks that members and etcliteutl work with an old remote archive under rclone's crypt, and in bounded memory.

A real cluster of three is restored from a backup whose index was raised. Synthetic files then fill the indexes below: nine tenths of the
days belong to the cluster's own timeline, and the rest to one that it has replaced. Needs rclone and libsodium.
"""

import argparse
import contextlib
import http.client
import itertools
import os
import re
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

from memory_bucket import MemoryBucket
from synthetic_history import BASES_PER_DAY, ENTRIES_PER_DAY, FILES_PER_DAY, Cipher, Past, moved, opened

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("bin", type=Path, help="the directory of the programs")
parser.add_argument("--days", type=int, default=90, help="the age of the archive (default: 90)")
parser.add_argument("--prune-days", type=int, default=1, metavar="DAYS", help="how much prune removes; a day has 5,100 files (default: 1)")
parser.add_argument("--previous", type=Path, metavar="BIN", help="the programs that begin the archive")
options = parser.parse_args()
if not 1 <= options.prune_days <= options.days // 2:
    parser.error("--prune-days must be at least 1, and at most half of --days")

# two_builds takes its directories from the arguments when it is imported.
sys.argv[1:] = (options.previous or options.bin).resolve(), options.bin.resolve(), tempfile.mkdtemp(prefix="old-archive-")
from two_builds import NEW, OLD, PASSWORD, WORK, Member, cleanup, encode, initial_cluster, run, start_cluster, step, wait

MAX_EXTRA_MB = 400
# The bound of each wait that depends on the size of the archive.
MAX_SECONDS = 240 + 20 * options.days
REMOTE, SALT = "vault:prod", "salt"
ARCHIVING = ["--archive-remote", REMOTE, "--archive-interval=5s"]
RETURNING = [*ARCHIVING, "--auto-join", "--initial-restore", REMOTE]
REQUESTS = "LIST", "HEAD", "GET", "PUT", "DELETE"
# The earlier timeline has the indexes up to FORK, and the real entries follow END.
START = 1000
END = START + options.days * ENTRIES_PER_DAY
FORK = START + (END - START) // 10


def configure_rclone(bucket):
    for name in list(os.environ):
        if name.startswith(("RCLONE_", "AWS_")) or name.lower().endswith("_proxy"):
            del os.environ[name]
    os.environ.update(RCLONE_CONFIG="/dev/null", TMPDIR=str(WORK))
    password, salt = (run("rclone", "obscure", text).strip() for text in (PASSWORD, SALT))
    remotes = {
        "S3": dict(TYPE="s3", PROVIDER="Minio", ENDPOINT=bucket.url, ACCESS_KEY_ID="test", SECRET_ACCESS_KEY="not-for-logs",
                   NO_CHECK_BUCKET="true"),
        "VAULT": dict(TYPE="crypt", REMOTE="s3:backups", PASSWORD=password, PASSWORD2=salt)}
    os.environ.update({f"RCLONE_CONFIG_{remote}_{name}": value for remote in remotes for name, value in remotes[remote].items()})


def encrypted_keys(names):
    remote, directory = REMOTE.split(":")
    while batch := [f"{directory}/{name}" for name in itertools.islice(names, 10_000)]:
        yield from subprocess.check_output(["rclone", "backend", "encode", f"{remote}:", *batch], text=True, timeout=300).split()


def usage(pid, parent_program=None):
    """The anonymous resident bytes and the CPU seconds of a process and its descendants."""
    memory = seconds = 0
    process = Path(f"/proc/{pid}")
    # The process or one of its threads may end at any time.
    with contextlib.suppress(OSError):
        program = (process / "exe").readlink()
        # Until it has executed its program, a child shows the memory of its parent.
        if program == parent_program:
            return 0, 0
        memory = sum(int(size) * 1024 for size in re.findall(r"RssAnon:\s*(\d+)", (process / "status").read_text()))
        seconds = sum(map(int, (process / "stat").read_text().rpartition(")")[2].split()[11:15])) / os.sysconf("SC_CLK_TCK")
        for thread in os.listdir(process / "task"):
            with contextlib.suppress(OSError):
                for child in (process / "task" / thread / "children").read_text().split():
                    child_memory, child_seconds = usage(child, program)
                    memory, seconds = memory + child_memory, seconds + child_seconds
    return memory, seconds


class Meter:
    """Samples a process until it ends."""

    def __init__(self, process):
        self.megabytes = self.seconds = 0
        threading.Thread(target=self.sample, args=(process,), daemon=True).start()

    def sample(self, process):
        while process.returncode is None:
            memory, seconds = usage(process.pid)
            self.megabytes, self.seconds = max(self.megabytes, memory / 1e6), max(self.seconds, seconds)
            time.sleep(0.05)


def expect_running(member):
    assert member.process.poll() is None, f"{member.name} has exited; see {member.log}"


def metrics(member):
    expect_running(member)
    with contextlib.closing(http.client.HTTPConnection(member.url.removeprefix("http://"), timeout=60)) as connection:
        connection.request("GET", "/metrics")
        lines = connection.getresponse().read().decode().splitlines()
    return dict(line.rsplit(" ", 1) for line in lines if not line.startswith("#"))


def wait_for_archive(member):
    """Returns once the member has uploaded all its entries, and has found in a listing that a return would restore them."""
    index = int(member.status()["raftIndex"])
    page = {}

    def is_archived():
        nonlocal page
        time.sleep(0.5)
        page = metrics(member)
        newest, restorable = (page.get(f'etclite_archive_{name}{{destination="remote"}}', 0) for name in ("newest_index", "restorable"))
        blocked = {value for name, value in page.items() if name.startswith("etclite_archive_return_blocked")}
        return int(newest) >= index and restorable == "1" and blocked == {"0"}

    try:
        wait(f"{member.name} to archive index {index}", is_archived, MAX_SECONDS)
    except AssertionError as error:
        error.add_note("\n".join(f"{name} {value}" for name, value in page.items() if name.startswith("etclite_archive_")))
        raise


class OldArchive:
    def __init__(self):
        self.bucket = cleanup.enter_context(MemoryBucket())
        cleanup.callback(self.bucket.shutdown)
        configure_rclone(self.bucket)
        self.members = [Member(name) for name in "abc"]
        self.keys, self.old_keys, self.rows, self.baseline, self.timeline = {}, None, [], None, None

    def write(self, member, count=1):
        for _ in range(count):
            key, value = f"/key{len(self.keys)}", os.urandom(50).hex()
            wait("a write", lambda: member.put(key, value))
            self.keys[key] = value

    def start(self, member, programs, flags=()):
        member.flags = [*initial_cluster(self.members), *flags]
        member.spawn(programs)
        return Meter(member.process)

    def wait_until_serving(self):
        def all_serve():
            for member in self.members:
                expect_running(member)
            return all(member.serves() for member in self.members)

        wait("the members to serve", all_serve, MAX_SECONDS)

    def stop(self):
        for member in self.members:
            member.stop()

    def begin(self):
        """Runs the real cluster, and returns what precedes it."""
        step("three members begin the archive")
        [seed] = start_cluster({"seed": OLD})
        seed.call("/v2/keys/v2/any", "value=any", "PUT")
        self.keys["/v2/any"] = "any"
        self.write(seed, 100)
        self.old_keys = dict(self.keys)
        run(OLD / "etcliteutl", "backup", "--endpoints", seed.url, WORK / "seed.db")
        seed.stop()
        (WORK / "moved.db").write_bytes(moved((WORK / "seed.db").read_bytes(), END))
        for member in self.members:
            run(OLD / "etcliteutl", "restore", WORK / "moved.db", *member.identity, *initial_cluster(self.members))
        first = self.members[0]
        run(OLD / "etcliteutl", "backup", first.directory, WORK / "restored.db")
        for member in self.members:
            self.start(member, OLD, RETURNING)
        self.wait_until_serving()
        wait("a deletion", lambda: first.call("/v3/kv/deleterange", {"key": encode("absent")}))
        self.write(first, 100)
        for member in self.members:
            wait_for_archive(member)
        self.stop()
        for path in sorted(first.directory.glob("member/history/log-*.db")):
            with opened(path.read_bytes()) as segment:
                if idle := segment.execute('SELECT "index" FROM log WHERE path = ?', [b"absent"]).fetchone():
                    return Past((WORK / "restored.db").read_bytes(), path.read_bytes(), idle[0], Cipher(PASSWORD, SALT))
        raise AssertionError("no segment has the deletion")

    def add(self, past):
        real = [match.groups() for match in re.finditer(r"^(\w+-\w+)\.log-.*-(\w+)\.db\.zst$", run("rclone", "lsf", REMOTE), re.M)]
        [self.timeline], members = {timeline for timeline, _ in real}, sorted({member for _, member in real})
        earlier = self.timeline.split("-")[0] + "-1"
        files = [*past.files(earlier, members, START, FORK), *past.files(self.timeline, members, FORK, END)]
        assert len(files) >= options.days * FILES_PER_DAY * len(self.members)
        step(f"{len(files)} files of {options.days} days are added")
        for record in f"timeline.{earlier}.{past.state['revision']}", f"seen.{self.timeline}.{earlier}.{FORK}":
            run("rclone", "touch", f"{REMOTE}/{record}")
        self.bucket.add_all(dict(zip(encrypted_keys(file.name for file in files), files, strict=True)))
        return files

    @contextlib.contextmanager
    def measured(self, title):
        """Adds a row for the largest of the meters that the body puts into the list."""
        step(title)
        meters, before = [], self.bucket.requests.copy()
        yield meters
        assert not self.bucket.errors
        largest = max(meters, key=lambda meter: meter.megabytes)
        self.rows.append((title, largest.megabytes, largest.seconds, self.bucket.requests - before))

    def tool(self, title, command, *arguments):
        log = WORK / f"{command}-{len(self.rows)}.log"
        with self.measured(title) as meters, log.open("w") as output:
            process = subprocess.Popen([NEW / "etcliteutl", command, "--archive-remote", REMOTE, *arguments], stdin=subprocess.DEVNULL,
                                       stdout=output, stderr=output)
            cleanup.callback(process.kill)
            meters.append(Meter(process))
            assert process.wait(MAX_SECONDS) == 0, f"{command} exited with {process.returncode}:\n{log.read_text()[-3000:]}"

    def restart(self):
        first, *others = self.members
        with self.measured("a member restarts and uploads") as meters:
            without_archive = [self.start(member, NEW) for member in others]
            meters.append(self.start(first, NEW, ARCHIVING))
            self.wait_until_serving()
            self.write(first)
            wait_for_archive(first)
            self.stop()
        self.baseline = min(without_archive, key=lambda meter: meter.megabytes)

    def restore(self, title, expected, *arguments):
        member = Member(f"restored-{len(self.rows)}")
        self.tool(title, "restore", *member.identity, *arguments)
        member.start(NEW)
        assert wait("the keys", member.keys) == expected, f"{member.directory} has other keys"
        member.stop()

    def verify(self, title, hours):
        self.tool(title, "verify", "--since", f"{hours}h ago")

    def prune(self, files):
        """Returns the index of the oldest base snapshot that is left."""
        days = (END - FORK) / ENTRIES_PER_DAY
        # One interval between two bases does not count as age. Half of another keeps the limit away from any base.
        hours = round(24 * (days - options.prune_days - 1.5 / BASES_PER_DAY))
        before = dict(self.bucket.objects)
        self.tool("prune", "prune", "--retention", f"{hours}h")
        removed = {item for key, item in before.items() if key not in self.bucket.objects}
        present = [file for file in files if file.timeline == self.timeline]
        kept = min(file.end for file in present if file.is_base and file not in removed)
        step(f"prune has removed {len(removed)} files")
        assert (kept - FORK) // (ENTRIES_PER_DAY // BASES_PER_DAY) == options.prune_days * BASES_PER_DAY, f"it has kept the base at {kept}"
        assert removed == {file for file in present if file.start < kept and file.end <= kept}, f"those are not the files before {kept}"
        return kept

    def lose_all_volumes(self):
        with self.measured("the return, largest of three members") as meters:
            for member in self.members:
                shutil.rmtree(member.directory)
            meters += [self.start(member, NEW, RETURNING) for member in self.members]
            self.wait_until_serving()
            for member in self.members:
                assert wait("the keys", member.keys) == self.keys, f"{member.name} has other keys"
            self.write(self.members[0])
            for member in self.members:
                wait_for_archive(member)
            self.stop()

    def report(self):
        for error in self.bucket.errors[:3]:
            print("the bucket has failed:", error)
        if not self.baseline:
            return
        print(f"\n{'':38}{'peak MB':>9}{'extra MB':>9}{'CPU s':>9}" + "".join(f"{kind:>8}" for kind in REQUESTS))
        print(f"{'a member without an archive':38}{self.baseline.megabytes:9.0f}{'':9}{self.baseline.seconds:9.1f}")
        for title, megabytes, seconds, requests in self.rows:
            counts = "".join(f"{requests[kind]:8}" for kind in REQUESTS)
            print(f"{title:38}{megabytes:9.0f}{megabytes - self.baseline.megabytes:9.0f}{seconds:9.1f}{counts}", flush=True)


assert Path("/proc/thread-self/children").exists(), "this kernel does not list the children of a process"
step(f"the data and the logs are in {WORK}, and are kept after a failure")
with cleanup:
    archive = OldArchive()
    cleanup.callback(archive.report)
    synthetic = archive.add(archive.begin())
    archive.restart()
    archive.restore("restore", archive.keys)
    archive.verify("verify --since", hours=min(48, 3 * options.days))
    oldest = archive.prune(synthetic)
    archive.verify("verify --since, after prune", hours=1)
    archive.restore("restore, after prune", archive.keys)
    archive.restore("restore of an old state, after prune", archive.old_keys, "--timeline", archive.timeline, "--to", str(oldest + 10))
    archive.lose_all_volumes()
excessive = [title for title, megabytes, _, _ in archive.rows if megabytes > archive.baseline.megabytes + MAX_EXTRA_MB]
assert not excessive, f"these need more than {MAX_EXTRA_MB} MB beyond a member without an archive: {'; '.join(excessive)}"
shutil.rmtree(WORK)
step("passed")
