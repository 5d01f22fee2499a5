#!/usr/bin/env python3
"""Checks what `etclitectl status` predicts for a loss of all disks against what then happens. SEED repeats the changes.

Each round founds a cluster, changes its flags, its members or its bucket, and waits until each member has listed the archive again. It
records the status, destroys all volumes, and starts the members with the same flags. No change says whether it prevents a return: a
cluster has returned if it serves its latest keys. The round ends with a restore by hand.
"""
import argparse
import json
import time

from archives import BUCKET, CALLS, Cluster, Remote, calls, fail, health, hold, last_index, seeded, served_keys, uploads
from harness import NETWORK, Member, Rejected, ports, until


class Trial:
    def __init__(self, number, chance):
        self.chance, self.name = chance, f"r{number}"
        self.archive = Remote(self.name)
        self.cluster = Cluster(self.archive, 3, prefix=self.name + "m")
        # The time of each acknowledgement, and the keys that the store had then.
        self.states = []
        self.notes = []
        # What a restore may give instead: the keys before the first write, and those of a stranger that a person has chosen.
        self.other_states = []
        # Those that --force-new-cluster has ended.
        self.forced_timelines = set()
        start = time.monotonic()
        # The timeline of a cluster that has returned begins with a base snapshot, and that of a new one with the first entry.
        if chance.random() < 0.5:
            self.notes.append("returned before")
            self.cluster.keys = self.run_stranger().keys
            self.cluster.start()
            self.cluster.expect_keys()
        else:
            self.notes.append("founded empty")
            self.cluster.found()
        # A return is a founding with a few more steps, so one that takes much longer is not coming.
        self.patience = 5 + 2 * (time.monotonic() - start)
        self.other_states.append(dict(self.cluster.keys))
        for _ in range(3):
            self.write()
            self.cluster.wait_for_archive()

    def write(self):
        self.index_before_write = self.cluster.index()
        self.cluster.keys |= self.cluster.put()
        self.states.append((time.monotonic(), dict(self.cluster.keys)))

    def run_stranger(self, restores=False):
        """Lets another cluster archive a write in the same place."""
        stranger = Cluster(self.archive, prefix=f"{self.name}stranger{len(self.notes)}-", returns=False)
        if restores:
            stranger.restore("--timeline", self.timeline())
        stranger.start()
        stranger.founder.wait_until_serving()
        stranger.keys |= stranger.put()
        stranger.wait_for_upload()
        stranger.lose()
        return stranger

    def timeline(self):
        cluster_id = format(int(self.cluster.founder.v3("maintenance/status")["header"]["cluster_id"]), "x")
        found = []

        def own_timelines():
            return [name for name in self.archive.timelines() - self.forced_timelines if name.startswith(cluster_id)]

        assert until(lambda: found.extend(own_timelines()) or found, 90, 0.1)
        return found[0]

    def some_members(self):
        members = self.cluster.members
        return self.chance.choice([members[:1], [self.chance.choice(members[1:])], members])

    def set_flags(self, members, *flags):
        self.notes.append(f"{' '.join(flags)} on {', '.join(member.name for member in members)}")
        for member in members:
            member.stop()
            member.command += flags
            member.start()
            member.wait_until_serving()

    def listed(self):
        return "--initial-cluster=" + ",".join(f"{member.name}={self.cluster.urls[member.name]}" for member in self.cluster.members)

    def maybe_update_list(self, members):
        updated = self.chance.choice([[], members[-1:], members, members])
        if updated:
            self.set_flags(updated, self.listed())

    def remove_files(self, paths):
        self.notes.append(f"removed {len(paths)} files")
        for path in paths:
            path.unlink()

    def choose(self, *arguments):
        # It fails if an earlier change has removed what it needs.
        status, _ = self.archive.run("choose", "--timeline", *arguments)
        self.notes.append(f"choose {' '.join(arguments)} has exited with {status}")

    def settle(self):
        """Waits until each member has listed the archive in its final state. One that misses files uploads them again first."""
        names = set()

        def has_listed(member):
            # A member starts a listing after it has judged the one before, and one may also precede an upload.
            return len(calls(f"^lsf .* by {member.name}$")) >= 3

        def is_settled():
            nonlocal names
            previous, names = names, set(BUCKET.glob(f"{self.name}*/*"))
            if names != previous:
                CALLS.write_text("")
            return all(map(has_listed, self.cluster.members))

        CALLS.write_text("")
        assert until(is_settled, 300, 0.2), f"the archive keeps changing, or a member does not list it, after {self.notes}"

    def keys_after_loss(self, seconds):
        """Returns what the cluster serves after it has lost all volumes, or None if it does not serve."""
        for member in self.cluster.members:
            member.kill()
        # The uploads that hang die with their hosts.
        fail(uploads())
        hold("")
        self.cluster.lose()
        fail("")
        self.cluster.start()
        found = []

        def serves():
            for member in self.cluster.running():
                try:
                    if member.is_serving():
                        found.append(served_keys(member))
                except (Rejected, *NETWORK):
                    continue
            return self.cluster.keys in found or len(found) >= len(self.cluster.members)

        until(serves, seconds, 0.3)
        return self.cluster.keys if self.cluster.keys in found else found[-1] if found else None

    def play(self, changes):
        for change in changes:
            change(self)
        self.settle()
        if uploads_hang in changes:
            hold(uploads("log-"))
            for _ in range(4):
                self.write()
                time.sleep(0.5)
        member = self.chance.choice(self.cluster.members)
        asked_at = time.monotonic()
        report = health(member)
        predicted = report.get("returnsByItself")
        names = ", ".join(change.__name__ for change in changes) or "no change"
        summary = f"{names} ({'; '.join(self.notes)}): returnsByItself is {predicted}"

        def require(condition, problem):
            logs = [f"{member.name}:\n{member.log_since_start()[-1500:]}" for member in self.cluster.members]
            assert condition, "\n".join([f"{problem} after {summary}", json.dumps(report, indent=1), *logs])

        require(isinstance(predicted, bool), "no prediction")
        require(set(changes) - {quorum_repaired} or (predicted and report["verdict"] == "healthy" and not report["problems"]), "a problem without a cause")
        found = self.keys_after_loss(120 if predicted else self.patience)
        if predicted:
            require(report.get("lossSeconds") is not None, "no lossSeconds")
            safe = sum(at <= asked_at - report["lossSeconds"] for at, _ in self.states)
            require(found is not None, "the cluster does not return")
            require(found in [keys for _, keys in self.states[max(0, safe - 1) :]], "more is lost than lossSeconds said")
        else:
            require(found != self.cluster.keys, "the cluster returns")
        self.cluster.lose()
        if self.archive.run("restore", "--dry-run")[0] == 0:
            restored = self.archive.restored_keys()
            require(restored in [keys for _, keys in self.states] + self.other_states, "a restore gives keys that nobody has chosen")
            require(found != self.cluster.keys or restored == found, "a restore gives other keys than the return")
        else:
            problems = [problem for problem in report["problems"] if problem["alert"].startswith("EtcliteArchive")]
            require(problems or not predicted and changes, "a restore fails without a warning")
        print("ok:", summary, flush=True)


