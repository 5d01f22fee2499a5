"""Clusters whose members run either of two builds.

A script that imports this has three arguments: the directories of the old and the new programs, and one to work in.
"""

import base64
import contextlib
import http.client
import itertools
import json
import os
import re
import signal
import socket
import sqlite3
import subprocess
import sys
import threading
import time
from pathlib import Path

OLD, NEW, WORK = (Path(argument) for argument in sys.argv[1:4])
PASSWORD = "secret"
SHORT_LOG = ["--snapshot-count=100", "--snapshot-catchup-entries=100"]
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
        self.token = None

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
        """Logs in as root if the member asks for a user."""
        try:
            return self.request(path, body, method, seconds, self.token)
        except Unavailable as error:
            if not re.search("user name is empty|invalid auth token|auth store is old", str(error)):
                raise
        self.token = self.log_in("root")
        return self.request(path, body, method, seconds, self.token)

    def log_in(self, user):
        return self.request("/v3/auth/authenticate", {"name": user, "password": PASSWORD})["token"]

    def request(self, path, body=None, method="POST", seconds=10, token=None):
        kind = "x-www-form-urlencoded" if isinstance(body, str) else "json"
        headers = {"Content-Type": f"application/{kind}"}
        if path.startswith("/v2"):
            headers["Authorization"] = "Basic " + encode(f"root:{PASSWORD}")
        elif token:
            headers["Authorization"] = token
        try:
            with contextlib.closing(http.client.HTTPConnection(self.url.removeprefix("http://"), timeout=seconds)) as connection:
                text = json.dumps(body) if isinstance(body, dict) else body
                connection.request(method, path, text, headers)
                response = connection.getresponse()
                text = response.read()
        except (OSError, http.client.HTTPException) as error:
            raise Unavailable(error) from error
        if response.status >= 300:
            raise Unavailable(text)
        return json.loads(text or "{}")

    def put(self, key, value):
        return self.call("/v3/kv/put", {"key": encode(key), "value": encode(value)})

    def alarms(self):
        return [alarm["alarm"] for alarm in self.call("/v3/maintenance/alarm", {}).get("alarms", [])]

    def status(self):
        return self.call("/v3/maintenance/status", {})

    def upgrade(self, **request):
        return self.call("/etclite/upgrade", request)

    def finalize(self, *flags, succeeds=True):
        return run(NEW / "etclitectl", "--endpoints", self.url, "upgrade", "finalize", *flags, succeeds=succeeds)

    def keys(self):
        v3 = self.call("/v3/kv/range", {"key": encode("/"), "range_end": encode("0")}, seconds=60)["kvs"]
        v2 = self.call("/v2/keys/v2?quorum=true", method="GET", seconds=60)["node"]["nodes"]
        pairs = [[base64.b64decode(pair[field]).decode() for field in ("key", "value")] for pair in v3]
        return dict(pairs + [[node["key"], node["value"]] for node in v2])

    def expect_exit(self, message):
        status, log = self.process.wait(60), self.log.read_text()
        assert status == 1 and message in log.splitlines()[-1] and "healing" not in log, log[-2000:]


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


def start_in_format_1(names, flags):
    """Starts members of the old build as if they had come from 1.3. A new cluster would finalize once its last member runs."""
    *first, last = members = [Member(name) for name in names]
    for member in members:
        member.flags = [*initial_cluster(members), *flags]
    for _ in range(2):
        for member in first:
            if member.process:
                member.stop()
                (member.directory / "member/new-cluster").unlink()
            member.spawn(OLD)
        for member in first:
            wait(f"{member.name} to serve", member.serves)
    last.start(OLD)
    return members


def make_leader(target, members):
    def leads():
        own = target.status()["header"]["member_id"]
        for member in members:
            with contextlib.suppress(Unavailable):
                member.call("/v3/maintenance/transfer-leadership", {"targetID": own})
        return target.status().get("leader") == own

    wait(f"{target.name} to lead", leads)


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
                    member.put(key, value)
                self.acknowledged[key] = value
                self.times.append(time.monotonic())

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
    run(tool / "etcliteutl", "restore", *source, "--single-member", *member.identity)
    member.start(server)
    expect_keys(member, expected)
    member.stop()
    return member


class Recorder:
    def __init__(self, members, flags=()):
        self.members, self.flags = members, flags
        self.directory = WORK / "recording"
        self.start(OLD)

    def start(self, programs):
        endpoints = ",".join(member.url for member in self.members)
        with (WORK / "recorder.log").open("a") as log:
            command = [programs / "etcliteutl", "record", "--endpoints", endpoints, "--data-dir", self.directory, *self.flags]
            self.process = subprocess.Popen(command, stdout=log, stderr=log)
        cleanup.callback(self.process.wait)
        cleanup.callback(self.process.kill)
        self.catch_up()

    def catch_up(self):
        key = f"marker/{time.time()}"
        wait("a write", lambda: self.members[0].put(key, "value"))
        command = [NEW / "etcliteutl", "get", self.directory, key, "--v3"]
        wait("the recorder", lambda: subprocess.run(command, capture_output=True, check=False).returncode == 0)

    def stop(self, how):
        assert self.process.poll() is None, "the recorder had exited; see recorder.log"
        self.process.send_signal(how)
        self.process.wait(60)


class LoadedCluster:
    """Three members of the old build, with an archive."""

    def __init__(self, names, flags=(), in_format_1=False):
        self.archive = WORK / f"archive-{names}"
        flags = ["--archive-interval=5s", "--archive-dir", self.archive, *flags]
        self.members = start_in_format_1(names, flags) if in_format_1 else start_cluster(dict.fromkeys(names, OLD), flags)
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

    def stop_load(self):
        """Returns the keys, once the archive has them."""
        self.load.stop()
        step(f"all {len(self.load.acknowledged)} acknowledged writes are on each member and in the archive")
        a, b, c = self.members
        keys = expect_keys(a, self.load.acknowledged)
        assert keys == b.keys() == c.keys()
        assert not a.alarms()
        end = int(a.status()["raftIndex"])
        wait("the archive", lambda: any(int(path.name.split("-")[2]) >= end for path in self.archive.glob("*/log-*.zst")))
        return keys
