"""Runs the members of the compose file and of the StatefulSet."""
import base64
import json
import os
import shutil
from pathlib import Path

from kubeadm import start_first_node
from kubelet import Pod
from runtime import Container, Host, code_blocks, run, say, succeeds, wait_until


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


def apply_statefulset(node, image):
    """Follows the documentation, and returns the StatefulSet and its Secret as the API server stores them."""
    file = shutil.copy("tools/packaging/statefulset.yaml", node.folder("/root"))
    assert f"image: {image.name}\n" in Path(file).read_text(), f"the StatefulSet must name {image.name}"
    node.shell("kubectl create namespace store; kubectl label namespace store pod-security.kubernetes.io/warn=restricted")
    strict = 'kubectl() { command kubectl --warnings-as-errors "$@"; }\n'
    node.shell(strict + code_blocks("docs/install.md", "StatefulSet")[0], namespace="store", image=image.name)

    def get(name):
        return json.loads(node.shell(f"kubectl -n store get {name} -o json"))

    spec = get("statefulset/etclite")["spec"]
    service = get(f"service/{spec['serviceName']}")["spec"]
    # With these, Kubernetes starts pods and publishes their names as this test does, without waiting for readiness.
    assert spec["podManagementPolicy"] == "Parallel" and service["publishNotReadyAddresses"] and service["clusterIP"] == "None"
    assert service["selector"] == get("service/etclite")["spec"]["selector"] == spec["template"]["metadata"]["labels"]
    return spec, {"etclite-tls": get("secret/etclite-tls")["data"]}


def make_volume(host, volume, group, secrets):
    """A volume belongs to root and to the pod's fsGroup."""
    folder = host.folder(volume["name"])
    os.chown(folder, 0, group)
    folder.chmod(0o2775)
    if secret := volume.get("secret"):
        for name, value in secrets[secret["secretName"]].items():
            (folder / name).write_bytes(base64.b64decode(value))
            (folder / name).chmod(secret["defaultMode"])
    return folder


def make_pod(network, image, name, spec, secrets):
    host, pod = Host(network, f"{name}.{spec['serviceName']}.store.svc"), spec["template"]["spec"]
    volumes = pod["volumes"] + [claim["metadata"] for claim in spec["volumeClaimTemplates"]]
    folders = {volume["name"]: make_volume(host, volume, pod["securityContext"]["fsGroup"], secrets) for volume in volumes}
    return Pod(host, image, {"metadata": {"name": name, "namespace": "store"}, "spec": pod}, folders)


def ports_require_certificates(node, member):
    def admits(port, name):
        files, address = node.folder("/root"), f"etclite.store.svc:{port}"
        options = ["--cacert", files / "ca.crt", "--resolve", f"{address}:{member.host.address}"]
        options += ["--cert", files / f"{name}.crt", "--key", files / f"{name}.key"] if name else []
        return succeeds(node.get, f"https://{address}/version", *options)

    assert admits(2379, "client") and not admits(2379, None)
    assert admits(2380, "etclite-member") and not admits(2380, "client") and not admits(2380, None)


def lost_volume_is_replaced(members):
    first, _, lost = members
    lost.stop()
    shutil.rmtree(data_directory(lost))
    lost.environment["ETCD_INITIAL_CLUSTER_STATE"] = "existing"
    lost.start()
    assert lost.process.wait(240) != 0
    listed = json.loads(first.execute("etcdctl", "member", "list", "-w", "json"))["members"]
    old = next(member for member in listed if member["name"] == lost.manifest["metadata"]["name"])
    for change in (["remove", f"{old['ID']:x}"], ["add", old["name"], "--peer-urls", *old["peerURLs"]]):
        wait_until(f"member {change[0]} succeeds", lambda: succeeds(first.execute, "etcdctl", "member", *change))
    move(lost)
    check(members, "replaced a lost volume")


def test_statefulset(network, image, programs):
    node = start_first_node(network, "kubernetes", programs)
    spec, secrets = apply_statefulset(node, image)
    node.kill()
    members = [make_pod(network, image, f"etclite-{ordinal}", spec, secrets) for ordinal in range(spec["replicas"])]
    exercise(members)
    ports_require_certificates(node, members[0])
    lost_volume_is_replaced(members)
    for member in members:
        member.stop()
