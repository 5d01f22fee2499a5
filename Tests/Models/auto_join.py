#!/usr/bin/env python3
"""Checks the invariants of docs/architecture/auto-join.md with real members. Needs the failpoints of an unoptimized build.

Arguments select the scenarios whose names contain them.
"""
import contextlib
import glob
import os
import shutil
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

from harness import NETWORK, SCRATCH, Client, Member, Rejected, b64, ports, until, utl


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


def expect_waiting(member, reason):
    assert until(lambda: reason in member.log_since_start(), 120, 0.1), member.log()[-2000:]
    assert member.request("GET", "/livez")[0] == 200
    assert "a new cluster" not in member.log_since_start()


def expect_no_client(members, reason):
    """The members wait for the founding, and take no write."""
    for member in members:
        assert until(lambda: reason in member.log_since_start(), 120, 0.1), member.log()[-2000:]
        assert member.request("GET", "/readyz")[0] == 503
        try:
            Client(member.port, 0.5).v3("kv/put", key=b64("early"))
        except (Rejected, *NETWORK):
            continue
        raise AssertionError(f"{member.name} has acknowledged a write")


def former_members(member):
    """The directories that it has set aside. Each must still be a whole member."""
    directories = glob.glob(member.dir + "/former-members/*")
    for directory in directories:
        status, output = utl("verify", directory)
        assert status == 0, output
    return directories


def unmount(member):
    """Takes the volume of a member away, and returns a function that puts it back in place of the member's present one."""
    member.kill()
    os.rename(member.dir, member.dir + ".unmounted")

    def mount():
        member.kill()
        shutil.rmtree(member.dir, ignore_errors=True)
        os.rename(member.dir + ".unmounted", member.dir)

    return mount


def listen_at(member, url):
    member.command = [word for word in member.command if not word.startswith("--listen-peer-urls")] + [f"--listen-peer-urls={url}"]


def list_only(member, *listed):
    member.command.append("--initial-cluster=" + ",".join(f"{name}={url}" for name, url in listed))


def begin_founding(prefix, *flags):
    """Returns a cluster of three whose last member has died as a learner."""
    cluster = Cluster(prefix, 3, *flags)
    for member in cluster.members[:2]:
        member.start()
    die_at(cluster.members[2], "auto-join.caught-up")
    expect_no_client(cluster.members[:2], f"no vote yet for {prefix}2;")
    return cluster


def founding_starts_again_without_the_founder_and_its_volume_may_return():
    cluster = begin_founding("founder")
    founder, second, third = cluster.members
    mount = unmount(founder)
    founder.start()
    # The silent member may have been further.
    expect_waiting(founder, "no answer from founder2")
    assert not former_members(second)
    die_at(third, "auto-join.setting-aside")
    cluster.start()
    cluster.expect_complete()
    assert len(former_members(second)) == len(former_members(third)) == 1
    mount()
    founder.start()
    cluster.expect_complete()
    assert len(former_members(founder)) == 1


def founding_starts_again_without_one_of_two_voters():
    cluster = begin_founding("voter")
    founder, second, _ = cluster.members
    unmount(second)
    # Its log must be set aside with the rest.
    founder.kill()
    founder.command.append(f"--wal-dir={founder.dir}.wal")
    cluster.start()
    cluster.expect_complete()
    assert len(former_members(founder)) == 1


def no_client_is_admitted_while_a_member_could_give_up():
    cluster = Cluster("confirm", 3)
    founder, second, third = cluster.members
    founder.start()
    second.start()
    die_at(third, "auto-join.confirmed")
    expect_no_client([founder, second], "no confirmation yet from confirm2;")
    unmount(founder)
    cluster.start()
    cluster.expect_complete()
    assert not any(map(former_members, cluster.members))


def operator_ends_a_founding_with_a_shorter_list():
    cluster = begin_founding("shorter")
    founder, second, _ = cluster.members
    founder.stop()
    list_only(founder, *list(cluster.urls.items())[:2])
    founder.start()
    founder.wait_until_serving()
    second.wait_until_serving()


