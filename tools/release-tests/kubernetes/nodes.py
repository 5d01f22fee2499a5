"""Kubernetes clusters on real nodes, for the release tests. The script `node` describes a node and what it needs.

KEEP=1       leaves the cluster running after the test
ATTACH=DIR   makes Cluster.create use such a cluster
"""
import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
import tarfile
import tempfile
import time
from pathlib import Path

import yaml

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
KUBE_BIN = ROOT / ".build-clients/kubernetes/bin"
COREDNS = ROOT / ".build-clients/coredns/bin/coredns"
JOIN_FLAGS = "--ignore-preflight-errors SystemVerification --patches /shared/patches"


class CommandFailed(Exception):
    def __init__(self, result):
        super().__init__(f"{result.args} exited with {result.returncode}: {result.stdout}{result.stderr}")
        self.status, self.stdout, self.stderr = result.returncode, result.stdout, result.stderr


def say(text):
    print("==", time.strftime("%T"), text, flush=True)


def run(*command, input=""):
    result = subprocess.run([str(word) for word in command], input=input, capture_output=True, text=True, timeout=1800)
    if result.returncode:
        raise CommandFailed(result)
    return result.stdout.strip()


def succeeds(function, *arguments):
    try:
        function(*arguments)
        return True
    except CommandFailed:
        return False


def wait_until(description, condition, seconds=600):
    """Returns the condition's first true value. A command that fails counts as false."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            if last := condition():
                return last
        except CommandFailed as failure:
            last = failure
        assert time.monotonic() < deadline, f"timed out waiting until {description}: {last}"
        time.sleep(2)


def code_blocks(document, heading, language="sh"):
    section = (ROOT / document).read_text().split(f"# {heading}\n")[1].split("\n##")[0]
    return re.findall(rf"```{language}\n(.*?)```", section, re.DOTALL)


def image_in(artifacts):
    (archive,) = Path(artifacts).resolve().glob(f"etclite-*-{run('dpkg', '--print-architecture')}.oci.tar")
    return archive


def name_of(archive):
    with tarfile.open(archive) as files:
        return json.load(files.extractfile("index.json"))["manifests"][0]["annotations"]["org.opencontainers.image.ref.name"]


def script(directory, name):
    """The command that runs one of this folder's scripts for the cluster in the directory."""
    return ["env", f"NODES={directory}", f"KUBE_BIN={KUBE_BIN}", f"COREDNS={COREDNS}", HERE / name]


class Node:
    def __init__(self, directory, number):
        self.name, self.address = f"node{number}", f"192.0.2.1{number}"
        self.root = directory / self.name / "root"
        self.script, self.number = script(directory, "node"), str(number)

    def start(self):
        run(*self.script, "start", self.number)

    def stop(self):
        """Kills all of the node's processes at once. Its disk stays."""
        run(*self.script, "stop", self.number)

    def run(self, *command, input=""):
        return run(*self.script, "run", self.number, *command, input=input)

    def popen(self, *command, **options):
        return subprocess.Popen([*self.script, "run", self.number, *command], **options)

    def shell(self, text, input="", **variables):
        settings = [f"{name}={value}" for name, value in variables.items()]
        return self.run("env", *settings, "bash", "-euo", "pipefail", "-c", "cd\n" + text, input=input)

    def load(self, *archives):
        for archive in archives:
            self.run("ctr", "-n", "k8s.io", "images", "import", f"/shared/images/{archive}")

    def mounted(self, path):
        """Where this process finds a path of the running node, even below one of the node's mounts."""
        return Path("/proc", (self.root.parent / "pid").read_text().split()[0], "root" + path)


