#!/usr/bin/env python3
"""Checks the invariants of docs/architecture/remote-archive.md with real members and rclone. Needs an unoptimized build.

Arguments select the scenarios whose names contain them. SEED repeats the random one.
"""
import os
import random
import re
import shutil
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import CTL, NETWORK, SCRATCH, UTL, Client, Member, Rejected, b64, children, ports, until, utl

RCLONE = shutil.which("rclone") or sys.exit("error: rclone is not installed")
BUCKET, FAULT, CALLS = (Path(SCRATCH, name) for name in ("bucket", "fault", "calls"))
REMOTE = "store:prod"
FILES = BUCKET / "prod"


def set_up():
    """Puts a program before rclone that logs each call, and fails those that match the pattern in FAULT."""
    BUCKET.mkdir()
    wrapper = Path(SCRATCH, "rclone")
    wrapper.write_text(
        f'#!/bin/sh\necho "$*" >>{CALLS}\n'
        f'if echo "$*" | grep -qEf {FAULT}; then echo "the store is down" >&2; exit 5; fi\nexec {RCLONE} "$@"\n'
    )
    wrapper.chmod(0o755)
    fail("")
    os.environ.update(PATH=f"{SCRATCH}:{os.environ['PATH']}", RCLONE_CONFIG="/dev/null")
    os.environ.update(RCLONE_CONFIG_STORE_TYPE="alias", RCLONE_CONFIG_STORE_REMOTE=str(BUCKET))


def fail(pattern):
    FAULT.write_text(pattern)


def tool(command, *arguments, status=0):
    found, output = utl(command, "--archive-remote", REMOTE, *arguments)
    assert found == status, output
    return output


