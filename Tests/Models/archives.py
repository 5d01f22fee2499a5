"""Archives in a bucket and in a directory, their faults, and a cluster that feeds one, for the model checks of the archive."""
import json
import os
import random
import re
import shutil
import subprocess
import sys
from datetime import datetime, timezone
from pathlib import Path

from harness import CTL, NETWORK, SCRATCH, UTL, Client, Member, Rejected, b64, ports, until, utl

# A check that starts others has already put its wrapper on their PATH.
RCLONE = os.environ.get("REAL_RCLONE") or shutil.which("rclone") or sys.exit("error: rclone is not installed")
os.environ["REAL_RCLONE"] = RCLONE
# See rclone.sh.
BUCKET, CALLS, DOWNLOADS, HOLD, FAULT, UNREADABLE, WRITE_ONCE = (
    Path(SCRATCH, name) for name in ("bucket", "calls", "downloads", "hold", "fault", "unreadable", "write-once")
)

BUCKET.mkdir()
for control in CALLS, DOWNLOADS, UNREADABLE:
    control.touch()
Path(SCRATCH, "real-rclone").symlink_to(RCLONE)
Path(SCRATCH, "rclone").symlink_to(Path(__file__).resolve().with_name("rclone.sh"))
os.environ.update(PATH=f"{SCRATCH}:{os.environ['PATH']}", RCLONE_CONFIG="/dev/null")
os.environ.update(RCLONE_CONFIG_STORE_TYPE="alias", RCLONE_CONFIG_STORE_REMOTE=str(BUCKET))


def seeded():
    """Returns a source of random choices, which SEED repeats."""
    seed = int(os.environ.get("SEED") or random.randrange(1 << 32))
    print("SEED", seed, flush=True)
    return random.Random(seed)


def replace(path, text):
    """No reader finds the file empty meanwhile."""
    path.with_suffix(".new").write_text(text)
    path.with_suffix(".new").rename(path)


def fail(pattern):
    replace(FAULT, pattern)


def hold(pattern):
    replace(HOLD, pattern)


def uploads(name=""):
    """The pattern of the calls that upload a file whose name contains this one."""
    return f"^copyto --ignore-.* store:[^ ]*{name}"


def calls(pattern):
    return [call for call in CALLS.read_text().splitlines() if re.search(pattern, call)]


def obscure(password):
    return subprocess.check_output([RCLONE, "obscure", password], text=True).strip()


def last_index(path):
    """Of a segment or a base snapshot."""
    return int(re.search(r"(?:log-\d+|base)-(\d+)-", path.name)[1])


def moment(seconds):
    """Names a Unix time for --to."""
    return datetime.fromtimestamp(seconds, timezone.utc).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


class Archive:
    """The subclasses differ in their flags, in the paths of their files, and in how they fail."""

    def __init__(self, name):
        self.root = BUCKET / name

    def files(self, kind="", timeline=""):
        """The segments and base snapshots, or only those of the kind `log` or `base`, in the order of their last indexes."""
        found = self.root.glob(f"{timeline}*{self.separator}{kind}*.db.zst{self.suffix}")
        return sorted(found, key=lambda path: (last_index(path), path))

    def segments(self, timeline=""):
        return self.files("log", timeline)

    def bases(self, timeline=""):
        return self.files("base", timeline)

    def contents(self):
        return {path: path.read_bytes() for path in self.files()}

    def timelines(self):
        return {re.split("[./]", str(path.relative_to(self.root)))[0] for path in self.files()}

    def empty(self):
        gone = self.root.rename(BUCKET / f"gone-{os.urandom(4).hex()}")
        self.root.mkdir(exist_ok=True)
        shutil.rmtree(gone, ignore_errors=True)

    def run(self, command, *arguments):
        return utl(command, *self.source(command), *arguments)

    def tool(self, command, *arguments, status=0):
        found, output = self.run(command, *arguments)
        assert found == status, output
        return output

    def restored_keys(self, *arguments):
        """Restores into a scratch directory, and returns the keys in the form of `Cluster.keys`."""
        target = f"{SCRATCH}/restored"
        self.tool("restore", "--data-dir", target, *arguments)
        listed = subprocess.check_output([UTL, "ls", target, "--v3", "--long", "-w", "json"], text=True)
        shutil.rmtree(target)
        return {b64(row["key"]): row.get("valueBase64") or b64(row["value"]) for row in map(json.loads, listed.splitlines())}


