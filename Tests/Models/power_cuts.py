#!/usr/bin/env python3
"""Cuts the power of members under load, and checks that whatever a client was told is still true afterwards.

Each member has an ext4 file system on a loop device. A cut kills the member and shuts that file system down, which discards
unsynced data and unsynced names. Needs root, cc and mkfs.ext4; the exit status is 77 if the machine lacks one.
"""
import argparse
import atexit
import concurrent.futures
import ctypes
import fcntl
import http.client
import json
import os
import pathlib
import random
import subprocess
import sys
import threading
import time
import uuid

from harness import NETWORK, SCRATCH, Client, Member, Rejected, b64, ports, unb64, until, utl

UNSUPPORTED = 77
CLONE_NEWNS = 0x20000
EXT4_IOC_SHUTDOWN, KEEP_JOURNAL, DISCARD_JOURNAL = 0x8004587D, 1, 2
KEYS = {"key": b64("k/"), "range_end": b64("k0")}
PRELOAD = os.path.join(SCRATCH, "syncs.so")


class Violation(Exception):
    """The members have broken a promise."""


def run(*command):
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


class Host(Member):
    """A member with a disk of its own."""

    def __init__(self, name, peer_urls):
        self.held, self.ignored, self.image = (pathlib.Path(SCRATCH, f"{name}.{kind}") for kind in ("held", "ignored", "ext4"))
        environment = {"LD_PRELOAD": PRELOAD, "SYNCS_HELD": str(self.held), "SYNCS_IGNORED": str(self.ignored)}
        # A short log, so that cuts also meet compactions and snapshots.
        super().__init__(name, peer_urls, ["--snapshot-count=200", "--snapshot-catchup-entries=50"], environment)
        os.mkdir(self.dir)
        run("mkfs.ext4", "-q", self.image, "2G")
        run("mount", "-o", "loop", self.image, self.dir)
        atexit.register(subprocess.run, ["umount", "--lazy", self.dir])

    def discard_unsynced(self, choice):
        if choice.random() < 0.5 and not self.ignored.exists():
            self.write_back_some_pages(choice)
        root = os.open(self.dir, os.O_RDONLY)
        fcntl.ioctl(root, EXT4_IOC_SHUTDOWN, ctypes.c_uint32(choice.choice([KEEP_JOURNAL, DISCARD_JOURNAL])))
        os.close(root)
        run("umount", self.dir)
        run("mount", "-o", "loop", self.image, self.dir)
        self.held.unlink(missing_ok=True)

    def write_back_some_pages(self, choice):
        """Tears unsynced writes, as the kernel may. This advice starts the writeback of a dirty page."""
        for path in filter(pathlib.Path.is_file, pathlib.Path(self.dir).rglob("*")):
            with path.open("rb") as file:
                for offset in range(0, path.stat().st_size, 4096):
                    if choice.random() < 0.5:
                        os.posix_fadvise(file.fileno(), offset, 4096, os.POSIX_FADV_DONTNEED)


def v3_fact(pair):
    return "v3 key", unb64(pair["key"]).decode(), pair["mod_revision"], pair["version"], hash(pair["value"])


def v2_fact(node):
    return "v2 key", node["key"], node["modifiedIndex"], node["value"]


def v2(client, method, target):
    status, body = client.request(method, "/v2/keys/" + target)
    if status >= 300:
        raise Rejected(body)
    return json.loads(body)["node"]


# Each client yields facts. Nothing is overwritten or deleted, so a fact holds for ever.


def put_v3(client):
    pair = {"key": b64(f"k/{uuid.uuid4()}"), "value": b64(os.urandom(random.choice([10, 10, 100, 5000])))}
    yield v3_fact(pair | {"mod_revision": client.v3("kv/put", pair)["header"]["revision"], "version": "1"})


def put_v2(client):
    yield v2_fact(v2(client, "PUT", f"{uuid.uuid4()}?value={random.random()}"))


def grant_lease(client):
    yield "lease", client.v3("lease/grant", TTL=86400)["ID"]


def read_locally(client):
    yield "revision", int(client.v3("kv/range", key=b64("?"), serializable=True)["header"]["revision"])


def watch(client):
    connection = http.client.HTTPConnection("127.0.0.1", client.port, timeout=1)
    connection.request("POST", "/v3/watch", json.dumps({"create_request": KEYS}))
    with connection.getresponse() as response:
        for line in response:
            for event in json.loads(line).get("result", {}).get("events", []):
                yield v3_fact(event["kv"])


def collect(source, host, told, is_over):
    client = Client(host.port, 5)
    while not is_over.wait(0.02):
        try:
            for fact in source(client):
                told.add(fact)
        except (Rejected, *NETWORK):
            pass