def follow_runbook(heading, **variables):
    """Runs the commands of a section, of which the last must succeed, and returns their output."""
    page = (Path(__file__).resolve().parents[2] / "docs/runbooks/cluster-waits-for-its-archive.md").read_text()
    section = page.split(f"\n## {heading}\n")[1].split("\n## ")[0]
    script = "".join(re.findall(r"```sh\n(.*?)```", section, re.S)).replace("etcliteutl", '"$UTL"')
    done = subprocess.run(["sh", "-c", script], env=os.environ | variables | {"REMOTE": REMOTE, "UTL": UTL}, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout + done.stderr


def timelines():
    return {path.name.split(".")[0] for path in FILES.glob("*.zst")}


def segments():
    return sorted(FILES.glob("*.log-*.zst"))


def metrics(member):
    lines = member.request("GET", "/metrics")[1].decode().splitlines()
    return dict(line.rsplit(" ", 1) for line in lines if not line.startswith("#"))


def status(member):
    """Returns the output of `status --check`, which must fail."""
    done = subprocess.run([CTL, "--endpoints", member.url, "status", "--check"], capture_output=True, text=True)
    assert done.returncode == 1, done.stdout
    return done.stdout


def set_clock_back(member, days):
    """Takes effect at the member's next start."""
    subprocess.run(["cc", "-shared", "-fPIC", "-o", f"{SCRATCH}/clock.so", Path(__file__).with_name("clock.c")], check=True)
    member.environment |= {"LD_PRELOAD": f"{SCRATCH}/clock.so", "DAYS_BACK": str(days)}


def expect_log(member, text):
    assert until(lambda: text in member.log_since_start(), 90, 0.1), f"no {text!r} in:\n{member.log()[-3000:]}"


def expect_outlook(member, reason):
    assert until(lambda: f'etclite_archive_return_blocked{{reason="{reason}"}}' in metrics(member), 90, 0.5), member.log()[-3000:]


class Cluster:
    """The members, and a model of what their clients know: the archived keys, and the highest revision and v2 index."""

    def __init__(self, size=1, *flags, prefix="m"):
        urls = {f"{prefix}{number}": f"http://127.0.0.1:{next(ports)}" for number in range(size)}
        own = ["--auto-join", f"--archive-remote={REMOTE}", f"--initial-restore={REMOTE}", "--archive-interval=2s"]
        self.members = [Member(name, urls, [*own, *flags], {}) for name in urls]
        self.founder = self.members[0]
        self.keys, self.revision, self.v2_index = {}, 0, 0

    def start(self):
        for member in self.members:
            if not member.process or not member.is_running():
                member.start()

    def found(self):
        follow_runbook("No data")
        self.start()
        self.expect_serving()
        return self

    def put(self, size=8):
        key, value = b64(os.urandom(8).hex()), b64(os.urandom(size))
        revision = int(self.founder.v3("kv/put", key=key, value=value)["header"]["revision"])
        assert revision > self.revision, "a revision is repeated"
        self.revision = revision
        return {key: value}

    def write(self):
        """Returns once the write is archived."""
        self.keys |= self.put()
        self.wait_for_archive()

    def wait_for_archive(self):
        index = int(self.founder.v3("maintenance/status")["raftIndex"])

        def is_archived():
            page = metrics(self.founder)
            # A member that has just started may serve before its archiver has reported.
            newest, restorable = (page.get(f'etclite_archive_{name}{{destination="remote"}}', 0) for name in ("newest_index", "restorable"))
            return int(newest) >= index and restorable == "1"

        assert until(is_archived, 90, 0.3), self.founder.log()[-3000:]

    def expect_keys(self):
        for member in self.members:
            member.wait_until_serving()
            found = member.v3("kv/range", key=b64("0"), range_end=b64("g")).get("kvs", [])
            assert {pair["key"]: pair["value"] for pair in found} == self.keys, member.log()[-3000:]

    def expect_serving(self):
        self.expect_keys()
        index = int(re.search(rb'"modifiedIndex":(\d+)', self.founder.request("PUT", "/v2/keys/k?value=v")[1])[1])
        assert index > self.v2_index, "a v2 index is repeated"
        self.v2_index = index

    def expect_waiting(self, reason):
        expect_log(self.founder, reason)
        for member in self.members:
            if member.is_running():
                assert until(lambda: "auto-join" in member.log_since_start(), 90, 0.1)
                assert member.request("GET", "/livez")[0] == 200 and member.request("GET", "/readyz")[0] == 503
                try:
                    Client(member.port, 0.3).v3("kv/put", key=b64("early"))
                except (Rejected, *NETWORK):
                    continue
                raise AssertionError(f"{member.name} has acknowledged a write")

    def lose(self, members=None):
        """Kills the members, lets their uploads end, and empties their volumes."""
        members = members or self.members
        for member in members:
            member.kill()
        for member in members:
            assert until(lambda: subprocess.run(["pgrep", "-f", member.dir + "/"], capture_output=True).returncode, 90, 0.1)
            shutil.rmtree(member.dir, ignore_errors=True)

    def lose_and_start(self):
        self.lose()
        self.start()


def three_members_return_only_when_all_are_empty():
    cluster = Cluster(3).found()
    cluster.write()
    first, second, third = cluster.members
    # Neither a write, nor a restart, nor a member that joins needs the store.
    fail(".")
    cluster.keys |= cluster.put()
    cluster.lose([first])
    second.kill()
    cluster.start()
    cluster.expect_serving()
    expect_outlook(first, "unreachable")
    fail("")
    cluster.write()
    third.kill()
    cluster.lose([first, second])
    first.start()
    second.start()
    cluster.expect_waiting("no answer from m2")
    cluster.lose([third])
    third.command.append("--initial-restore=")
    third.start()
    cluster.expect_waiting("m2 does not return from")
    assert "restoring" not in first.log()
    third.kill()
    third.command.pop()
    # A founding that does not get all votes leaves no timeline.
    third.environment["ETCLITE_FAILPOINT"] = "auto-join.caught-up"
    third.start()
    assert third.process.wait(120) == -signal.SIGKILL
    del third.environment["ETCLITE_FAILPOINT"]
    first.stop()
    assert len(timelines()) == 1
    cluster.lose_and_start()
    cluster.expect_serving()
    cluster.write()
    assert re.search(r"restored timeline .* which is \d+ s old", first.log_since_start())
    expect_outlook(first, "none")


def founding_that_is_given_up_leaves_no_copy_of_the_store():
    cluster = Cluster(3).found()
    cluster.write()
    first, second, third = cluster.members
    first.kill()
    served = Path(first.dir, "member").rename(Path(SCRATCH, "served"))
    cluster.lose()
    kept = Path(first.dir, "former-members", "served")
    os.mkdir(first.dir, 0o700)
    kept.mkdir(parents=True)
    served.rename(kept / "member")
    third.environment["ETCLITE_FAILPOINT"] = "auto-join.caught-up"
    cluster.start()
    assert third.process.wait(120) == -signal.SIGKILL
    del third.environment["ETCLITE_FAILPOINT"]
    expect_log(first, "no vote yet for m2;")
    cluster.lose([second])
    cluster.start()
    cluster.expect_serving()
    assert all("moved the files" in member.log() for member in (first, third))
    assert [path for member in cluster.members for path in Path(member.dir).glob("former-members/*")] == [kept]


def no_revision_is_repeated_through_random_faults_and_a_clock_that_goes_back():
    seed = int(os.environ.get("SEED") or random.randrange(1 << 32))
    print("SEED", seed, flush=True)
    chance = random.Random(seed)
    cluster = Cluster().found()
    cluster.write()
    steps = ["^lsf", "^copy(to)? store:", "^touch .*seen", "ignore-times .*base-", "^touch .*timeline"]
    for days, step in enumerate(chance.sample(steps, len(steps))):
        # Clients see revisions that the archive never gets.
        fail(".")
        cluster.put()
        cluster.lose()
        set_clock_back(cluster.founder, days)
        fail(step)
        cluster.start()
        cluster.expect_waiting("the store is down")
        chance.choice([cluster.lose, cluster.founder.kill, lambda: None])()
        fail("ignore-times .*log-")
        cluster.start()
        cluster.expect_serving()
        if chance.random() < 0.5:
            fail("")
            cluster.write()
    cluster.put()


def wrong_password_starts_no_empty_cluster_and_is_not_logged():
    right, wrong = (subprocess.check_output([RCLONE, "obscure", word], text=True).strip() for word in ("right", "wrong"))
    os.environ.update(RCLONE_CONFIG_STORE_TYPE="crypt", RCLONE_CONFIG_STORE_PASSWORD=right, RCLONE_VERBOSE="2", RCLONE_DRY_RUN="true")
    cluster = Cluster()
    cluster.start()
    cluster.expect_waiting("lists no data")
    assert re.search(f"wrong password or path .* etcliteutl mark-new --archive-remote {REMOTE}", cluster.founder.log())
    cluster.found().write()
    tool("mark-new", status=1)
    for password, reason in (wrong, "lists no data"), ("hunter2", "failed to decrypt password"):
        cluster.founder.environment["RCLONE_CONFIG_STORE_PASSWORD"] = password
        cluster.lose_and_start()
        cluster.expect_waiting(reason)
    cluster.founder.environment["RCLONE_CONFIG_STORE_PASSWORD"] = right
    cluster.lose_and_start()
    cluster.expect_serving()
    assert not any(secret in cluster.founder.log() for secret in (right, wrong, "hunter2"))


def copy_waits_for_a_writing_original_and_a_person_chooses_between_them():
    original = Cluster().found()
    original.write()
    (timeline,) = timelines()
    copy = Cluster(1, "--archive-interval=8s", prefix="copy")
    copy.start()
    assert until(lambda: original.write() or "is growing" in copy.founder.log(), 90)
    assert "restoring" not in copy.founder.log()
    copy.keys |= original.keys
    copy.expect_serving()
    copy.write()
    copy.lose()
    expect_outlook(original.founder, "other_timeline")
    original.write()
    expect_outlook(original.founder, "no_latest_timeline")
    original.lose_and_start()
    original.expect_waiting("etcliteutl choose")
    before = set(FILES.iterdir())
    assert "has 2 timelines" in follow_runbook("Several timelines", TIMELINE=timeline)
    original.revision = copy.revision
    original.expect_serving()
    original.write()
    assert before < set(FILES.iterdir())
    # The choice has lapsed.
    original.lose_and_start()
    original.expect_serving()


def timeline_that_a_person_rejected_does_not_win_when_it_grows():
    original = Cluster().found()
    original.write()
    (timeline,) = timelines()
    copy = Cluster(prefix="copy")
    copy.start()
    copy.founder.wait_until_serving()
    tool("choose", "--timeline", timeline)
    copy.write()
    copy.lose()
    original.lose_and_start()
    original.expect_waiting("etcliteutl choose")
    # The end of this timeline is neither the latest state nor the chosen one.
    original.lose()
    tool("choose", "--timeline", timeline, "--to", "4")
    assert "has 2 timelines" in tool("restore", "--dry-run", status=1)


def cluster_that_was_only_cut_off_is_not_passed_over():
    original = Cluster().found()
    original.write()
    original.founder.kill()
    fail("ignore-times")
    successor = Cluster(prefix="next")
    successor.start()
    successor.expect_waiting("have not reached")
    successor.founder.kill()
    # This removes the records that an attempt to upload has left, as if the store had been down for those too.
    for path in FILES.glob("seen.*"):
        if not path.name.split(".")[1].endswith("-0"):
            path.unlink()
    fail("")
    original.start()
    original.expect_keys()
    original.write()
    original.lose()
    successor.start()
    successor.founder.wait_until_serving()
    expect_outlook(successor.founder, "no_latest_timeline")


def old_copy_of_a_volume_uploads_nothing_and_says_why():
    cluster = Cluster().found()
    member = cluster.founder
    member.stop()
    shutil.copytree(member.dir, f"{SCRATCH}/copy")
    cluster.start()
    cluster.expect_serving()
    for _ in range(10):
        cluster.put()
    cluster.wait_for_archive()
    cluster.lose()
    before = set(FILES.iterdir())
    os.rename(f"{SCRATCH}/copy", member.dir)
    # A listing that precedes the first upload promises no return.
    member.command.append("--archive-interval=1h")
    CALLS.write_text("")
    cluster.start()
    member.wait_until_serving()
    assert until(lambda: "lsf" in CALLS.read_text(), 90, 0.1)
    expect_outlook(member, "other_timeline")
    member.kill()
    member.command.pop()
    # With another date, a base snapshot of the wrong history is due at once.
    set_clock_back(member, 2)
    bases = set(Path(member.dir).rglob("base-*.db"))
    cluster.start()
    assert until(lambda: set(Path(member.dir).rglob("base-*.db")) - bases, 90, 0.1)
    expect_log(member, "an old copy of the data directory")
    expect_outlook(member, "other_timeline")
    assert set(FILES.iterdir()) == before
    # A new timeline ends the conflict, and leaves the earlier one as it is.
    (earlier,) = timelines()
    contents = {path: path.read_bytes() for path in FILES.glob(f"{earlier}.log-*")}
    member.stop()
    member.command.append("--force-new-cluster")
    cluster.start()
    cluster.revision = 0
    cluster.expect_keys()
    cluster.write()
    expect_outlook(member, "none")
    assert all(path.read_bytes() == data for path, data in contents.items())
    assert set(FILES.glob(f"{earlier}.base-*")) <= before
    tool("verify", "--timeline", earlier)


def status_counts_the_writes_that_were_dropped_during_an_outage():
    cluster = Cluster(1, "--history-max-bytes=2MiB").found()
    member = cluster.founder
    cluster.write()
    fail(".")
    while "drops entries" not in member.log():
        cluster.keys |= cluster.put(100_000)
    for _ in range(2):
        assert until(lambda: metrics(member)['etclite_archive_restorable{destination="remote"}'] == "0", 30, 0.3)
        assert "Lost with all disks: possibly everything" in status(member)
        member.stop()
        cluster.start()
        member.wait_until_serving()
    fail("")
    cluster.write()
    cluster.lose_and_start()
    cluster.expect_keys()


def put_back_old_volumes(cluster, members):
    """Archives ten writes, and puts back the volumes that these members had before them."""
    for member in cluster.members:
        member.stop()
        shutil.copytree(member.dir, member.dir + "-copy")
    cluster.start()
    cluster.expect_serving()
    for _ in range(10):
        cluster.keys |= cluster.put()
    cluster.wait_for_archive()
    for member in cluster.members:
        member.stop()
    for member in members:
        shutil.rmtree(member.dir)
        os.rename(member.dir + "-copy", member.dir)


def old_volumes_that_overtake_the_archive_do_not_spoil_it():
    cluster = Cluster(3).found()
    put_back_old_volumes(cluster, cluster.members)
    archived, cluster.keys, cluster.revision = cluster.keys, {}, 0
    fail(".")
    cluster.start()
    cluster.expect_keys()
    for _ in range(30):
        cluster.put()
    # The restart hides from the new processes where the copies ended.
    for member in cluster.members:
        member.stop()
    cluster.start()
    fail("")
    for member in cluster.members:
        expect_log(member, "a different history for the same indexes")
        expect_outlook(member, "other_timeline")
    assert "Returns by itself: no, it would return with another" in status(cluster.founder)
    cluster.keys = archived
    cluster.lose_and_start()
    cluster.expect_keys()


def expect_two_histories(member):
    expect_outlook(member, "two_histories")
    expect_log(member, "have different histories for the same indexes")
    text = status(member)
    assert "Returns by itself: no, it would wait, because two copies" in text and "Lost with all disks: possibly everything" in text, text


def old_volumes_that_could_not_compare_promise_no_return():
    cluster = Cluster().found()
    member = cluster.founder
    put_back_old_volumes(cluster, cluster.members)
    cluster.keys, cluster.revision = {}, 0
    # The pipe holds up the first listing until the member has overtaken the archive. No upload is due by then.
    FAULT.unlink()
    os.mkfifo(FAULT)
    member.command.append("--archive-interval=1h")
    cluster.start()
    cluster.expect_keys()
    for _ in range(30):
        cluster.put()
    with FAULT.open("w"):
        FAULT.unlink()
        fail(f"^copyto {REMOTE}/")
    assert not until(lambda: 'etclite_archive_return_blocked{reason="none"}' in metrics(member), 5, 0.5)
    assert "Returns by itself: not known" in status(member)
    member.kill()
    member.command.pop()
    cluster.start()
    member.wait_until_serving()
    cluster.wait_for_archive()
    expect_outlook(member, "unreachable")
    expect_log(member, "could not be compared")
    fail("")
    expect_two_histories(member)
    tool("verify", status=1)


def live_clone_with_the_same_ids_is_reported_by_both():
    original = Cluster().found()
    original.write()
    member = original.founder
    member.stop()
    clone = Cluster(prefix="clone")
    shutil.copytree(member.dir, clone.founder.dir)
    clone.keys = dict(original.keys)
    common = max(int(path.name.split("-")[3]) for path in segments())
    original.start()
    original.expect_keys()
    original.wait_for_archive()
    clone.start()
    clone.expect_keys()
    clone.wait_for_archive()
    for _ in range(5):
        clone.put()
    clone.wait_for_archive()
    expect_outlook(member, "other_timeline")
    # Fewer than the clone's, so that the segments get other names.
    for _ in range(3):
        original.put()
    for cluster in original, clone:
        expect_two_histories(cluster.founder)
    clone.lose()
    # The knowledge is in the archive, not in the process.
    member.kill()
    original.start()
    member.wait_until_serving()
    expect_two_histories(member)
    original.lose_and_start()
    original.expect_waiting("belongs to another history")
    (timeline,) = timelines()
    follow_runbook("Two histories", TIMELINE=timeline, INDEX=str(common), ASIDE="store:aside")
    original.expect_serving()


def one_old_volume_and_a_torn_upload_stop_no_upload():
    cluster = Cluster(3).found()
    put_back_old_volumes(cluster, [cluster.founder])
    torn = max(segments(), key=lambda path: path.name.split("-")[3])
    intact = torn.read_bytes()
    torn.write_bytes(intact[:-9])
    # With rclone's encryption, the download of such a file fails.
    fail(f"^copyto {REMOTE}/{torn.name}")
    cluster.start()
    cluster.expect_keys()
    cluster.write()
    assert f"copyto {REMOTE}/" in CALLS.read_text(), "nothing was compared"
    assert "different history" not in cluster.founder.log()
    # The member has uploaded some entries twice, which blocks no return.
    torn.write_bytes(intact)
    fail("")
    assert until(lambda: "/overlap" in CALLS.read_text(), 90, 0.1)
    expect_outlook(cluster.founder, "none")
    # The comparisons end when the member has passed the files that it found.
    cluster.write()
    cluster.write()
    CALLS.write_text("")
    assert until(lambda: cluster.write() or CALLS.read_text().count("lsf") > 6, 90)
    assert not re.search(f"copyto {REMOTE}/.* {cluster.founder.dir}/", CALLS.read_text())


def write_that_is_archived_during_the_restore_is_not_lost():
    cluster = Cluster().found()
    cluster.write()
    cluster.write()
    cluster.lose()
    last = segments()[-1]
    late = last.rename(Path(SCRATCH, "late"))
    cluster.founder.environment["ETCLITE_FAILPOINT"] = "restore.replayed:3000ms"
    cluster.start()
    expect_log(cluster.founder, "restoring timeline")
    late.rename(last)
    cluster.expect_serving()


def corrupt_end_and_long_gap_wait_for_a_person():
    cluster = Cluster().found()
    cluster.write()
    keys, count = dict(cluster.keys), len(segments())
    for _ in range(5):
        cluster.write()
    cluster.lose()
    last = segments()[-1]
    intact = last.read_bytes()
    last.write_bytes(intact[:-9])
    cluster.start()
    cluster.expect_waiting("is corrupt")
    text = status(cluster.founder)
    assert text.startswith("Unknown: no member serves yet") and "docs/runbooks/cluster-waits-for-its-archive.md" in text, text
    cluster.lose()
    last.write_bytes(intact)
    segments()[count].unlink()
    cluster.start()
    cluster.expect_waiting("would cost more than one")
    timeline, index = re.search(r"timeline (\S+), .* a gap follows index (\d+)", cluster.founder.log_since_start()).groups()
    assert "has a gap" in follow_runbook("A gap or a corrupt file", TIMELINE=timeline, INDEX=index)
    cluster.keys = keys
    cluster.expect_serving()
    cluster.write()
    # The accepted gap fails the scheduled verification only while it is recent.
    tool("verify", "--since=1h ago", status=1)
    tool("verify", "--since=1s ago", "--timeline", timeline, status=1)
    assert tool("verify", "--since=1s ago").count("another has replaced it") == 1


def short_gap_is_accepted():
    cluster = Cluster().found()
    cluster.write()
    count = len(segments())
    for _ in range(2):
        cluster.put()
        cluster.wait_for_archive()
    cluster.lose()
    segments()[count].unlink()
    cluster.founder.command.append("--archive-interval=25s")
    cluster.start()
    cluster.expect_serving()
    expect_log(cluster.founder, "a gap costs the entries")


def forced_cluster_delivers_its_earlier_timeline_first_and_needs_no_mark():
    cluster = Cluster(1, "--initial-restore=")
    cluster.start()
    cluster.expect_serving()
    cluster.write()
    fail(".")
    cluster.keys |= cluster.put()
    cluster.founder.kill()
    fail("")
    cluster.founder.command[-1] = "--force-new-cluster"
    cluster.start()
    cluster.expect_serving()
    cluster.write()
    cluster.founder.command.pop()
    assert len(timelines()) == 2
    cluster.lose_and_start()
    cluster.expect_serving()
    tool("verify")
    tool("restore", "--dry-run")


def emptied_bucket_is_filled_again_and_lost_files_start_no_empty_cluster():
    cluster = Cluster().found()
    cluster.write()
    FILES.rename(BUCKET / "gone")
    expect_log(cluster.founder, "no longer lists")
    cluster.write()
    cluster.lose_and_start()
    cluster.expect_serving()
    cluster.lose()
    (FILES / "new-archive").touch()
    latest = next(FILES.glob("seen.*")).name.split(".")[1].split("-")[0]
    for path in FILES.glob(latest + "-*"):
        path.unlink()
    assert "are missing" in tool("verify", status=1)
    for path in FILES.glob("*.zst"):
        path.unlink()
    cluster.start()
    cluster.expect_waiting("it has no base snapshot")


def interrupted_prune_leaves_a_sound_archive_and_its_records():
    cluster = Cluster(1, "--history-retention=2s").found()
    assert until(lambda: cluster.write() or len(list(FILES.glob("*.base-*"))) > 5, 90)
    cluster.lose()
    before = set(FILES.iterdir())
    tool("prune", "--retention=1s", "--dry-run")
    fail("^copyto .*base-")
    tool("prune", "--retention=1s", status=1)
    fail("")
    assert set(FILES.iterdir()) == before
    os.environ["ETCLITE_FAILPOINT"] = "prune.removed"
    tool("prune", "--retention=1s", status=-signal.SIGKILL)
    del os.environ["ETCLITE_FAILPOINT"]
    CALLS.write_text("")
    tool("verify")
    assert not re.search("copyto .*log-", CALLS.read_text()), "segments are fetched one by one"
    tool("prune", "--retention=1s")
    tool("verify")
    assert {re.split("[.-]", path.name)[2] for path in before - set(FILES.iterdir())} == {"base", "log"}
    cluster.start()
    cluster.expect_serving()


def recorder_uploads_and_a_missing_rclone_fails_the_start():
    cluster = Cluster()
    member = cluster.founder
    member.environment["PATH"] = "/nowhere"
    member.start()
    assert member.process.wait(60) == 1 and "needs rclone" in member.log()
    member.command += ["--archive-remote=", "--initial-restore="]
    member.start()
    cluster.expect_serving()
    cluster.keys |= cluster.put()
    flags = f"--data-dir={SCRATCH}/recording", f"--endpoints={member.url}", f"--archive-remote={REMOTE}"
    children.append(subprocess.Popen([UTL, "record", *flags], stderr=subprocess.DEVNULL))
    assert until(lambda: list(FILES.glob("timeline.*")), 90)
    children[-1].kill()
    cluster.lose()
    tool("restore", "--data-dir", member.dir, "--name", member.name)
    member.start()
    cluster.expect_keys()


def full_store_returns_on_a_volume_of_the_same_size():
    cluster = Cluster(1, "--scrub-interval=0")
    member = cluster.founder
    os.mkdir(member.dir)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=128m,mode=700", "volume", member.dir], check=True)
    cluster.found()
    try:
        while True:
            cluster.keys |= cluster.put(1 << 20)
    except Rejected as error:
        assert "space exceeded" in str(error) and len(cluster.keys) > 45, error
    # The first return replays the writes, and the second starts from a base snapshot of the whole store.
    for _ in range(2):
        cluster.wait_for_archive()
        cluster.lose_and_start()
        assert until(lambda: "cannot restore" in member.log_since_start() or member.is_serving(), 600, 1)
        assert "cannot restore" not in member.log_since_start(), member.log()[-3000:]
        assert int(member.v3("kv/range", key=b64("0"), range_end=b64("g"), count_only=True)["count"]) == len(cluster.keys)
        key = random.choice(sorted(cluster.keys))
        assert member.v3("kv/range", key=key)["kvs"][0]["value"] == cluster.keys[key]
    cluster.lose()
    subprocess.run(["umount", "--lazy", member.dir], check=True)


SCENARIOS = (
    no_revision_is_repeated_through_random_faults_and_a_clock_that_goes_back,
    full_store_returns_on_a_volume_of_the_same_size,
    three_members_return_only_when_all_are_empty,
    copy_waits_for_a_writing_original_and_a_person_chooses_between_them,
    founding_that_is_given_up_leaves_no_copy_of_the_store,
    short_gap_is_accepted,
    timeline_that_a_person_rejected_does_not_win_when_it_grows,
    cluster_that_was_only_cut_off_is_not_passed_over,
    old_copy_of_a_volume_uploads_nothing_and_says_why,
    status_counts_the_writes_that_were_dropped_during_an_outage,
    old_volumes_that_overtake_the_archive_do_not_spoil_it,
    old_volumes_that_could_not_compare_promise_no_return,
    live_clone_with_the_same_ids_is_reported_by_both,
    one_old_volume_and_a_torn_upload_stop_no_upload,
    wrong_password_starts_no_empty_cluster_and_is_not_logged,
    write_that_is_archived_during_the_restore_is_not_lost,
    corrupt_end_and_long_gap_wait_for_a_person,
    forced_cluster_delivers_its_earlier_timeline_first_and_needs_no_mark,
    emptied_bucket_is_filled_again_and_lost_files_start_no_empty_cluster,
    interrupted_prune_leaves_a_sound_archive_and_its_records,
    recorder_uploads_and_a_missing_rclone_fails_the_start,
)


def run_alone(scenario):
    prefix = []
    if scenario is full_store_returns_on_a_volume_of_the_same_size:
        prefix = ["unshare", "--map-root-user", "--mount"]
        if subprocess.run([*prefix, "true"]).returncode:
            print("skipped, because this user cannot mount a file system:", scenario.__name__)
            return 0
    return subprocess.run([*prefix, sys.executable, __file__, "--alone", scenario.__name__]).returncode


if sys.argv[1:2] == ["--alone"]:
    set_up()
    globals()[sys.argv[2]]()
    print("ok:", sys.argv[2].replace("_", " "))
else:
    selected = [scenario for scenario in SCENARIOS if all(word in scenario.__name__ for word in sys.argv[1:])]
    # The scenarios mostly wait.
    with ThreadPoolExecutor(3) as pool:
        sys.exit(any(list(pool.map(run_alone, selected))) or not selected)
