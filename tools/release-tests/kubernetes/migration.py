"""Takes a control plane with etcd 3.5 through docs/recorder.md and docs/migration.md: migration.py ARTIFACTS

ETCD_BIN   directory with etcd and etcdutl
"""
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import yaml

from nodes import JOIN_FLAGS, ROOT, Cluster, code_blocks, image_in, say, succeeds, wait_until

# The last Kubernetes for which kubeadm chooses etcd 3.5. Its images are the current programs under older tags.
OLD_VERSION = "v1.33.0"
ETCDCTL = "cd /etc/kubernetes/pki/etcd; etclitectl --endpoints https://127.0.0.1:2379 --cacert ca.crt --cert peer.crt --key peer.key"


def documented(heading):
    return code_blocks("docs/migration.md", heading)


def process(node, name):
    """The process ID and the arguments, or nothing if the program does not run."""
    return node.shell(f"pgrep --list-full -x {name} || true").split()


def get(node, path, port=2381):
    return node.run("curl", "--silent", "--fail", "--max-time", "15", f"http://127.0.0.1:{port}/{path}")


def store_has_logged(node, text):
    return succeeds(node.shell, f"grep -r '{text}' /var/log/pods/kube-system_etcd-*")


class ControlPlane:
    """It starts with one node. Only that one runs the controllers and the scheduler."""

    def __init__(self, cluster):
        self.cluster, self.first, self.nodes = cluster, cluster.nodes[0], cluster.nodes[:1]
        self.version = self.first.shell("kubeadm version -o short")
        (self.variables,) = documented("Name the image")

    def tag_images(self, archive):
        name = self.first.shell(self.variables + "echo $repository/etcd:$tag")
        assert name.endswith(":10" + self.cluster.image.split(":")[1]), f"docs/migration.md must have the tag for {self.cluster.image}"
        self.cluster.load(archive, name)
        lists = (self.first.shell(f"kubeadm config images list --kubernetes-version {version}") for version in (self.version, OLD_VERSION))
        for current, old in zip(*map(str.split, lists)):
            if current != old:
                self.cluster.tag(current, old)

    def start(self):
        configuration = self.cluster.configuration({"kubernetesVersion": OLD_VERSION, "proxy": {"disabled": True}})
        self.first.shell("cat >kubeadm.yaml; kubeadm init --config kubeadm.yaml --ignore-preflight-errors KubeletVersion", configuration)
        self.first.shell("""kubectl create namespace shop
            kubectl -n shop create secret generic token --from-literal a=1
            kubectl -n shop create deployment web --image localhost/busybox:1 --replicas 0
            kubectl -n shop wait deployment web --for condition=Available --timeout 10m
            kubectl -n shop wait configmap kube-root-ca.crt --for create --timeout 10m""")

    def join(self, node):
        command = self.first.shell(*code_blocks("docs/kubeadm.md", "Add a control plane"))
        node.shell(f"{command} {JOIN_FLAGS} --ignore-preflight-errors KubeletVersion")
        node.shell("rm /etc/kubernetes/manifests/kube-{controller-manager,scheduler}.yaml")
        self.nodes.append(node)

    def follow(self, block, nodes=None, stops=None):
        """Runs a block on the nodes, and waits for the end of the program that it stops."""
        cluster = ",".join(f"{node.name}=https://{node.address}:2380" for node in self.nodes)
        for node in nodes or self.nodes:
            node.shell(self.variables + block, name=node.name, peer_url=f"https://{node.address}:2380", cluster=cluster)
        if stops:
            wait_until(f"{stops} has stopped", lambda: not any(process(node, stops) for node in nodes or self.nodes))

    def reboot(self):
        for node in self.nodes:
            node.stop()
        for node in self.nodes:
            node.start()

    def objects(self):
        items = json.loads(self.first.shell("kubectl -n shop get configmaps,secrets,deployments -o json"))["items"]
        assert len(items) >= 3
        return items

    def members(self):
        return json.loads(self.first.shell(f"{ETCDCTL} member list -w json"))["members"]

    def write(self, name):
        manifest = self.first.shell(f"kubectl -n shop create configmap {name} --dry-run=client --validate=false -o yaml")
        wait_until("a write succeeds", lambda: self.first.shell("kubectl apply --validate=false -f -", manifest))
        self.expected = wait_until("the API server answers", self.objects)

    def check(self, step, is_etclite=True):
        """Every member is ready, the objects have their UIDs and versions, and another one can be written."""
        for node in self.nodes:
            wait_until(f"{node.name} is ready", lambda: ("etclite_" in get(node, "metrics")) == is_etclite and get(node, "readyz"))
        assert wait_until("the API server has reconnected", self.objects) == self.expected
        self.write(step)
        say(step)

    def migrate(self, step):
        members = self.members()
        self.follow(*documented("Change the manifests"))
        self.check(step)
        assert self.members() == members
        probe = yaml.safe_load(self.first.shell("cat /etc/kubernetes/manifests/etcd.yaml"))["spec"]["containers"][0]["startupProbe"]
        assert probe["failureThreshold"] * probe["periodSeconds"] == 24 * 3600

    def upgrade(self, flags=""):
        self.first.shell("kubectl wait nodes --all --for condition=Ready --timeout 10m")
        # The preflight checks reject the made-up old version.
        flags += " --skip-phases preflight --patches /shared/patches"
        return self.first.shell(f"kubeadm upgrade apply {self.version} --yes {flags} 2>&1")

    def export(self, block):
        leader = next(node for node in self.nodes if "\netcd_server_is_leader 1" in get(node, "metrics"))
        leader.shell(block)
        for node in set(self.nodes) - {leader}:
            shutil.copy(leader.root / "root/saved.db", node.root / "root")

    def go_back(self, keeps_writes):
        forget, stop_api, export, stop_store, restore, start = documented("Go back to etcd")
        self.follow(forget, [self.first])
        self.follow(stop_api, stops="kube-apiserver")
        if keeps_writes:
            self.export(export)
        self.follow(stop_store, stops="etcd")
        if keeps_writes:
            self.follow(restore)
        else:
            # As after a kill between the import's two renames.
            self.nodes[1].shell("cd /var/lib/etcd; mv member member.import")
            # As after an import that the remains of an earlier one rejected.
            self.nodes[2].shell("cd /var/lib/etcd; rm -r member; mv etcd-original/member .; mkdir etcd-original/member")
            self.follow(*documented("Undoing an import"))
            self.nodes[2].shell("rmdir /var/lib/etcd/etcd-original/member")
        self.follow(start)


