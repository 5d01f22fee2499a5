"""Members whose peers reach them through relays, which delay or block each direction of each link. Clients connect directly."""
import contextlib
import os
import pathlib
import queue
import socket
import subprocess
import threading
import time

from harness import SCRATCH, Member, ports

PRELOAD = os.path.join(SCRATCH, "syncs.so")


def spawn(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def shut_down(*sockets):
    for sock in sockets:
        with contextlib.suppress(OSError):
            sock.shutdown(socket.SHUT_RDWR)


class Link:
    """The way from one member to another, whichever has dialed. While it is blocked, data waits, as it does in TCP."""

    def __init__(self):
        self.delay, self.sockets, self.is_open = 0, set(), threading.Event()
        self.is_open.set()

    def carry(self, source, target):
        """Returns at the end of the connection."""
        chunks = queue.SimpleQueue()
        self.sockets.add(target)
        spawn(self.receive, source, chunks)
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for due, data in iter(chunks.get, None):
                time.sleep(max(0, due - time.monotonic()))
                self.is_open.wait()
                target.sendall(data)
        self.is_open.wait()
        self.sockets.remove(target)
        shut_down(source, target)

    def receive(self, source, chunks):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                chunks.put((time.monotonic() + self.delay, data))
        chunks.put(None)

    def reset(self):
        """Ends the connections, and loses the data that is on its way."""
        shut_down(*self.sockets.copy())


class Host(Member):
    """A member with a relay on its advertised peer port. Its syncs hang while the file `held` exists."""

    def __init__(self, name, peer_urls, flags, network):
        self.held = pathlib.Path(SCRATCH, name + ".held")
        self.network, self.listener = network, None
        self.relay_port, self.peer_port = int(peer_urls[name].rpartition(":")[2]), next(ports)
        environment = {"LD_PRELOAD": PRELOAD, "SYNCS_HELD": str(self.held), "SYNCS_IGNORED": ""}
        super().__init__(name, peer_urls, [*flags, f"--listen-peer-urls=http://127.0.0.1:{self.peer_port}"], environment)
        self.command.remove(f"--listen-peer-urls={peer_urls[name]}")

    def start(self):
        super().start()
        if not self.listener:
            self.listener = socket.create_server(("127.0.0.1", self.relay_port))
            spawn(self.accept, self.listener)

    def close_port(self):
        """Lets the peers see that the process is dead. They then elect a leader without waiting for a timeout."""
        shut_down(self.listener)
        self.listener = None

    def accept(self, listener):
        with listener, contextlib.suppress(OSError):
            while True:
                spawn(self.relay, listener.accept()[0])

    def relay(self, outer):
        with contextlib.suppress(OSError):
            inner = socket.create_connection(("127.0.0.1", self.peer_port))
            if dialer := self.network.dialer_of(outer):
                spawn(self.network.links[self, dialer].carry, inner, outer)
                self.network.links[dialer, self].carry(outer, inner)

    def open_files(self):
        for descriptor in pathlib.Path(f"/proc/{self.process.pid}/fd").glob("*"):
            with contextlib.suppress(OSError):
                yield os.readlink(descriptor)


class Network:
    """The hosts of a cluster, which are not started yet, and their links by sender and receiver."""

    def __init__(self, size, flags=()):
        subprocess.run(["cc", "-shared", "-fPIC", "-o", PRELOAD, pathlib.Path(__file__).with_name("syncs.c")], check=True)
        peer_urls = {f"m{number}": f"http://127.0.0.1:{next(ports)}" for number in range(size)}
        self.hosts = [Host(name, peer_urls, flags, self) for name in peer_urls]
        self.links = {(sender, receiver): Link() for sender in self.hosts for receiver in self.hosts}

    def dialer_of(self, connection):
        """Returns the host that has the other end, or None. All have the same address, so this asks the kernel; see proc_net(5)."""
        ends = [f"{address[1]:04X}" for address in (connection.getpeername(), connection.getsockname())]
        rows = (line.split() for line in pathlib.Path("/proc/net/tcp").read_text().splitlines() if ends[0] in line)
        names = {f"socket:[{row[9]}]" for row in rows if [row[1][-4:], row[2][-4:]] == ends}
        return next((host for host in self.hosts if host.process and names.intersection(host.open_files())), None)

    def set_delays(self, choose):
        for link in self.links.values():
            link.delay = choose()
