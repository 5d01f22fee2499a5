"""Runs the previous release beside this one. two_builds.py describes the arguments. Needs a mount namespace of its own.

Further arguments name the scenarios to run; the default is all.
"""

import base64
import itertools
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import time

from two_builds import (NEW, OLD, PASSWORD, SHORT_LOG, WORK, Load, LoadedCluster, Member, Recorder, Unavailable, cleanup,
                        encode, expect_keys, initial_cluster, make_leader, query, restore, run, start_cluster, step, wait)

AS_ROOT = ["--user", f"root:{PASSWORD}"]


def control(programs, member, *arguments, user="root", succeeds=True):
    return run(programs / "etclitectl", "--endpoints", member.url, "--user", f"{user}:{PASSWORD}", *arguments, succeeds=succeeds)


def enable_users(member):
    for command in (f"user add root:{PASSWORD}", "user grant-role root root", f"user add app:{PASSWORD}", "role add app",
                    "role grant-permission app readwrite /app/ --prefix", "user grant-role app app", "auth enable"):
        run(OLD / "etclitectl", "--endpoints", member.url, *command.split())
    member.call("/v2/auth/users/root", {"user": "root", "password": PASSWORD}, "PUT")
    member.call("/v2/auth/enable", method="PUT")


class RollingUpgrade(LoadedCluster):
    def __init__(self):
        super().__init__("abc")
        enable_users(self.members[0])
        self.recorder = Recorder(self.members, AS_ROOT)
        self.recorded_since = self.members[0].status()["header"]["revision"]
        self.writes_of_app = 0

    def use_history(self):
        """Through each member, with the client of each release."""
        for member, programs in itertools.product(self.members, (OLD, NEW)):
            written = control(programs, member, "put", "/app/setting", "right", "-w", "json", user="app")
            self.writes_of_app += 1
            assert "permission denied" in control(programs, member, "put", "/other", "wrong", user="app", succeeds=False)
            control(programs, member, "del", "/app/setting")
            control(programs, member, "revert", "/app/", "--to", f"@{json.loads(written)['header']['revision']}", "--yes")
            assert "right" in control(programs, member, "get", "/app/setting")
            history = control(programs, member, "history", "/", "--prefix", "--by", "app")
            assert history.count("\n") == history.count("/app/setting") == self.writes_of_app, history

    def roll(self, programs):
        a, b, c = self.members
        self.switch(a, programs)
        make_leader(a, self.members)
        self.use_history()
        self.switch(b, programs, signal.SIGKILL)
        make_leader(c, self.members)
        self.use_history()
        self.switch(c, programs)
        self.recorder.stop(signal.SIGKILL)
        self.recorder.start(programs)

    def verify(self):
        keys = self.stop_load()
        self.recorder.catch_up()
        self.recorder.stop(signal.SIGTERM)
        for name, writer, reader in (("old", OLD, NEW), ("new", NEW, OLD)):
            run(writer / "etcliteutl", "backup", "--endpoints", self.members[0].url, *AS_ROOT, WORK / f"{name}.db")
            restore(f"backup-{name}", reader, reader, [WORK / f"{name}.db"], keys)
            restore(f"archive-{name}", writer, reader, ["--archive", self.archive], keys)
        for member in self.members:
            member.stop()
        directories = [self.recorder.directory, *(member.directory for member in self.members)]
        for programs, source in itertools.product((OLD, NEW), (self.archive, *directories)):
            run(programs / "etcliteutl", "verify", source)
        step("the recording and each member have the same changes")
        histories = [self.changes(directory) for directory in directories]
        assert histories[0] and all(history == histories[0] for history in histories)

    def changes(self, directory):
        arguments = ["history", directory, "/", "--prefix", "--v3", "--since", f"@{self.recorded_since}", "--json"]
        lines = subprocess.check_output([NEW / "etcliteutl", *arguments]).splitlines()
        return [(change["revision"], change["key"], change["after"]) for change in map(json.loads, lines)]


def rolling():
    cluster = RollingUpgrade()
    for text, programs in (("upgrade", NEW), ("roll back", OLD), ("upgrade again", NEW)):
        step(f"{text} under load, with users, an archive and a recorder")
        cluster.roll(programs)
    step(f"the longest time without an acknowledged write was {cluster.load.longest_pause():.2f} s")
    cluster.verify()


def snapshots():
    step("each release gets the snapshot of the other")
    cluster = LoadedCluster("def", SHORT_LOG)
    first, *others = cluster.members
    first.stop()
    cluster.catch_up_by_snapshot(first, NEW)
    for member in others:
        cluster.switch(member, NEW)
    first.stop()
    cluster.catch_up_by_snapshot(first, OLD)
    cluster.stop_load()