def operator_ends_a_founding_by_force_but_not_by_dropping_the_flag():
    cluster = begin_founding("force")
    founder, second, _ = cluster.members
    second.kill()
    founder.stop()
    founder.command.remove("--auto-join")
    founder.start()
    assert founder.process.wait(120) == 1 and "is still being bootstrapped" in founder.log()
    founder.command += ["--auto-join", "--force-new-cluster"]
    founder.start()
    founder.wait_until_serving()


def replaced_member_returns_with_its_volume_and_a_removed_one_stays_out():
    cluster = Cluster("volume", 3)
    cluster.start()
    cluster.expect_complete()
    first, second, third = cluster.members
    cluster.retired.add(cluster.voters(first)[third.name])
    mount = unmount(third)
    third.start()
    cluster.expect_complete()
    cluster.retired.add(cluster.voters(first)[third.name])
    mount()
    third.start()
    cluster.expect_complete()
    assert len(former_members(third)) == 1
    first.v3("cluster/member/remove", ID=cluster.voters(first)[third.name])
    for _ in range(2):
        assert third.process.wait(120) == 0, third.log()[-2000:]
        third.start()
    # With fewer voters than listed, the cluster serves as before, also after a restart.
    for member in first, second:
        member.kill()
        member.start()
    first.wait_until_serving()
    assert cluster.voters(first).keys() == {first.name, second.name} and len(former_members(third)) == 1


def replace_all(prefix):
    """Rolls a wrong mount out to all three hosts. Returns the cluster, and the functions that correct each mount."""
    cluster = Cluster(prefix, 3)
    cluster.start()
    cluster.expect_complete()
    mounts = []
    for member in cluster.members:
        cluster.retired.add(cluster.voters(member)[member.name])
        mounts.append(unmount(member))
        member.start()
        cluster.expect_complete()
    return cluster, mounts


def volumes_that_know_no_present_member_return_despite_a_lost_quorum():
    cluster, mounts = replace_all("rollout")
    first, second, third = cluster.members
    cluster.retired.add(cluster.voters(first)[first.name])
    third.kill()
    mounts[0]()
    # For an election timeout, a leader does not know that it has lost its quorum.
    assert until(lambda: b"etcd_server_has_leader 0" in second.request("GET", "/metrics")[1], 120, 0.1)
    first.start()
    # It asks once a second.
    assert not until(lambda: not first.is_running() or former_members(first), 4), first.log()[-2000:]
    third.start()
    cluster.expect_complete()
    for member, mount in zip((second, third), mounts[1:]):
        cluster.retired.add(cluster.voters(member)[member.name])
        mount()
        member.start()
        cluster.expect_complete()
    assert [len(former_members(member)) for member in cluster.members] == [1, 1, 1]


def volume_with_an_empty_log_returns_unless_the_operator_has_removed_its_successor():
    cluster = Cluster("blank", 3)
    cluster.start()
    cluster.expect_complete()
    first, _, third = cluster.members
    cluster.lose_volume(third)
    die_at(third, "auto-join.created")
    shutil.copytree(third.dir, third.dir + ".blank")
    mount = unmount(third)
    third.start()
    cluster.expect_complete()
    cluster.retired.add(cluster.voters(first)[third.name])
    mount()
    third.start()
    cluster.expect_complete()
    assert len(glob.glob(third.dir + "/former-members/*")) == 1
    first.v3("cluster/member/remove", ID=cluster.voters(first)[third.name])
    assert third.process.wait(120) == 0
    shutil.rmtree(third.dir)
    os.rename(third.dir + ".blank", third.dir)
    third.start()
    assert third.process.wait(120) == 0, third.log()[-2000:]
    assert len(cluster.voters(first)) == 2 and os.path.exists(third.dir + "/member/log.db")


