#!/usr/bin/env -S python3 -B
"""Reads, transactions and watches agree with a model while large ranges and leases are deleted and refilled.

One writer keeps the model, so every revision is known. It mixes large deletions with puts, compares and ranges in one
transaction, reuses lease IDs, compacts, and kills or pauses a member right after a large deletion. Readers list, count, sort
and page at the current and at recent revisions; some of their transactions last long enough for later writes to reach the
disk. Each watch stream has several watches, and some read slowly.

Every response must be the model's, and no read may be stale. Each watch must get every event once, in order and with its
prev_kv, with no revision split and no early progress notification, up to the last revision. At the end, no alarm is raised,
the members' hashes agree, and `etcliteutl verify` passes.
"""
import argparse
import collections
import gc
import json
import random
import select
import socket
import sys
import threading
import time
import traceback

from harness import NETWORK, Client, Rejected, b64, start_cluster, unb64, utl

parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
parser.add_argument("--seed", type=int, default=1)
parser.add_argument("--members", type=int, default=1)
parser.add_argument("--deletions", type=int, default=20, help="end after this many large deletions; a fault follows every fourth")
parser.add_argument("--seconds", type=int, default=240, help="end after this time at the latest")
parser.add_argument("--io-threads", type=int, default=4)
parser.add_argument("--faults", default="kill,pause")
parser.add_argument(
    "--large", type=int, default=10000, choices=[2000, 10000], help="the keys of a large deletion; 2000 needs failpoints"
)
options = parser.parse_args()

gc.disable()
LARGE = options.large
UNIT = LARGE // 10  # All large sizes are multiples of it.
N = 26 * UNIT
KEYS = [b64(b"k%05d" % n) for n in range(N + 1)]  # Key 0 is the writer's marker.
PLACE = {**{k: n for n, k in enumerate(KEYS)}, **{b64(b"k%05d\0" % n): n + 1 for n in range(N)}, b64(b"\0"): N}
HOT = [n + d for n in range(1, N, 2 * UNIT) for d in range(3)]
# By revision: each key in the gateway's form, and the events as (place, state, state before).
states, events = {1: [None] * N}, {1: []}
problems, stats, stop, finished = [], collections.Counter(), threading.Event(), threading.Event()
head, compacted, last_large, repeats = 1, 0, 0, set()


