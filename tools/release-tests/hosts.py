"""Debian hosts that run systemd in namespaces, and the documents whose commands run on them."""
import os
import re
import shlex
import subprocess
import sys
import tempfile
import time
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]


class Failure(AssertionError):
    pass


def run(*command, **options):
    """Returns the output of a command, which must succeed. Any question is answered with y."""
    result = subprocess.run(
        command, input="y\n", stdout=subprocess.PIPE, stderr=subprocess.STDOUT, errors="replace", timeout=300, **options)
    if result.returncode:
        raise Failure(f"{command[-1]} ended with {result.returncode}:\n{result.stdout}")
    return result.stdout.strip()


def eventually(attempt, seconds=240):
    """Repeats a function until it does not fail."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            return attempt()
        except Failure:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.5)


def expect(pattern, text):
    match = re.search(pattern, text)
    if not match:
        raise Failure(f"expected {pattern!r} in:\n{text[-3000:]}")
    return match


def isolate(command, **options):
    """Runs a command as process 1 of new namespaces, with which its processes, mounts and networks end. Returns its status."""
    hierarchy = run("findmnt", "--types", "cgroup2", "--first-only", "--noheadings", "--output", "TARGET")
    current = expect(r"(?m)^0::(.*)", Path("/proc/self/cgroup").read_text())[1]
    cgroup = tempfile.mkdtemp(prefix="etclite-", dir=hierarchy + current)
    try:
        unshare = ["setpriv", "--pdeathsig", "KILL", "unshare", "--net", "--pid", "--kill-child", "--mount-proc"]
        return subprocess.call(unshare + command, env=os.environ | {"HOSTS_CGROUP": cgroup}, **options)
    finally:
        eventually(lambda: run("find", cgroup, "-type", "d", "-delete"))


def create_network():
    run("sh", "-ec", "ip link set lo up; ip link add lan up type bridge; ip address add 192.168.0.1/24 dev lan")


class Host:
    """A booted copy of `root`, whose /mnt is the directory `shared`. Only for a process that `isolate` started."""

    def __init__(self, name, address, root):
        self.name, self.address = name, address
        self.variables = {"PATH": "/usr/sbin:/usr/bin:/mnt/bin", "HOME": "/root", "DEBIAN_FRONTEND": "noninteractive"}
        cgroup = Path(os.environ["HOSTS_CGROUP"], name)
        cgroup.mkdir()
        os.mkdir(name)
        unshare = subprocess.Popen(
            ["sh", "-ec", 'echo $$ >"$0"; exec unshare --mount --pid --cgroup --net --uts --ipc --kill-child "$@"',
             cgroup / "cgroup.procs", Path(__file__).with_name("boot-systemd"), root, Path.cwd() / name, Path.cwd() / "shared"],
            stdin=subprocess.DEVNULL, start_new_session=True)
        # Until the child is systemd, its root may still be this machine's, where no command must run.
        self.pid = eventually(lambda: run("pgrep", "--parent", str(unshare.pid), "--exact", "systemd"), 60)
        run("ip", "link", "add", name, "up", "master", "lan", "type", "veth", "peer", "eth0", "netns", self.pid)
        run("nsenter", "--net", "--target", self.pid, "sh", "-ec", f"ip address add {address}/24 dev eth0; ip link set eth0 up")
        eventually(lambda: self.run("systemctl is-active multi-user.target"))

    def run(self, script, **variables):
        return run("nsenter", "--all", "--target", self.pid, "bash", "-euc", f"cd; {script}", env=self.variables | variables)

    def path(self, path):
        return Path(f"/proc/{self.pid}/root{path}")

    def log(self):
        return self.run("journalctl --sync; journalctl --unit etclite --output cat")


class Document:
    """The `sh` blocks of a Markdown file, by heading."""

    def __init__(self, path):
        self.sections, self.variables = {}, {}
        for heading, block in re.findall(r"(?ms)^#+ ([^\n]*)|^```sh\n(.*?)^```", path.read_text().replace("\\\n", " ")):
            if heading:
                current = heading
            else:
                self.sections.setdefault(current, []).extend(block.splitlines())
        self.unvisited = set(self.sections)

    def run(self, start, host, **values):
        """Runs a section and returns its output. Its example values hold unless `values` or the host's variables replace them."""
        heading = next(heading for heading in self.sections if heading.startswith(start))
        self.unvisited.discard(heading)
        print(f"   {host.name}: {heading}", file=sys.stderr)
        output = []
        for line in self.sections[heading]:
            if re.match(r"(export )?[A-Z_]+=", line):
                self.variables.update(word.split("=", 1) for word in shlex.split(line.removeprefix("export "), comments=True))
            else:
                output.append(host.run(line, **self.variables | host.variables | values))
        return "\n".join(output)
