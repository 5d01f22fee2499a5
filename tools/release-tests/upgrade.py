"""The scenarios of tools/release-tests/upgrade. Arguments: the directories of the old and the new programs, and one to work in."""

import base64
import contextlib
import http.client
import itertools
import json
import os
import signal
import socket
import sqlite3
import subprocess
import sys
import threading
import time
from pathlib import Path

OLD, NEW, WORK = (Path(argument) for argument in sys.argv[1:])
NOTE_KIND = 200  # the entry kind of next-release.patch
cleanup = contextlib.ExitStack()


class Unavailable(Exception):
    """A request that was not acknowledged."""


def step(text):
    print(time.strftime("%T"), text, flush=True)


def wait(what, condition, seconds=120):
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        with contextlib.suppress(Unavailable):
            if result := condition():
                return result
        time.sleep(0.1)
    raise AssertionError(f"timed out waiting for {what}")


def run(*command, succeeds=True):
    result = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=300, check=False,
                            env={**os.environ, "ETCDCTL_API": "3", "no_proxy": "127.0.0.1"})
    text = result.stdout + result.stderr
    assert (result.returncode == 0) == succeeds, f"{command} exited with {result.returncode}:\n{text}"
    return text


def query(path, sql):
    with contextlib.closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True, timeout=30)) as database:
        return database.execute(sql).fetchone()[0]


def is_migrated(path):
    return query(path, "SELECT count(*) FROM sqlite_schema WHERE name = 'notes'") == 1


def encode(text):
    return base64.b64encode(text.encode()).decode()


def reserve_url():
    """The socket stays bound, so that the kernel gives the port to nobody else while its member is down."""
    holder = cleanup.enter_context(socket.socket())
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    return f"http://127.0.0.1:{holder.getsockname()[1]}"


class Member:
    def __init__(self, name):
        self.name, self.url, self.peer_url = name, reserve_url(), reserve_url()
        self.directory = WORK / name
        self.state, self.raft_log = self.directory / "member/tree.db", self.directory / "member/log.db"
        self.identity = ["--name", name, "--data-dir", self.directory, "--initial-advertise-peer-urls", self.peer_url]
        self.flags, self.process, self.log, self.starts = [], None, None, 0

    def spawn(self, programs, failpoint=""):
        self.starts += 1
        self.log = WORK / f"{self.name}-{self.starts}.log"
        urls = ["--listen-client-urls", self.url, "--advertise-client-urls", self.url, "--listen-peer-urls", self.peer_url]
        with self.log.open("w") as log:
            self.process = subprocess.Popen([programs / "etclite", *self.identity, *urls, *self.flags], stdout=log, stderr=log,
                                            env={**os.environ, "ETCLITE_FAILPOINT": failpoint})
        cleanup.callback(self.process.wait)
        cleanup.callback(self.process.kill)

    def serves(self):
        assert self.process.poll() is None, f"{self.name} has exited:\n{self.log.read_text()[-2000:]}"
        return self.call("/health", method="GET")["health"] == "true"

    def start(self, programs, failpoint=""):
        self.spawn(programs, failpoint)
        wait(f"{self.name} to serve", self.serves)

    def stop(self, how=signal.SIGTERM):
        assert self.process.poll() is None, f"{self.name} had exited; see {self.log}"
        self.process.send_signal(how)
        self.process.wait(60)

    def call(self, path, body=None, method="POST", seconds=10):
        kind = "x-www-form-urlencoded" if isinstance(body, str) else "json"
        try:
            with contextlib.closing(http.client.HTTPConnection(self.url.removeprefix("http://"), timeout=seconds)) as connection:
                text = json.dumps(body) if isinstance(body, dict) else body
                connection.request(method, path, text, {"Content-Type": f"application/{kind}"})
                response = connection.getresponse()
                text = response.read()
        except (OSError, http.client.HTTPException) as error:
            raise Unavailable(error) from error
        if response.status >= 300:
            raise Unavailable(text)
        return json.loads(text)

    def status(self):
        return self.call("/v3/maintenance/status", {})

    def upgrade(self, **request):
        """The new program also tries to write its new entry kind for each of these calls."""
        return self.call("/etclite/upgrade", request)

    def finalize(self, *flags, succeeds=True):
        return run(NEW / "etclitectl", "--endpoints", self.url, "upgrade", "finalize", *flags, succeeds=succeeds)

    def keys(self):
        v3 = self.call("/v3/kv/range", {"key": encode("/"), "range_end": encode("0")}, seconds=60)["kvs"]
        v2 = self.call("/v2/keys/v2?quorum=true", method="GET", seconds=60)["node"]["nodes"]
        pairs = [[base64.b64decode(pair[field]).decode() for field in ("key", "value")] for pair in v3]
        return dict(pairs + [[node["key"], node["value"]] for node in v2])

    def data(self):
        files = [*self.directory.glob("member/**/*.db"), *self.directory.glob("member/*.db-wal")]
        return {path: path.read_bytes() for path in files if path.stat().st_size > 0}

    def expect_exit(self, message):
        status, log = self.process.wait(60), self.log.read_text()
        assert status == 1 and message in log.splitlines()[-1] and "healing" not in log, log[-2000:]

    def expect_no_rollback(self, message):
        before = self.data()
        self.spawn(OLD)
        self.expect_exit(message)
        report = run(OLD / "etcliteutl", "check", self.directory, succeeds=False)
        assert message in report and "salvage" not in report and "replay" not in report, report
        assert self.data() == before, f"the old program has changed the files of {self.name}"


