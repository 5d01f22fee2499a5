#!/usr/bin/env python3
"""Starts a member on each kind of data directory with each set of flags that chooses an origin, and compares what it does with a table.

With --print, it prints the table that it finds instead.
"""
import os
import pathlib
import shutil
import sys
import tarfile
from concurrent.futures import ThreadPoolExecutor

from harness import NETWORK, SCRATCH, Client, Member, b64, ports, start_cluster, until, utl

# A member that serves is described by its keys (new: none), and by what has happened to it. OUTCOMES has the other words;
# an exclamation mark stands for an error.
EXPECTED = """
flags           missing     empty       half-created  without-log  member      proxy      etcd      corrupt
alone           new         new         new           !remains     old         proxy      !etcd     old+healed
static          quorum      quorum      quorum        !remains     old         proxy      !etcd     old+healed
existing        !members    !members    !members      !remains     old         proxy      !etcd     old+healed
discovery       new         new         new           !remains     old         discovery  !etcd     old+healed
discovery-full  proxy       proxy       !full         proxy        old         proxy      !etcd     old+healed
discovery-v3    new         new         new           !remains     old         discovery  !etcd     old+healed
srv             !dns        !dns        !dns          !dns         old         !dns       !etcd     old+healed
peers           !peers      !peers      !peers        !remains     old         proxy      !etcd     old+healed
proxy           proxy       proxy       !name         proxy        old         proxy      !etcd     old+healed
import          !nothing    !nothing    !nothing      !nothing     old         proxy      imported  old+healed
force           new+forced  new+forced  new+forced    !remains     old+forced  proxy      !etcd     old+healed+forced
auto-join       new         new         new           !remains     old         proxy      !etcd     old+healed
import-join     !nothing    !nothing    !nothing      !remains     old         proxy      imported  old+healed
import-restore  file        file        file          !remains     old         proxy      imported  old+healed
auto-join-2     others      others      others        !remains     old         proxy      !etcd     old+healed
restore-file    file        file        file          !remains     old         proxy      !etcd     old+healed
restore-remote  remote      remote      remote        !remains     old         proxy      !etcd     old+healed
restore-alone   !flags      !flags      !flags        !flags       old         proxy      !etcd     old+healed
"""

# The outcomes of a member that does not serve: the line of its log, and whether the process has ended.
OUTCOMES = {
    "proxy": ("v2 proxy started listening", False),
    "quorum": ("waiting for a majority of the 2 members of the new cluster", False),
    "others": ("is empty, and waits: no answer from other", False),
    "discovery": ("found 0 peer(s), waiting for 1 more", False),
    "!full": ("failed to join discovery cluster", True),
    "!name": ("couldn't find local name", True),
    "!members": ("cannot fetch cluster info from peer urls", True),
    "!peers": ("Error from http://127.0.0.1", None),
    "!dns": ("error setting up initial cluster", True),
    "!remains": ("the member cannot start without its log", True),
    "!etcd": ("holds files of etcd", True),
    "!nothing": ("--import-etcd found nothing to import", True),
    "!flags": ("--initial-restore needs --auto-join", True),
}


def stored(member, key):
    return "kvs" in member.v3("kv/range", key=b64(key))


def restoring_from(bucket):
    return ["--auto-join", f"--archive-remote=:local:{bucket}", f"--initial-restore=:local:{bucket}", "--archive-interval=1s"]


def make_sources():
    """Returns a stopped member with the key `old`, and a backup and a remote archive with the keys that are named after them."""
    made = {}
    os.makedirs(SCRATCH + "/bucket")
    assert utl("mark-new", "--archive-remote", f":local:{SCRATCH}/bucket")[0] == 0
    for key in ("old", "file", "remote"):
        [made[key]] = start_cluster(1, restoring_from(SCRATCH + "/bucket") if key == "remote" else [], prefix=key)
        made[key].v3("kv/put", key=b64(key), value="")
        made[key].stop()
    assert utl("backup", made["file"].dir, SCRATCH + "/backup.db")[0] == 0
    return made["old"].dir


def half_create(path):
    os.makedirs(path + "/member")
    pathlib.Path(path, "member/log.db").touch()


def lose_log(path):
    os.makedirs(path + "/member")
    shutil.copy(OLD + "/member/tree.db", path + "/member")


def unpack_etcd(path):
    with tarfile.open(pathlib.Path(__file__).parents[1] / "EtcdFormatsTests/etcd-3.4.tar.gz") as archive:
        archive.extractall(path)


def corrupt(path):
    shutil.copytree(OLD, path)
    with open(path + "/member/tree.db", "r+b") as file:
        file.write(bytes(8192))


DIRECTORIES = {
    "missing": lambda path: None,
    "empty": os.makedirs,
    "half-created": half_create,
    "without-log": lose_log,
    "member": lambda path: shutil.copytree(OLD, path),
    "proxy": lambda path: os.makedirs(path + "/proxy"),
    "etcd": unpack_etcd,
    "corrupt": corrupt,
}