def recorder_outlasts_etcd_and_undeletes(plane):
    node, (stop, start) = plane.first, code_blocks("docs/kubeadm.md", "Stop and start")

    def in_pod(command):
        return plane.cluster.kubectl("-n", "kube-system", "exec", f"etclite-recorder-{node.name}", "--", "bash", "-ec", command)

    def passes(probe):
        request = container[probe]["httpGet"]
        port = {port["name"]: port["containerPort"] for port in container["ports"]}.get(request["port"], request["port"])
        return succeeds(get, node, request["path"].lstrip("/"), port)

    manifest = shutil.copy(ROOT / "tools/packaging/etclite-recorder.yaml", node.root / "root")
    (container,) = yaml.safe_load(Path(manifest).read_text())["spec"]["containers"]
    node.shell(*code_blocks("docs/recorder.md", "As a static Pod"))
    wait_until("the recorder is ready", lambda: passes("readinessProbe"))
    node.shell(stop)
    wait_until("the recorder reports the outage", lambda: not passes("readinessProbe"))
    assert passes("livenessProbe")
    node.shell("kubeadm certs renew etcd-healthcheck-client --config kubeadm.yaml\n" + start)
    wait_until("both have reconnected", lambda: passes("readinessProbe") and plane.objects())

    node.shell("kubectl -n shop create configmap settings --from-literal tea=3; kubectl -n shop delete configmap settings")
    wait_until("the deletion is recorded", lambda: "delete" in in_pod("etcliteutl history . --v3 /registry/configmaps/shop/settings"))
    in_pod(code_blocks("docs/recorder.md", "Undo a deletion")[0].strip() + " --yes")
    assert node.shell("kubectl -n shop get configmap settings -o jsonpath={.data.tea}") == "3"
    assert node.shell("find /var/lib/etclite-recorder -mindepth 1 -maxdepth 1 -perm /077") == ""
    node.shell("rm /etc/kubernetes/manifests/etclite-recorder.yaml")
    say("recorded")


def trial_moves_only_its_own_events(plane):
    node, (start, switch, end) = plane.first, documented("A trial with Events")
    # The node has no systemd. The test of the package starts the unit.
    script = start.split("printf")[0] + "$command &>/var/log/events.log & read -r; kill $!; wait"
    ours = ETCDCTL.replace("127.0.0.1:2379", f"{node.address}:2479")
    with node.popen("env", f"address={node.address}", "bash", "-c", script, stdin=subprocess.PIPE):
        for name, block in ("during", switch), ("after", end):
            old = process(node, "kube-apiserver")
            node.shell(block, address=node.address)
            wait_until("the API server has restarted", lambda: process(node, "kube-apiserver") != old and plane.objects())
            node.shell("kubectl create -f -", f"apiVersion: v1\nkind: Event\nmetadata: {{name: {name}}}\ninvolvedObject: {{}}")
            found = [bool(node.shell(f"{tool} get --keys-only /registry/events/default/{name}")) for tool in (ours, ETCDCTL)]
            assert found == [name == "during", name == "after"]
    wait_until("the API server is ready without etclite", lambda: node.shell("kubectl get --raw /readyz"))
    say("tried with Events")


