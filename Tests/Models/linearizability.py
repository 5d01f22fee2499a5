#!/usr/bin/env python3
"""Checks that reads and writes are linearizable while the links between members are slow or blocked, and members pause or die.

Clients use one v3 key and one v2 key at all members. Their own connections have no delay, so they can ask one member about a write
that another has just acknowledged, before that news can arrive.
"""
import argparse
import collections
import concurrent.futures
import contextlib
import dataclasses
import itertools
import json
import math
import os
import random
import sys
import threading
import time
import urllib.parse

from harness import NETWORK, SERVER, Client, Rejected, b64, unb64, until
from links import Network

# In seconds, for one direction of a link.
DELAYS = (0, 0.002, 0.01, 0.025, 0.05)
# With a short log, a member that returns may need a snapshot.
FLAGS = ["--enable-v2", "--snapshot-count=100", "--snapshot-catchup-entries=50"]

# A value of a key, and the revision or the v2 index of the write that has set it.
Version = collections.namedtuple("Version", "index value")
values = map(str, itertools.count(1))


class Violation(Exception):
    """The members have broken a promise."""


def require(condition, problem, *evidence):
    if not condition:
        raise Violation("\n  ".join(map(str, (problem, *evidence))))


@dataclasses.dataclass
class Operation:
    """A request, and what its client has learned. One without an answer has no end, because it may take effect at any later time."""

    member: str
    # A write has a value that no other has. A swap is a write that expects a certain value.
    value: str = None
    expected: str = None
    start: float = dataclasses.field(default_factory=time.monotonic)
    end: float = math.inf
    found: Version = None
    written: Version = None

    @property
    def kind(self):
        if self.end == math.inf:
            return "unanswered"
        if self.expected:
            return "swaps" if self.written else "failed swaps"
        return "puts" if self.value else "reads"


def check(history):
    """Raises a Violation unless the operations on one key are linearizable.

    No search is needed: the indexes order the writes, and a read belongs after the write that it has found. That order must explain
    every answer, and must not put an operation before one that had ended when it began.
    """
    found = {operation.found.value: operation.found for operation in history if operation.found}
    steps = []
    for operation in history:
        is_answered = operation.end < math.inf
        # An unanswered write matters only if a client has found its value.
        if written := operation.written if is_answered else found.get(operation.value):
            steps.append(((written.index, 0), operation, written))
        elif is_answered:
            require(operation.found, "the key is missing", operation)
            steps.append(((operation.found.index, operation.start), operation, None))
    current, latest = None, history[0]
    for _, operation, written in sorted(steps, key=lambda step: step[0]):
        require(operation.end >= latest.start, "an operation has missed one that ended before it", latest, operation)
        require(operation.end == math.inf or operation.found == current, "an operation has found a wrong value", operation, current)
        if operation.expected:
            require(bool(written) == (operation.expected == current.value), "a swap has the wrong outcome", operation, current)
        current = written or current
        latest = max(latest, operation, key=lambda candidate: candidate.start)


class Key:
    """A key and its history. `send` returns the versions that a request has found and written."""

    def __init__(self, name):
        self.name, self.reads_locally, self.history, self.last_value = name, False, [], None

    def perform(self, host, client, value=None, expected=None):
        """Returns whether the request was answered."""
        operation = Operation(host.name, value, expected)
        self.history.append(operation)
        try:
            operation.found, operation.written = self.send(client, value, expected)
        except (Rejected, *NETWORK):
            return False
        operation.end = time.monotonic()
        if operation.written:
            self.last_value = value
        return True


class V3Key(Key):
    api, kinds = "v3", ("reads", "puts", "swaps", "failed swaps")

    def send(self, client, value, expected):
        get = {"key": b64(self.name)}
        if not value:
            return self.parse_range(client.v3("kv/range", **get, serializable=self.reads_locally)), None
        put = {**get, "value": b64(value)}
        if expected:
            compare, read = {**get, "target": "VALUE", "value": b64(expected)}, {"request_range": get}
            answer = client.v3("kv/txn", compare=[compare], success=[read, {"request_put": put}], failure=[read])
            found = self.parse_range(answer["responses"][0]["response_range"])
            if not answer.get("succeeded"):
                return found, None
        else:
            answer = client.v3("kv/put", **put, prev_kv=True)
            found = self.parse(answer.get("prev_kv"))
        return found, Version(int(answer["header"]["revision"]), value)

    def parse_range(self, answer):
        return self.parse(answer.get("kvs", [None])[0])

    def parse(self, pair):
        return pair and Version(int(pair["mod_revision"]), unb64(pair["value"]).decode())