def initial_cluster(members):
    return ["--initial-cluster", ",".join(f"{member.name}={member.peer_url}" for member in members)]


def start_cluster(programs_by_name, flags=()):
    members = [Member(name) for name in programs_by_name]
    for member in members:
        member.flags = [*initial_cluster(members), *flags]
        member.spawn(programs_by_name[member.name])
    for member in members:
        wait(f"{member.name} to serve", member.serves)
    return members


def make_leader(target, members):
    def leads():
        own = target.status()["header"]["member_id"]
        for member in members:
            with contextlib.suppress(Unavailable):
                member.call("/v3/maintenance/transfer-leadership", {"targetID": own})
        return target.status().get("leader") == own

    wait(f"{target.name} to lead", leads)


def wait_until_finalizable(member):
    wait("all members to be connected", lambda: not member.upgrade()["obstacles"])


class Load:
    """Writes distinct keys through both APIs of each member, and remembers the acknowledged ones."""

    def __init__(self, members):
        self.acknowledged, self.times, self.done = {}, [], threading.Event()
        self.threads = [threading.Thread(target=self.write, args=(member,), daemon=True) for member in members]
        for thread in self.threads:
            thread.start()

    def write(self, member):
        for number in itertools.count():
            if self.done.wait(0.01):
                return
            key, value = f"/v{2 + number % 2}/{member.name}{number}", f"value{number}"
            with contextlib.suppress(Unavailable):
                if key.startswith("/v2"):
                    member.call("/v2/keys" + key, f"value={value}", "PUT")
                else:
                    member.call("/v3/kv/put", {"key": encode(key), "value": encode(value)})
                self.acknowledged[key] = value
                self.times.append(time.monotonic())
                if number % 10 == 0:
                    member.upgrade()

    def advance(self):
        target = len(self.acknowledged) + 100
        wait("more writes", lambda: len(self.acknowledged) >= target)

    def longest_pause(self):
        return max(after - before for before, after in itertools.pairwise(sorted(self.times)))

    def stop(self):
        self.done.set()
        for thread in self.threads:
            thread.join()


def expect_keys(member, expected):
    keys = wait(f"the keys of {member.name}", member.keys)
    lost = [key for key, value in expected.items() if keys.get(key) != value]
    assert expected and not lost, f"{member.name} lacks {len(lost)} acknowledged writes, such as {lost[:5]}"
    return keys


def restore(name, tool, server, source, expected):
    member = Member(name)
    run(tool / "etcliteutl", "restore", *source, *member.identity)
    member.start(server)
    expect_keys(member, expected)
    member.stop()
    return member


