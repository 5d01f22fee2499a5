#!/usr/bin/env python3
"""Restores three members again and again, by each command, in a seeded order.

It misses hosts, leaves old members running, starts in any order, and kills members during their first start. No revision or v2 index may
be given out twice, and after a restored cluster's first write, no linearizable read may return a write that was given up.
"""
import argparse
import dataclasses
import json
import os
import random
import shutil
import subprocess
import time

from harness import CTL, NETWORK, SCRATCH, UTL, Client, Member, Rejected, b64, ports, unb64, until

FAILPOINTS = ["restore.voted", "restore.agreed", "restore.state-written", "restore.logged"]
LOCK_SECONDS = 2
ARCHIVE = SCRATCH + "/archive"

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--seed", type=int, default=1)
parser.add_argument("--rounds", type=int, default=16)
options = parser.parse_args()
rng = random.Random(options.seed)

urls = {name: f"http://127.0.0.1:{next(ports)}" for name in "abc"}
cluster_flag = "--initial-cluster=" + ",".join(f"{name}={url}" for name, url in urls.items())
flags = ["--auto-join", "--heartbeat-interval=50", "--election-timeout=500", f"--archive-dir={ARCHIVE}", "--archive-interval=1s"]
members = [Member(name, urls, flags, {}) for name in urls]


@dataclasses.dataclass
class Backup:
    file: str
    keys: dict
    has_lock: bool
    # The timeline and the log index of the same state in the archive.
    point: list


class Model:
    def __init__(self):
        self.keys, self.backups, self.clusters = {}, [], set()
        self.revision = self.index = self.writes = 0


model = Model()


def run(*command, statuses=(0,)):
    done = subprocess.run(command, capture_output=True, text=True, env=os.environ | {"ETCDCTL_API": "2" if command[1] == "backup" else "3"})
    assert done.returncode in statuses, f"{command} exits with {done.returncode}: {done.stdout}{done.stderr}"
    return done.stdout


def logs():
    return "".join(f"\n--- {member.name}\n{member.log_since_start()[-2500:]}" for member in members)


def read(member):
    """Returns the cluster ID and the keys, or None if the member refuses a linearizable read."""
    try:
        answer = Client(member.port, 0.5).v3("kv/range", key=b64("/"), range_end=b64("0"))
    except (Rejected, *NETWORK):
        return None
    return answer["header"]["cluster_id"], {unb64(kv["key"]).decode(): unb64(kv["value"]).decode() for kv in answer.get("kvs", [])}


def write(member):
    model.writes += 1
    key, value = f"/key/{rng.randrange(4)}", f"write {model.writes}"

    def attempt():
        try:
            revision = int(member.v3("kv/put", key=b64(key), value=b64(value))["header"]["revision"])
            index = json.loads(member.request("PUT", "/v2/keys/counter?value=1")[1])["node"]["modifiedIndex"]
        except (Rejected, KeyError, *NETWORK):
            return False
        assert revision > model.revision, f"revision {revision} follows {model.revision}"
        assert index > model.index, f"v2 index {index} follows {model.index}"
        model.revision, model.index = revision, index
        return True

    assert until(attempt, 60), logs()
    model.keys[key] = value


def back_up(member):
    has_lock = rng.random() < 0.25
    if has_lock:
        lease = member.v3("lease/grant", TTL=LOCK_SECONDS)["ID"]
        member.v3("kv/put", key=b64("lock"), value=b64("holder"), lease=lease)
    file = f"{SCRATCH}/{len(model.backups)}.db"
    saved = json.loads(run(UTL, "backup", "--endpoints", member.url, file, "--json"))
    has_lock = has_lock and run(UTL, "get", file, "lock", "--v3", statuses=(0, 1, 4)) == "holder\n"
    run(UTL, "export", file, file + ".etcd")
    write_keys = dict(model.keys)

    def point():
        for timeline in json.loads(run(UTL, "status", ARCHIVE, "--json", statuses=(0, 1, 2)) or "{}").get("timelines", []):
            if (timeline["timeline"] or "").startswith(saved["clusterID"]):
                arguments = ["--archive", ARCHIVE, "--timeline", timeline["timeline"], "--to", str(saved["appliedIndex"])]
                if subprocess.run([UTL, "restore", *arguments, "--dry-run"], capture_output=True).returncode == 0:
                    model.backups.append(Backup(file, write_keys, has_lock, arguments))
                    return True
        return False

    assert until(point, 60, 0.2), logs()


def stop(member):
    if member.is_running():
        rng.choice([member.stop, member.kill])()


def empty(member):
    stop(member)
    shutil.rmtree(member.dir, ignore_errors=True)


def start(member, *extra):
    member.command += extra
    member.start()
    del member.command[len(member.command) - len(extra) :]


def start_with_crash(member):
    """Starts a member that dies at some step of its first start. `await_cluster` starts it again."""
    if rng.random() < 0.5:
        member.environment["ETCLITE_FAILPOINT"] = rng.choice(FAILPOINTS) + ":1"
        member.start()
        del member.environment["ETCLITE_FAILPOINT"]
    else:
        member.start()
        time.sleep(rng.random() * 0.3)
        member.kill()


