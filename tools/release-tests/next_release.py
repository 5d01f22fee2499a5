"""Upgrades to the made-up release of next-release.patch, rolls back, and finalizes. two_builds.py describes the arguments."""

import contextlib
import signal

from two_builds import (NEW, OLD, SHORT_LOG, WORK, LoadedCluster, Member, Unavailable, cleanup, initial_cluster, make_leader, query,
                        restore, run, start_cluster, step, wait)

NOTE_KIND = 200  # the entry kind of next-release.patch


def is_migrated(path):
    return query(path, "SELECT count(*) FROM sqlite_schema WHERE name = 'notes'") == 1


def wait_until_finalizable(member):
    wait("all members to be connected", lambda: not member.upgrade()["obstacles"])


class RollingUpgrade(LoadedCluster):
    index_before_finalizing = 0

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
        member.expect_no_rollback("cannot be rolled back")
        for path in member.directory.glob("member/tree.db*"):
            path.unlink()
        member.start(NEW)
        self.load.advance()

    def verify(self):
        a, b, c = self.members
        keys = self.stop_load()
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
    upgrade = RollingUpgrade("abc", SHORT_LOG)
    upgrade.forward()
    upgrade.back()
    upgrade.finalize()
    upgrade.heal()
    upgrade.verify()


for scenario in (join, race, rolling):
    with cleanup:
        scenario()
step("passed")