def etcd_grows_to_three_members(plane):
    plane.write("first")
    for node in plane.cluster.nodes[1:]:
        plane.join(node)
    plane.check("initialised", is_etclite=False)


def unfinished_import_can_be_undone(plane):
    node = plane.first
    plane.follow(*documented("Change the manifests"), [node])
    wait_until("the member waits", lambda: store_has_logged(node, "waiting for a majority"))
    assert succeeds(get, node, "livez") and not succeeds(get, node, "readyz")
    _, stop_api, _, stop_store, _, start = documented("Go back to etcd")
    plane.follow(stop_api, [node], stops="kube-apiserver")
    plane.follow(stop_store, [node], stops="etcd")
    plane.follow(*documented("Undoing an import"), [node])
    plane.follow(start, [node])
    plane.check("abandoned", is_etclite=False)


def undo_returns_to_the_import(plane):
    before = plane.expected
    plane.migrate("imported")
    plane.go_back(keeps_writes=False)
    plane.reboot()
    plane.expected = before
    plane.check("undone", is_etclite=False)


def objects_survive_a_crash(plane):
    plane.migrate("imported-again")
    # The new API server has no cache, and reads every object from the store.
    plane.reboot()
    plane.check("restarted")


def upgrades_keep_etclite(plane):
    node, member = plane.first, process(plane.first, "etcd")

    def copies():
        return list((node.root / "etc/kubernetes/tmp").rglob("tree.db"))

    def served_certificate():
        return node.shell("{ openssl s_client -connect 127.0.0.1:2379 || true; } | openssl x509")

    plane.upgrade("--etcd-upgrade=false")
    old = served_certificate()
    plane.follow(*documented("Upgrade, join and reset"))
    wait_until("the new certificate is served", lambda: served_certificate() != old)
    assert process(node, "etcd") == member and not copies()
    plane.check("upgraded-as-documented")

    assert "Skipping etcd upgrade" in plane.upgrade()
    assert process(node, "etcd") == member and copies()
    plane.check("upgraded-without-flag-and-configuration")

    plane.follow(*documented("Tell kubeadm"), [node])
    plane.upgrade()
    plane.check("upgraded-without-flag")
    assert "--import-etcd" not in process(node, "etcd")


def node_resets_and_joins(plane):
    node = plane.nodes.pop()
    node.shell("kubeadm reset --force")
    assert len(plane.members()) == 2 and not list((node.root / "var/lib/etcd").iterdir())
    plane.cluster.kubectl("delete", "node", node.name)
    plane.join(node)
    assert [member.get("isLearner", False) for member in plane.members()] == [False] * 3
    plane.check("reset-and-joined")


def etcd_leaves_our_files_alone(plane):
    # One member was imported, and the other has joined.
    for node in plane.nodes[1:]:
        plane.follow("mv /etc/kubernetes/manifests/etcd.yaml .", [node], stops="etcd")
        checksums = "find /var/lib/etcd -type f -exec sha256sum {} + | sort"
        before = node.shell(checksums)
        node.shell("cd /etc/kubernetes; cp etcd-original.yaml manifests/etcd.yaml")
        wait_until("etcd has failed", lambda: store_has_logged(node, "failed to open database"))
        assert node.shell(checksums) == before
        node.shell("mv etcd.yaml /etc/kubernetes/manifests")
        plane.check(f"etcd-rejected-on-{node.name}")


def export_keeps_later_writes(plane):
    plane.go_back(keeps_writes=True)
    plane.check("exported", is_etclite=False)
    assert "etclite" not in plane.first.shell("kubectl -n kube-system get configmap kubeadm-config -o yaml")
    plane.migrate("imported-after-export")


STEPS = [
    recorder_outlasts_etcd_and_undeletes, trial_moves_only_its_own_events, etcd_grows_to_three_members, unfinished_import_can_be_undone,
    undo_returns_to_the_import, objects_survive_a_crash, upgrades_keep_etclite, node_resets_and_joins, etcd_leaves_our_files_alone,
    export_keeps_later_writes,
]


def main(artifacts):
    with Cluster.boot(image_in(artifacts), nodes=3) as cluster:
        cluster.install(artifacts)
        shutil.copy(Path(os.environ["ETCD_BIN"], "etcdutl"), cluster.shared / "bin")
        plane = ControlPlane(cluster)
        plane.tag_images(image_in(artifacts))
        plane.start()
        for step in STEPS:
            step(plane)


if __name__ == "__main__":
    main(*sys.argv[1:])