class Cluster:
    def __init__(self, directory, image, count):
        self.directory, self.shared, self.image = directory, directory / "shared", image
        self.nodes = [Node(directory, number + 1) for number in range(count)]

    @classmethod
    @contextlib.contextmanager
    def boot(cls, archive, nodes):
        """Nodes on which kubeadm has not run. They have Kubernetes' images, and etclite's archive in /root."""
        cluster = cls(Path(tempfile.mkdtemp(prefix="nodes-", dir="/var/tmp")), name_of(archive), nodes)
        say(f"starting {nodes} nodes in {cluster.directory}")
        # The nodes would outlive a process that ends without an exception.
        signal.signal(signal.SIGTERM, signal.default_int_handler)
        try:
            cluster.start_nodes()
            for node in cluster.nodes:
                shutil.copy(archive, node.root / "root")
            yield cluster
        except BaseException:
            cluster.save_logs()
            raise
        finally:
            if "KEEP" not in os.environ:
                cluster.destroy()

    @classmethod
    @contextlib.contextmanager
    def create(cls, archive, nodes=1):
        """A cluster with DNS and volumes. The first node runs the control plane on etclite, and all nodes run Pods."""
        if "ATTACH" in os.environ:
            directory = Path(os.environ["ATTACH"])
            yield cls(directory, name_of(archive), len(list(directory.glob("node?"))))
            return
        with cls.boot(archive, nodes) as cluster:
            cluster.load(archive)
            cluster.run_kubeadm()
            cluster.start_addons()
            yield cluster

    def start_nodes(self):
        run(*script(self.directory, "make-images"))
        (self.shared / "bin").mkdir()
        (self.shared / "patches").mkdir()
        # A restart would only add to the load that made the probe fail. The store keeps kubeadm's probes, which are under test.
        for name in "kube-apiserver", "kube-controller-manager", "kube-scheduler":
            patch = {"spec": {"containers": [{"name": name, "livenessProbe": None, "startupProbe": None}]}}
            (self.shared / f"patches/{name}.json").write_text(json.dumps(patch))
        for node in self.nodes:
            node.start()
            node.load(*os.listdir(self.shared / "images"))

    def configuration(self, settings):
        """The input of `kubeadm init`, with the settings added to its ClusterConfiguration."""
        documents = {document["kind"]: document for document in yaml.safe_load_all((HERE / "kubeadm.yaml").read_text())}
        documents["ClusterConfiguration"] |= {"kubernetesVersion": run(KUBE_BIN / "kubeadm", "version", "-o", "short")} | settings
        return yaml.safe_dump_all(documents.values())

    def run_kubeadm(self):
        first, tag = self.nodes[0], "10" + self.image.split(":")[1]
        self.tag(self.image, f"localhost/etclite/etcd:{tag}")
        store = {"etcd": {"local": {"imageRepository": "localhost/etclite", "imageTag": tag}}}
        first.shell("cat >kubeadm.yaml; kubeadm init --config kubeadm.yaml --skip-phases addon/kube-proxy", self.configuration(store))
        self.start_proxy()
        join = first.shell("kubeadm token create --print-join-command")
        for node in self.nodes[1:]:
            node.shell(f"{join} {JOIN_FLAGS}")
        self.kubectl("wait", "nodes", "--all", "--for", "condition=Ready", "--timeout", "10m")

    def start_proxy(self):
        """Without a request, kube-proxy starves on a busy machine. Adding one later restarts it, and it then loses its Services."""
        manifest = self.nodes[0].shell("kubeadm init phase addon kube-proxy --config kubeadm.yaml --print-manifest")
        *others, daemons = yaml.safe_load_all(manifest)
        daemons["spec"]["template"]["spec"]["containers"][0]["resources"] = {"requests": {"cpu": "100m"}}
        self.kubectl("create", "--filename", "-", input=yaml.safe_dump_all([*others, daemons]))

    def start_addons(self):
        shutil.copy(self.nodes[0].root / "etc/kubernetes/admin.conf", self.shared / "provisioner.conf")
        self.kubectl("apply", "--filename", "-", input=(HERE / "addons.yaml").read_text())
        for node in self.nodes:
            (node.root / "etc/resolv.conf").write_text("nameserver 10.96.0.10\n")
            wait_until(f"{node.name} resolves Services", lambda: node.run("getent", "hosts", "kubernetes.default.svc.cluster.local"))

    def kubectl(self, *arguments, input=""):
        return self.nodes[0].run("kubectl", *arguments, input=input)

    def helm(self, *arguments, input=""):
        return self.nodes[0].run("helm", *arguments, input=input)

    def load(self, archive, *tags):
        """Adds or replaces an image on all nodes, and returns its name."""
        name = name_of(archive)
        with tempfile.NamedTemporaryFile(dir=self.shared / "images") as copy:
            shutil.copy(archive, copy.name)
            for node in self.nodes:
                node.load(Path(copy.name).name)
        for tag in tags:
            self.tag(name, tag)
        return name

    def tag(self, image, tag):
        for node in self.nodes:
            node.run("ctr", "-n", "k8s.io", "images", "tag", "--force", image, tag)

    def install(self, artifacts):
        """Puts the tarball's programs on the PATH of all nodes."""
        if "ATTACH" not in os.environ:
            (tarball,) = Path(artifacts).glob(f"etclite-*-linux-{run('dpkg', '--print-architecture')}.tar.gz")
            run("tar", "-xzf", tarball, "-C", self.shared, "--strip-components", 1)

    def volume(self, namespace, claim):
        """The directory of a bound claim."""
        metadata = json.loads(self.kubectl("-n", namespace, "get", "persistentvolumeclaim", claim, "-o", "json"))["metadata"]
        (node,) = (node for node in self.nodes if node.name == metadata["annotations"]["volume.kubernetes.io/selected-node"])
        return node.mounted(f"/shared/volumes/{metadata['uid']}")

    def save_logs(self):
        logs = Path(tempfile.mkdtemp(prefix="node-logs-"))
        for node in self.nodes:
            succeeds(run, "cp", "-a", node.root / "var/log", logs / node.name)
        say(f"the nodes' logs are in {logs}")

    def destroy(self):
        run(*script(self.directory, "node"), "destroy")
        run("rm", "-rf", "--one-file-system", self.directory)