def cluster_state_existing(trial):
    trial.set_flags(trial.some_members(), "--initial-cluster-state=existing")


def no_auto_join(trial):
    trial.set_flags(trial.some_members(), "--auto-join=false")


def no_initial_restore(trial):
    trial.set_flags(trial.some_members(), "--initial-restore=")


def other_token(trial):
    trial.set_flags(trial.some_members(), "--initial-cluster-token=other")


def other_path(trial):
    other = trial.archive.path + "-other"
    trial.set_flags(trial.some_members(), f"--archive-remote={other}", f"--initial-restore={other}")


def other_path_in_one_flag(trial):
    flag = trial.chance.choice(["--archive-remote", "--initial-restore"])
    trial.set_flags(trial.some_members(), f"{flag}={trial.archive.path}-other")


def member_removed(trial):
    cluster = trial.cluster
    member = trial.chance.choice(cluster.members)
    member_id = member.v3("maintenance/status")["header"]["member_id"]
    trial.notes.append(f"removed {member.name}")
    member.stop()
    cluster.members.remove(member)

    def is_removed():
        try:
            cluster.founder.v3("cluster/member/remove", ID=member_id)
        except Rejected as error:
            # The members must have been connected for some seconds.
            return "not found" in str(error)
        return True

    assert until(is_removed, 90, 0.5), cluster.founder.log()[-3000:]
    trial.maybe_update_list(cluster.members)