class Remote(Archive):
    destination, separator, suffix = "remote", ".", ""

    def __init__(self, name="prod"):
        super().__init__(name)
        self.path = f"store:{name}"

    def source(self, command):
        return "--archive-remote", self.path

    def cut_off(self):
        fail(".")

    def start_without_uploads(self, member):
        fail(f"{uploads()}.* by {member.name}$")
        member.start()

    def make_unreadable(self, paths):
        replace(UNREADABLE, "".join(path.name + "\n" for path in paths))

    def repair(self):
        fail("")
        self.make_unreadable([])


class Encrypted(Remote):
    """A `crypt` remote with readable names. It changes the configuration of all members that are created afterwards."""

    suffix = ".bin"

    def __init__(self):
        super().__init__()
        os.environ.update(RCLONE_CONFIG_STORE_TYPE="crypt", RCLONE_CONFIG_STORE_PASSWORD=obscure("right"))
        os.environ.update(RCLONE_CONFIG_STORE_FILENAME_ENCRYPTION="off")


class Directory(Archive):
    """The members reach it through a link, which stands for a mount."""

    destination, separator, suffix = "dir", "/", ""

    def __init__(self, name="prod"):
        super().__init__(name)
        self.mount = Path(SCRATCH, "mount")
        self.path = f"{self.mount}/{name}"
        self.hidden = {}
        self.repair()

    def source(self, command):
        return ("--archive", str(self.root)) if command == "restore" else (str(self.root),)

    def link(self, path, target):
        Path(SCRATCH, "link").symlink_to(target)
        Path(SCRATCH, "link").rename(path)

    def cut_off(self):
        self.link(self.mount, os.devnull)

    def start_without_uploads(self, member):
        mount, is_new = Path(member.dir + "-mount"), not os.path.exists(member.dir)
        member.command.append(f"--archive-dir={mount}/{self.root.name}")
        # A new member refuses to start without its directory. It archives nothing until the others have joined.
        self.link(mount, BUCKET if is_new else os.devnull)
        member.start()
        if is_new:
            expect_log(member, "auto-join")
            self.link(mount, os.devnull)

    def make_unreadable(self, paths):
        """Permissions would not stop root, but a link to itself does."""
        for path in paths:
            self.hidden[path] = Path(shutil.copy(path, f"{SCRATCH}/hidden-{len(self.hidden)}"))
            self.link(path, path.name)

    def repair(self):
        while self.hidden:
            path, hidden = self.hidden.popitem()
            hidden.rename(path)
        for mount in self.mount, *Path(SCRATCH).glob("*-mount"):
            self.link(mount, BUCKET)


def metrics(member):
    lines = member.request("GET", "/metrics")[1].decode().splitlines()
    return dict(line.rsplit(" ", 1) for line in lines if not line.startswith("#"))


def ctl(member, *arguments):
    return subprocess.run([CTL, "--endpoints", member.url, *arguments], capture_output=True, text=True)


def health(member):
    return json.loads(ctl(member, "status", "-w", "json").stdout)["health"]


def served_keys(member):
    return {pair["key"]: pair["value"] for pair in member.v3("kv/range", key=b64("0"), range_end=b64("g")).get("kvs", [])}


def expect_log(member, text):
    assert until(lambda: text in member.log_since_start(), 90, 0.1), f"no {text!r} in:\n{member.log()[-3000:]}"