def leftover_of_a_cluster_with_the_same_ids_removes_no_member():
    cluster = Cluster("twin", 3)
    first, second, third = cluster.members

    def bootstrap_with_derived_ids():
        for flags in [], ["--auto-join"]:
            for member in cluster.members:
                if member.process:
                    member.kill()
                member.command = [word for word in member.command if word != "--auto-join"] + flags
            cluster.start()
            cluster.expect_complete()

    bootstrap_with_derived_ids()
    for member in first, second:
        cluster.lose_volume(member)
        member.start()
        cluster.expect_complete()
    # After a kill, it would not have applied the removals without a leader.
    second.stop()
    mount_leftover = unmount(second)
    for member in first, third:
        member.kill()
        shutil.rmtree(member.dir)
    cluster.keys, cluster.retired = [], set()
    bootstrap_with_derived_ids()
    mount_leftover()
    third.kill()
    first.kill()
    for member in first, second:
        member.start()
    assert not until(lambda: not first.is_running() or "removed" in first.log_since_start(), 5), first.log()[-2000:]
    third.start()
    first.wait_until_serving()


def no_empty_cluster_is_bootstrapped_beside_data_that_was_set_aside():
    cluster = Cluster("aside", 3)
    cluster.start()
    cluster.expect_complete()
    first = cluster.members[0]
    for member in cluster.members:
        member.kill()
    os.renames(first.dir + "/member", first.dir + "/former-members/1/member")
    for member in cluster.members[1:]:
        shutil.rmtree(member.dir)
    cluster.start()
    expect_waiting(first, "has the data of an earlier one")
    assert not any(os.path.exists(member.dir + "/member/log.db") for member in cluster.members)
    # The same holds for the data of a member that does not bootstrap.
    last = cluster.members[-1]
    last.kill()
    os.rename(first.dir + "/former-members", last.dir + "/former-members")
    last.start()
    expect_waiting(first, f"former-members of {last.name} has the data of an earlier one")
    assert not any(os.path.exists(member.dir + "/member/log.db") for member in cluster.members)
    shutil.rmtree(last.dir + "/former-members")
    cluster.keys = []
    cluster.expect_complete()


def learner_that_a_lagging_follower_does_not_know_keeps_running():
    cluster = Cluster("lagging", 3, "--strict-reconfig-check=false")
    cluster.start()
    cluster.expect_complete()
    *others, follower = cluster.members
    follower.kill()
    cluster.grow(4)
    learner = cluster.members[3]
    die_at(learner, "auto-join.created")
    for member in others:
        member.kill()
    for member in follower, learner:
        member.start()
    # It asks once a second.
    assert not until(lambda: not learner.is_running() or "removed" in learner.log_since_start(), 4), learner.log()[-2000:]
    cluster.start()
    cluster.expect_complete()
    assert not former_members(learner)


def exchanged_addresses_count_as_silence():
    cluster = Cluster("address", 3)
    cluster.start()
    cluster.expect_complete()
    first, second, survivor = cluster.members
    survivor.kill()
    cluster.lose_volume(first)
    cluster.lose_volume(second)
    listen_at(first, cluster.urls[survivor.name])
    listen_at(survivor, cluster.urls[first.name])
    cluster.start()
    expect_waiting(first, "leads to a member named address0")


def newcomer_enters_no_other_cluster():
    cluster = Cluster("production", 1)
    cluster.start()
    cluster.expect_complete()
    url = cluster.urls["production0"]
    for name, listed, flags, reason in (
        ("staging0", url, [], "a member named production0"),
        ("production0", url, ["--initial-cluster-token=staging"], "another --initial-cluster-token"),
        ("production0", url.replace("127.0.0.1", "localhost"), [], "a member whose peer URL is"),
    ):
        urls = {name: listed, "staging1": f"http://127.0.0.1:{next(ports)}"}
        newcomer = Member("staging1", urls, ["--auto-join", *flags], {})
        newcomer.start()
        expect_waiting(newcomer, reason)
        newcomer.kill()
    cluster.expect_complete()


