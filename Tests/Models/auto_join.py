#!/usr/bin/env python3
"""Checks the invariants of docs/architecture/auto-join.md with real members. Needs the failpoints of an unoptimized build."""
import shutil
import signal
import sys

from harness import NETWORK, SCRATCH, Member, Rejected, b64, ports, until, utl


class Cluster:
    def __init__(self, prefix, size, *flags):
        self.prefix, self.flags = prefix, ["--auto-join", *flags]
        self.urls, self.members, self.keys, self.retired = {}, [], [], set()
        self.grow(size)

    def grow(self, size):
        names = [f"{self.prefix}{number}" for number in range(len(self.members), size)]
        self.urls |= {name: f"http://127.0.0.1:{next(ports)}" for name in names}
        self.members += [Member(name, self.urls, self.flags, {}) for name in names]

    def start(self):
        for member in self.members:
            if not member.process or not member.is_running():
                member.start()

    def voters(self, member):
        """Their IDs by name; nothing while a learner or a lost identity is listed."""
        try:
            listed = member.v3("cluster/member/list")["members"]
        except (Rejected, *NETWORK):
            return {}
        if any(each.get("isLearner") or each["ID"] in self.retired for each in listed):
            return {}
        return {each.get("name"): each["ID"] for each in listed}

    def expect_complete(self):
        """Every member is a voter with every key, and none has an identity that was lost."""
        for member in self.members:
            assert until(lambda: self.voters(member).keys() == self.urls.keys(), 120, 0.1), member.log()[-2000:]
            member.wait_until_serving()
            for key in self.keys:
                assert member.v3("kv/range", key=key).get("count") == "1", f"{member.name} lacks a key"
        self.keys.append(b64(f"{self.prefix}{len(self.keys)}"))
        self.members[0].v3("kv/put", key=self.keys[-1])

    def lose_volume(self, member):
        self.retired.add(member.v3("maintenance/status")["header"]["member_id"])
        member.kill()
        shutil.rmtree(member.dir)


def start_with_failpoint(member, failpoint):
    member.environment["ETCLITE_FAILPOINT"] = failpoint
    member.start()
    del member.environment["ETCLITE_FAILPOINT"]


def die_at(member, failpoint):
    start_with_failpoint(member, failpoint)
    assert member.process.wait(120) == -signal.SIGKILL, member.log()[-2000:]


def expect_waiting(member, reason, after=0):
    assert until(lambda: reason in member.log()[after:], 120, 0.1), member.log()[-2000:]
    assert member.request("GET", "/livez")[0] == 200
    assert "founds a new cluster" not in member.log()[after:]


def lost_member_returns_despite_kills_and_the_cluster_grows():
    cluster = Cluster("return", 3)
    cluster.start()
    cluster.expect_complete()
    first = cluster.members[0]
    cluster.lose_volume(first)
    for failpoint in "auto-join.admitted", "log.append.begin", "auto-join.caught-up":
        die_at(first, failpoint)
    first.start()
    cluster.expect_complete()
    cluster.grow(5)
    cluster.start()
    cluster.expect_complete()
    for member in cluster.members[3:]:
        cluster.lose_volume(member)
    # A dead learner holds up no other.
    die_at(cluster.members[3], "auto-join.admitted")
    cluster.members[4].start()
    cluster.members[4].wait_until_serving()
    cluster.start()
    cluster.expect_complete()
    assert "--initial-cluster lacks" not in cluster.members[4].log()
    first.stop()
    first.start()
    assert until(lambda: "--initial-cluster lacks" in first.log(), 120)
    return cluster


def leader_may_die_between_the_removal_and_the_addition():
    cluster = Cluster("leader", 3)
    for member in cluster.members:
        start_with_failpoint(member, "auto-join.removed")
    cluster.expect_complete()
    cluster.lose_volume(cluster.members[2])
    cluster.start()
    assert until(lambda: not all(member.is_running() for member in cluster.members), 120)
    cluster.start()
    cluster.expect_complete()
    return cluster


def empty_majority_waits_for_the_last_member():
    cluster = Cluster("majority", 3)
    cluster.start()
    cluster.expect_complete()
    first, second, survivor = cluster.members
    survivor.wait_until_serving()
    survivor.kill()
    cluster.lose_volume(first)
    cluster.lose_volume(second)
    second.start()
    assert until(lambda: "majority2 (" in second.log().splitlines()[-1], 120)
    earlier = len(first.log())
    first.start()
    expect_waiting(first, "no answer from majority2", earlier)
    survivor.start()
    expect_waiting(first, "has no quorum", earlier)
    survivor.stop()
    survivor.command.append("--force-new-cluster")
    survivor.start()
    cluster.expect_complete()
    return cluster


def live_member_is_not_displaced():
    cluster = Cluster("alive", 3)
    cluster.start()
    cluster.expect_complete()
    voters = cluster.voters(cluster.members[0])
    victim = cluster.members[2]
    elsewhere = f"--listen-peer-urls=http://127.0.0.1:{next(ports)}"
    twin = Member(victim.name, cluster.urls, cluster.flags, {})
    twin.dir += "-twin"
    twin.command += [f"--data-dir={twin.dir}", elsewhere]
    twin.start()
    expect_waiting(twin, "another process answers")
    twin.kill()
    # Now the address leads to the twin, as after a change in DNS, while the member still dials the others.
    victim.stop()
    victim.command.append(twin.command.pop())
    victim.start()
    victim.wait_until_serving()
    twin.start()
    expect_waiting(twin, "is alive")
    twin.kill()
    assert cluster.voters(cluster.members[0]) == voters
    return cluster


def only_a_new_cluster_starts_from_the_restore():
    source = Cluster("source", 1, f"--archive-dir={SCRATCH}/archive")
    source.start()
    source.expect_complete()
    source.members[0].stop()
    assert utl("backup", source.members[0].dir, f"{SCRATCH}/backup")[0] == 0
    for name, size in ("archive", 1), ("backup", 3):
        cluster = Cluster(name, size, f"--initial-restore={SCRATCH}/{name}")
        cluster.keys += source.keys
        for member in cluster.members[1:]:
            member.start()
        die_at(cluster.members[0], "auto-join.restored")
        cluster.start()
        cluster.expect_complete()
    cluster.lose_volume(cluster.members[0])
    cluster.start()
    cluster.expect_complete()
    return cluster


def restore_of_another_member_than_the_founder_is_not_ignored():
    cluster = Cluster("other", 2)
    cluster.members[1].command.append(f"--initial-restore={SCRATCH}/any")
    cluster.start()
    expect_waiting(cluster.members[0], "other1 has --initial-restore")
    return cluster


for scenario in (
    lost_member_returns_despite_kills_and_the_cluster_grows,
    leader_may_die_between_the_removal_and_the_addition,
    empty_majority_waits_for_the_last_member,
    live_member_is_not_displaced,
    only_a_new_cluster_starts_from_the_restore,
    restore_of_another_member_than_the_founder_is_not_ignored,
):
    if all(word in scenario.__name__ for word in sys.argv[1:]):
        for finished in scenario().members:
            finished.kill()
        print("ok:", scenario.__name__.replace("_", " "), flush=True)
