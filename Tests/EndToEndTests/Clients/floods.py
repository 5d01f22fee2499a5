"""Misuses every route of a member that has 256 MiB, while an honest client at the same address must get every answer.

usage: floods.py PROGRAM DIRECTORY PORT PEER_PORT SCENARIO [ROUTE...]

A scenario is one of the functions in SCENARIOS.
A route is "GRPC /path", "WEBSOCKET /path", or an HTTP method and a path. Those of v3 are followed by the name of their method.
"""
import asyncio
import base64
import contextlib
import json
import os
import resource
import socket
import struct
import subprocess
import sys
import time
import urllib.error
import urllib.request

PROGRAM, DIRECTORY, PORT, PEER_PORT, SCENARIO = sys.argv[1:6]
ROUTES = [tuple((route + " ").split(" ")[:3]) for route in sys.argv[6:]] + [("GET", "/v2/keys", "Wait")]
LIMIT = 256 << 20
# Only ends a test that hangs.
PATIENCE = 120
IS_SOAK = os.environ.get("ETCLITE_SOAK") == "1"
# A wave that keeps the member busy ends after this time.
WAVE_SECONDS = 5 if IS_SOAK else 3

# A message maps "number name" to a value, so that it can become protobuf or JSON.
LARGE = {"1 key": b"/u/large/", "2 range_end": b"/u/large0"}
ELECTION = {"1 name": b"/u/large"}
# The requests that cost the most. Other methods get an empty one.
REQUESTS = {
    "Range": LARGE,
    "RangeStream": LARGE,
    "Put": {"1 key": b"/u/x"},
    "Txn": {"2 success": [{"1 request_range": LARGE}, {"2 request_put": {"1 key": b"/u/x"}}]},
    "Watch": {"1 create_request": {**LARGE, "3 start_revision": 1}},
    "LeaseKeepAlive": {"1 ID": 1},
    "Authenticate": {"1 name": "root", "2 password": "wrong"},
    "Lock": {**ELECTION, "2 lease": 1},
    "Campaign": {**ELECTION, "2 lease": 1},
    "Leader": ELECTION,
    "Observe": ELECTION,
}


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def hpack_string(text):
    return (bytes([len(text)]) if len(text) < 127 else b"\x7f" + varint(len(text) - 127)) + text.encode()


def protobuf(message):
    out = b""
    for field, values in message.items():
        tag = int(field.split()[0]) << 3
        for value in values if isinstance(values, list) else [values]:
            if isinstance(value, int):
                out += varint(tag) + varint(value)
                continue
            data = protobuf(value) if isinstance(value, dict) else value.encode() if isinstance(value, str) else value
            out += varint(tag | 2) + varint(len(data)) + data
    return out


def plain(value):
    if isinstance(value, dict):
        return {field.split()[-1]: plain(inner) for field, inner in value.items()}
    if isinstance(value, list):
        return [plain(inner) for inner in value]
    return base64.b64encode(value).decode() if isinstance(value, bytes) else value


def http(verb, path, body=None, credentials="", kind="application/json"):
    data = json.dumps(plain(body)).encode() if isinstance(body, dict) else body
    headers = {"Authorization": credentials, "Content-Type": kind}
    request = urllib.request.Request(f"http://127.0.0.1:{PORT}{path}", data, headers, method=verb)
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=PATIENCE) as response:
        return response.read()


def log_in(user):
    return json.loads(http("POST", "/v3/auth/authenticate", {"name": user, "password": "pw"}))["token"]


def basic(user):
    return "Basic " + base64.b64encode(f"{user}:pw".encode()).decode()


def metric(name):
    return next(float(line.split()[1]) for line in http("GET", "/metrics").decode().split("\n") if line.startswith(name + " "))


class Call:
    def __init__(self, body, ends, keeps):
        self.unsent, self.ends, self.keeps = memoryview(body), ends, keeps
        self.credit, self.size, self.data, self.end = 0, 0, bytearray(), None
        self.has_headers = False


