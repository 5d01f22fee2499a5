"""Takes a control plane through the procedures of docs/migration.md."""
import json
import shutil

from kubelet import Node
from runtime import code_blocks, say, succeeds, wait_until

# The last Kubernetes for which kubeadm chooses etcd 3.5.
CONFIGURATION = """
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
nodeRegistration: {{criSocket: "unix:///none"}}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v1.33.0
controlPlaneEndpoint: {endpoint}
encryptionAlgorithm: ECDSA-P256
"""
NODE = """
apiVersion: v1
kind: Node
metadata: {{name: {name}, annotations: {{kubeadm.alpha.kubernetes.io/cri-socket: "unix:///none"}}}}
"""
ETCDCTL = "cd /etc/kubernetes/pki/etcd; etclitectl --endpoints https://127.0.0.1:2379 --cacert ca.crt --cert peer.crt --key peer.key"


def documented(heading):
    return code_blocks("docs/migration.md", heading)


def init_phases(node, endpoint, *phases):
    (node.folder("/root") / "kubeadm.yaml").write_text(CONFIGURATION.format(endpoint=endpoint))
    for phase in phases:
        node.shell(f"kubeadm init phase {phase} --config kubeadm.yaml")


def start_first_node(network, name, programs):
    node = Node(network, name, programs, ["etcd", "kube-apiserver"])
    init_phases(node, node.address, "certs all", "kubeconfig all", "etcd local", "control-plane all")
    node.sync()
    node.wait_until_ready()
    node.shell("kubectl --kubeconfig /etc/kubernetes/super-admin.conf create -f -", NODE.format(name=name))
    init_phases(node, node.address, "upload-config all", "bootstrap-token")
    return node


class ControlPlane:
    """Three members. Only the first node runs its API server."""

    def __init__(self, network, image, programs):
        self.first = start_first_node(network, "node-1", programs)
        wait_until("the pods are mirrored", self.first.mirror)
        self.nodes = [self.first] + [Node(network, name, programs, ["etcd"]) for name in ("node-2", "node-3")]
        (self.variables,) = documented("Name the image")
        name = self.first.shell(self.variables + "echo $repository/etcd:$tag")
        assert name.endswith(":10" + image.name.split(":")[1]), f"docs/migration.md must have the tag for {image.name}"
        for node in self.nodes:
            node.registry[name] = image
        for node in self.nodes[1:]:
            self.prepare(node)
            self.join(node)
        self.first.shell("""kubectl create namespace shop
            kubectl -n shop create secret generic token --from-literal a=1
            kubectl -n shop create deployment web --image web""")
        self.write("first")

    def prepare(self, node):
        shared = shutil.ignore_patterns("apiserver*", "server.*", "peer.*")
        pki = "/etc/kubernetes/pki"
        shutil.copytree(self.first.folder(pki), node.folder(pki), ignore=shared, dirs_exist_ok=True)
        init_phases(node, self.first.address, "certs all", "kubeconfig all", "control-plane apiserver")
        node.shell("kubectl create -f -", NODE.format(name=node.name))

    def join(self, node):
        node.kubeadm("join phase etcd-join --control-plane")

    def follow(self, block, nodes=None):
        cluster = ",".join(f"{node.name}=https://{node.address}:2380" for node in self.nodes)
        for node in nodes or self.nodes:
            node.shell(self.variables + block, name=node.name, peer_url=f"https://{node.address}:2380", cluster=cluster)
            node.sync()

    def objects(self):
        items = json.loads(self.first.shell("kubectl -n shop get configmaps,secrets,deployments -o json"))["items"]
        assert len(items) >= 3
        return items

    def members(self):
        return json.loads(self.first.shell(f"{ETCDCTL} member list -w json"))["members"]

    def write(self, name):
        self.first.shell(f"kubectl -n shop create configmap {name}")
        self.expected = self.objects()

    def check(self, step, is_etclite=True):
        """Every probe passes, the objects have their UIDs and versions, and another one can be written."""
        for node in self.nodes:
            node.sync()
        for node in self.nodes:
            node.wait_until_ready()
            assert ("etclite_" in node.get("http://127.0.0.1:2381/metrics")) == is_etclite, node.name
        wait_until("the API server has reconnected", lambda: succeeds(self.objects))
        assert self.objects() == self.expected
        self.write(step)
        say(f"kubeadm: {step}")

    def migrate(self, step):
        members = self.members()
        self.follow(*documented("Change the manifests"))
        self.check(step)
        assert self.members() == members
        probe = self.first.pods["etcd"].spec["startupProbe"]
        assert probe["failureThreshold"] * probe["periodSeconds"] == 24 * 3600

    def upgrade(self, flags=""):
        # These phases need a container runtime or a kubelet.
        return self.first.kubeadm(f"upgrade apply v1.34.0 --yes --skip-phases preflight,kubelet-config,addon,post-upgrade {flags}")

    def export(self, block):
        leader = next(node for node in self.nodes if "\netcd_server_is_leader 1" in node.get("http://127.0.0.1:2381/metrics"))
        leader.shell(block)
        for node in set(self.nodes) - {leader}:
            shutil.copy(leader.folder("/root") / "saved.db", node.folder("/root"))

    def go_back(self, keeps_writes):
        forget, stop_api, export, stop_store, restore, start = documented("Go back to etcd")
        self.follow(forget, [self.first])
        self.follow(stop_api)
        if keeps_writes:
            self.export(export)
        self.follow(stop_store)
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


