"""Hosts and containers, made of network namespaces and crun."""
import itertools
import json
import subprocess
import time
from dataclasses import dataclass, field
from pathlib import Path

# containerd's defaults.
CAPABILITIES = """AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE NET_RAW SETFCAP SETGID SETPCAP SETUID
    SYS_CHROOT""".split()
CRUN = ["crun", "--cgroup-manager=disabled"]
serials = itertools.count(2)


class CommandFailed(Exception):
    pass


def say(text):
    print("==", text, flush=True)


def run(*command, input=""):
    result = subprocess.run(command, input=input, capture_output=True, text=True, timeout=900)
    if result.returncode:
        raise CommandFailed(f"{command}: {result.stdout}{result.stderr}")
    return result.stdout.strip()


def succeeds(function, *arguments):
    try:
        function(*arguments)
        return True
    except CommandFailed:
        return False


def wait_until(description, condition):
    deadline = time.monotonic() + 240
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {description}"
        time.sleep(0.3)


def seccomp_profile():
    """The default of Podman and CRI-O, without the rules that depend on a capability."""
    profile = json.loads(Path("/usr/share/containers/seccomp.json").read_text())
    allowed = [rule for rule in profile["syscalls"] if rule["action"] == "SCMP_ACT_ALLOW" and "caps" not in rule["includes"]]
    rules = [{key: rule[key] or [] for key in ("names", "action", "args")} for rule in allowed]
    return {"defaultAction": profile["defaultAction"], "defaultErrnoRet": profile["defaultErrnoRet"], "syscalls": rules}


@dataclass
class Image:
    name: str
    root: Path
    config: dict
    mounts: list = field(default_factory=list)

    @staticmethod
    def load(archive, directory):
        buildah = ["buildah", "--root", directory, "--runroot", "/run/buildah", "--storage-driver", "vfs"]
        container = run(*buildah, "from", f"oci-archive:{archive}")
        details = json.loads(run(*buildah, "inspect", container))
        return Image(details["FromImage"], Path(run(*buildah, "mount", container)), details["OCIv1"]["config"])

    def with_programs(self, prefix):
        """An image in which the programs of a prefix take precedence."""
        return Image("", self.root, {"Env": ["PATH=/opt/bin:/usr/local/bin:/usr/bin"]}, [(prefix, "/opt", "ro")])


class Network:
    """A bridge, and a file that is /etc/hosts in every container."""

    def __init__(self, directory):
        self.directory, self.hosts_file, self.addresses = directory, directory / "hosts", {"localhost": "127.0.0.1"}
        run("ip", "-batch", "-", input="link add lan up type bridge\naddress add 192.0.2.1/24 dev lan\n")

    def publish(self, name, address):
        self.addresses[name] = address
        self.hosts_file.write_text("".join(f"{address} {name}\n" for name, address in self.addresses.items()))


class Host:
    """A network namespace with a new address. A later host of the same name has the same files."""

    numbers = itertools.count(2)

    def __init__(self, network, name):
        number = next(self.numbers)
        self.network, self.name, self.namespace, self.address = network, name, f"host{number}", f"192.0.2.{number}"
        self.directory = network.directory / name
        self.directory.mkdir(parents=True, exist_ok=True)
        run("ip", "netns", "add", self.namespace)
        run("ip", *f"link add {self.namespace} up master lan type veth peer name eth0 netns {self.namespace}".split())
        steps = ["link set lo up", "link set eth0 up", f"address add {self.address}/24 dev eth0", "route add default via 192.0.2.1"]
        run("ip", "-netns", self.namespace, "-batch", "-", input="\n".join(steps))
        network.publish(name, self.address)

    def unplug(self):
        run("ip", "link", "delete", self.namespace)

    def folder(self, path):
        folder = self.directory / path.lstrip("/")
        folder.mkdir(parents=True, exist_ok=True)
        return folder


@dataclass
class Container:
    host: Host
    image: Image
    command: list
    environment: dict = field(default_factory=dict)
    # Each is a source, a destination, and "ro" or "rw".
    mounts: list = field(default_factory=list)
    user: str = ""

    @property
    def log(self):
        return self.host.directory / f"{self.command[0]}.log"

    @property
    def is_running(self):
        return self.process.poll() is None

    def start(self):
        command = self.prepare(self.command)
        with self.log.open("a") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def stop(self, signal="TERM"):
        name = self.process.args[-1]
        wait_until(f"{name} has the signal", lambda: not self.is_running or succeeds(run, *CRUN, "kill", name, signal))
        return self.process.wait(240)

    def execute(self, *command, input=""):
        """Runs another command with the same network, user, environment and mounts."""
        return run(*self.prepare(command), input=input)

    def prepare(self, command):
        name = f"container{next(serials)}"
        bundle = self.host.folder(f"bundles/{name}")
        namespaces = [{"type": kind} for kind in ("pid", "ipc", "uts", "mount")]
        namespaces.append({"type": "network", "path": f"/run/netns/{self.host.namespace}"})
        config = {
            "ociVersion": "1.0.2",
            "hostname": self.host.name.split(".")[0],
            # Always read-only, because the containers share it.
            "root": {"path": self.image.root, "readonly": True},
            "process": self.process_config(command),
            "mounts": self.mount_config(),
            "linux": {"namespaces": namespaces, "seccomp": seccomp_profile()},
        }
        (bundle / "config.json").write_text(json.dumps(config, default=str))
        return [*CRUN, "run", "--no-new-keyring", "--bundle", bundle, name]

    def process_config(self, command):
        uid, gid = map(int, (self.user or self.image.config.get("User") or "0:0").split(":"))
        capabilities = [] if uid else [f"CAP_{name}" for name in CAPABILITIES]
        return {
            "args": command,
            "env": self.image.config["Env"] + [f"{name}={value}" for name, value in self.environment.items()],
            "cwd": self.image.config.get("WorkingDir", "/"),
            "user": {"uid": uid, "gid": gid},
            "capabilities": dict.fromkeys(("bounding", "effective", "permitted"), capabilities),
            "noNewPrivileges": True,
        }

    def mount_config(self):
        system = {"/proc": "proc", "/dev": "tmpfs"}
        binds = [(self.host.network.hosts_file, "/etc/hosts", "ro"), *self.image.mounts, *self.mounts]
        return [{"destination": path, "type": kind, "source": kind} for path, kind in system.items()] + [
            {"destination": path, "type": "bind", "source": source, "options": ["bind", mode]} for source, path, mode in binds
        ]
