"""Finalizes format 2 in clusters that began on release 1.3. two_builds.py describes the arguments.

Some kills need failpoints, which only a build for the tests has. With another build, they come a moment later.
"""

import contextlib
import signal
import subprocess

from two_builds import (NEW, OLD, SHORT_LOG, WORK, LoadedCluster, Member, Recorder, Unavailable, cleanup, initial_cluster,
                        make_leader, query, restore, run, start_cluster, step, wait)

HAS_FAILPOINTS = b"ETCLITE_FAILPOINT" in (NEW / "etclite").read_bytes()


def is_migrated(path):
    return query(path, "SELECT max(number) FROM schema_migrations") > 3


def wait_until_finalizable(member):
    wait("all members to be connected", lambda: not member.upgrade()["obstacles"])


class RollingUpgrade(LoadedCluster):
    index_before_finalizing = 0

    def __init__(self):
        self.remote = f":local:{WORK / 'remote'}"
        super().__init__("abc", [*SHORT_LOG, "--archive-remote", self.remote])
        self.recorder = Recorder(self.members)
        self.good = self.members[0].put("app/setting", "right")["header"]["revision"]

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
        wait_until_finalizable(a)
        assert "Nothing was changed" in a.finalize(succeeds=False)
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
        if HAS_FAILPOINTS:
            assert b.process.wait(60) == -signal.SIGKILL and not is_migrated(b.state)
        else:
            b.stop(signal.SIGKILL)
        a.stop(signal.SIGKILL)
        b.expect_no_rollback("cannot be rolled back")
        a.spawn(NEW)
        b.start(NEW)
        c.spawn(OLD)
        c.expect_exit("the cluster has a newer format")
        assert not is_migrated(c.state)
        self.catch_up_by_snapshot(c, NEW)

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
        report = run(OLD / "etcliteutl", "restore", "--archive", self.archive, "--data-dir", WORK / "partial", succeeds=False)
        assert "cannot be rolled back" in report and "Choose" not in report, report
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
    [founder] = start_cluster({"founder": OLD}, ["--max-learners=2"])
    founder.stop()
    founder.start(NEW)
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
    step("a member is rolled back while the finalizing entry is not yet committed")
    members = x, y, z = start_cluster(dict.fromkeys("xyz", OLD), ["--election-timeout=5000"])
    for member in members:
        member.stop()
        member.start(NEW)
    make_leader(x, members)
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


def bootstrap():
    step("a new cluster waits beside an old member, and then finalizes itself")
    for names, flags in (("pq", []), ("st", ["--auto-join"])):
        members = new, old = start_cluster(dict(zip(names, (NEW, OLD))), flags)
        new.put("/key", "value")
        assert old.upgrade()["format"] == 1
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


for scenario in (join, bootstrap, *[race] * HAS_FAILPOINTS, rolling):
    with cleanup:
        scenario()
step("passed")