def unfinished_import_can_be_undone(plane):
    plane.follow(*documented("Change the manifests"), [plane.first])
    pod = plane.first.pods["etcd"]
    wait_until("the member waits", lambda: "waiting for a majority" in pod.log.read_text())
    assert pod.passes("livenessProbe") and not pod.passes("readinessProbe")
    _, stop_api, _, stop_store, _, start = documented("Go back to etcd")
    for block in (stop_api, stop_store, *documented("Undoing an import"), start):
        plane.follow(block, [plane.first])
    plane.check("abandoned", is_etclite=False)


def undo_returns_to_the_import(plane):
    before = plane.expected
    plane.migrate("imported")
    plane.go_back(keeps_writes=False)
    plane.expected = before
    plane.check("undone", is_etclite=False)


def objects_survive_a_crash(plane):
    # The new API server has no cache, and reads every object from the store.
    for node in plane.nodes:
        node.kill()
    plane.check("restarted")


def upgrades_keep_etclite(plane):
    node, pod = plane.first, plane.first.pods["etcd"]

    def copies():
        return list(node.folder("/etc/kubernetes/tmp").rglob("tree.db"))

    def served_certificate():
        return node.shell("{ openssl s_client -connect 127.0.0.1:2379 || true; } | openssl x509")

    plane.upgrade("--etcd-upgrade=false")
    old = served_certificate()
    plane.follow(*documented("Upgrade, join and reset"))
    wait_until("the new certificate is served", lambda: served_certificate() != old)
    assert node.pods["etcd"] is pod and not copies()
    plane.check("upgraded-as-documented")

    assert "Skipping etcd upgrade" in plane.upgrade()
    assert node.pods["etcd"] is pod and copies()
    plane.check("upgraded-without-flag-and-configuration")

    plane.follow(*documented("Tell kubeadm"), [node])
    plane.upgrade()
    assert "--import-etcd" not in node.pods["etcd"].command
    plane.check("upgraded-without-flag")


def node_resets_and_joins(plane):
    node = plane.nodes[2]
    node.shell("kubeadm reset phase remove-etcd-member; rm /etc/kubernetes/manifests/etcd.yaml")
    node.sync()
    assert len(plane.members()) == 2 and not list(node.data.iterdir())
    plane.join(node)
    assert [member.get("isLearner", False) for member in plane.members()] == [False] * 3
    plane.check("reset-and-joined")


def etcd_leaves_our_files_alone(plane):
    # One member was imported, and the other has joined.
    for node in plane.nodes[1:]:
        plane.follow("mv /etc/kubernetes/manifests/etcd.yaml .", [node])
        checksums = "find /var/lib/etcd -type f -exec sha256sum {} + | sort"
        before = node.shell(checksums)
        plane.follow("cd /etc/kubernetes; cp etcd-original.yaml manifests/etcd.yaml", [node])
        assert node.pods["etcd"].process.wait(240) != 0
        assert node.shell(checksums) == before
        plane.follow("mv etcd.yaml /etc/kubernetes/manifests", [node])
        plane.check(f"etcd-rejected-on-{node.name}")


def export_keeps_later_writes(plane):
    plane.go_back(keeps_writes=True)
    plane.check("exported", is_etclite=False)
    assert "etclite" not in plane.first.shell("kubectl -n kube-system get configmap kubeadm-config -o yaml")


def test(network, image, programs):
    plane = ControlPlane(network, image, programs)
    plane.check("initialised", is_etclite=False)
    unfinished_import_can_be_undone(plane)
    undo_returns_to_the_import(plane)
    plane.migrate("imported-again")
    objects_survive_a_crash(plane)
    upgrades_keep_etclite(plane)
    node_resets_and_joins(plane)
    etcd_leaves_our_files_alone(plane)
    export_keeps_later_writes(plane)
    plane.migrate("imported-after-export")
    for node in plane.nodes:
        node.kill()
