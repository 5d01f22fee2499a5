"""Writes, renews a lease and watches through one URL, and checks all three on request: chart_client.py URL [CA CERTIFICATE KEY]

chart.py runs it on a node. Each line of input names a method of Workload, and gets one line in return. A violation ends the process.
"""
import base64
import contextlib
import http.client
import itertools
import json
import os
import ssl
import sys
import threading
import time
import traceback
import urllib.request

# A lease must outlast the longest time for which a scenario keeps clients from a cluster that has a leader.
# An automatic restore ends those of up to a minute.
LEASE_SECONDS = 61
UNAVAILABLE = (OSError, http.client.HTTPException, json.JSONDecodeError)


def encode(text):
    return base64.b64encode(text.encode()).decode()


WRITES = {"key": encode("/writes/"), "range_end": encode("/writes0")}
LEASED = {"key": encode("/leased")}


def eventually(description, condition):
    deadline, failure = time.monotonic() + 300, None
    while time.monotonic() < deadline:
        try:
            if result := condition():
                return result
        except UNAVAILABLE as error:
            failure = error
        time.sleep(0.2)
    raise AssertionError(f"timed out waiting until {description}: {failure}")


def repeat_in_background(step, pause):
    def loop():
        try:
            while True:
                with contextlib.suppress(*UNAVAILABLE):
                    step()
                time.sleep(pause)
        except Exception:
            traceback.print_exc()
            os._exit(1)

    threading.Thread(target=loop, daemon=True).start()


class Gateway:
    """The JSON gateway. Each request has its own connection, so that the Service spreads them over all ready members."""

    def __init__(self, url, ca=None, certificate=None, key=None):
        self.url, self.ca, self.certificate, self.key = url, ca, certificate, key
        self.load_certificates()

    def load_certificates(self):
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if self.ca:
            tls.load_verify_locations(self.ca)
            tls.load_cert_chain(self.certificate, self.key)
        self.tls = tls

    def open(self, path, body):
        request = urllib.request.Request(f"{self.url}/v3/{path}", json.dumps(body).encode(), {"Content-Type": "application/json"})
        return urllib.request.urlopen(request, timeout=5, context=self.tls)

    def call(self, path, body):
        with self.open(path, body) as response:
            return json.load(response)

    def insist(self, path, body):
        return eventually(f"{path} succeeds", lambda: self.call(path, body))


def as_write(pair):
    return int(pair["mod_revision"]), pair["key"], pair.get("value")


class Workload:
    def __init__(self, gateway):
        self.gateway, self.numbers, self.writing = gateway, itertools.count(), threading.Lock()
        self.acknowledged, self.watched, self.renewals = [], [], 0
        self.watched_revision, self.awaits_restore = 0, False
        self.longest_gap, self.last_write = 0, time.monotonic()
        self.lease = gateway.insist("lease/grant", {"TTL": LEASE_SECONDS})["ID"]
        gateway.insist("kv/put", LEASED | {"lease": self.lease})
        repeat_in_background(self.write, 0.5)
        repeat_in_background(self.renew, 3)
        repeat_in_background(self.watch, 1)

    def write(self):
        with self.writing:
            number = next(self.numbers)
            key, value = encode(f"/writes/{number}"), encode(str(number))
            revision = self.gateway.call("kv/put", {"key": key, "value": value})["header"]["revision"]
            self.acknowledged.append((int(revision), key, value))
            now = time.monotonic()
            self.longest_gap, self.last_write = max(self.longest_gap, now - self.last_write), now

    def renew(self):
        if result := self.gateway.call("lease/keepalive", {"ID": self.lease}).get("result"):
            assert int(result.get("TTL", 0)) > 0, "the lease has expired"
            self.renewals += 1

    def watch(self):
        with self.gateway.open("watch", {"create_request": WRITES | {"start_revision": self.watched_revision + 1}}) as stream:
            for line in stream:
                result = json.loads(line).get("result", {})
                if result.get("compact_revision") and self.awaits_restore:
                    return self.list_again()
                assert not result.get("canceled"), f"the watch was canceled: {result}"
                for event in result.get("events", []):
                    self.watched.append(as_write(event["kv"]))
                    self.watched_revision = self.watched[-1][0]

    def list_again(self):
        listed = self.gateway.call("kv/range", WRITES)
        self.awaits_restore = False
        self.watched, self.watched_revision = sorted(map(as_write, listed["kvs"])), int(listed["header"]["revision"])

    def load_certificates(self):
        self.gateway.load_certificates()

    def expect_restore(self):
        """The watch must be told to list again, once."""
        self.awaits_restore = True

    def check(self):
        """Writes and renewals succeed, no acknowledged write is lost, and the watch has seen each stored write once and in order."""
        writes, renewals = len(self.acknowledged), self.renewals
        eventually("writes and renewals succeed", lambda: len(self.acknowledged) >= writes + 5 and self.renewals > renewals)
        acknowledged = set(self.acknowledged)
        stored = sorted(map(as_write, self.gateway.insist("kv/range", WRITES).get("kvs", [])))
        assert acknowledged <= set(stored), f"lost writes: {sorted(acknowledged - set(stored))}"
        eventually("the watch has caught up", lambda: self.watched and self.watched[-1] >= stored[-1])
        assert self.watched[:len(stored)] == stored, f"the watch saw {self.watched}, but the store has {stored}"
        assert self.gateway.insist("kv/range", LEASED)["kvs"][0]["lease"] == self.lease
        assert not self.awaits_restore, "the watch has not noticed the restore"
        gap, self.longest_gap = self.longest_gap, 0
        return f"{len(acknowledged)} writes, at most {gap:.1f} s apart"

    def pause(self):
        """Stops writing, and returns the revision of the last acknowledged write."""
        self.writing.acquire()
        return self.acknowledged[-1][0]

    def resume(self):
        self.writing.release()


workload = Workload(Gateway(*sys.argv[1:]))
for method in sys.stdin:
    print(getattr(workload, method.strip())(), flush=True)
