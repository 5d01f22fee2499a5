#!/usr/bin/env python3
"""Checks the invariants of docs/architecture/archive.md with real members and rclone. Needs an unoptimized build.

The scenarios whose rules hold for --archive-dir run with a directory too. SEED repeats the random one.
"""
import argparse
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from archives import CALLS, DOWNLOADS, WRITE_ONCE, Cluster, Directory, Encrypted, Remote
from archives import calls, ctl, expect_log, fail, health, hold, last_index, metrics, moment, obscure, seeded, uploads
from harness import SCRATCH, UTL, Rejected, b64, children, unb64, until

KINDS = {kind.__name__.lower(): kind for kind in (Remote, Encrypted, Directory)}


def runs_with(*kinds):
    """Names the kinds of archives for a scenario. The default is a plain remote."""

    def mark(scenario):
        scenario.kinds = kinds
        return scenario

    return mark


def follow_runbook(archive, heading, **variables):
    """Runs the commands of a section, of which the last must succeed, and returns their output."""
    page = (Path(__file__).resolve().parents[2] / "docs/runbooks/cluster-waits-for-its-archive.md").read_text()
    section = page.split(f"\n## {heading}\n")[1].split("\n## ")[0]
    script = "".join(re.findall(r"```sh\n(.*?)```", section, re.S)).replace("etcliteutl", '"$UTL"')
    environment = os.environ | variables | {"REMOTE": archive.path, "UTL": UTL}
    done = subprocess.run(["sh", "-c", script], env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout + done.stderr


def status(member):
    """Returns the output of `status --check`, which must fail."""
    done = ctl(member, "status", "--check")
    assert done.returncode == 1, done.stdout
    return done.stdout


def set_clock_back(member, days):
    """Takes effect at the member's next start."""
    subprocess.run(["cc", "-shared", "-fPIC", "-o", f"{SCRATCH}/clock.so", Path(__file__).with_name("clock.c")], check=True)
    member.environment |= {"LD_PRELOAD": f"{SCRATCH}/clock.so", "DAYS_BACK": str(days)}


def forget_progress(member):
    """Makes a stopped member upload its files again."""
    (progress,) = Path(member.dir).glob("member/history/*.progress")
    progress.unlink()


def archive_one_write(archive):
    """Leaves the timeline of a cluster that is lost, and returns its keys."""
    cluster = Cluster(archive, prefix="lost", returns=False).found()
    cluster.write()
    cluster.lose()
    return cluster.keys


def three_members_return_only_when_all_are_empty(archive):
    cluster = Cluster(archive, 3).found()
    cluster.write()
    first, second, third = cluster.members
    # Neither a write, nor a restart, nor a member that joins needs the store.
    fail(".")
    cluster.keys |= cluster.put()
    cluster.lose([first])
    second.kill()
    cluster.start()
    cluster.expect_serving()
    cluster.expect_outlook("unreachable")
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
    cluster.expect_waiting("m2 does not restore from")
    assert "restoring" not in first.log()
    third.kill()
    third.command.pop()
    # A founding that does not get all votes leaves no timeline.
    third.environment["ETCLITE_FAILPOINT"] = "auto-join.caught-up"
    third.start()
    assert third.process.wait(120) == -signal.SIGKILL
    del third.environment["ETCLITE_FAILPOINT"]
    first.stop()
    assert len(archive.timelines()) == 1
    cluster.lose_and_start()
    cluster.expect_serving()
    cluster.write()
    assert re.search(r"restored timeline .* which is \d+ s old", first.log_since_start())
    cluster.expect_outlook("none")


def founding_that_is_given_up_leaves_no_copy_of_the_store(archive):
    cluster = Cluster(archive, 3).found()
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


def no_revision_is_repeated_through_random_faults_and_a_clock_that_goes_back(archive):
    chance = seeded()
    cluster = Cluster(archive).found()
    cluster.write()
    steps = ["^lsf", "^copy(to)? store:", uploads("seen"), uploads("base-"), uploads("timeline")]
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
        fail(uploads("log-"))
        cluster.start()
        cluster.expect_serving()
        if chance.random() < 0.5:
            fail("")
            cluster.write()
    cluster.put()


def wrong_password_starts_no_empty_cluster_and_is_not_logged(archive):
    right, wrong = obscure("right"), obscure("wrong")
    os.environ.update(RCLONE_CONFIG_STORE_TYPE="crypt", RCLONE_CONFIG_STORE_PASSWORD=right, RCLONE_VERBOSE="2", RCLONE_DRY_RUN="true")
    cluster = Cluster(archive)
    cluster.start()
    cluster.expect_waiting("lists no data")
    assert re.search(f"wrong password or path .* etcliteutl mark-new --archive-remote {archive.path}", cluster.founder.log())
    follow_runbook(archive, "No data")
    cluster.expect_serving()
    cluster.write()
    archive.tool("mark-new", status=1)
    for password, reason in (wrong, "lists no data"), ("hunter2", "failed to decrypt password"):
        cluster.founder.environment["RCLONE_CONFIG_STORE_PASSWORD"] = password
        cluster.lose_and_start()
        cluster.expect_waiting(reason)
    cluster.founder.environment["RCLONE_CONFIG_STORE_PASSWORD"] = right
    cluster.lose_and_start()
    cluster.expect_serving()
    assert not any(secret in cluster.founder.log() for secret in (right, wrong, "hunter2"))


def copy_waits_for_a_writing_original_and_a_person_chooses_between_them(archive):
    original = Cluster(archive).found()
    original.write()
    (timeline,) = archive.timelines()
    copy = Cluster(archive, 1, "--archive-interval=8s", prefix="copy")
    copy.start()
    assert until(lambda: original.write() or "is growing" in copy.founder.log(), 90)
    assert "restoring" not in copy.founder.log()
    copy.keys |= original.keys
    copy.expect_serving()
    copy.write()
    copy.lose()
    original.expect_outlook("disputed")
    original.write()
    original.expect_outlook("no_latest_timeline")
    original.lose_and_start()
    original.expect_waiting("etcliteutl choose")
    before = set(archive.root.iterdir())
    assert "has 2 timelines" in follow_runbook(archive, "Several timelines", TIMELINE=timeline)
    original.revision = copy.revision
    original.expect_serving()
    original.write()
    assert before < set(archive.root.iterdir())
    # The choice has lapsed.
    original.lose_and_start()
    original.expect_serving()


def idle_cluster_disputes_the_copy_that_has_replaced_it(archive):
    original = Cluster(archive).found()
    original.write()
    (timeline,) = archive.timelines()
    copy = Cluster(archive, prefix="copy")
    copy.start()
    copy.founder.wait_until_serving()
    copy.write()
    copy.lose()
    original.expect_outlook("disputed")
    original.lose_and_start()
    original.expect_waiting("is disputed")
    follow_runbook(archive, "Several timelines", TIMELINE=timeline)
    original.expect_serving()
    original.write()
    original.expect_outlook("none")


@runs_with(Directory)
def restore_to_a_time_asks_if_a_copy_has_run_beside_the_cluster(archive):
    original = Cluster(archive).found()
    original.write()
    original.expect_outlook("none")
    copy = Cluster(archive, prefix="copy")
    copy.restore()
    copy.start()
    copy.founder.wait_until_serving()
    copy.write()
    between = moment(time.time())
    copy.write()
    copy.lose()
    assert "has 2 timelines" in archive.tool("restore", "--dry-run", "--to", between, status=1)


def automatic_restore_ends_short_leases_and_ttls(archive):
    cluster = Cluster(archive).found()
    member = cluster.founder
    for seconds in 60, 600:
        member.v3("lease/grant", ID=seconds, TTL=seconds)
        member.v3("kv/put", key=b64(f"lock{seconds}"), lease=seconds)
        assert member.request("PUT", f"/v2/keys/lock{seconds}?value=v&ttl={seconds}")[0] == 201
    cluster.wait_for_archive()
    cluster.lose()
    assert b64("lock60") in archive.restored_keys("--bump-revision=0")
    cluster.start()
    expect_log(member, "the restore has ended the leases")
    # restores.py checks the wait itself, with a shorter lease.
    member.kill()
    Path(member.dir, "member/hold").unlink()
    member.start()
    member.wait_until_serving()
    assert [lease["ID"] for lease in member.v3("lease/leases")["leases"]] == ["600"]
    assert [pair["key"] for pair in member.v3("kv/range", key=b64("lock"), range_end=b64("locl"))["kvs"]] == [b64("lock600")]
    assert [member.request("GET", f"/v2/keys/lock{seconds}")[0] for seconds in (60, 600)] == [404, 200]


def timeline_that_a_person_rejected_does_not_win_when_it_grows(archive):
    original = Cluster(archive).found()
    original.write()
    (timeline,) = archive.timelines()
    copy = Cluster(archive, prefix="copy")
    copy.start()
    copy.founder.wait_until_serving()
    archive.tool("choose", "--timeline", timeline)
    copy.write()
    copy.lose()
    original.lose_and_start()
    original.expect_waiting("etcliteutl choose")
    # The end of this timeline is neither the latest state nor the chosen one.
    original.lose()
    archive.tool("choose", "--timeline", timeline, "--to", "4")
    assert "has 2 timelines" in archive.tool("restore", "--dry-run", status=1)


def cluster_that_was_only_cut_off_is_not_passed_over(archive):
    original = Cluster(archive).found()
    original.write()
    original.founder.kill()
    fail(uploads("zst"))
    successor = Cluster(archive, prefix="next")
    successor.start()
    successor.expect_waiting("have not reached")
    successor.founder.kill()
    # This removes the records that an attempt to upload has left, as if the store had been down for those too.
    for path in archive.root.glob("seen.*"):
        if not path.name.split(".")[1].endswith("-0"):
            path.unlink()
    fail("")
    original.start()
    original.expect_keys()
    original.write()
    original.lose()
    successor.start()
    successor.founder.wait_until_serving()
    successor.expect_outlook("no_latest_timeline")


@runs_with(Remote, Directory)
def old_copy_of_a_volume_uploads_nothing_and_says_why(archive):
    cluster = Cluster(archive).found()
    member = cluster.founder
    put_back_old_volumes(cluster, [member])
    cluster.keys, cluster.revision = {}, 0
    before = archive.contents()
    # A listing that precedes the first upload promises no return.
    member.command.append("--archive-interval=1h")
    cluster.start()
    member.wait_until_serving()
    cluster.expect_outlook("disputed")
    member.kill()
    member.command.pop()
    # With another date, a base snapshot of the wrong history is due at once.
    set_clock_back(member, 2)
    bases = set(Path(member.dir).rglob("base-*.db"))
    cluster.start()
    assert until(lambda: set(Path(member.dir).rglob("base-*.db")) - bases, 90, 0.1)
    expect_log(member, "an old copy of the data directory")
    member.wait_until_serving()
    cluster.expect_outlook("disputed")
    assert archive.contents() == before
    # A new timeline ends the conflict, and leaves the earlier one as it is.
    (earlier,) = archive.timelines()
    member.stop()
    member.command.append("--force-new-cluster")
    cluster.start()
    cluster.expect_keys()
    cluster.write()
    cluster.expect_outlook("none")
    assert before.items() <= archive.contents().items()
    assert set(archive.bases(earlier)) <= set(before)
    archive.tool("verify", "--timeline", earlier)
    if cluster.returns:
        member.command.pop()
        cluster.lose_and_start()
        cluster.expect_keys()


def status_counts_the_writes_that_were_dropped_during_an_outage(archive):
    cluster = Cluster(archive, 1, "--history-max-bytes=2MiB").found()
    member = cluster.founder
    cluster.write()
    fail(".")
    assert until(lambda: cluster.keys.update(cluster.put(100_000)) or "drops entries" in member.log(), 90, 0)
    for _ in range(2):
        assert until(lambda: metrics(member).get('etclite_archive_restorable{destination="remote"}') == "0", 30, 0.3)
        assert "all disks are lost: possibly everything" in status(member)
        member.stop()
        cluster.start()
        member.wait_until_serving()
    fail("")
    cluster.write()
    cluster.lose_and_start()
    cluster.expect_keys()


def put_back_old_volumes(cluster, members):
    """Archives ten writes, and puts back the volumes that these members had before them."""
    cluster.stop()
    for member in members:
        shutil.copytree(member.dir, member.dir + "-copy")
    cluster.start()
    cluster.expect_serving()
    for _ in range(10):
        cluster.keys |= cluster.put()
    cluster.wait_for_archive()
    cluster.stop()
    for member in members:
        shutil.rmtree(member.dir)
        os.rename(member.dir + "-copy", member.dir)


@runs_with(Remote, Directory)
def old_volumes_that_overtake_the_archive_do_not_spoil_it(archive):
    cluster = Cluster(archive, 3).found()
    put_back_old_volumes(cluster, cluster.members)
    archived, cluster.keys, cluster.revision = cluster.keys, {}, 0
    archive.cut_off()
    cluster.start()
    cluster.expect_keys()
    for _ in range(30):
        cluster.put()
    # The restart hides from the new processes where the copies ended.
    for member in cluster.members:
        member.kill()
    archive.repair()
    cluster.start()
    for member in cluster.members:
        expect_log(member, "a different history for the same indexes")
        member.wait_until_serving()
        cluster.expect_outlook("disputed", member)
    text = status(cluster.founder)
    assert not cluster.returns or "Automatic restore: no, it would wait for you to choose" in text, text
    cluster.lose()
    (timeline,) = archive.timelines()
    assert "is disputed" in archive.tool("restore", "--dry-run", status=1)
    for command in "status", "verify":
        assert "is disputed" in archive.tool(command, status=1)
    if cluster.returns:
        cluster.start()
        cluster.expect_waiting("is disputed")
        archive.tool("choose", "--timeline", timeline)
    else:
        cluster.restore("--timeline", timeline)
        cluster.start()
    cluster.keys = archived
    cluster.expect_keys()


def expect_two_histories(cluster):
    cluster.expect_outlook("two_histories")
    expect_log(cluster.founder, "have different histories for the same indexes")
    text = status(cluster.founder)
    assert "all disks are lost: possibly everything" in text, text
    assert not cluster.returns or "Automatic restore: no, it would wait, because two copies" in text, text


@runs_with(Remote, Directory)
def old_volumes_that_cannot_compare_upload_nothing(archive):
    cluster = Cluster(archive).found()
    member = cluster.founder
    put_back_old_volumes(cluster, [member])
    archived, cluster.keys, cluster.revision = cluster.keys, {}, 0
    before = archive.contents()
    archive.make_unreadable(before)
    # The first listing of a remote waits until the member has overtaken the archive. No upload is due by then.
    hold("^lsf")
    member.command.append("--archive-interval=1h")
    cluster.start()
    cluster.expect_keys()
    for _ in range(30):
        cluster.put()
    hold("")
    assert not until(lambda: "none" in cluster.outlooks(member), 2, 0.3)
    assert not health(member).get("returnsByItself")
    member.kill()
    member.command.pop()
    cluster.start()
    member.wait_until_serving()
    assert until(lambda: cluster.metric("failures_total") > 1 or set(archive.files()) != set(before), 90, 0.2)
    assert set(archive.files()) == set(before)
    # Nothing holds the listing of a directory, which may thus have shown that the archive was ahead.
    expected = [{"unreachable"}] + [{"disputed"}] * isinstance(archive, Directory)
    assert until(lambda: cluster.outlooks(member) in expected, 90, 0.3), member.log()[-3000:]
    status(member)
    archive.repair()
    expect_log(member, "a different history for the same indexes")
    cluster.expect_outlook("disputed")
    cluster.lose()
    assert archive.contents() == before
    assert archive.restored_keys("--timeline", *archive.timelines()) == archived


@runs_with(Remote, Directory)
def live_clone_with_the_same_ids_is_reported_by_both(archive):
    original = Cluster(archive, 1, "--archive-interval=2s").found()
    original.write()
    member = original.founder
    member.stop()
    clone = Cluster(archive, 1, "--archive-interval=2s", prefix="clone")
    shutil.copytree(member.dir, clone.founder.dir)
    clone.keys = dict(original.keys)
    common = last_index(archive.segments()[-1])
    original.start()
    original.expect_keys()
    original.wait_for_archive()
    clone.start()
    clone.expect_keys()
    clone.wait_for_archive()
    for _ in range(5):
        clone.put()
    clone.wait_for_archive()
    original.expect_outlook("disputed")
    # Fewer than the clone's, so that the segments get other names.
    for _ in range(3):
        original.put()
    for cluster in original, clone:
        expect_two_histories(cluster)
    clone.lose()
    # The knowledge is in the archive, not in the process.
    member.kill()
    original.start()
    member.wait_until_serving()
    expect_two_histories(original)
    original.lose()
    (timeline,) = archive.timelines()
    text = archive.tool("status", status=1)
    assert re.search(r"restore window: +none", text) and "belongs to another history" in text, text
    assert "belongs to another history" in archive.tool("verify", status=1)
    if original.returns:
        original.start()
        original.expect_waiting("is disputed")
        follow_runbook(archive, "Two histories", TIMELINE=timeline, INDEX=str(common), ASIDE="store:aside")
    else:
        assert "belongs to another history" in archive.tool("restore", "--dry-run", status=1)
        for path in archive.files():
            if last_index(path) > common:
                path.unlink()
        original.restore("--timeline", timeline)
        original.start()
    original.expect_serving()


@runs_with(Encrypted, Directory)
def one_old_volume_and_a_torn_upload_stop_no_upload(archive):
    cluster = Cluster(archive, 2).found()
    member = cluster.founder
    own = format(int(member.v3("maintenance/status")["header"]["member_id"]), "x")
    put_back_old_volumes(cluster, [member])
    torn = [path for path in archive.segments() if own in path.name][-1]
    intact = torn.read_bytes()
    torn.write_bytes(intact[:-9])
    CALLS.write_text("")
    cluster.start()
    cluster.expect_keys()
    cluster.write()
    assert "different history" not in member.log() and not list(archive.root.rglob("disputed.*"))
    # The member has uploaded some entries twice, which blocks no restore.
    cluster.expect_outlook("none")
    assert archive.restored_keys() == cluster.keys
    if isinstance(archive, Remote):
        # Each listing tries a torn file again.
        torn.write_bytes(intact)
        downloads, listings = f"^copyto store:.* by {member.name}$", f"^lsf.* by {member.name}$"
        assert calls(downloads), "nothing was compared"

        def compares_nothing():
            CALLS.write_text("")
            cluster.write()
            assert until(lambda: len(calls(listings)) > 1, 90, 0.1)
            return not calls(downloads)

        # The comparisons end when the member has passed the files that it found.
        assert until(compares_nothing, 60), calls(downloads)


def write_that_is_archived_during_the_restore_is_not_lost(archive):
    cluster = Cluster(archive).found()
    cluster.write()
    cluster.write()
    cluster.lose()
    last = archive.segments()[-1]
    late = last.rename(Path(SCRATCH, "late"))
    cluster.founder.environment["ETCLITE_FAILPOINT"] = "restore.replayed:3000ms"
    cluster.start()
    expect_log(cluster.founder, "restoring timeline")
    late.rename(last)
    cluster.expect_serving()


def corrupt_end_and_long_gap_wait_for_a_person(archive):
    cluster = Cluster(archive).found()
    cluster.write()
    keys, count = dict(cluster.keys), len(archive.segments())
    for _ in range(5):
        cluster.write()
    cluster.lose()
    last = archive.segments()[-1]
    intact = last.read_bytes()
    last.write_bytes(intact[:-9])
    cluster.start()
    cluster.expect_waiting("is corrupt")
    text = status(cluster.founder)
    assert text.startswith("Unknown: no member serves yet") and "docs/runbooks/cluster-waits-for-its-archive.md" in text, text
    cluster.lose()
    last.write_bytes(intact)
    archive.segments()[count].unlink()
    cluster.start()
    cluster.expect_waiting("would cost more than one")
    timeline, index = re.search(r"timeline (\S+), .* a gap follows index (\d+)", cluster.founder.log_since_start()).groups()
    assert "has a gap" in follow_runbook(archive, "A gap or a corrupt file", TIMELINE=timeline, INDEX=index)
    cluster.keys = keys
    cluster.expect_serving()
    cluster.write()
    # The accepted gap fails the scheduled verification only while it is recent.
    archive.tool("verify", "--since=1h ago", status=1)
    archive.tool("verify", "--since=1s ago", "--timeline", timeline, status=1)
    assert archive.tool("verify", "--since=1s ago").count("another has replaced it") == 1


def short_gap_is_accepted(archive):
    cluster = Cluster(archive).found()
    cluster.write()
    count = len(archive.segments())
    for _ in range(2):
        cluster.put()
        cluster.wait_for_archive()
    cluster.lose()
    archive.segments()[count].unlink()
    cluster.founder.command.append("--archive-interval=15s")
    cluster.start()
    cluster.expect_serving()
    expect_log(cluster.founder, "a gap costs the entries")


def forced_cluster_delivers_its_earlier_timeline_first_and_needs_no_mark(archive):
    cluster = Cluster(archive, 1, "--initial-restore=")
    cluster.start()
    cluster.expect_serving()
    cluster.write()
    fail(".")
    cluster.keys |= cluster.put()
    cluster.founder.kill()
    fail("")
    cluster.founder.command[-1] = "--force-new-cluster"
    cluster.start()
    # Also without a write.
    assert until(lambda: len(archive.timelines()) == 2, 90, 0.1), cluster.founder.log()[-3000:]
    cluster.expect_serving()
    cluster.write()
    cluster.founder.command.pop()
    assert len(archive.timelines()) == 2
    cluster.lose_and_start()
    cluster.expect_serving()
    archive.tool("verify")
    archive.tool("restore", "--dry-run")


@runs_with(Remote, Directory)
def emptied_archive_is_filled_again_and_lost_files_start_no_empty_cluster(archive):
    cluster = Cluster(archive).found()
    cluster.write()
    archive.empty()
    # An idle member notices it too.
    assert until(archive.files, 90, 0.1), cluster.founder.log()[-3000:]
    assert cluster.metric("failures_total")
    cluster.write()
    cluster.lose_and_recover()
    cluster.expect_serving()
    cluster.lose()
    if not cluster.returns:
        return
    (archive.root / "new-archive").touch()
    latest = next(archive.root.glob("seen.*")).name.split(".")[1].split("-")[0]
    for path in archive.files(timeline=latest):
        path.unlink()
    assert "are missing" in archive.tool("verify", status=1)
    for path in archive.files():
        path.unlink()
    cluster.start()
    cluster.expect_waiting("it has no base snapshot")


def interrupted_prune_leaves_a_sound_archive_and_its_records(archive):
    cluster = Cluster(archive, 1, "--history-retention=2s").found()
    assert until(lambda: cluster.write() or len(archive.bases()) > 5, 90)
    cluster.lose()
    before = set(archive.root.iterdir())
    archive.tool("prune", "--retention=1s", "--dry-run")
    fail("^copyto store:.*base-")
    archive.tool("prune", "--retention=1s", status=1)
    fail("")
    assert set(archive.root.iterdir()) == before
    os.environ["ETCLITE_FAILPOINT"] = "prune.removed"
    archive.tool("prune", "--retention=1s", status=-signal.SIGKILL)
    del os.environ["ETCLITE_FAILPOINT"]
    CALLS.write_text("")
    archive.tool("verify")
    assert not re.search("copyto .*log-", CALLS.read_text()), "segments are fetched one by one"
    archive.tool("prune", "--retention=1s")
    archive.tool("verify")
    assert {re.split("[.-]", path.name)[2] for path in before - set(archive.root.iterdir())} == {"base", "log"}
    cluster.start()
    cluster.expect_serving()


def recorder_uploads_and_a_missing_rclone_fails_the_start(archive):
    cluster = Cluster(archive)
    member = cluster.founder
    member.environment["PATH"] = "/nowhere"
    member.start()
    assert member.process.wait(60) == 1 and "needs rclone" in member.log()
    member.command += ["--archive-remote=", "--initial-restore="]
    member.start()
    cluster.expect_serving()
    cluster.keys |= cluster.put()
    flags = f"--data-dir={SCRATCH}/recording", f"--endpoints={member.url}", f"--archive-remote={archive.path}"
    children.append(subprocess.Popen([UTL, "record", *flags], stderr=subprocess.DEVNULL))
    assert until(lambda: list(archive.root.glob("timeline.*")), 90)
    children[-1].kill()
    cluster.lose()
    archive.tool("restore", "--data-dir", member.dir, "--name", member.name)
    member.start()
    cluster.expect_keys()


def full_store_returns_on_a_volume_of_the_same_size(archive):
    cluster = Cluster(archive, 1, "--scrub-interval=0")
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


def expect_conflict(cluster):
    # In a directory, only the member that has bootstrapped knows that the timeline began empty.
    for member in cluster.members if isinstance(cluster.archive, Remote) else [cluster.founder]:
        cluster.expect_outlook("no_latest_timeline", member)
    assert "timeline" in status(cluster.founder).split("Problem:", 1)[1]


def expect_choice_between(archive, cluster, earlier, keys):
    """The cluster has started empty, beside the timeline `earlier` with these keys."""
    assert "has 2 timelines" in archive.tool("restore", "--dry-run", status=1)
    cluster.lose()
    archive.tool("prune", "--retention=1s")
    assert "has 2 timelines" in archive.tool("restore", "--dry-run", status=1)
    assert archive.restored_keys("--timeline", earlier) == keys


@runs_with(Remote, Directory)
def member_that_starts_empty_by_accident_hides_and_prunes_no_earlier_data(archive):
    cluster = Cluster(archive, 1, "--history-retention=2s", returns=False).found()
    cluster.write()
    (earlier,) = archive.timelines()
    keys, cluster.keys, cluster.revision = cluster.keys, {}, 0
    cluster.lose_and_start()
    cluster.expect_keys()
    cluster.write_until(lambda: archive.timelines() != {earlier})
    (later,) = archive.timelines() - {earlier}
    first = archive.files(timeline=later)[0]
    cluster.write_until(lambda: len(archive.bases(later)) > 2)
    expect_conflict(cluster)
    if isinstance(archive, Directory):
        # A directory shows the conflict only until the first segment is pruned, so pruning begins after that check.
        cluster.stop()
        cluster.founder.command.append("--archive-retention=2s")
        cluster.start()
        cluster.expect_keys()
        cluster.write_until(lambda: not first.exists())
    expect_choice_between(archive, cluster, earlier, keys)


@runs_with(Remote, Directory)
def cluster_that_starts_empty_hides_no_data_when_a_joiner_uploads_first(archive):
    keys = archive_one_write(archive)
    (earlier,) = archive.timelines()
    cluster = Cluster(archive, 3, returns=False)
    archive.start_without_uploads(cluster.founder)
    cluster.found().put()
    for joiner in cluster.members[1:]:
        cluster.wait_for_upload(joiner)
    assert cluster.metric("newest_index") == 0
    assert "has 2 timelines" in archive.tool("restore", "--dry-run", status=1)
    archive.repair()
    cluster.wait_for_upload()
    expect_conflict(cluster)
    expect_choice_between(archive, cluster, earlier, keys)


@runs_with(Remote, Directory)
def restored_and_forced_clusters_replace_their_past_when_a_joiner_uploads_first(archive):
    cluster = Cluster(archive, 2, returns=False)
    founder, joiner = cluster.members
    cluster.keys = archive_one_write(archive)
    cluster.restore()
    for count, flags in (2, []), (3, ["--force-new-cluster"]):
        founder.command += flags
        archive.start_without_uploads(founder)
        cluster.start()
        cluster.expect_serving()
        cluster.keys |= cluster.put()
        cluster.wait_for_archive(joiner)
        assert len(archive.timelines()) == count
        # Only the founder knows where the earlier timeline ends.
        assert not list(archive.root.glob("disputed.*"))
        archive.repair()
        cluster.wait_for_archive()
        for member in cluster.members:
            cluster.expect_outlook("none", member)
        if isinstance(archive, Remote):
            assert archive.restored_keys() == cluster.keys
        founder.kill()
        cluster.lose([joiner])


def timelines_are_listed_in_order_of_time_and_the_latest_is_marked(archive):
    cluster = Cluster(archive, returns=False)
    cluster.keys = archive_one_write(archive)
    order = list(archive.timelines())
    for _ in range(3):
        cluster.lose_and_recover()
        cluster.expect_keys()
        cluster.write()
        order += archive.timelines() - set(order)
    rows = re.findall(r"^  ([0-9a-f]+-[0-9a-f]+)(.*)", archive.tool("choose", status=1), re.M)
    assert [timeline for timeline, _ in rows] == order, rows
    assert [timeline for timeline, text in rows if "(latest)" in text] == order[-1:], rows


def slow_base_snapshot_holds_back_no_segment(archive):
    cluster = Cluster(archive, 1, "--history-retention=4s", returns=False).found()
    cluster.write()
    hold(uploads("base-"))
    CALLS.write_text("")
    cluster.write_until(lambda: calls(uploads("base-")))
    bases = archive.bases()
    for _ in range(2):
        cluster.write()
    assert archive.bases() == bases and len(calls(uploads("base-"))) == 1
    cluster.founder.kill()
    assert archive.restored_keys() == cluster.keys
    hold("")
    cluster.lose()


def no_uploads_overlap_before_the_record_of_the_timeline(archive):
    cluster = Cluster(archive, returns=False)
    cluster.keys = archive_one_write(archive)
    cluster.restore()
    history = Path(cluster.founder.dir, "member/history")
    CALLS.write_text("")
    hold(uploads("zst"))
    cluster.start()
    cluster.expect_keys()
    cluster.write_until(lambda: list(history.glob("base-*.db")))
    for slow in "zst", "timeline":
        hold(uploads(slow))
        assert until(lambda: calls(uploads(slow)), 90, 0.1)
        # Each further segment is an occasion to start a second upload.
        count = len(list(history.glob("log-*.db")))
        cluster.write_until(lambda: len(list(history.glob("log-*.db"))) > count + 2)
        assert len(calls(uploads("zst"))) == 1, calls(uploads())
    hold("")
    cluster.wait_for_archive()
    cluster.lose()
    assert archive.restored_keys() == cluster.keys


def write_once_bucket_takes_the_same_records_and_files_again(archive):
    WRITE_ONCE.touch()
    cluster = Cluster(archive, 3)
    # All members find the record of the timeline missing.
    hold(uploads("timeline"))
    archive.tool("mark-new")
    cluster.start()
    assert until(lambda: len(calls("store:[^ ]*timeline")) >= 3, 90, 0.1)
    hold("")
    cluster.expect_serving()
    cluster.write()
    member = cluster.members[-1]
    member.stop()
    before = archive.contents()
    forget_progress(member)
    cluster.start()
    cluster.expect_serving()
    cluster.write()
    for member in cluster.members:
        cluster.wait_for_archive(member)
        assert cluster.metric("failures_total", member) == 0, member.log()[-3000:]
    cluster.lose()
    assert before.items() <= archive.contents().items()
    assert archive.restored_keys() == cluster.keys


@runs_with(Remote, Encrypted, Directory)
def file_that_is_uploaded_again_replaces_only_a_torn_one(archive):
    cluster = Cluster(archive, returns=False).found()
    for _ in range(2):
        cluster.write()
    cluster.stop()
    *intact, torn = archive.segments()
    torn.write_bytes(torn.read_bytes()[:-9])
    # A new upload would bring a new time.
    for path in intact:
        os.utime(path, (0, 0))
    forget_progress(cluster.founder)
    if isinstance(archive, Remote):
        archive.make_unreadable([Path(path.name.removesuffix(".bin")) for path in intact])
    cluster.start()
    if isinstance(archive, Remote):
        expect_log(cluster.founder, "cannot fetch")
        archive.repair()
    cluster.expect_keys()
    cluster.write()
    cluster.expect_outlook("none")
    cluster.lose()
    assert all(path.stat().st_mode & 0o077 == 0 for path in [archive.root, *archive.files()])
    assert all(path.stat().st_mtime == 0 for path in intact)
    assert archive.restored_keys() == cluster.keys


@runs_with(Remote, Directory)
def file_with_the_same_name_and_another_history_is_never_replaced(archive):
    cluster = Cluster(archive, returns=False).found()
    member = cluster.founder
    member.stop()
    shutil.copytree(member.dir, member.dir + "-copy")
    common = set(archive.files())
    cluster.start()
    cluster.expect_keys()
    cluster.wait_for_archive()
    cluster.write()
    cluster.lose()
    theirs = archive.segments()[-1]
    data = theirs.read_bytes()
    for path in set(archive.files()) - common:
        path.unlink()
    os.rename(member.dir + "-copy", member.dir)
    cluster.keys, cluster.revision = {}, 0
    cluster.start()
    cluster.expect_keys()
    cluster.wait_for_archive()
    # The file arrives after the listing that precedes the first upload, as that of a clone would.
    theirs.write_bytes(data)
    cluster.put()
    assert cluster.index() == last_index(theirs)
    for _ in range(2):
        assert until(lambda: "a different history" in member.log_since_start() or theirs.read_bytes() != data, 90, 0.1)
        assert theirs.read_bytes() == data
        cluster.expect_outlook("disputed")
        status(member)
        member.kill()
        cluster.start()
        member.wait_until_serving()


def restore_needs_no_file_that_is_older_than_its_base(archive):
    cluster = Cluster(archive, 1, "--history-retention=6s").found()
    # More than the failed downloads that a restore tolerates.
    cluster.write_until(lambda: len(archive.segments()) > 14)
    count = len(archive.bases())
    cluster.write_until(lambda: len(archive.bases()) > count)
    cluster.stop()
    cluster.founder.command.pop()
    cluster.start()
    cluster.expect_keys()
    cluster.write()
    then, keys = moment(time.time()), dict(cluster.keys)
    cluster.write()
    cluster.lose()
    base = archive.bases()[-1]
    archive.make_unreadable([path for path in archive.files() if last_index(path) <= last_index(base) and path != base])
    assert archive.restored_keys() == cluster.keys
    assert archive.restored_keys("--to", then) == keys
    cluster.start()
    cluster.expect_serving()


def clean_stop_during_a_slow_first_listing_archives_the_last_write(archive):
    cluster = Cluster(archive, returns=False).found()
    cluster.write()
    cluster.stop()
    hold("^lsf")
    cluster.start()
    cluster.expect_keys()
    cluster.keys |= cluster.put()
    cluster.founder.process.terminate()
    # The listing takes this long, unless the member gives up before.
    until(lambda: not cluster.founder.is_running(), 8, 0.1)
    hold("")
    cluster.founder.process.wait(60)
    assert archive.restored_keys() == cluster.keys, cluster.founder.log()[-3000:]


def verify_accepts_a_timeline_that_has_only_base_snapshots(archive):
    cluster = Cluster(archive, 2, returns=False)
    cluster.keys = archive_one_write(archive)
    (earlier,) = archive.timelines()
    cluster.restore()
    for member in cluster.members:
        member.start()
        member.wait_until_serving()
        cluster.put()
        cluster.wait_for_archive(member)
    cluster.lose()
    (timeline,) = archive.timelines() - {earlier}
    # As if the cluster had been lost before its first segment arrived.
    for path in archive.segments(timeline):
        path.unlink()
    assert len({last_index(path) for path in archive.bases(timeline)}) > 1
    archive.tool("verify")


def founder_logs_that_a_choice_has_lapsed(archive):
    cluster = Cluster(archive).found()
    index = cluster.index()
    cluster.write()
    archive.tool("choose", "--to", str(index))
    cluster.write()
    cluster.lose_and_start()
    cluster.expect_serving()
    assert "has lapsed" in cluster.founder.log_since_start(), cluster.founder.log_since_start()


def history_diff_status_and_revert_download_only_what_they_need(archive):
    cluster = Cluster(archive, returns=False).found()
    cluster.write_until(lambda: len(archive.segments()) > 14)
    cluster.wait_for_archive()
    before = str(cluster.index())
    mistake = cluster.put()
    after = str(cluster.index())
    cluster.wait_for_archive()
    cluster.write()
    (key,), (timeline,) = (unb64(key).decode() for key in mistake), archive.timelines()
    others = [unb64(key).decode() for key in cluster.keys]

    def expect_few_downloads(command):
        names = DOWNLOADS.read_text().split()
        assert 0 < len(names) < len(archive.files()) / 2, f"{command} has downloaded {names}"
        DOWNLOADS.write_text("")

    for command, *flags in ("history", "--prefix", "--since", before, "--until", after), ("diff", "--from", before, "--to", after):
        output = archive.tool(command, "", "--v3", *flags)
        assert key in output and not any(other in output for other in others), output
        expect_few_downloads(command)
    assert timeline in archive.tool("status")
    expect_few_downloads("status")
    done = ctl(cluster.founder, "revert", "", "--source", archive.path, "--to", before, "--until", after, "--yes")
    assert done.returncode == 0, done.stdout + done.stderr
    expect_few_downloads("revert")
    cluster.expect_keys()


SCENARIOS = (
    no_revision_is_repeated_through_random_faults_and_a_clock_that_goes_back,
    full_store_returns_on_a_volume_of_the_same_size,
    three_members_return_only_when_all_are_empty,
    copy_waits_for_a_writing_original_and_a_person_chooses_between_them,
    founding_that_is_given_up_leaves_no_copy_of_the_store,
    short_gap_is_accepted,
    restore_to_a_time_asks_if_a_copy_has_run_beside_the_cluster,
    idle_cluster_disputes_the_copy_that_has_replaced_it,
    automatic_restore_ends_short_leases_and_ttls,
    timeline_that_a_person_rejected_does_not_win_when_it_grows,
    cluster_that_was_only_cut_off_is_not_passed_over,
    old_copy_of_a_volume_uploads_nothing_and_says_why,
    status_counts_the_writes_that_were_dropped_during_an_outage,
    old_volumes_that_overtake_the_archive_do_not_spoil_it,
    old_volumes_that_cannot_compare_upload_nothing,
    live_clone_with_the_same_ids_is_reported_by_both,
    one_old_volume_and_a_torn_upload_stop_no_upload,
    wrong_password_starts_no_empty_cluster_and_is_not_logged,
    write_that_is_archived_during_the_restore_is_not_lost,
    corrupt_end_and_long_gap_wait_for_a_person,
    forced_cluster_delivers_its_earlier_timeline_first_and_needs_no_mark,
    emptied_archive_is_filled_again_and_lost_files_start_no_empty_cluster,
    interrupted_prune_leaves_a_sound_archive_and_its_records,
    restore_needs_no_file_that_is_older_than_its_base,
    cluster_that_starts_empty_hides_no_data_when_a_joiner_uploads_first,
    member_that_starts_empty_by_accident_hides_and_prunes_no_earlier_data,
    restored_and_forced_clusters_replace_their_past_when_a_joiner_uploads_first,
    write_once_bucket_takes_the_same_records_and_files_again,
    history_diff_status_and_revert_download_only_what_they_need,
    clean_stop_during_a_slow_first_listing_archives_the_last_write,
    founder_logs_that_a_choice_has_lapsed,
    timelines_are_listed_in_order_of_time_and_the_latest_is_marked,
    no_uploads_overlap_before_the_record_of_the_timeline,
    slow_base_snapshot_holds_back_no_segment,
    verify_accepts_a_timeline_that_has_only_base_snapshots,
    file_with_the_same_name_and_another_history_is_never_replaced,
    file_that_is_uploaded_again_replaces_only_a_torn_one,
    recorder_uploads_and_a_missing_rclone_fails_the_start,
)


def run_alone(case):
    prefix = []
    if case.startswith(full_store_returns_on_a_volume_of_the_same_size.__name__):
        prefix = ["unshare", "--map-root-user", "--mount"]
        if subprocess.run([*prefix, "true"]).returncode:
            print("skipped, because this user cannot mount a file system:", case)
            return 0
    code = subprocess.run([*prefix, sys.executable, __file__, "--alone", case]).returncode
    if code:
        print("FAILED:", case, flush=True)
    return code


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("words", nargs="*", help="run only the scenarios whose names contain all of these, such as clone :directory")
    parser.add_argument("--jobs", type=int, default=5, help="how many scenarios run at once; they mostly wait")
    parser.add_argument("--alone", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.alone:
        name, kind = options.alone.split(":")
        globals()[name](KINDS[kind]())
        print(f"ok: {name.replace('_', ' ')} ({kind})")
        return
    cases = [f"{scenario.__name__}:{kind.__name__.lower()}" for scenario in SCENARIOS for kind in getattr(scenario, "kinds", [Remote])]
    selected = [case for case in cases if all(word in case for word in options.words)]
    with ThreadPoolExecutor(options.jobs) as pool:
        sys.exit(any(list(pool.map(run_alone, selected))) or not selected)


main()