def v2_token(member, is_full):
    directory = f"/v2/keys/{member.name}"
    form = {"Content-Type": "application/x-www-form-urlencoded"}
    client = Client(SERVICE.port, 30)
    client.request("PUT", directory + "/_config/size", "value=1", form)
    if is_full:
        client.request("PUT", directory + "/1", f"value=other%3D{SILENT}", form)
    return ["--discovery=" + SERVICE.url + directory]


def v3_token(member):
    Client(SERVICE.port, 30).v3("kv/put", key=b64(f"/_etcd/registry/{member.name}/_config/size"), value=b64("1"))
    return [f"--discovery-token={member.name}", f"--discovery-endpoints={SERVICE.url}"]


def alone(member):
    return f"--initial-cluster={member.name}={PEER_URLS[member.name]}"


def with_other(member):
    return f"{alone(member)},other={SILENT}"


FLAGS = {
    "alone": lambda member: [alone(member)],
    "static": lambda member: [with_other(member)],
    "existing": lambda member: [with_other(member), "--initial-cluster-state=existing"],
    "discovery": lambda member: v2_token(member, is_full=False),
    "discovery-full": lambda member: v2_token(member, is_full=True),
    "discovery-v3": v3_token,
    "srv": lambda member: ["--discovery-srv=nothing.invalid"],
    "peers": lambda member: ["--peers=" + SILENT.removeprefix("http://")],
    "proxy": lambda member: [f"--initial-cluster=other={SILENT}", "--proxy=on"],
    "import": lambda member: [alone(member), "--import-etcd"],
    "force": lambda member: [alone(member), "--force-new-cluster"],
    "auto-join": lambda member: [alone(member), "--auto-join"],
    "import-join": lambda member: [alone(member), "--import-etcd", "--auto-join"],
    "import-restore": lambda member: [alone(member), "--import-etcd", "--auto-join", f"--initial-restore={SCRATCH}/backup.db"],
    "auto-join-2": lambda member: [with_other(member), "--auto-join"],
    "restore-file": lambda member: [alone(member), "--auto-join", f"--initial-restore={SCRATCH}/backup.db"],
    "restore-remote": lambda member: [alone(member), *restoring_from(shutil.copytree(SCRATCH + "/bucket", member.dir + ".bucket"))],
    "restore-alone": lambda member: [alone(member), f"--initial-restore={SCRATCH}/backup.db"],
}


def outcome(member):
    """None while the member may still do something else."""
    has_ended, log = not member.is_running(), member.log()
    for word, (line, ends) in OUTCOMES.items():
        if line in log and ends in (has_ended, None):
            return word
    if has_ended:
        return "?" + log.splitlines()[-1]
    if "ready to serve client requests" not in log:
        return None
    try:
        keys = [key for key in ("old", "file", "remote") if stored(member, key)]
    except NETWORK:
        return None
    has = {name: os.path.exists(f"{member.dir}/{name}") for name in ("etcd-original", "member/damaged", "member/forced")}
    words = ["imported"] * has["etcd-original"] + ["healed"] * has["member/damaged"] + ["forced"] * has["member/forced"]
    return "+".join((keys or ["new"] * (not has["etcd-original"])) + words)


def try_cell(member, directory, flags):
    DIRECTORIES[directory](member.dir)
    member.command = [word for word in member.command if not word.startswith("--initial-cluster=")] + FLAGS[flags](member)
    member.start()
    found = until(lambda: outcome(member), 90, 0.1) and outcome(member)
    member.kill()
    shutil.rmtree(member.dir, ignore_errors=True)
    return found or "?" + member.log().splitlines()[-1]


SILENT = f"http://127.0.0.1:{next(ports)}"
OLD = make_sources()
[SERVICE] = start_cluster(1, prefix="discovery")
cells = [(directory, flags) for flags in FLAGS for directory in DIRECTORIES]
PEER_URLS = {f"cell{number}": f"http://127.0.0.1:{next(ports)}" for number in range(len(cells))}
members = [Member(name, {name: url}, [], {}) for name, url in PEER_URLS.items()]
# The members mostly wait.
with ThreadPoolExecutor(6) as pool:
    found = dict(zip(cells, pool.map(try_cell, members, *zip(*cells))))
rows = [["flags", *DIRECTORIES]] + [[flags, *(found[directory, flags] for directory in DIRECTORIES)] for flags in FLAGS]
widths = [max(map(len, column)) for column in zip(*rows)]
table = "\n".join("  ".join(word.ljust(width) for word, width in zip(row, widths)).rstrip() for row in rows)
if "--print" in sys.argv:
    print(table)
elif table.split() != EXPECTED.split():
    sys.exit(f"the members did this:\n{table}\nand not this:{EXPECTED}")
else:
    print(f"ok: {len(cells)} starts")