class V2Key(Key):
    api, kinds = "v2", ("reads", "puts")

    def send(self, client, value, _):
        query = urllib.parse.urlencode({"value": value} if value else {"quorum": json.dumps(not self.reads_locally)})
        status, body = client.request("PUT" if value else "GET", f"/v2/keys/{self.name}?{query}")
        if status not in (200, 201, 404):
            raise Rejected(body)
        node, previous = (self.parse(json.loads(body).get(field)) for field in ("node", "prevNode"))
        return (previous, node) if value else (node, None)

    def parse(self, node):
        return node and Version(node["modifiedIndex"], node["value"])


def keep_reading(key, home, _, choice, done):
    client = Client(home.port, 0.5)
    while not done.wait(choice.uniform(0, 0.1)):
        key.perform(home, client)


def keep_writing(key, home, hosts, choice, done):
    """Writes at one member, and at once reads at another."""
    clients = {host: Client(host.port, 2 if host is home else 0.3) for host in hosts}
    while not done.wait(choice.uniform(0, 0.2)):
        expected = choice.choice([None, key.last_value]) if "swaps" in key.kinds else None
        if key.perform(home, clients[home], next(values), expected):
            other = choice.choice([host for host in hosts if host is not home])
            key.perform(other, clients[other])


def require_service(keys, hosts):
    for key, host in itertools.product(keys, hosts):
        is_served = until(lambda: key.perform(host, host, next(values)) and key.perform(host, host), 60, 0.1)
        require(is_served, f"{host.name} does not serve {key.api}", host.log()[-1500:])


@contextlib.contextmanager
def load(keys, hosts, choice):
    require_service(keys, hosts)
    done, clients = threading.Event(), list(itertools.product((keep_reading, keep_writing), keys, hosts))
    with concurrent.futures.ThreadPoolExecutor(len(clients)) as pool:
        tasks = [pool.submit(run, key, home, hosts, random.Random(choice.random()), done) for run, key, home in clients]
        try:
            yield
        finally:
            done.set()
    for task in tasks:
        task.result()


def leader_first(hosts):
    def follows(host):
        with contextlib.suppress(Rejected, *NETWORK):
            status = host.v3("maintenance/status")
            return status.get("leader") != status["header"]["member_id"]
        return True

    return sorted(hosts, key=follows)


class Faults:
    """Each fault strikes a victim, perhaps with another member, and has ended when its method returns."""

    def __init__(self, network, choice):
        self.network, self.choice = network, choice
        self.all = [self.isolate, self.deafen, self.mute, self.separate, self.pause, self.kill, self.kill_two, self.hang_two_disks]

    def wait(self):
        """Most faults last long enough for an election and for some writes of the new leader."""
        time.sleep(self.choice.choice([0.3, 2, 3]))

    def block(self, matches):
        links = [link for ends, link in self.network.links.items() if matches(*ends)]
        for link in links:
            link.is_open.clear()
        self.wait()
        for link in links:
            if self.choice.random() < 0.3:
                link.reset()
            link.is_open.set()

    def isolate(self, victim, _):
        self.block(lambda *ends: victim in ends)

    def deafen(self, victim, _):
        self.block(lambda _, receiver: receiver is victim)

    def mute(self, victim, _):
        self.block(lambda sender, _: sender is victim)

    def separate(self, victim, other):
        self.block(lambda *ends: victim in ends and other in ends)

    def pause(self, victim, _):
        victim.pause()
        self.wait()
        victim.resume()

    def kill(self, victim, _):
        self.restart(victim)

    def kill_two(self, victim, other):
        self.restart(victim, other)

    def restart(self, *hosts):
        for host in hosts:
            require(host.is_running(), f"{host.name} has exited", host.log()[-1500:])
            host.kill()
            if self.choice.random() < 0.5:
                host.close_port()
        self.wait()
        for host in hosts:
            host.start()

    def hang_two_disks(self, *hosts):
        for host in hosts:
            host.held.touch()
        self.wait()
        for host in hosts:
            host.held.unlink()


def check_faults(network, rounds, programs, choice):
    hosts, faults, keys = network.hosts, Faults(network, choice), [V3Key("key"), V2Key("key")]
    plan = list(itertools.product(faults.all, ("leader", "follower")))
    choice.shuffle(plan)
    with load(keys, hosts, choice):
        for number, (fault, role) in zip(range(rounds), itertools.cycle(plan)):
            network.set_delays(lambda: choice.choice(DELAYS))
            time.sleep(0.5)
            leader, *followers = leader_first(choice.sample(hosts, len(hosts)))
            victim = leader if role == "leader" else followers[1]
            print(f"{time.monotonic():.3f}: {fault.__name__}, at the {role} {victim.name}", flush=True)
            fault(victim, followers[0])
            require_service(keys, hosts)
            if number % 3 == 2 and (program := next(programs)) != hosts[0].command[0]:
                print(f"{time.monotonic():.3f}: {hosts[0].name} changes to {program}", flush=True)
                hosts[0].command[0] = program
                faults.restart(hosts[0])
                require_service(keys, hosts)
        # On a slow machine, the faults may have left no time for some kind of request.
        is_complete = until(lambda: all({entry.kind for entry in key.history}.issuperset(key.kinds) for key in keys), 60, 0.5)
    for key in keys:
        check(key.history)
        counts = collections.Counter(operation.kind for operation in key.history)
        require(is_complete, "a kind of request was never answered", counts)
        print(f"ok: {key.api} is linearizable:", ", ".join(f"{count} {kind}" for kind, count in counts.most_common()))
    for host in hosts:
        require(not host.has_healed(), f"{host.name} has found its data corrupted", host.log()[-1500:])