class Stream:
    """A streaming call; `next` gives one message, None after `timeout`, and raises EOFError at the end."""

    def __init__(self, port, path, *requests, receive_buffer=None):
        body = "".join(json.dumps(r) for r in requests).encode()
        self.sock = socket.socket()
        if receive_buffer:
            self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer)
        self.sock.settimeout(3)
        try:
            self.sock.connect(("127.0.0.1", port))
        except OSError:
            self.sock.close()
            raise
        self.sock.sendall(f"POST /v3/{path} HTTP/1.1\r\nHost: x\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body)
        self.raw, self.text, self.head = bytearray(), bytearray(), False

    def next(self, timeout=1.0):
        end = time.monotonic() + timeout
        while True:
            if not self.head and b"\r\n\r\n" in self.raw:
                del self.raw[: self.raw.index(b"\r\n\r\n") + 4]
                self.head = True
            if b"\n" in self.text:
                at = self.text.index(b"\n")
                message = json.loads(self.text[:at])
                del self.text[: at + 1]
                return message.get("result", message)
            if self.head and b"\r\n" in self.raw:
                at = self.raw.index(b"\r\n")
                size = int(self.raw[:at], 16)
                if size == 0:
                    raise EOFError
                if len(self.raw) >= at + size + 4:
                    self.text += self.raw[at + 2 : at + 2 + size]
                    del self.raw[: at + size + 4]
                    continue
            if not select.select([self.sock], [], [], max(0, end - time.monotonic()))[0]:
                return None
            data = self.sock.recv(1 << 16)
            if not data:
                raise EOFError
            self.raw += data

    def close(self):
        self.sock.close()


def rev(answer):
    return int(answer["header"].get("revision", 0))


def span(low, high):
    return {"key": KEYS[max(1, low)], "range_end": KEYS[min(N, high)]}


def bounds(q):
    return PLACE[q["key"]], PLACE[q["range_end"]] if "range_end" in q else PLACE[q["key"]] + 1


def live(state, q):
    return list(filter(None, state[slice(*bounds(q))]))


def sparse(**parts):
    return {k: str(v) if type(v) is int else v for k, v in parts.items() if v}


def bare(a):
    return {k: [{n: bare(x) for n, x in r.items()} for r in v] if k == "responses" else v for k, v in a.items() if k != "header"}


def listing(q, state):
    found = live(states[q["revision"]] if q.get("revision") else state, q)
    count = len(found)
    if q.get("count_only"):
        return sparse(count=count)
    if q.get("min_mod_revision"):
        found = [s for s in found if int(s["mod_revision"]) >= q["min_mod_revision"]]
    if q.get("sort_order"):
        found.reverse()
    shown = found[: q.get("limit")]
    if q.get("keys_only"):
        shown = [{k: v for k, v in s.items() if k != "value"} for s in shown]
    return sparse(kvs=shown, count=count, more=len(shown) < len(found))


def remove(gone, state, log):
    global last_large
    for s in gone:
        state[PLACE[s["key"]]] = None
        log.append((PLACE[s["key"]], None, s))
    if len(gone) >= LARGE:
        stats["large deletions"], last_large = stats["large deletions"] + 1, head + 1


def transact(t, before, state, log):
    def holds(c):
        field = {"MOD": "mod_revision", "VERSION": "version"}[c["target"]]
        test = {"EQUAL": int.__eq__, "LESS": int.__lt__, "GREATER": int.__gt__}[c["result"]]
        return all(test(int(s.get(field, 0)), c[field]) for s in live(before, c) or [{}])

    ok, out, r = all(map(holds, t.get("compare", []))), [], str(head + 1)
    for op in t.get("success" if ok else "failure", []):
        ((kind, q),) = op.items()
        if kind == "request_put":
            n = PLACE[q["key"]]
            old = state[n]
            state[n] = dict(
                q,
                create_revision=old["create_revision"] if old else r,
                mod_revision=r,
                version=str(int(old["version"]) + 1) if old else "1",
            )
            log.append((n, state[n], old))
            out.append({"response_put": {"prev_kv": old} if state[n].pop("prev_kv", False) and old else {}})
        elif kind == "request_range":
            out.append({"response_range": listing(q, state)})
        elif kind == "request_txn":
            out.append({"response_txn": transact(q, before, state, log)})
        else:
            gone = live(state, q)
            remove(gone, state, log)
            out.append({"response_delete_range": sparse(deleted=len(gone), prev_kvs=q.get("prev_kv") and gone)})
    return sparse(succeeded=ok, responses=out)


def difference(got, right):
    if type(got) is type(right) is dict:
        return next(f"{k}: {difference(got.get(k), right.get(k))}" for k in {**got, **right} if got.get(k) != right.get(k))
    if type(got) is type(right) is list:
        return next(
            (f"[{n}] {difference(a, b)}" for n, (a, b) in enumerate(zip(got, right)) if a != b),
            f"{len(got)} items instead of {len(right)}",
        )
    return f"{str(got)[:200]} instead of {str(right)[:200]}"


def expect(got, right, what):
    if got != right:
        raise AssertionError(f"{difference(got, right)}; {str(what)[:400]}")


class Session:
    def __init__(self, name):
        self.rng, self.clients = random.Random(f"{options.seed}/{name}"), [Client(m.port, 20) for m in members]

    def past(self):
        return max(
            compacted, 1, min(head, self.rng.choice([head, head - 1, head - 3, head - 9, last_large, last_large - 1, compacted]))
        )

    def narrow(self):
        return span((n := self.rng.choice(HOT)) - self.rng.choice([0, 2, 30]), n + self.rng.choice([1, 4, 60]))

    def wide(self):
        return span(
            n := self.rng.choice([1, 1, 2 * UNIT + 2, 8 * UNIT + 1, 13 * UNIT]), n + UNIT * self.rng.choice([11, 13, 13, 26])
        )

    def query(self):
        q = self.rng.choice(
            [
                {"key": KEYS[self.rng.choice(HOT)]},
                self.narrow(),
                dict(self.wide(), count_only=True),
                dict(self.wide(), limit=self.rng.choice([1, 7])),
            ]
        )
        return dict(q, revision=self.rng.choice([0, self.past()]))

    def insist(self, path, body, final="\0"):
        """The answer; None if an earlier attempt may have been applied."""
        for attempt in range(100):
            try:
                answer = self.rng.choice(self.clients).v3(path, body)
                return None if attempt else answer
            except (Rejected, *NETWORK) as error:
                if attempt and final in str(error):
                    return None
                last, stats["retries"] = error, stats["retries"] + 1
                time.sleep(0.1)
        raise AssertionError(f"{path} is not served: {last}")

    def write(self, path, body, final="\0"):
        global head
        state, log = states[head][:], []
        if path == "kv/txn":
            right = transact(body, states[head], state, log)
        elif path == "kv/deleterange":
            right = transact({"success": [{"request_delete_range": body}]}, None, state, log)["responses"][0][
                "response_delete_range"
            ]
        else:
            right = remove([s for s in state if s and s.get("lease") == body["ID"]], state, log) or {}
        r = head + bool(log)
        if log:
            states[r], events[r] = state, log
        if len({e[0] for e in log}) < len(log):
            repeats.add(r)
        answer = self.insist(path, body, final)
        if answer:
            expect(dict(bare(answer), at=rev(answer)), dict(right, at=r), (path, r))
        head, stats["writes"] = r, stats["writes"] + 1

    def txn(self, ops):
        guard = {
            "key": KEYS[0],
            "target": "MOD",
            "result": "EQUAL",
            "mod_revision": int((states[head][0] or {}).get("mod_revision", 0)),
        }
        self.write("kv/txn", {"compare": [guard], "success": ops + [{"request_put": {"key": KEYS[0]}}]})

    def puts(self, places):
        few = len(places) < 500
        more = sparse(
            value=b64(str(head) + "x" * self.rng.choice([0, 150 * few])), lease=self.rng.choice([0, 1, 1, 2]), prev_kv=few
        )
        return [{"request_put": dict(more, key=KEYS[n])} for n in places]

    def read(self, path, q):
        floor = head
        try:
            answer = self.rng.choice(self.clients).v3(path, q)
        except Rejected as error:
            asked = [x.get("revision") for x in [q] + [op["request_range"] for op in q.get("success", [])]]
            assert (
                "compacted" in str(error)
                and any(r and r < compacted for r in asked)
                or "mvcc" not in str(error)
                and "corrupt" not in str(error)
            ), f"{q}: {error}"
            stats[str(error)] += 1
            return {}
        except NETWORK:
            time.sleep(0.05)
            return {}
        r = rev(answer)
        stats.update(
            {
                "reads": 1,
                "reads overtaken by a write": head > r,
                "reads overtaken by a large deletion": head >= last_large > r,
                "reads just after a large deletion": 0 <= r - last_large < 3,
            }
        )
        assert r >= floor, f"a read at {r} after {floor} was acknowledged"
        expect(bare(answer), listing(q, states[r]) if path == "kv/range" else transact(q, states[r], states[r], None), (r, q))
        return answer


def writer(s):
    global compacted
    rng, faults = s.rng, [f for f in options.faults.split(",") if f]
    looks = lambda: [{"request_range": s.query()} for _ in range(rng.randrange(4))]
    nested = lambda ops: {"request_txn": {"success": ops}}
    for lease in "12":
        s.insist("lease/grant", {"ID": lease, "TTL": 3600}, "exists")
    while not stop.is_set() and stats["large deletions"] < options.deletions:
        x, some, wide = rng.random(), rng.sample(HOT, 8), s.wide()
        if x < 0.45:
            s.txn(looks() + s.puts(some[:4]) + looks() + s.puts(some[4:]))
        elif x < 0.55:
            s.txn([{"request_delete_range": dict(s.narrow(), prev_kv=True)}] + looks())
        elif x < 0.60:
            time.sleep(rng.choice([0.21, 0.5]))
        elif x < 0.63:
            if (r := s.past()) > compacted and r not in repeats:
                compacted = r
                s.insist("kv/compaction", {"revision": r}, "compacted")
        elif len(live(states[head], wide)) < LARGE + UNIT // 10:
            s.txn(s.puts(rng.choice([range(*bounds(wide))[: 13 * UNIT], range(rng.choice([1, 2]), N, 2)])) + looks())
        elif x < 0.70:
            s.write("kv/deleterange", dict(wide, prev_kv=rng.random() < 0.2))
        elif x < 0.82:
            lease, before = rng.choice("112"), last_large
            s.write("lease/revoke", {"ID": lease}, "not found")
            s.insist("lease/grant", {"ID": lease, "TTL": 3600}, "exists")
            stats["large revokes"] += last_large != before
        elif x < 0.88:
            s.txn(
                looks()
                + s.puts(some[:4])
                + [{"request_delete_range": dict(wide, range_end=b64(b"\0"))}]
                + looks()
                + s.puts(some[4:])
                + looks()
            )
        elif x < 0.94:
            s.txn(
                [nested(s.puts(some)), nested([{"request_delete_range": wide}] + looks() + [{"request_delete_range": s.wide()}])]
                + looks()
            )
        else:
            test = dict(s.wide(), target="VERSION", result="LESS", version=rng.choice([1, 3, 99]))
            s.txn(
                [
                    {
                        "request_txn": {
                            "compare": [test],
                            "success": [{"request_delete_range": wide}] + looks(),
                            "failure": s.puts(some),
                        }
                    }
                ]
            )
        if rng.random() < 0.04 and (answer := s.insist("lease/timetolive", {"ID": "2", "keys": True})):
            expect(
                sorted(answer.get("keys", []), key=PLACE.get),
                [k["key"] for k in states[head] if k and k.get("lease") == "2"],
                "keys of a lease",
            )
        if faults and stats["large deletions"] >= 4 * ((done := sum(stats[f] for f in faults)) + 1):
            fault, m = faults[done % len(faults)], rng.choice(members)
            stats[fault] += 1
            time.sleep(rng.choice([0, 0.23]))
            assert m.is_running(), f"{m.name} has died"
            if fault == "kill":
                m.kill()
                m.start()
                m.wait_until_serving()
            else:
                m.pause()
                threading.Timer(rng.uniform(0.2, 1.5), m.resume).start()
    stop.set()
    s.txn(s.puts(HOT))  # every watch covers one of these keys


def reader(s):
    while not stop.wait(0.01):
        x = s.rng.random()
        if x < 0.80:
            s.read("kv/range", s.query())
        elif x < 0.82:
            s.read("kv/range", dict(s.wide(), keys_only=x < 0.805, revision=s.rng.choice([0, s.past()])))
        elif x < 0.90:
            q = dict(s.wide(), limit=s.rng.choice([2, 100, 1100]))
            for _ in range(3):
                if not (answer := s.read("kv/range", q)).get("more"):
                    break
                q = dict(q, key=b64(unb64(answer["kvs"][-1]["key"]) + b"\0"), revision=q.get("revision") or rev(answer))
        else:
            slow = [
                dict(s.wide(), limit=3, **s.rng.choice([{"sort_order": "DESCEND"}, {"min_mod_revision": s.past()}]))
                for _ in range(s.rng.choice([0, 0, 1, 12]))
            ]
            s.read("kv/txn", {"success": [{"request_range": q} for q in slow + [s.query() for _ in range(4)]]})


def due(q, first, last):
    (low, high), filters = bounds(q), q["filters"]
    return [
        (r, *e)
        for r in range(first, last + 1)
        for e in events[r]
        if low <= e[0] < high and ("NOPUT" if e[1] else "NODELETE") not in filters
    ]


def check_events(q, first, got):
    """Returns the last revision of the response."""
    last = int(got[-1]["kv"]["mod_revision"])
    right = due(q, first, last)
    assert len(got) == len(right), f"{len(got)} events instead of {len(right)} for revisions {first} to {last} of watch {q}"
    for e, (r, n, state, old) in zip(got, right):
        previous = e.pop("prev_kv", None)
        expect(e, {"kv": state} if state else {"type": "DELETE", "kv": {"key": KEYS[n], "mod_revision": str(r)}}, q)
        if previous != (old if q["prev_kv"] else None):  # within one revision, etcd gives the state before that revision
            assert q["prev_kv"] and (
                r <= compacted and not previous or r in repeats and previous == states[r - 1][n]
            ), f"prev_kv {previous} instead of {old} at {r}"
    stats["events"] += len(got)
    return last


def watcher(s):
    rng = s.rng
    while not stop.is_set():
        asked = [
            dict(
                rng.choice(
                    [s.narrow(), s.narrow(), {"key": KEYS[rng.choice(HOT)]}, span(n := rng.choice(HOT), n + 3 * UNIT // 2)]
                )
                if w or rng.random() < 0.6
                else s.wide(),
                start_revision=rng.choice([0, s.past()]),
                prev_kv=rng.random() < 0.6,
                progress_notify=True,
                filters=rng.choice([[], [], [], ["NOPUT"], ["NODELETE"]]),
            )
            for w in range(rng.choice([1, 3, 6]))
        ]
        slow, end, cursors, stream, heard = (
            rng.random() < 0.4,
            time.monotonic() + rng.choice([1, 4, 15]),
            {},
            None,
            time.monotonic(),
        )
        try:
            stream = Stream(
                rng.choice(members).port,
                "watch",
                *[{"create_request": q} for q in asked],
                {"progress_request": {}},
                receive_buffer=65536 if slow else None,
            )
            while time.monotonic() < end or stop.is_set():
                if finished.is_set() and not any(due(asked[w], c, head) for w, c in cursors.items()):
                    break
                assert (
                    not cursors or time.monotonic() - heard < 25
                ), f"watches stall at {cursors}, with the store at {head}: {asked}"
                if (m := stream.next(0.2)) is None:
                    continue
                if "header" not in m:
                    break
                w = int(m.get("watch_id", 0))
                if m.get("events") or not finished.is_set():
                    heard = time.monotonic()
                if m.get("created"):
                    cursors[w] = asked[w]["start_revision"] or rev(m) + 1
                elif m.get("canceled"):
                    assert cursors.pop(w) < int(m.get("compact_revision", 0)) <= compacted, f"cancelled without cause: {m}"
                    stats["watches compacted"] += 1
                elif m.get("events"):
                    cursors[w] = check_events(asked[w], cursors[w], m["events"]) + 1
                else:
                    stats["progress"] += 1
                    for w in list(cursors) if w < 0 else [w]:
                        assert not due(
                            asked[w], cursors[w], rev(m)
                        ), f"progress to {rev(m)} before the events from {cursors[w]} of {asked[w]}"
                        cursors[w] = max(cursors[w], rev(m) + 1)
                if slow and rng.random() < 0.05:
                    stop.wait(0.7)
        except (EOFError, *NETWORK):
            time.sleep(0.1)
        if stream:
            stream.close()


def guarded(role, name):
    try:
        role(Session(name))
    except BaseException as error:
        problems.append(f"{role.__name__}: {error if isinstance(error, AssertionError) else traceback.format_exc()}")
        stop.set()
    if role is writer:
        finished.set()


flags = ["--max-txn-ops=30000", "--experimental-watch-progress-notify-interval=250ms", f"--io-threads={options.io_threads}"]
members = start_cluster(options.members, flags, {"ETCLITE_LARGE_DELETION_KEYS": str(LARGE)})
threads = [
    threading.Thread(target=guarded, args=(role, n), daemon=True)
    for n, role in enumerate([writer] + [reader] * 3 + [watcher] * 3)
]
for t in threads:
    t.start()
stop.wait(options.seconds)
stop.set()
for t in threads:
    t.join()
print(f"seed {options.seed}: {dict(stats)}")
problems += [f"{m.name} has died: {m.log()[-1500:]}" for m in members if not m.is_running()]
if not problems:
    for m in members:
        m.wait_until_serving()
        if bare(m.v3("kv/range", span(1, N))) != listing(span(1, N), states[head]):
            problems.append(f"{m.name} ends with other keys")
        if m.v3("maintenance/alarm", action="GET").get("alarms"):
            problems.append(f"{m.name} reports an alarm")
    if len({m.v3("maintenance/hashkv", revision=head)["hash"] for m in members}) > 1:
        problems.append("the members' hashes differ")
    for m in members:
        m.stop()
    problems += [
        f"{m.name} fails the check, or has replaced its files" for m in members if utl("check", m.dir)[0] or m.has_healed()
    ]
    if stats["large deletions"] < 3:
        problems.append("the time ran out before the third large deletion; raise --seconds")
if problems:
    sys.exit("\n".join("FAIL: " + problem for problem in problems))
print("ok")