class RollingUpgrade:
    def __init__(self):
        self.archive, self.index_before_finalizing = WORK / "archive", 0
        flags = ["--snapshot-count=100", "--snapshot-catchup-entries=100", "--archive-interval=5s", "--archive-dir", self.archive]
        self.members = start_cluster({"a": OLD, "b": OLD, "c": OLD}, flags)
        self.load = Load(self.members)
        self.load.advance()

    def switch(self, member, programs, how=signal.SIGTERM, failpoint=""):
        member.stop(how)
        self.load.advance()
        member.start(programs, failpoint)
        self.load.advance()

    def catch_up_by_snapshot(self, member, programs):
        """The member must be down."""
        last = query(member.raft_log, 'SELECT max("index") FROM (SELECT "index" FROM log UNION SELECT "index" FROM snapshots)')
        logs = [other.raft_log for other in self.members if other is not member]
        wait("a log compaction", lambda: all(query(log, 'SELECT min("index") FROM log') > last + 1 for log in logs))
        member.start(programs)
        wait("the snapshot", lambda: "applied snapshot" in member.log.read_text() or "applied incoming" in member.log.read_text())
        expect_keys(member, dict(self.load.acknowledged))

    def forward(self):
        a, b, c = self.members
        step("forward; a new member gets the snapshot of an old one")
        a.stop()
        self.catch_up_by_snapshot(a, NEW)
        self.switch(b, NEW, signal.SIGKILL)
        assert "(c) does not support format 2" in a.finalize("--yes", succeeds=False)
        for member in self.members:
            with contextlib.suppress(Unavailable):
                member.upgrade(format=2)
                raise AssertionError(f"{member.name} has finalized although c is old")
        c.stop()
        assert "(c) is not connected" in a.finalize("--yes", succeeds=False)
        c.start(NEW)
        wait("the new etcd version", lambda: c.call("/version", method="GET")["etcdcluster"] == "3.99.0")
        wait_until_finalizable(a)
        assert "Nothing was changed" in a.finalize(succeeds=False)

    def back(self):
        a, b, c = self.members
        step("the old program reads what the new one backs up and restores")
        expected = dict(self.load.acknowledged)
        run(NEW / "etcliteutl", "backup", "--endpoints", a.url, WORK / "before.db")
        restore("from-backup", NEW, OLD, [WORK / "before.db"], expected)
        step("back; an old member gets the snapshot of a new one")
        a.stop()
        self.catch_up_by_snapshot(a, OLD)
        self.switch(b, OLD, signal.SIGKILL)
        c.stop()
        run(NEW / "etcliteutl", "replay", c.directory, "--into", WORK / "c-replayed")
        for directory in (c.directory, WORK / "c-replayed"):
            run(OLD / "etcliteutl", "check", directory)
        c.start(OLD)
        run(OLD / "etcliteutl", "verify", self.archive)

    def finalize(self):
        a, b, c = self.members
        step("forward again")
        for member in self.members:
            self.switch(member, NEW, failpoint="tree.migrated" if member is b else "")
        step(f"the longest time without an acknowledged write was {self.load.longest_pause():.2f} s")
        step("finalize; b dies within its migration, c before it has the entry, and a just after its response")
        make_leader(a, self.members)
        wait_until_finalizable(a)
        self.index_before_finalizing = int(a.status()["raftIndex"])
        c.process.send_signal(signal.SIGSTOP)
        assert a.upgrade(format=2)["format"] == 2
        c.stop(signal.SIGKILL)
        assert b.process.wait(60) == -signal.SIGKILL and not is_migrated(b.state)
        a.stop(signal.SIGKILL)
        b.expect_no_rollback("raises the cluster to format 2")
        a.spawn(NEW)
        b.start(NEW)
        c.spawn(OLD)
        c.expect_exit("the cluster has a newer format")
        assert not is_migrated(c.state)
        self.catch_up_by_snapshot(c, NEW)

    def heal(self):
        step("a member heals in the new format")
        member = self.members[0]
        member.stop()
        member.expect_no_rollback("supports only")
        for path in member.directory.glob("member/tree.db*"):
            path.unlink()
        member.start(NEW)
        self.load.advance()

    def verify(self):
        self.load.stop()
        step(f"all {len(self.load.acknowledged)} acknowledged writes are on each member and in the archive")
        a, b, c = self.members
        keys = expect_keys(a, self.load.acknowledged)
        assert keys == b.keys() == c.keys()
        assert not a.call("/v3/maintenance/alarm", {}).get("alarms")
        end = int(a.status()["raftIndex"])
        wait("the archive", lambda: any(int(path.name.split("-")[2]) >= end for path in self.archive.glob("*/log-*.zst")))
        for member in self.members:
            member.stop()
            member.start(NEW)
        for member in self.members:
            member.stop()
            run(NEW / "etcliteutl", "check", member.directory)
            assert is_migrated(member.raft_log)
        assert {is_migrated(path) for path in b.directory.glob("member/history/log-*.db")} == {False, True}
        run(NEW / "etcliteutl", "verify", self.archive)
        # Without the later base snapshots, the replay must cross the change of format.
        for base in self.archive.glob("*/base-*"):
            if int(base.name.split("-")[1]) > self.index_before_finalizing:
                base.unlink()
        restored = restore("from-archive", NEW, NEW, ["--archive", self.archive], keys)
        notes = {query(member.state, "SELECT max(entry) FROM notes") for member in (a, b, c, restored)}
        assert len(notes) == 1 and None not in notes, f"the entries of the new kind had different effects: {notes}"
        report = run(OLD / "etcliteutl", "restore", "--archive", self.archive, "--data-dir", WORK / "partial", succeeds=False)
        assert "supports only" in report and "Choose" not in report, report
        for command in (["verify", self.archive], ["status", a.directory, b.directory]):
            report = run(OLD / "etcliteutl", *command, succeeds=False)
            assert "newer" in report.splitlines()[-1], report
        for name, source, migrated in (("salvaged-old", WORK / "before.db", False), ("salvaged-new", b.directory, True)):
            run(NEW / "etcliteutl", "salvage", source, "--into", WORK / name)
            assert is_migrated(WORK / name / "member/tree.db") == migrated