def stored_facts(host):
    listing = host.v3("kv/range", KEYS)
    return {
        *map(v3_fact, listing.get("kvs", [])),
        *map(v2_fact, v2(host, "GET", "?quorum=true").get("nodes", [])),
        *(("lease", lease["ID"]) for lease in host.v3("lease/leases").get("leases", [])),
        *(("revision", revision + 1) for revision in range(int(listing["header"]["revision"]))),
    }


def require_running(hosts):
    for host in hosts:
        # Healing would hide a corrupt file.
        if not host.is_running() or host.has_healed():
            raise Violation(f"{host.name} has exited or healed:\n{host.log()[-1500:]}")


def check(hosts, told):
    for host in hosts:
        deadline = time.monotonic() + 120
        while True:
            require_running(hosts)
            try:
                lost = told - stored_facts(host)
                break
            except (Rejected, *NETWORK) as error:
                if time.monotonic() > deadline:
                    raise Violation(f"{host.name} does not serve: {error}\n{host.log()[-1500:]}")
                time.sleep(0.1)
        if lost:
            raise Violation(f"{host.name} has lost {len(lost)} of {len(told)} facts, such as {max(lost)}")


def cut(victims, choice):
    require_running(victims)
    for host in victims:
        host.process.kill()
    for host in victims:
        host.process.wait()
        host.discard_unsynced(choice)


def cut_under_load(hosts, victims, told, choice):
    is_over = threading.Event()
    clients = [(source, host) for source in (put_v3, put_v3, put_v2, grant_lease, read_locally, watch) for host in hosts]
    with concurrent.futures.ThreadPoolExecutor(len(clients)) as pool:
        tasks = [pool.submit(collect, source, host, told, is_over) for source, host in clients]
        try:
            target = len(told) + choice.randrange(100, 500)
            if not until(lambda: len(told) > target, 120):
                sys.exit("the clients make no progress")
            # A minority with held syncs answers ahead of its disks. A majority must answer nothing.
            for host in choice.sample(victims, choice.randint(0, len(victims))):
                host.held.touch()
            time.sleep(choice.uniform(0, 1.5))
            cut(victims, choice)
        finally:
            is_over.set()
    for task in tasks:
        task.result()


def play_round(number, hosts, told, choice):
    victims = choice.sample(hosts, choice.randint(1, len(hosts)) if number % 2 else len(hosts))
    cut_under_load(hosts, victims, told, choice)
    if number % 3 == 2:
        # Recovery itself must survive a cut.
        victims[0].start()
        time.sleep(choice.uniform(0, 1))
        cut(victims[:1], choice)
    # Any majority must have everything.
    absent = victims[: (len(hosts) - 1) // 2]
    for host in victims[len(absent) :]:
        host.start()
    check([host for host in hosts if host not in absent], told)
    for host in absent:
        host.start()
    check(hosts, told)


def create_hosts(count):
    peer_urls = {f"m{number}": f"http://127.0.0.1:{next(ports)}" for number in range(count)}
    try:
        # The mounts then end with the processes, even if this one is killed.
        if ctypes.CDLL(None).unshare(CLONE_NEWNS) != 0:
            raise OSError("cannot create a mount namespace")
        run("mount", "--make-rprivate", "/")
        run("cc", "-shared", "-fPIC", "-o", PRELOAD, pathlib.Path(__file__).with_name("syncs.c"))
        return [Host(name, peer_urls) for name in peer_urls]
    except (OSError, subprocess.CalledProcessError) as error:
        print(f"skipped: {error}; run this as root, with loop devices, cc and mkfs.ext4")
        sys.exit(UNSUPPORTED)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--members", type=int, default=3)
    parser.add_argument("--rounds", type=int, default=40)
    options = parser.parse_args()
    choice = random.Random(options.seed)
    told = set()
    hosts = create_hosts(options.members)
    for host in hosts:
        host.start()
    for number in range(options.rounds):
        play_round(number, hosts, told, choice)
    for host in hosts:
        host.stop()
        status, output = utl("verify", host.dir)
        if status != 0:
            raise Violation(output)
    print(f"ok: {len(told)} facts have survived {options.rounds} rounds of power cuts")

    # The control: that result means nothing if a cut spares unsynced data.
    for host in hosts:
        host.start()
    check(hosts, told)
    for host in hosts:
        host.ignored.touch()
    try:
        # The kernel may happen to write everything just before a cut.
        for _ in range(3):
            play_round(0, hosts, told, choice)
    except Violation as violation:
        print("ok: the check fails when syncs do nothing:", str(violation).splitlines()[0])
    else:
        sys.exit("nothing was lost although syncs did nothing, so this test proves nothing")


main()