def unflushed_writes():
    step("the old program takes over writes that the new one had not flushed, and the new tool sees the later ones")
    [member] = start_cluster({"sole": OLD})
    member.stop()
    member.start(NEW)
    member.call("/v2/keys/v2/any", "value=any", "PUT")
    written = {}

    def is_state_behind():
        key = f"/trickle/{len(written)}"
        member.put(key, "value")
        written[key] = "value"
        time.sleep(0.1)
        return query(member.state, "SELECT count(*) FROM v3_revisions") <= len(written) - 10

    wait("a deferred flush", is_state_behind)
    member.stop(signal.SIGKILL)
    member.start(OLD)
    expect_keys(member, written)
    member.put("/after-rollback", "value")
    wait("the new tool", lambda: "/after-rollback" in run(NEW / "etcliteutl", "ls", member.directory, "--v3"))
    member.stop(signal.SIGKILL)
    member.start(NEW)
    expect_keys(member, written | {"/after-rollback": "value"})


def legacy_rules():
    step("old members apply a compaction that only --legacy-auth admits")
    members = lenient, leader, _ = start_cluster({"g": NEW, "h": OLD, "i": OLD})
    lenient.stop()
    lenient.flags.append("--legacy-auth")
    lenient.start(NEW)
    make_leader(leader, members)
    enable_users(leader)
    revision = leader.put("/key", "value")["header"]["revision"]
    assert "permission denied" in control(NEW, leader, "compaction", revision, user="app", succeeds=False)
    control(NEW, lenient, "compaction", revision, user="app")
    for member in members:
        assert "has been compacted" in control(NEW, member, "get", "/key", "--rev", "1", succeeds=False)


def lost_volume():
    step("a member with --auto-join returns once the leader has that flag too, and is rolled back")
    members = lost, helper, leader = start_cluster({"j": OLD, "k": OLD, "l": OLD})
    load = Load(members)
    for member in lost, helper:
        member.stop()
        member.flags.append("--auto-join")
        member.start(NEW)
    make_leader(leader, members)
    identity = lost.status()["header"]["member_id"]
    lost.stop(signal.SIGKILL)
    shutil.rmtree(lost.directory)
    lost.spawn(NEW)
    wait("the reason to wait", lambda: "it runs without --auto-join" in lost.log.read_text())
    make_leader(helper, [leader])
    wait("the new member", lost.serves)
    wait("the promotion", lambda: not lost.status().get("isLearner"))
    assert lost.status()["header"]["member_id"] != identity
    lost.stop()
    lost.flags.remove("--auto-join")
    lost.start(OLD)
    load.advance()
    load.stop()
    for member in members:
        expect_keys(member, load.acknowledged)


def remote_archive():
    (WORK / "bucket").mkdir()
    os.environ |= {"RCLONE_CONFIG_VAULT_TYPE": "crypt", "RCLONE_CONFIG_VAULT_REMOTE": str(WORK / "bucket"),
                   "RCLONE_CONFIG_VAULT_PASSWORD": run("rclone", "obscure", PASSWORD).strip()}
    remote = ["--archive-remote", "vault:prod"]
    run(OLD / "etcliteutl", "mark-new", *remote)
    members = start_cluster(dict.fromkeys("pqr", OLD), [*remote, "--archive-interval=2s", "--auto-join", "--initial-restore=vault:prod"])
    keys = {}

    def is_archived(tool, revision):
        plan = subprocess.run([tool / "etcliteutl", "restore", *remote, "--dry-run", "--json"], capture_output=True, check=False)
        return plan.returncode == 0 and json.loads(plan.stdout)["archiveEnd"]["revision"] >= int(revision)

    for text, programs in (("upgrade", NEW), ("roll back", OLD), ("upgrade again", NEW)):
        step(f"{text} under load with an encrypted remote archive, lose all volumes, and restore automatically")
        load = Load(members)
        for member in members:
            member.stop()
            load.advance()
            member.start(programs)
            make_leader(member, members)
            load.advance()
        load.stop()
        # The load uses its keys again, so only this one tells the rounds apart.
        last = wait("a write", lambda: members[0].put(f"/after/{text}", "value"))["header"]["revision"]
        keys |= load.acknowledged | {f"/after/{text}": "value"}
        wait("the archive", lambda: is_archived(programs, last))
        for member in members:
            member.stop(signal.SIGKILL)
            shutil.rmtree(member.directory)
        for member in members:
            member.spawn(programs)
        for member in members:
            wait(f"{member.name} to serve", member.serves)
            expect_keys(member, keys)
    for member in members:
        member.stop()
    for programs in OLD, NEW:
        run(programs / "etcliteutl", "verify", *remote)


def mount_volume(name, mebibytes):
    (WORK / name).mkdir()
    run("mount", "-t", "tmpfs", "-o", f"size={mebibytes}M,mode=700", "volume", WORK / name)
    cleanup.callback(run, "umount", WORK / name)


