#!/usr/bin/env python3
"""Checks that a restore to a time gives exactly the keys that had been acknowledged by then. SEED repeats the steps.

Three members feed a directory and a remote through elections, clean stops, kills, restarts and idle periods. No clock is changed, and all
times follow the first write, so none may be refused.
"""
import argparse
import collections
import os
import re
import time

from archives import Cluster, Directory, Remote, moment, seeded
from harness import NETWORK, Rejected, b64, until

# The distance, in seconds, between a chosen time and the nearest write in flight.
MARGIN = 0.02
# From `start` to `end` no write was in flight, and the store had these keys. `steps` are those that were taken meanwhile.
Pause = collections.namedtuple("Pause", "start end keys steps")


class Run:
    def __init__(self, cluster, chance):
        self.cluster, self.chance = cluster, chance
        self.pauses, self.steps, self.quiet_since = [], [], None

    def leader(self):
        found = []

        def find():
            answers = {member: member.v3("maintenance/status") for member in self.cluster.running()}
            found.extend(member for member, answer in answers.items() if answer.get("leader") == answer["header"]["member_id"])
            return found

        assert until(find, 60, 0.1), "no leader"
        return found[0]

    def end_pause(self):
        now = time.time()
        if self.quiet_since and now - self.quiet_since > 2 * MARGIN:
            self.pauses.append(Pause(self.quiet_since + MARGIN, now - MARGIN, dict(self.cluster.keys), self.steps))
        self.steps = []

    def write(self):
        """Sets or deletes one of a few keys. A request that fails is repeated, and is in flight until one has succeeded."""
        key, value = b64(self.chance.choice("abcdef")), b64(os.urandom(8))
        deletes = self.chance.random() < 0.25 and key in self.cluster.keys
        member = self.chance.choice(self.cluster.running())

        def is_acknowledged():
            try:
                return member.v3("kv/deleterange", key=key) if deletes else member.v3("kv/put", key=key, value=value)
            except (Rejected, *NETWORK):
                return False

        self.end_pause()
        assert until(is_acknowledged, 90, 0.1), member.log()[-3000:]
        self.quiet_since = time.time()
        if deletes:
            del self.cluster.keys[key]
        else:
            self.cluster.keys[key] = value

    def restart(self):
        self.cluster.start()
        for member in self.cluster.members:
            member.wait_until_serving()

    def idle(self):
        """A short pause lies within a segment, and a long one between two."""
        time.sleep(self.chance.choice([0.1, 0.1, 0.5, 2]))

    def elect(self):
        """The new leader's empty entry has no time."""
        leader = self.leader()
        successor = self.chance.choice([member for member in self.cluster.running() if member is not leader])
        try:
            leader.v3("maintenance/transfer-leadership", targetID=successor.v3("maintenance/status")["header"]["member_id"])
        except Rejected:
            # An election that was under way serves as well.
            pass

    def take_down(self, end):
        self.restart()
        member = self.chance.choice([self.leader(), self.chance.choice(self.cluster.members)])
        getattr(member, end)()
        for member in self.cluster.running():
            member.wait_until_serving()

    def stop_one(self):
        self.take_down("stop")

    def kill_one(self):
        self.take_down("kill")

    def stop_all(self):
        """The leader goes first, and hands its role on."""
        leader = self.leader()
        for member in sorted(self.cluster.running(), key=lambda member: member is not leader):
            member.stop()

    def stop_and_restart_all(self):
        self.stop_all()
        self.restart()

    def kill_and_restart_all(self):
        for member in self.cluster.running():
            member.kill()
        self.restart()

    def take_steps(self, count):
        kinds = [self.idle, self.idle, self.elect, self.elect, self.stop_one, self.kill_one]
        kinds += [self.restart, self.stop_and_restart_all, self.kill_and_restart_all]
        deck = [step for _ in range(0, count, len(kinds)) for step in self.chance.sample(kinds, len(kinds))]
        self.write()
        for step in deck[:count]:
            step()
            self.steps.append(step.__name__)
            # Sometimes a segment has nothing but what the step has added.
            if self.chance.random() < 0.5:
                self.cluster.wait_for_upload(self.cluster.running()[0])
            for _ in range(self.chance.choice([0, 1, 1, 3])):
                self.write()
                time.sleep(self.chance.choice([0, 3 * MARGIN]))
        self.restart()
        self.write()
        for member in self.cluster.members:
            self.cluster.wait_for_archive(member)
        self.stop_all()
        self.end_pause()


def check(pause, when, remote, directory):
    try:
        for archive in directory, remote:
            found = archive.restored_keys("--to", when)
            assert found == pause.keys, f"{archive.path} gives {found} in place of {pause.keys}"
        index = re.search(r" at index (\d+)", remote.tool("choose", "--to", when))[1]
        assert directory.restored_keys("--to", index) == pause.keys, f"choose takes index {index}, which has other keys"
    except AssertionError as error:
        raise AssertionError(f"{when}, in a pause from {moment(pause.start)} to {moment(pause.end)} with {pause.steps}") from error


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--steps", type=int, default=45, help="the number of faults and idle periods; 9 have each kind")
    parser.add_argument("--samples", type=int, default=60, help="the number of times to restore")
    options = parser.parse_args()
    chance = seeded()
    remote, directory = Remote(), Directory("directory")
    cluster = Cluster(remote, 3, f"--archive-dir={directory.path}").found()
    run = Run(cluster, chance)
    run.take_steps(options.steps)
    # The last two pauses come first, because the end of an archive is a special case. Each other gets its turn before any gets a second.
    earlier = run.pauses[:-2]
    order = run.pauses[-2:] + chance.sample(earlier, len(earlier))
    for number in range(options.samples):
        pause = order[number % len(order)]
        when = chance.choice([pause.start, pause.end, chance.uniform(pause.start, pause.end)])
        check(pause, moment(when), remote, directory)
    print(f"ok: {options.samples} times in {len(run.pauses)} pauses give their keys, from {len(remote.segments())} segments")
    cluster.keys = pause.keys
    cluster.lose_and_start()
    cluster.expect_keys()
    print("ok: the cluster returns to the last chosen time")


main()