class Channel(asyncio.Protocol):
    """An HTTP/2 client that obeys flow control. Unless it reads, its streams have no window."""

    def __init__(self, reads):
        self.reads, self.calls, self.input = reads, {}, bytearray()
        self.credit = self.first_window = 65535

    def connection_made(self, transport):
        self.transport = transport
        transport.write(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        self.frame(4, 0, 0, struct.pack(">HI", 4, self.reads << 30))
        self.frame(8, 0, 0, struct.pack(">I", 1 << 30))

    def connection_lost(self, error):
        for call in self.calls.values():
            call.end = call.end or "connection lost"

    def frame(self, kind, flags, stream, payload=b""):
        if not self.transport.is_closing():
            self.transport.write(struct.pack(">IBI", len(payload) << 8 | kind, flags, stream) + payload)

    def start(self, verb, path, credentials, body, ends=True, keeps=False):
        is_grpc, stream = verb == "GRPC", 2 * len(self.calls) + 1
        fields = {":method": "POST" if is_grpc else verb, ":scheme": "http", ":authority": "localhost", ":path": path}
        fields.update({"content-type": "application/grpc" if is_grpc else "application/json", "authorization": credentials})
        block = b"".join(b"\0" + hpack_string(name) + hpack_string(text) for name, text in fields.items())
        for start in range(0, len(block), 16384):
            self.frame(9 if start else 1, 4 * (start + 16384 >= len(block)), stream, block[start:start + 16384])
        self.calls[stream] = Call(body, ends, keeps)
        self.send(stream)
        return self.calls[stream]

    def send(self, stream):
        call = self.calls[stream]
        while not call.end and (size := min(len(call.unsent), 16384, self.credit, self.first_window + call.credit)) > 0:
            self.frame(0, call.ends and size == len(call.unsent), stream, call.unsent[:size])
            call.unsent = call.unsent[size:]
            call.credit -= size
            self.credit -= size

    def data_received(self, data):
        self.input += data
        while len(self.input) >= (end := 9 + int.from_bytes(self.input[:3], "big")):
            kind, flags, stream = struct.unpack_from(">BBI", self.input, 3)
            payload, call = bytes(self.input[9:end]), self.calls.get(stream)
            del self.input[:end]
            if kind == 1:
                call.has_headers = True
            if kind == 0:
                call.size += len(payload)
                call.data += payload * call.keeps
            if kind == 3 or kind < 2 and flags & 1:
                call.end = call.end or f"frame {kind}: {payload[-60:]}"
            elif kind == 4 and not flags:
                self.first_window = dict(struct.iter_unpack(">HI", payload))[4]
                self.frame(4, 1, 0)
            elif kind == 8:
                (call or self).credit += int.from_bytes(payload, "big")
                for number in [stream] if call else self.calls:
                    self.send(number)


async def connect(protocol):
    return await asyncio.get_running_loop().create_connection(lambda: protocol, "127.0.0.1", PORT)


async def until(condition, seconds=PATIENCE):
    end = time.monotonic() + seconds
    while not condition() and time.monotonic() < end:
        await asyncio.sleep(0.01)
    return condition()


def framed(message):
    data = protobuf(message)
    return struct.pack(">BI", 0, len(data)) + data


async def be_honest(user):
    token = await asyncio.to_thread(log_in, user)
    transport, channel = await connect(Channel(reads=True))

    async def expect(method, message, size=6, ends=True):
        call = channel.start("GRPC", "/etcdserverpb." + method, token, framed(message), ends, keeps=True)
        await until(lambda: call.size >= size or call.end)
        assert call.size >= size, f"the honest {method} got {call.size} bytes, and {call.end}"
        return call

    watch = await expect("Watch/Watch", {"1": {"1": "/u/honest"}}, ends=False)
    for value in os.urandom(20), os.urandom(100_000):
        await expect("KV/Put", {"1": "/u/honest", "2": value})
        await until(lambda: value in watch.data or watch.end)
        assert value in watch.data, f"the honest watch got no event, and {watch.end}"
    await expect("KV/Range", LARGE, size=1_200_000)
    renewal = await expect("Lease/LeaseKeepAlive", {"1": 2})
    assert protobuf({"2": 2, "3": 3600}) in renewal.data, "the honest lease was not renewed"
    transport.abort()


def request_of(route, user, padding=0):
    verb, path, method = route
    message = REQUESTS.get(method, {})
    credentials = user and (basic(user) if "/v2/" in path else TOKENS[user])
    if verb == "GRPC":
        return verb, path, credentials, framed({**message, "99": bytes(padding)} if padding else message)
    if path == "/v2/keys":
        path += "/u/large" + "?wait=true&waitIndex=1" * (method == "Wait") if verb == "GET" else "/u/x"
    return verb, path, credentials, json.dumps(plain(message)).encode() + b" " * padding


async def misuse(route, user, manner, calls):
    """Opens the connections of one client: one of HTTP/2 with `calls` calls, and one of HTTP/1.1."""
    verb, path, credentials, body = request_of(route, user, padding=0 if manner == "never read" else 150_000)
    cut = len(body) - (manner == "stall")
    transports = []
    if verb != "WEBSOCKET":
        transport, channel = await connect(Channel(reads=manner != "never read"))
        transports.append(transport)
        for _ in range(calls):
            channel.start(verb, path, credentials, memoryview(body)[:cut], ends=manner != "stall")
    if verb != "GRPC":
        transport, _ = await connect(asyncio.Protocol())
        transports.append(transport)
        head = f" {path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: {credentials}\r\n"
        start = f"{verb}{head}Content-Length: {len(body)}\r\n\r\n".encode()
        if verb == "WEBSOCKET":
            transport.write(f"GET{head}Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Key: a\r\n\r\n".encode())
            start = struct.pack(">BBQI", 0x81, 0xFF, len(body), 0)
        if manner == "never read":
            transport.pause_reading()
        transport.write((start + body[:cut]) * (1 if manner == "stall" else 2))
    return transports


async def wave(routes, users, manner, clients, calls, honest="honest"):
    print(manner, users, routes[0] if len(routes) == 1 else f"{len(routes)} routes", end=": ", flush=True)
    began = time.monotonic()
    groups = await asyncio.gather(*[misuse(route, user, manner, calls) for route in routes for user in users * clients])
    # For as long as the misuse keeps the member busy, within reason.
    for _ in range(8):
        await be_honest(honest)
        before = cpu_ticks()
        await asyncio.sleep(0.2)
        if cpu_ticks() - before < 4 or time.monotonic() - began > WAVE_SECONDS:
            break
    charged = await asyncio.to_thread(metric, "etclite_client_buffered_bytes")
    for transport in sum(groups, []):
        # A reset, because an orderly close would wait behind the bytes that the member has not read.
        with contextlib.suppress(OSError):
            transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        transport.abort()
    print(f"{int(charged) >> 20} MiB charged, heap {heap_bytes() >> 20} MiB, {time.monotonic() - began:.1f} s", flush=True)
    for name, rest in ("etclite_client_buffered_bytes", 0), ("etclite_client_connections", 1), ("etcd_debugging_mvcc_watch_stream_total", 0):
        await asyncio.sleep(0.01)
        assert await until(lambda: metric(name) == rest), f"{name} stays at {metric(name)}"


def heap_bytes():
    return next(int(line.split()[1]) << 10 for line in open(f"/proc/{MEMBER.pid}/status") if line.startswith("RssAnon:"))


def cpu_ticks():
    return sum(map(int, open(f"/proc/{MEMBER.pid}/stat").read().split()[13:15]))


async def costly_routes():
    """Those whose response to a user with a role is large."""
    transport, channel = await connect(Channel(reads=True))
    calls = {route: channel.start(*request_of(route, "role")) for route in ROUTES if route[0] != "WEBSOCKET"}
    sizes = None
    while sizes != (sizes := [call.size for call in calls.values()]):
        await asyncio.sleep(2)
    transport.abort()
    return [route for route, call in calls.items() if call.size > 300_000]


async def every_route():
    costly = await costly_routes()
    assert costly, "no request has a large response"
    for manner, calls in ("stall", 8), ("flood", 3), ("never read", 8):
        await wave(ROUTES, ["", "norole", "role"], manner, clients=1, calls=calls)
    for verb, path, method in costly:
        # The JSON gateway serves the methods of gRPC, so one call and one stream stand for its other routes.
        if IS_SOAK or not path.startswith("/v3/") or method in ("Range", "Watch"):
            await wave([(verb, path, method)], ["role"], "never read", clients=20, calls=20)
    # The honest client is the same caller, as it is behind a load balancer without authentication.
    for method, manner in ("Put", "stall"), ("Range", "never read"):
        await wave([("GRPC", "/etcdserverpb.KV/" + method, method)], ["role"], manner, clients=40, calls=50, honest="role")


async def unread_responses():
    before = heap_bytes()
    _, channel = await connect(Channel(reads=False))
    body = framed({"1": b"/u/" + bytes(1_900_000)})
    for _ in range(24):
        call = channel.start("GRPC", "/etcdserverpb.KV/Range", TOKENS["role"], body)
        await until(lambda: call.has_headers or call.end)
        assert not call.end, call.end
    assert await until(lambda: heap_bytes() - before < 16 * len(body), 30), f"{heap_bytes() - before} bytes stay"


async def long_keys():
    """A read that has stopped at one of these keys holds a copy of it."""
    for letter in b"ab":
        http("POST", "/v3/kv/put", {"key": b"/u/long/" + bytes([letter]) * 1_400_000}, TOKENS["role"])
    requests = {"/etcdserverpb.KV/Range": {"1": "/u/long/", "2": "/u/long0"}, "/v3electionpb.Election/Leader": {"1": "/u/long"}}
    for path, message in requests.items():
        transport, channel = await connect(Channel(reads=True))
        calls = [channel.start("GRPC", path, TOKENS["role"], framed(message)) for _ in range(250)]
        await until(lambda: any(call.size for call in calls) or all(call.end for call in calls))
        assert any(call.size for call in calls), f"{path}: {calls[0].end}"
        transport.abort()
        await be_honest("honest")


async def long_tokens():
    before, transports = heap_bytes(), []
    for _ in range(200):
        transport, channel = await connect(Channel(reads=True))
        transports.append(transport)
        call = channel.start("GRPC", "/grpc.health.v1.Health/Check", "x" * 60_000, framed({}))
        assert await until(lambda: call.end)
    each = (heap_bytes() - before) // len(transports)
    assert each < 60_000, f"an idle connection takes {each} bytes"


async def pipelined_requests():
    """A small request that waits for its body arrives in the same buffer as a large one."""
    before, writers = heap_bytes(), []
    large = b"GET /version HTTP/1.1\r\nHost: a\r\nPadding: " + b"a" * 1_000_000 + b"\r\n\r\n"
    for _ in range(40):
        reader, writer = await asyncio.open_connection("127.0.0.1", PORT)
        writers.append(writer)
        writer.write(large + b"POST /v3/kv/range HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\n")
        assert b"200" in await reader.readline()
    assert heap_bytes() - before < 20 * len(large), f"{heap_bytes() - before} bytes stay"


async def cancelled_watches():
    """The tables of a stream stay charged at their largest size, and later watches use them again."""
    _, channel = await connect(Channel(reads=True))
    call = channel.start("GRPC", "/etcdserverpb.Watch/Watch", TOKENS["role"], b"", ends=False)
    for _ in range(3):
        for make, count in (lambda n: {"1": {"1": "/u/a", "7": n}}, 1000), (lambda n: {"2": {"1": n}}, 0):
            call.unsent = memoryview(b"".join(framed(make(number)) for number in range(1, 1001)))
            channel.send(1)
            assert await until(lambda: metric("etcd_debugging_mvcc_watcher_total") == count)
        assert await until(lambda: metric("etclite_client_buffered_bytes") < 500_000)
        assert metric("etclite_client_buffered_bytes") > 300_000


async def all_at_once(verb, credentials, requests):
    _, channel = await connect(Channel(reads=True))
    calls = [channel.start(verb, path, credentials, body) for path, body in requests]
    assert await until(lambda: all(call.end for call in calls))
    return calls


async def old_values():
    """Small writes replace values that together exceed the member's memory, while a watch asks for previous values."""
    keys = [b"/u/old/%d" % number for number in range(200)]
    _, writer = await connect(Channel(reads=True))
    for key in keys:
        put = writer.start("GRPC", "/etcdserverpb.KV/Put", TOKENS["role"], framed({"1": key, "2": bytes(1_400_000)}))
        assert await until(lambda: put.end) and put.size, put.end
    _, channel = await connect(Channel(reads=True))
    watch = channel.start("GRPC", "/etcdserverpb.Watch/Watch", TOKENS["role"], framed({"1": {"1": keys[-1], "6": 1}}), ends=False)
    assert await until(lambda: watch.size)
    keep = {"2": [{"2": {"1": key, "5": 1}} for key in keys[:128]]}
    calls = await all_at_once("GRPC", TOKENS["role"], [("/etcdserverpb.KV/Txn", framed(keep))])
    assert not calls[0].size, "the transaction was not rejected"
    calls = await all_at_once("GRPC", TOKENS["role"], [("/etcdserverpb.KV/Put", framed({"1": key})) for key in keys])
    assert all(call.size for call in calls) and await until(lambda: watch.size > 1_400_000)


async def stalled_flush():
    """While the state database cannot be written, clients delete and list more than fits into the member's memory."""
    def v2(verb, path, body=None):
        try:
            return http(verb, "/v2/keys/u/" + path, body, basic("role"), "application/x-www-form-urlencoded")
        except urllib.error.HTTPError as error:
            return error.read()

    # The deleted values exceed the member's memory, and the others the limit of a listing.
    deleted, kept = (250, 30) if IS_SOAK else (195, 25)
    for number in range(deleted + kept):
        v2("PUT", f"old/{number}", b"value=" + b"v" * 1_400_000)
    # A restart empties the log's WAL, which then stays below the limit.
    MEMBER.terminate()
    MEMBER.wait()
    stack.close()
    member = await asyncio.to_thread(start_member, stack)
    v2("GET", "large")
    limits = resource.prlimit(member.pid, resource.RLIMIT_FSIZE, (1 << 20, resource.RLIM_INFINITY))
    _, channel = await connect(Channel(reads=True))
    for number in range(deleted):
        channel.start("DELETE", f"/v2/keys/u/old/{number}", basic("role"), b" ")
    assert await until(lambda: all(call.end for call in channel.calls.values()))
    assert b"too many keys to list" in v2("GET", "old")
    assert len(v2("GET", "large")) > 1_000_000
    resource.prlimit(member.pid, resource.RLIMIT_FSIZE, limits)
    assert await until(lambda: b'"set"' in v2("PUT", "x")), "the waiting entries were not applied"


async def kept_values():
    calls = await all_at_once("GRPC", TOKENS["role"], [("/etcdserverpb.KV/Put", framed({"1": "/u/large/a", "5": 1}))] * 200)
    applied = sum(bool(call.size) for call in calls)
    assert 16 < applied < 100, f"{applied} MB were written under a quota of 32 MiB"


async def guessed_password():
    """The right password is cached, and still must not overtake the wrong ones."""
    _, channel = await connect(Channel(reads=True))

    def guess(password):
        return channel.start("GRPC", "/etcdserverpb.Auth/Authenticate", "", framed({"1": "root", "2": password}))

    first = guess("pw")
    assert await until(lambda: first.size)
    wrong, right = [guess(f"wrong{number}") for number in range(300)], guess("pw")
    assert await until(lambda: right.size)
    assert all(call.end for call in wrong), f"only {sum(bool(call.end) for call in wrong)} guesses were checked"


SCENARIOS = {scenario.__name__: scenario for scenario in [
    every_route, unread_responses, long_keys, long_tokens, pipelined_requests, cancelled_watches, guessed_password,
    old_values, stalled_flush, kept_values,
]}


def fill():
    def v3(path, **message):
        http("POST", "/v3/" + path, message)

    v3("kv/put", key=b"/u/large/a", value=os.urandom(1_000_000))
    v3("kv/put", key=b"/u/large/b", value=os.urandom(200_000))
    http("PUT", "/v2/keys/u/large", b"value=" + b"v" * 1_000_000, kind="application/x-www-form-urlencoded")
    for lease in 1, 2:
        v3("lease/grant", ID=lease, TTL=3600)
    for role in "root", "u":
        v3("auth/role/add", name=role)
    v3("auth/role/grant", name="u", perm={"permType": "READWRITE", "key": b"/u/", "range_end": b"/u0"})
    http("PUT", "/v2/auth/roles/u", {"role": "u", "permissions": {"kv": {"read": ["/u/*"], "write": ["/u/*"]}}})
    for user, roles in {"root": ["root"], "honest": ["u"], "role": ["u"], "norole": []}.items():
        http("PUT", "/v2/auth/users/" + user, {"user": user, "password": "pw", "roles": roles})
        v3("auth/user/add", name=user, password="pw")
        for role in roles:
            v3("auth/user/grant", user=user, role=role)
    http("PUT", "/v2/auth/enable")
    http("POST", "/v3/auth/enable", {}, basic("root"))


def write(path, value):
    with open(path, "r+") as file:
        file.write(str(value))


def make_cgroup(cleanup):
    """Returns a cgroup with the limit below this process's own, or None if that is not allowed."""
    for line in open("/proc/self/cgroup"):
        _, controller, path = line.strip().split(":", 2)
        if controller in ("memory", ""):
            directory = f"/sys/fs/cgroup/{controller}{path}/etclite-{os.getpid()}"
            with contextlib.suppress(OSError):
                os.mkdir(directory)
                cleanup.callback(os.rmdir, directory)
                write(directory + ("/memory.limit_in_bytes" if controller else "/memory.max"), LIMIT)
                return directory
    return None


def start_member(cleanup):
    cgroup, url = make_cgroup(cleanup), f"http://127.0.0.1:{PORT}"
    print("limited by", "a cgroup" if cgroup else "RLIMIT_DATA")

    def confine():
        if cgroup:
            return write(cgroup + "/cgroup.procs", os.getpid())
        # This limit also counts pages that were never touched: the stacks of threads, and the unused half of a buffer.
        resource.setrlimit(resource.RLIMIT_STACK, (1 << 20, 1 << 20))
        resource.setrlimit(resource.RLIMIT_DATA, (2 * LIMIT, 2 * LIMIT))

    flags = ["--data-dir", DIRECTORY + "/data", "--listen-client-urls", url, "--advertise-client-urls", url, "--bcrypt-cost=4"]
    flags += ["--listen-peer-urls", f"http://127.0.0.1:{PEER_PORT}", "--auth-token-ttl=3600"]
    # Writes are applied in the order of their arrival. This lengthens their timeout, so that the result does not depend on the CPU.
    flags += ["--election-timeout=50000"]
    flags += [f"--quota-backend-bytes={32 << 20}"] if SCENARIO == "kept_values" else []
    flags += [] if cgroup else [f"--memory-budget={LIMIT // 2}"]
    member = subprocess.Popen([PROGRAM] + flags, stderr=open(DIRECTORY + "/log", "w"), preexec_fn=confine)
    cleanup.callback(member.wait)
    cleanup.callback(member.kill)
    cleanup.callback(lambda: member.poll() is None or print("the member has ended with", member.returncode))
    asyncio.run(until(lambda: "ready to serve" in open(DIRECTORY + "/log").read()))
    return member


resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
with contextlib.ExitStack() as stack:
    MEMBER = start_member(stack)
    fill()
    TOKENS = {user: log_in(user) for user in ("norole", "role")}
    asyncio.run(SCENARIOS[SCENARIO]())