def await_cluster(hosts, cluster=None):
    """Waits until the hosts serve one cluster: that one, or else a new one. Returns its ID."""
    found = set()

    def is_served():
        for member in hosts:
            if not member.is_running():
                assert member.process.returncode < 0, logs()
                member.start()
        found.clear()
        found.update((read(member) or [None])[0] for member in hosts)
        return found == {cluster} if cluster else len(found) == 1 and found.isdisjoint(model.clusters | {None})

    assert until(is_served, 90, 0.05), f"{[member.name for member in hosts]} serve {found}{logs()}"
    model.clusters |= found
    return found.pop()


def check(hosts, cluster, keys):
    """Makes the first write, after which no member may return other keys. One that is not among `hosts` may refuse."""
    model.keys = dict(keys)
    write(hosts[0])
    assert "kvs" not in hosts[0].v3("kv/range", key=b64("lock")), "the lock has returned"
    for member in members:
        assert until(lambda member=member: member not in hosts or read(member), 30), logs()
        answer = read(member)
        assert answer in (None, (cluster, model.keys)), f"{member.name} returns {answer}, not {cluster} {model.keys}{logs()}"


def check_leftover(member, hosts, cluster):
    if not member.is_running():
        member.start()
    assert until(lambda: "Each restore makes a new cluster" in member.log_since_start(), 60), logs()
    check(hosts, cluster, model.keys)


def restore_several(command, backup):
    def restore(member):
        empty(member)
        run(*command, "--data-dir", member.dir, "--name", member.name, "--initial-advertise-peer-urls", urls[member.name], cluster_flag)

    hosts = rng.sample(members, rng.choice([2, 3]))
    missed = [member for member in members if member not in hosts]
    if rng.random() < 0.5:
        for member in members:
            stop(member)
    # The steps of the hosts interleave, so old members run beside restored ones.
    steps = {member: [restore, rng.choice([start, start_with_crash])] for member in hosts}
    while steps:
        member = rng.choice(list(steps))
        steps[member].pop(0)(member)
        if not steps[member]:
            del steps[member]
        began = time.monotonic()
    cluster = await_cluster(hosts)
    # The last host to start may join late, but a majority has waited.
    if backup.has_lock and len(hosts) == 2:
        assert time.monotonic() - began >= LOCK_SECONDS - 0.3, "clients were admitted while the lock's holder could still run"
    check(hosts, cluster, backup.keys)
    for member in missed:
        check_leftover(member, hosts, cluster)
        restore(member)
        rng.choice([start, start_with_crash])(member)
    return cluster


def restore_one(make, keys, *start_flags):
    """Makes the first member the only one of a new cluster. The others join it once they are empty."""
    first, others = members[0], members[1:]
    leftover = rng.choice([None, *others])
    for member in members:
        if member != leftover:
            stop(member)
    new = SCRATCH + "/new"
    make(new)
    empty(first)
    os.rename(new, first.dir)
    start(first, *start_flags)
    cluster = await_cluster([first])
    check([first], cluster, keys)
    if leftover:
        check_leftover(leftover, [first], cluster)
    for member in others:
        empty(member)
    for member in others:
        member.start()
    return cluster


def restore_at_start(backup):
    for member in members:
        empty(member)
    for member in rng.sample(members, 3):
        start(member, f"--initial-restore={backup.file}")
    cluster = await_cluster(members)
    check(members, cluster, backup.keys)
    return cluster


def ways(backup):
    first = members[0]
    own = ["--name", first.name, "--initial-advertise-peer-urls", urls[first.name]]

    def from_first(*command):
        # A stopped member of three is a doubtful source.
        return lambda new: run(*command, new, statuses=[1])

    return {
        "restore": lambda: restore_several([UTL, "restore", backup.file], backup),
        "snapshot restore": lambda: restore_several([CTL, "snapshot", "restore", backup.file], backup),
        "restore of etcd's snapshot": lambda: restore_several([UTL, "restore", backup.file + ".etcd"], backup),
        "restore --archive": lambda: restore_several([UTL, "restore", *backup.point], backup),
        "salvage": lambda: restore_one(lambda new: run(UTL, "salvage", backup.file, *own, "--into", new), backup.keys),
        "replay --to now": lambda: restore_one(from_first(UTL, "replay", first.dir, "--to", "now", "--into"), model.keys),
        "v2 backup": lambda: restore_one(from_first(CTL, "backup", "--data-dir", first.dir, "--backup-dir"), model.keys, "--force-new-cluster"),
        "--initial-restore": lambda: restore_at_start(backup),
    }


def main():
    for member in members:
        member.start()
    await_cluster(members)
    write(members[0])
    back_up(members[0])
    names = []
    for number in range(options.rounds):
        for _ in range(rng.randint(1, 5)):
            write(rng.choice(members))
        # The first member's directory may be the next source. A stop leaves it knowing all that it has applied.
        assert until(lambda: read(members[0]), 30), logs()
        choices = ways(rng.choice(model.backups))
        names = names or rng.sample(list(choices), len(choices))
        name = names.pop()
        print(f"seed {options.seed}, round {number}: {name}", flush=True)
        if name in ("replay --to now", "v2 backup"):
            members[0].stop()
        cluster = choices[name]()
        await_cluster(members, cluster)
        assert until(lambda: not any(item.get("isLearner") for item in members[0].v3("cluster/member/list")["members"]), 60), logs()
        check(members, cluster, model.keys)
        if rng.random() < 0.4:
            back_up(rng.choice(members))
    print(f"{options.rounds} restores gave out no revision twice, and no write returned")


main()