class LargeStore:
    """Three members of the old build, whose store is too large for the default quota. They begin with a larger, explicit one."""

    VOLUME_MIB = 128
    OLD_QUOTA = f"--quota-backend-bytes={(VOLUME_MIB << 20) * 7 // 8}"

    def __init__(self, prefix):
        names = [f"{prefix}-{letter}" for letter in "abc"]
        for name in names:
            mount_volume(name, self.VOLUME_MIB)
        self.members = start_cluster(dict.fromkeys(names, OLD), [self.OLD_QUOTA])
        self.logs = f"{prefix}-*.log"

    def fill(self, percent):
        member = self.members[-1]
        while int(member.status()["dbSizeInUse"]) < (self.VOLUME_MIB << 20) * percent / 100:
            wait("a write", lambda: member.put(f"fill/{time.time()}", "v" * 250_000))

    def upgrade(self, member, programs=NEW):
        """Restarts a member with the default quota."""
        member.stop()
        member.flags = [flag for flag in member.flags if flag != self.OLD_QUOTA]
        # Once a member has been silent for a request timeout, the lower report of the other two is their quota.
        time.sleep(9)
        member.start(programs)
        self.expect_no_alarm()

    def replace(self, lost):
        helper = self.members[-1]
        identity = lost.status()["header"]["member_id"]
        lost.stop(signal.SIGKILL)
        wait("the removal", lambda: helper.call("/v3/cluster/member/remove", {"ID": identity}))
        new = Member(lost.name + "-new")
        mount_volume(new.name, self.VOLUME_MIB)
        self.members[self.members.index(lost)] = new
        wait("the addition", lambda: helper.call("/v3/cluster/member/add", {"peerURLs": [new.peer_url]}))
        new.flags = [*initial_cluster(self.members), "--initial-cluster-state", "existing"]
        time.sleep(1)
        new.start(NEW)
        self.expect_no_alarm()

    def expect_no_alarm(self):
        for member in self.members:
            wait("a write", lambda: member.put("/key", "value"))
            assert not member.alarms()
        for log in WORK.glob(self.logs):
            assert "NOSPACE" not in log.read_text(), f"see {log}"

    def expect_old_quota(self):
        for member in self.members:
            wait(f"the warning of {member.name}", lambda: re.search("is exempt from the default|keeps the quota of release", member.log.read_text()))
        self.fill(63)
        self.expect_no_alarm()


def upgrade_large_store(percent, *builds):
    step(f"volumes that are {percent} % full are upgraded, and two are replaced, without an alarm")
    cluster = LargeStore(f"full{percent}")
    cluster.fill(percent)
    for programs, member in itertools.product(builds, cluster.members):
        cluster.upgrade(member, programs)
    for member in cluster.members[:2]:
        cluster.replace(member)
    cluster.expect_old_quota()


def volumes_39_percent_full():
    upgrade_large_store(39, NEW)


def volumes_60_percent_full():
    # The previous release records the exemption, and this one must keep it.
    upgrade_large_store(60, OLD, NEW)


def store_grows_during_upgrade():
    step("old members let the store outgrow the quota of a new one, without an alarm")
    cluster = LargeStore("growing")
    first, *others = cluster.members
    cluster.upgrade(first)
    cluster.fill(45)
    for member in others:
        cluster.upgrade(member)
    cluster.expect_old_quota()


def full_store():
    step("a mixed cluster that fills its volumes can be emptied, also after a rollback")
    programs = {"m": NEW, "n": NEW, "o": OLD}
    for name in programs:
        mount_volume(name, 128)
    members = first, second, old = start_cluster(programs)
    make_leader(old, members)
    keys = (f"fill/{number}" for number in itertools.count())

    def is_full():
        try:
            for key in itertools.islice(keys, 10):
                old.put(key, base64.b64encode(os.urandom(75_000)).decode())
        except Unavailable as error:
            return "database space exceeded" in str(error)
        return False

    wait("a rejected write", is_full, seconds=300)
    wait("the alarm", lambda: all(set(member.alarms()) == {"NOSPACE"} for member in members))
    for member in first, second:
        member.stop()
        member.spawn(OLD)
        wait(f"{member.name} to serve", member.alarms)
    deletion = wait("the deletion", lambda: old.call("/v3/kv/deleterange", {"key": encode("fill/"), "range_end": encode("fill0")}))
    old.call("/v3/kv/compaction", {"revision": deletion["header"]["revision"], "physical": True}, seconds=60)
    run(OLD / "etclitectl", "--endpoints", old.url, "alarm", "disarm")
    for member in members:
        wait("a write", lambda: member.put("/key", "value"))


SCENARIOS = {scenario.__name__: scenario for scenario in (
    rolling, snapshots, unflushed_writes, legacy_rules, lost_volume, remote_archive, full_store, volumes_39_percent_full,
    volumes_60_percent_full, store_grows_during_upgrade)}
if unknown := set(sys.argv[4:]) - set(SCENARIOS):
    sys.exit(f"no scenario is named {', '.join(sorted(unknown))}; choose from: {', '.join(SCENARIOS)}")
for selected in sys.argv[4:] or SCENARIOS:
    with cleanup:
        SCENARIOS[selected]()
step("passed")