def warm_up(leader):
    """A follower commits early only if there were writes just before."""
    for _ in range(2):
        leader.v3("kv/put", key=b64("other"))


def check_early_commits(network):
    """The other members know at once of what a follower has acknowledged, although the leader has not committed it.

    Random faults seldom test that, because the acknowledgement of an entry arrives before the reply to a later heartbeat. So here one
    follower's messages are slow, and the other answers heartbeats but cannot sync.
    """
    leader, follower, other, *_ = leader_first(network.hosts)
    network.links[follower, leader].delay = 0.25

    def ask_after(write, host, path, **fields):
        warm_up(leader)
        other.held.touch()
        follower.v3(*write)
        answer = host.v3(path, **fields)
        other.held.unlink()
        return answer

    for host in (leader, other):
        key = b64(next(values))
        require(ask_after(("kv/put", {"key": key}), host, "kv/range", key=key).get("kvs"), f"{host.name} misses a new key")
        for path in ("lease/keepalive", "lease/timetolive"):
            lease = next(values)
            answer = ask_after(("lease/grant", {"ID": lease, "TTL": 600}), host, path, ID=lease)
            require(int(answer.get("TTL", 0)) > 0, f"{path} at {host.name} misses a new lease")
            answer = ask_after(("lease/revoke", {"ID": lease}), host, path, ID=lease)
            require(int(answer.get("TTL", 0)) <= 0, f"{path} at {host.name} finds a revoked lease")
    network.set_delays(lambda: 0)
    print("ok: a put, a grant or a revocation at a follower holds at once at the other members")


def check_hung_followers(network):
    """The leader serves reads and renewals although it has announced a write that no follower can sync."""
    leader, *followers = leader_first(network.hosts)
    lease = leader.v3("lease/grant", TTL=600)["ID"]
    warm_up(leader)
    for host in followers:
        host.held.touch()
    with contextlib.suppress(Rejected, *NETWORK):
        Client(leader.port, 0.5).v3("kv/put", key=b64("other"))
        raise Violation("a write was acknowledged that only one member has synced")
    require(until(leader.is_serving, 30), "reads stop while the followers' disks hang")
    require(leader.v3("lease/keepalive", ID=lease).get("TTL"), "a lease is lost while the followers' disks hang")
    for host in followers:
        host.held.unlink()
    print("ok: reads and renewals go on while the followers' disks hang")


def check_control(network, key, choice):
    """The result means nothing unless the same clients catch reads that ask no other member."""
    # A missing key would be too easy to notice.
    require_service([key], network.hosts)
    key.reads_locally = True
    for _ in range(20):
        network.set_delays(lambda: choice.choice(DELAYS))
        with load([key], network.hosts, choice):
            time.sleep(1)
        try:
            check(key.history)
        except Violation as violation:
            print(f"ok: the check fails when {key.api} reads are local:", str(violation).splitlines()[0])
            return
    sys.exit(f"no local {key.api} read was stale, so this test proves nothing")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--members", type=int, default=3, choices=(3, 4, 5))
    parser.add_argument("--rounds", type=int, default=64, help="the number of faults; 16 have each kind at a leader and at a follower")
    parser.add_argument("--previous", metavar="DIR", help="the programs of the previous release, which one member runs half of the time")
    options = parser.parse_args()
    choice = random.Random(options.seed)
    programs = itertools.cycle([os.path.join(options.previous, "etclite"), SERVER] if options.previous else [SERVER])
    network = Network(options.members, FLAGS)
    if options.previous:
        # A cluster that this release bootstraps would finalize itself, and then reject the previous one.
        for host in network.hosts:
            host.command[0] = os.path.join(options.previous, "etclite")
            host.start()
        for host in network.hosts:
            host.wait_until_serving()
        for host in network.hosts:
            host.stop()
            host.command[0] = SERVER
    network.hosts[0].command[0] = next(programs)
    for host in network.hosts:
        host.start()
    for host in network.hosts:
        host.wait_until_serving()
    check_early_commits(network)
    check_hung_followers(network)
    check_faults(network, options.rounds, programs, choice)
    for key in (V3Key("control"), V2Key("control")):
        check_control(network, key, choice)


main()
