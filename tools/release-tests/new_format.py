"""Takes clusters of the old release from format 1 to 2, and mixes the restores of both. two_builds.py describes the arguments.

Some kills need failpoints, which only a build for the tests has. With another build, they come a moment later.
"""

import base64
import signal
import subprocess

from two_builds import (NEW, OLD, SHORT_LOG, WORK, LoadedCluster, Member, Recorder, cleanup, expect_keys, initial_cluster, make_leader,
                        query, restore, run, start_cluster, step, wait)

HAS_FAILPOINTS = b"ETCLITE_FAILPOINT" in (NEW / "etclite").read_bytes()


def is_migrated(path):
    return query(path, "SELECT max(number) FROM schema_migrations") > 3


def wait_until_finalizable(member):
    wait("all members to be connected", lambda: not member.upgrade()["obstacles"])


class RollingUpgrade(LoadedCluster):
    index_before_finalizing = 0

    def __init__(self):
        self.remote = f":local:{WORK / 'remote'}"
        super().__init__("abc", [*SHORT_LOG, "--archive-remote", self.remote], in_format_1=True)
        self.recorder = Recorder(self.members)
        self.good = self.members[0].put("app/setting", "right")["header"]["revision"]

    def forward(self):
        a, b, c = self.members
        step("forward; a new member gets the snapshot of an old one")
        a.stop()
        self.catch_up_by_snapshot(a, NEW)
        self.switch(b, NEW, signal.SIGKILL)
        make_leader(a, self.members)
        wait_until_finalizable(a)
        self.heal(a)
        assert a.upgrade()["format"] == 1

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
        step("forward again; the cluster finalizes itself, and b dies within its migration")
        self.switch(a, NEW)
        self.switch(b, NEW, failpoint="tree.migrated")
        self.index_before_finalizing = int(a.status()["raftIndex"])
        c.stop()
        c.spawn(NEW)
        if HAS_FAILPOINTS:
            assert b.process.wait(60) == -signal.SIGKILL and not is_migrated(b.state)
        else:
            wait("the new format", lambda: b.upgrade()["format"] == 2)
            b.stop(signal.SIGKILL)
        step("back in format 2, and forward")
        b.start(OLD)
        for member in self.members:
            wait("the migration", lambda member=member: is_migrated(member.state))
        assert "nothing to finalize" in a.finalize("--yes")
        for member, programs in ((a, OLD), (c, OLD), (a, NEW), (b, NEW), (c, NEW)):
            self.switch(member, programs)
        step(f"the longest time without an acknowledged write was {self.load.longest_pause():.2f} s")

    def heal(self, member):
        step("a member heals")
        member.stop()
        for path in member.directory.glob("member/tree.db*"):
            path.unlink()
        member.start(NEW)
        self.load.advance()

    def verify(self):
        a, b, c = self.members
        a.put("app/setting", "wrong")
        self.recorder.stop(signal.SIGKILL)
        self.recorder.start(NEW)
        keys = self.stop_load()
        self.recorder.stop(signal.SIGTERM)
        run(OLD / "etcliteutl", "verify", self.recorder.directory)
        step("history and revert cross the change of format")
        for source in ([], ["--source", self.archive], ["--archive-remote", self.remote]):
            control = [NEW / "etclitectl", "--endpoints", b.url]
            wait("the history", lambda: "wrong" in run(*control, "history", "app/setting", *source))  # noqa: B023
            assert "right" in run(*control, "history", "app/setting", *source)
            revert = [*control, "revert", "app/", "--to", f"@{self.good}", "--force", *source]
            # One member may archive the end before another has archived what the first one lacks.
            wait("an archive without a gap", lambda: subprocess.run([*revert, "--dry-run"], capture_output=True).returncode == 0)  # noqa: B023
            run(*revert, "--yes")
            assert "right" in run(*control, "get", "app/setting")
            a.put("app/setting", "wrong")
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
        for name, source in (("from-archive", ["--archive", self.archive]), ("from-remote", ["--archive-remote", self.remote])):
            assert is_migrated(restore(name, NEW, NEW, source, keys).state)
        before = Member("before-finalizing")
        run(NEW / "etcliteutl", "restore", "--archive-remote", self.remote, "--to", f"@{self.good}", *before.identity)
        before.start(OLD)
        run(OLD / "etcliteutl", "verify", self.archive)
        run(NEW / "etcliteutl", "salvage", WORK / "before.db", "--into", WORK / "salvaged")
        assert not is_migrated(WORK / "salvaged/member/tree.db")


def restores():
    [source] = start_cluster({"source": OLD})
    source.put("/key", "value")
    source.call("/v2/keys/v2/key", "value=value", "PUT")
    source.call("/v3/kv/put", {"key": "bGF0aW4x", "value": base64.b64encode("©".encode("latin-1")).decode()})
    keys = source.keys()
    source.stop()
    backup, snapshot = WORK / "source.db", WORK / "source.etcd"
    run(OLD / "etcliteutl", "backup", source.directory, backup)
    run(OLD / "etcliteutl", "export", backup, snapshot)

    def restore_three(names, tool, file):
        members = [Member(name) for name in names]
        for member in members:
            run(tool / "etcliteutl", "restore", file, *member.identity, *initial_cluster(members))
        return members

    step("what the old release has restored, but never started, starts")
    restore("old-sole", OLD, NEW, [backup], keys)
    members = restore_three("def", OLD, backup)
    for member, programs in zip(members, (NEW, OLD, NEW)):
        member.spawn(programs)
    for member in members:
        expect_keys(member, keys)
    step("what it has imported in format 1 gets right views")
    members = restore_three("ghi", OLD, snapshot)
    for member in members:
        member.spawn(NEW)
    for member in members:
        wait("the migration", lambda member=member: is_migrated(member.state))
        assert query(member.state, "SELECT value FROM v3_keys WHERE key = 'latin1'") == "X'A9'"
    step("the old release refuses hosts that have yet to agree, and runs them afterwards")
    members = restore_three("jkl", NEW, backup)
    members[0].spawn(OLD)
    members[0].expect_exit("cannot start without its log")
    for programs in (NEW, OLD):
        for member in members:
            member.spawn(programs)
        for member in members:
            expect_keys(member, keys)
        for member in members:
            member.stop()


def bootstrap():
    step("a new cluster that began beside an old member gets format 2")
    for names, flags in (("pq", []), ("st", ["--auto-join"])):
        members = _, old = start_cluster(dict(zip(names, (NEW, OLD))), flags)
        old.stop()
        old.start(NEW)
        for path in (path for member in members for path in (member.state, member.raft_log)):
            wait("the new format", lambda path=path: is_migrated(path))


def rolling():
    upgrade = RollingUpgrade()
    upgrade.forward()
    upgrade.back()
    upgrade.finalize()
    upgrade.heal(upgrade.members[0])
    upgrade.verify()


for scenario in (restores, bootstrap, rolling):
    with cleanup:
        scenario()
step("passed")