def member_added(trial):
    """Its name sorts first or last."""
    cluster, name = trial.cluster, trial.name + trial.chance.choice("az")
    others = list(cluster.members)
    cluster.urls[name] = f"http://127.0.0.1:{next(ports)}"
    flags = ["--auto-join", "--archive-interval=1s", f"--archive-remote={trial.archive.path}", f"--initial-restore={trial.archive.path}"]
    member = Member(name, cluster.urls, flags, {"MEMBER_NAME": name})
    cluster.members.append(member)
    trial.notes.append(f"added {name}")
    member.start()
    member.wait_until_serving()
    assert until(lambda: not member.v3("maintenance/status").get("isLearner"), 90, 0.2), member.log()[-3000:]
    trial.maybe_update_list(others)


def quorum_repaired(trial):
    """All hosts fail, and all but one lose their volumes. The archive lacks the last write."""
    cluster = trial.cluster
    survivor = trial.chance.choice(cluster.members)
    trial.notes.append(f"forced {survivor.name}")
    trial.forced_timelines.add(trial.timeline())
    trial.write()
    assert until(lambda: served_keys(survivor) == cluster.keys, 90, 0.1)
    survivor.kill()
    cluster.lose([member for member in cluster.members if member is not survivor])
    survivor.command.append("--force-new-cluster")
    cluster.start()
    survivor.command.pop()
    cluster.expect_keys()
    for member in cluster.members:
        assert until(lambda: not member.v3("maintenance/status").get("isLearner"), 90, 0.2), member.log()[-3000:]
        cluster.wait_for_archive(member)


def foreign_timeline(trial):
    before = trial.archive.timelines()
    restores = trial.chance.random() < 0.5
    trial.notes.append("a restored copy has run" if restores else "an empty cluster has run")
    stranger = trial.run_stranger(restores)
    if trial.chance.random() < 0.5:
        trial.other_states.append((trial.cluster.keys if restores else {}) | stranger.keys)
        trial.choose(trial.chance.choice([trial.timeline(), *sorted(trial.archive.timelines() - before)]))


def choice_of_the_end(trial):
    trial.choose(trial.timeline())


def choice_of_an_earlier_moment(trial):
    trial.choose(trial.timeline(), "--to", str(trial.index_before_write))


def bucket_emptied(trial):
    trial.archive.empty()


def newest_file_removed(trial):
    """That of one member, or those of all."""
    segments = trial.archive.segments(trial.timeline())
    newest = [path for path in segments if last_index(path) == last_index(segments[-1])]
    trial.remove_files(trial.chance.choice([newest[-1:], newest]))


def base_removed(trial):
    """A timeline that has no base snapshot loses its first segments."""
    timeline = trial.timeline()
    bases = trial.archive.bases(timeline)
    trial.remove_files(bases or [path for path in trial.archive.segments(timeline) if int(path.name.split("-")[2]) == 1])


def uploads_hang(trial):
    """Takes effect after the listings, and leaves some writes out of the archive."""


# The changes of a round are made in this order, in which none keeps a later one from being made.
CHANGES = (
    quorum_repaired,
    member_added,
    member_removed,
    foreign_timeline,
    choice_of_the_end,
    choice_of_an_earlier_moment,
    newest_file_removed,
    base_removed,
    bucket_emptied,
    cluster_state_existing,
    no_auto_join,
    no_initial_restore,
    other_token,
    other_path,
    other_path_in_one_flag,
    uploads_hang,
)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=32, help=f"{len(CHANGES) + 1} have each change, and one without any")
    names = {change.__name__: change for change in CHANGES}
    parser.add_argument("--change", action="append", choices=names, help="make this change in each round, and no random ones")
    options = parser.parse_args()
    chance = seeded()
    deck = []
    for number in range(options.rounds):
        deck = deck or chance.sample([None, *CHANGES], len(CHANGES) + 1)
        changes = {deck.pop()} - {None}
        if changes and chance.random() < 0.4:
            changes.add(chance.choice(CHANGES))
        changes = [names[name] for name in options.change or []] or changes
        Trial(number, chance).play(sorted(changes, key=CHANGES.index))


main()
