"""Starts members and calls them over HTTP, for the model checks and the conformance kits.

ETCLITE_BIN names the directory of the programs; the default is the build of tools/test. With ETCLITE_KEEP=1, the data
directories and the logs stay after the run. ETCLITE_PREVIOUS names the directory of an earlier release, which the second
member of each cluster then runs.
"""
import atexit
import base64
import http.client
import json
import os
import pathlib
import random
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time

BIN = os.environ.get("ETCLITE_BIN") or pathlib.Path(__file__).resolve().parents[2] / ".build/unoptimized/release/programs"
SERVER, CTL, UTL = (os.path.join(BIN, name) for name in ("etclite", "etclitectl", "etcliteutl"))
PREVIOUS = os.environ.get("ETCLITE_PREVIOUS")
if not os.path.exists(SERVER):
    sys.exit(f"error: {SERVER} does not exist; run tools/test, or set ETCLITE_BIN")

# The errors of a member that is down, or that dies in the middle of a response.
NETWORK = (OSError, http.client.HTTPException, ValueError)
SCRATCH = tempfile.mkdtemp(prefix="etclite-")
children = []


@atexit.register
def clean_up():
    for child in children:
        child.kill()
        child.wait()
    if os.environ.get("ETCLITE_KEEP"):
        print("the data and the logs are in", SCRATCH)
    else:
        shutil.rmtree(SCRATCH, ignore_errors=True)


signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))


def b64(data):
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


def unb64(text):
    return base64.b64decode(text or "")


def until(condition, seconds, step=0.02):
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        if condition():
            return True
        time.sleep(step)
    return False


def free_ports():
    """Yields unused ports. It reserves them in blocks, by the same abstract sockets as `Ports` of the end-to-end tests."""
    starts = range(15_000, 32_000, 100)
    for start in random.sample(starts, len(starts)):
        with socket.socket(socket.AF_UNIX) as lock:
            if not can_bind(lock, f"\0etclite-e2e-ports-{start}".ljust(108, "\0")):
                continue
            for port in range(start, start + 100):
                with socket.socket() as probe:
                    is_free = can_bind(probe, ("127.0.0.1", port))
                if is_free:
                    yield port


def can_bind(sock, address):
    try:
        sock.bind(address)
    except OSError:
        return False
    return True


ports = free_ports()


class Rejected(Exception):
    """The server has answered with an error."""


class Client:
    """One connection, which is opened again after an error."""

    def __init__(self, port, timeout):
        self.port, self.timeout, self.connection = port, timeout, None

    def request(self, method, path, body=None, headers=None):
        """Returns the status and the body."""
        try:
            self.connection = self.connection or http.client.HTTPConnection("127.0.0.1", self.port, timeout=self.timeout)
            self.connection.request(method, path, body, headers or {})
            response = self.connection.getresponse()
            return response.status, response.read()
        except NETWORK:
            self.disconnect()
            raise

    def v3(self, path, body=None, **fields):
        answer = json.loads(self.request("POST", "/v3/" + path, json.dumps(body or fields).encode())[1])
        if "error" in answer:
            error = answer["error"]
            raise Rejected(error if isinstance(error, str) else error.get("message"))
        if "header" not in answer and "message" in answer:
            raise Rejected(answer["message"])
        return answer.get("result", answer)

    def disconnect(self):
        if self.connection:
            self.connection.close()
        self.connection = None


class Member(Client):
    """A server process, and a connection to it for the main thread."""

    def __init__(self, name, peer_urls, flags, environment):
        super().__init__(next(ports), timeout=30)
        self.name, self.process, self.log_start = name, None, 0
        self.url = f"http://127.0.0.1:{self.port}"
        self.dir = os.path.join(SCRATCH, name)
        self.environment = {k: v for k, v in os.environ.items() if not k.startswith(("ETCD_", "ETCLITE_"))} | environment
        self.command = [
            os.path.join(PREVIOUS, "etclite") if PREVIOUS and list(peer_urls)[1:2] == [name] else SERVER,
            f"--name={name}",
            f"--data-dir={self.dir}",
            f"--listen-client-urls={self.url}",
            f"--advertise-client-urls={self.url}",
            f"--listen-peer-urls={peer_urls[name]}",
            f"--initial-advertise-peer-urls={peer_urls[name]}",
            "--initial-cluster=" + ",".join(f"{peer}={url}" for peer, url in peer_urls.items()),
            *flags,
        ]

    def start(self):
        self.disconnect()
        with open(self.dir + ".log", "ab") as log:
            self.log_start = log.tell()
            self.process = subprocess.Popen(self.command, stdout=log, stderr=log, env=self.environment)
        children.append(self.process)

    def is_running(self):
        return self.process.poll() is None

    def is_serving(self):
        try:
            Client(self.port, 2).v3("kv/range", key=b64("?"))
        except (Rejected, *NETWORK):
            return False
        return True

    def wait_until_serving(self):
        if not until(lambda: not self.is_running() or self.is_serving(), 60, 0.05) or not self.is_running():
            sys.exit(f"{self.name} does not serve:\n{self.log()[-1500:]}")

    def pause(self):
        self.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def resume(self):
        self.process.send_signal(signal.SIGCONT)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def stop(self):
        self.process.terminate()
        self.process.wait(60)

    def log(self):
        return pathlib.Path(self.dir + ".log").read_text(errors="replace")

    def log_since_start(self):
        return pathlib.Path(self.dir + ".log").read_bytes()[self.log_start :].decode(errors="replace")

    def has_healed(self):
        return os.path.exists(self.dir + "/member/damaged")


def start_cluster(size, flags=(), environment=None, prefix="m"):
    """Returns the members once all of them serve."""
    peer_urls = {f"{prefix}{number}": f"http://127.0.0.1:{next(ports)}" for number in range(size)}
    members = [Member(name, peer_urls, flags, environment or {}) for name in peer_urls]
    for member in members:
        member.start()
    for member in members:
        member.wait_until_serving()
    return members


def utl(*arguments):
    """Runs etcliteutl, and returns its exit status and its output."""
    done = subprocess.run([UTL, *arguments], capture_output=True, text=True, errors="replace")
    return done.returncode, (done.stdout + done.stderr).strip()
