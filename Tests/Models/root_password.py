#!/usr/bin/env python3
"""Checks --initial-root-password-file with real members. Needs the failpoints of an unoptimized build.

Arguments select the scenarios whose names contain them.
"""
import pathlib
import shutil
import signal
import subprocess
import sys

from harness import CTL, NETWORK, SCRATCH, Client, Member, Rejected, b64, ports, start_cluster, until, utl

FILE = pathlib.Path(SCRATCH, "password")
FLAG = f"--initial-root-password-file={FILE}"


def members(prefix, size, *flags):
    urls = {f"{prefix}{number}": f"http://127.0.0.1:{next(ports)}" for number in range(size)}
    return [Member(name, urls, ["--auto-join", "--bcrypt-cost=4", *flags], {}) for name in urls]


def start_closed(*cluster):
    """Starts the members. The first answer of each to an anonymous read must be a refusal."""
    waiting = set(cluster)

    def all_refuse():
        for member in list(waiting):
            assert member.is_running(), member.log()[-2000:]
            try:
                Client(member.port, 0.2).v3("kv/range", key=b64("key"), serializable=True)
            except (Rejected, *NETWORK) as error:
                if "user name is empty" in str(error):
                    waiting.remove(member)
            else:
                raise AssertionError(f"{member.name} has served an anonymous client")
        return not waiting

    for member in cluster:
        member.start()
    assert until(all_refuse, 120), cluster[0].log()[-2000:]


def is_root(member, name, password):
    try:
        token = member.v3("auth/authenticate", name=name, password=password)["token"]
    except Rejected as error:
        assert "invalid user ID or password" in str(error), error
        return False
    return member.request("POST", "/v3/auth/user/list", b"{}", {"Authorization": token})[0] == 200


def die_after_change(member, count):
    member.environment["ETCLITE_FAILPOINT"] = f"auto-join.root-changed:{count}"
    member.start()
    del member.environment["ETCLITE_FAILPOINT"]
    assert member.process.wait(120) == -signal.SIGKILL, member.log()[-2000:]


def backup_with_users(name, **root):
    (source,) = start_cluster(1, ["--bcrypt-cost=4"], prefix=name)
    for user, fields in ("root", root), ("alice", {"password": "hers"}):
        source.v3("auth/user/add", name=user, **fields)
        source.v3("auth/user/grant", user=user, role="root")
    source.v3("auth/enable")
    source.stop()
    assert utl("backup", source.dir, f"{source.dir}.db")[0] == 0
    return f"--initial-restore={source.dir}.db"


def password_is_set_at_the_founding_and_never_again():
    cluster = members("three", 3, FLAG)
    start_closed(*cluster)
    assert all(is_root(member, "root", "first") for member in cluster)
    FILE.write_text("second")
    founder = cluster[0]
    founder.kill()
    shutil.rmtree(founder.dir)
    start_closed(founder)
    assert is_root(cluster[1], "root", "first") and not is_root(cluster[1], "root", "second")
    for member in cluster:
        member.kill()


def sole_member_reads_the_file_again_only_without_its_volume():
    (member,) = members("sole", 1, FLAG)
    start_closed(member)
    FILE.write_text("second")
    member.kill()
    start_closed(member)
    assert is_root(member, "root", "first")
    member.kill()
    shutil.rmtree(member.dir)
    start_closed(member)
    assert is_root(member, "root", "second")


def founder_that_is_killed_and_forced_still_sets_the_password():
    (member,) = members("forced", 1, FLAG)
    die_after_change(member, 1)
    member.command.append("--force-new-cluster")
    start_closed(member)
    assert is_root(member, "root", "first")


def restore_replaces_only_the_password_of_root():
    (member,) = members("restored", 1, FLAG, backup_with_users("old", password="old"))
    start_closed(member)
    assert is_root(member, "root", "first") and not is_root(member, "root", "old") and is_root(member, "alice", "hers")


def root_without_a_password_gets_one_despite_a_kill_after_any_step():
    restore = backup_with_users("certificate", options={"no_password": True})
    for count in range(1, 6):
        (member,) = members(f"killed{count}-", 1, FLAG, restore)
        die_after_change(member, count)
        start_closed(member)
        assert is_root(member, "root", "first") and is_root(member, "alice", "hers")
        member.kill()


def unusable_file_stops_the_founding_until_it_is_corrected():
    (member,) = members("unusable", 1, FLAG)
    FILE.unlink()
    for text, reason in (None, "cannot be read"), ("", "1 to 72"), ("x" * 73, "1 to 72"), ("hidden\n", "line break"):
        if text is not None:
            FILE.write_text(text)
        member.start()
        assert member.process.wait(120) == 1 and reason in member.log_since_start(), member.log()[-2000:]
    # It does not wait for the others first.
    first, *_ = members("early", 3, FLAG)
    first.start()
    assert first.process.wait(120) == 1 and "line break" in first.log(), first.log()[-2000:]
    FILE.write_text("hidden")
    start_closed(member)
    assert is_root(member, "root", "hidden") and "hidden" not in member.log()


def flag_that_cannot_act_is_reported():
    (plain,) = members("plain", 1, FLAG, "--auto-join=false")
    plain.start()
    assert plain.process.wait(120) == 1 and "needs --auto-join" in plain.log()
    (existing,) = start_cluster(1, prefix="existing")
    existing.stop()
    existing.command += ["--auto-join", FLAG]
    founder, second = members("mixed", 2)
    second.command.append(FLAG)
    for member in existing, founder, second:
        member.start()
    assert until(lambda: "authentication is OFF" in existing.log(), 120, 0.1)
    existing.wait_until_serving()
    status = subprocess.run([CTL, "--endpoints", existing.url, "status", "--check"], capture_output=True, text=True)
    assert status.returncode == 1 and "Problem: v3 authentication is off" in status.stdout, status
    assert until(lambda: "mixed1 has --initial-root-password-file" in founder.log(), 120, 0.1)


for scenario in (
    password_is_set_at_the_founding_and_never_again,
    sole_member_reads_the_file_again_only_without_its_volume,
    founder_that_is_killed_and_forced_still_sets_the_password,
    restore_replaces_only_the_password_of_root,
    root_without_a_password_gets_one_despite_a_kill_after_any_step,
    unusable_file_stops_the_founding_until_it_is_corrected,
    flag_that_cannot_act_is_reported,
):
    if all(word in scenario.__name__ for word in sys.argv[1:]):
        FILE.write_text("first")
        scenario()
        print("ok:", scenario.__name__.replace("_", " "), flush=True)
