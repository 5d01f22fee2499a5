"""Runs the members of the compose file."""
import json
from pathlib import Path

from runtime import Container, Host, run, say, succeeds, wait_until


def data_directory(member):
    return next(source for source, path, _ in member.mounts if path == "/var/lib/etclite") / "data"


def start(member):
    member.start()
    wait_until(f"{member.host.name} is live", member.is_live)


def move(member):
    """Starts a stopped member at a new address. Packets to the old one vanish."""
    member.host.unplug()
    member.host = Host(member.host.network, member.host.name)
    start(member)


def check(members, step):
    """All become ready without failing a liveness probe, and have the first and the latest write."""
    def are_ready():
        assert all(member.is_live() for member in members)
        return all(member.is_ready() for member in members)

    wait_until(f"the members have {step}", are_ready)
    wait_until("a write succeeds", lambda: succeeds(members[0].execute, "etcdctl", "put", step, "yes"))
    for member in members:
        assert {"started", step} <= set(member.execute("etcdctl", "get", "", "--prefix", "--keys-only").splitlines())
    say(f"the members have {step}")


def exercise(members):
    first, second, third = members
    assert first.execute("id", "-u") != "0"
    start(first)
    assert not first.is_ready() and first.is_live()
    start(second)
    check([first, second], "started")
    start(third)
    check(members, "admitted a late member")

    for member in members:
        member.stop("KILL")
        move(member)
        check(members, f"found {member.host.name} at {member.host.address}")

    for member in members:
        assert member.stop() == 0
    for member in members:
        move(member)
    check(members, "all moved at once")

    third.stop()
    with (data_directory(third) / "member/tree.db").open("r+b") as file:
        file.write(b"corrupt" * 2000)
    start(third)
    check(members, "healed")
    assert "healed from" in third.log.read_text()
    assert third.execute("sqlite3", "-readonly", "data/member/tree.db", "PRAGMA quick_check") == "ok"
    assert "rclone v" in third.execute("rclone", "version")
    third.execute("sh", "-c", "etcdctl snapshot save /tmp/saved.db && etcdutl snapshot status /tmp/saved.db")


class ComposeService(Container):
    def __init__(self, host, image, service):
        super().__init__(host, image, image.config.get("Entrypoint", []) + service["command"], service["environment"])
        self.user, self.health_check = service["user"], service["healthcheck"]["test"]
        assert service["image"] == image.name, f"the compose file must name {image.name}"
        assert "depends_on" not in service and all(port["host_ip"] == "127.0.0.1" for port in service["ports"])
        for volume in service["volumes"]:
            self.add_volume(host.network.directory / volume["source"], volume["target"])
        for path in service["tmpfs"]:
            self.add_volume(host.directory / Path(path).name, path)

    def add_volume(self, source, path):
        """As in Docker, a new volume gets the owner and mode of the image's directory."""
        run("cp", "-aT", f"{self.image.root}{path}", source)
        self.mounts.append((source, path, "rw"))

    def is_live(self):
        return self.is_running

    def is_ready(self):
        return succeeds(self.execute, *self.health_check[1:])


def test_compose(network, image, programs):
    shell = Container(Host(network, "docker"), programs, [], mounts=[(Path("tools/packaging").resolve(), "/mnt", "ro")])
    config = json.loads(shell.execute("docker-compose", "--file", "/mnt/compose.yaml", "config", "--format", "json"))
    members = [ComposeService(Host(network, name), image, service) for name, service in config["services"].items()]
    exercise(members)
    for member in members:
        member.stop()