def member_that_is_listed_alone_founds_nothing_while_others_call():
    cluster = Cluster("alone", 1)
    cluster.start()
    cluster.expect_complete()
    cluster.grow(3)
    cluster.start()
    cluster.expect_complete()
    first = cluster.members[0]
    cluster.lose_volume(first)
    # As while DNS still has its former address.
    listen_at(first, f"http://127.0.0.1:{next(ports)}")
    first.start()
    expect_waiting(first, "no other member could call it")
    first.kill()
    listen_at(first, cluster.urls[first.name])
    first.start()
    expect_waiting(first, "keeps calling this peer port")
    first.kill()
    list_only(first, *cluster.urls.items())
    first.start()
    cluster.expect_complete()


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
    first.start()
    expect_waiting(first, "no answer from majority2")
    survivor.start()
    expect_waiting(first, "has no quorum")
    survivor.stop()
    survivor.command.append("--force-new-cluster")
    survivor.start()
    cluster.expect_complete()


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


def founding_from_its_own_archive_starts_again():
    flags = f"--archive-dir={SCRATCH}/own", "--archive-interval=1s"
    source = Cluster("earlier", 1, *flags)
    source.start()
    source.expect_complete()
    source.members[0].stop()
    cluster = begin_founding("own", *flags, f"--initial-restore={SCRATCH}/own")
    cluster.keys += source.keys
    # A member that stops archives all that it may.
    cluster.members[0].stop()
    unmount(cluster.members[0])
    cluster.start()
    cluster.expect_complete()


def quorum_serves_if_the_first_member_to_acknowledge_dies():
    cluster = Cluster("first", 3)
    cluster.start()
    ready = []

    def find_ready():
        for member in cluster.members:
            with contextlib.suppress(*NETWORK):
                if not ready and member.request("GET", "/readyz")[0] == 200:
                    ready.append(member)
        return ready

    assert until(find_ready, 120)
    ready[0].v3("kv/put", key=b64("first"))
    ready[0].kill()
    for member in cluster.members:
        if member is not ready[0]:
            member.wait_until_serving()
            assert member.v3("kv/range", key=b64("first")).get("count") == "1"


def restore_of_another_member_than_the_founder_is_not_ignored():
    cluster = Cluster("other", 2)
    cluster.members[1].command.append(f"--initial-restore={SCRATCH}/any")
    cluster.start()
    expect_waiting(cluster.members[0], "other1 has --initial-restore")


SCENARIOS = (
    founding_starts_again_without_the_founder_and_its_volume_may_return,
    founding_starts_again_without_one_of_two_voters,
    no_client_is_admitted_while_a_member_could_give_up,
    operator_ends_a_founding_with_a_shorter_list,
    operator_ends_a_founding_by_force_but_not_by_dropping_the_flag,
    replaced_member_returns_with_its_volume_and_a_removed_one_stays_out,
    volumes_that_know_no_present_member_return_despite_a_lost_quorum,
    volume_with_an_empty_log_returns_unless_the_operator_has_removed_its_successor,
    leftover_of_a_cluster_with_the_same_ids_removes_no_member,
    no_empty_cluster_is_bootstrapped_beside_data_that_was_set_aside,
    learner_that_a_lagging_follower_does_not_know_keeps_running,
    exchanged_addresses_count_as_silence,
    newcomer_enters_no_other_cluster,
    member_that_is_listed_alone_founds_nothing_while_others_call,
    lost_member_returns_despite_kills_and_the_cluster_grows,
    leader_may_die_between_the_removal_and_the_addition,
    empty_majority_waits_for_the_last_member,
    live_member_is_not_displaced,
    only_a_new_cluster_starts_from_the_restore,
    founding_from_its_own_archive_starts_again,
    quorum_serves_if_the_first_member_to_acknowledge_dies,
    restore_of_another_member_than_the_founder_is_not_ignored,
)


def run_alone(scenario):
    return subprocess.run([sys.executable, __file__, scenario.__name__]).returncode


selected = [scenario for scenario in SCENARIOS if all(word in scenario.__name__ for word in sys.argv[1:])]
if len(selected) == 1:
    selected[0]()
    print("ok:", selected[0].__name__.replace("_", " "))
else:
    # The scenarios mostly wait.
    with ThreadPoolExecutor(3) as pool:
        sys.exit(any(list(pool.map(run_alone, selected))) or not selected)