def add_learner(name, members):
    learner = Member(name)
    members[0].call("/v3/cluster/member/add", {"peerURLs": [learner.peer_url], "isLearner": True})
    learner.flags = [*initial_cluster([*members, learner]), "--initial-cluster-state=existing"]
    return learner


def join():
    step("a learner must support the format too, and an old program cannot join afterwards")
    [founder] = start_cluster({"founder": NEW}, ["--max-learners=2"])
    learner = add_learner("learner", [founder])
    assert "is not connected" in founder.finalize("--yes", succeeds=False)
    learner.start(NEW)
    learner.stop()
    learner.start(OLD)
    wait("the learner's handshake", lambda: "does not support" in founder.finalize("--yes", succeeds=False))
    learner.stop()
    learner.start(NEW)
    wait_until_finalizable(founder)
    assert "is finalized" in founder.finalize("--yes") and "nothing to finalize" in founder.finalize("--yes")
    late = add_learner("late", [founder, learner])
    wait("the addition", lambda: len(learner.upgrade()["members"]) == 3)
    late.spawn(OLD)
    late.expect_exit("which has format 2")
    assert not late.data()
    late.start(NEW)
    wait("the migration", lambda: is_migrated(late.state))


def race():
    step("mixed programs found a cluster; a member is rolled back while the finalizing entry is not yet committed")
    members = x, y, z = start_cluster({"x": NEW, "y": NEW, "z": OLD}, ["--election-timeout=5000"])
    z.stop()
    z.start(NEW)
    make_leader(x, members)
    wait("the new etcd version", lambda: y.call("/version", method="GET")["etcdcluster"] == "3.99.0")
    # The commit waits for this slow disk.
    y.stop()
    y.start(NEW, failpoint="log.append.begin:10000ms")
    wait_until_finalizable(x)
    z.process.send_signal(signal.SIGSTOP)
    with contextlib.suppress(Unavailable):
        x.call("/etclite/upgrade", {"format": 2}, seconds=1)
    wait("the entry", lambda: query(x.raft_log, "SELECT count(*) FROM log WHERE kind = 2 AND operation = 7"))
    z.stop(signal.SIGKILL)
    z.spawn(OLD)
    wait("z to reject the entry", lambda: "cannot apply it" in z.log.read_text())
    z.expect_exit("the cluster has a newer format")
    z.start(NEW)
    assert z.upgrade()["format"] == 2
    wait("an entry of the new kind", lambda: query(z.raft_log, f"SELECT count(*) FROM log WHERE kind = {NOTE_KIND}"))


def rolling():
    upgrade = RollingUpgrade()
    upgrade.forward()
    upgrade.back()
    upgrade.finalize()
    upgrade.heal()
    upgrade.verify()


for scenario in (join, race, rolling):
    with cleanup:
        scenario()
step("passed")