class Cluster:
    """The members, and a model of what their clients know: the archived keys, and the highest revision and v2 index.

    With a remote, the cluster returns by itself unless `returns` is false.
    """

    def __init__(self, archive, size=1, *flags, prefix="m", returns=True):
        self.archive, self.returns = archive, returns and isinstance(archive, Remote)
        self.urls = {f"{prefix}{number}": f"http://127.0.0.1:{next(ports)}" for number in range(size)}
        own = [f"--archive-{archive.destination}={archive.path}", "--archive-interval=1s"]
        own += ["--auto-join"] * (self.returns or size > 1) + [f"--initial-restore={archive.path}"] * self.returns
        self.members = [Member(name, self.urls, [*own, *flags], {"MEMBER_NAME": name}) for name in self.urls]
        self.keys, self.revision, self.v2_index = {}, 0, 0

    @property
    def founder(self):
        return self.members[0]

    def running(self):
        return [member for member in self.members if member.process and member.is_running()]

    def start(self):
        running = self.running()
        for member in self.members:
            if member not in running:
                member.start()

    def stop(self):
        for member in self.members:
            member.process.terminate()
        for member in self.members:
            member.process.wait(60)

    def found(self):
        if self.returns:
            self.archive.tool("mark-new")
        self.start()
        self.expect_serving()
        return self

    def put(self, size=8):
        key, value = b64(os.urandom(8).hex()), b64(os.urandom(size))
        revision = int(self.founder.v3("kv/put", key=key, value=value)["header"]["revision"])
        assert revision > self.revision, "a revision is repeated"
        self.revision = revision
        return {key: value}

    def write(self):
        """Returns once the write is archived."""
        self.keys |= self.put()
        self.wait_for_archive()

    def write_until(self, condition):
        """Writes ten times a second, without waiting for the archive."""
        assert until(lambda: self.keys.update(self.put()) or condition(), 90, 0.1), self.founder.log()[-3000:]

    def index(self):
        return max(int(member.v3("maintenance/status")["raftIndex"]) for member in self.running())

    def metric(self, name, member=None):
        # A member that has just started may serve before its archiver has reported.
        return float(metrics(member or self.founder).get(f'etclite_archive_{name}{{destination="{self.archive.destination}"}}', 0))

    def wait_for_upload(self, member=None):
        index = self.index()
        assert until(lambda: self.metric("newest_index", member) >= index, 90, 0.2), (member or self.founder).log()[-3000:]

    def wait_for_archive(self, member=None):
        self.wait_for_upload(member)
        assert until(lambda: self.metric("restorable", member), 90, 0.2), (member or self.founder).log()[-3000:]

    def outlooks(self, member):
        """The reasons that block a restore and, if the cluster is to return by itself, that return."""
        page = "\n".join(metrics(member))
        names = [f'restore_blocked{{destination="{self.archive.destination}",'] + ["return_blocked{"] * self.returns
        return {found and found[1] for found in (re.search(re.escape(name) + r'reason="(\w+)"', page) for name in names)}

    def expect_outlook(self, reason, member=None):
        member = member or self.founder
        assert until(lambda: self.outlooks(member) == {reason}, 90, 0.3), f"{self.outlooks(member)} after:\n{member.log()[-3000:]}"

    def expect_keys(self):
        for member in self.members:
            member.wait_until_serving()
            assert served_keys(member) == self.keys, member.log()[-3000:]

    def expect_serving(self):
        self.expect_keys()
        index = int(re.search(rb'"modifiedIndex":(\d+)', self.founder.request("PUT", "/v2/keys/k?value=v")[1])[1])
        assert index > self.v2_index, "a v2 index is repeated"
        self.v2_index = index

    def expect_waiting(self, reason):
        expect_log(self.founder, reason)
        for member in self.members:
            if member.is_running():
                assert until(lambda: "auto-join" in member.log_since_start(), 90, 0.1)
                assert member.request("GET", "/livez")[0] == 200 and member.request("GET", "/readyz")[0] == 503
                try:
                    Client(member.port, 0.3).v3("kv/put", key=b64("early"))
                except (Rejected, *NETWORK):
                    continue
                raise AssertionError(f"{member.name} has acknowledged a write")

    def lose(self, members=None):
        """Kills the members, lets their uploads end, and empties their volumes."""
        members = [member for member in members or self.members if member.process]
        for member in members:
            member.kill()
        for member in members:
            assert until(lambda: subprocess.run(["pgrep", "-f", member.dir + "/"], capture_output=True).returncode, 90, 0.1)
            shutil.rmtree(member.dir, ignore_errors=True)

    def lose_and_start(self):
        self.lose()
        self.start()

    def restore(self, *arguments):
        """Makes the founder the only member of a new cluster, which the others join when they start."""
        name, url = self.founder.name, self.urls[self.founder.name]
        identity = f"--name={name}", f"--initial-advertise-peer-urls={url}", f"--initial-cluster={name}={url}"
        self.archive.tool("restore", "--data-dir", self.founder.dir, *identity, *arguments)

    def lose_and_recover(self):
        """The cluster returns by itself if it can, and is restored by hand otherwise."""
        self.lose()
        if not self.returns:
            self.restore()
        self.start()
