"""Runs every code block of docs/kubeadm.md on two control plane nodes: kubeadm.py ARTIFACTS"""
import json
import re
import shutil
import sys
from concurrent.futures import ThreadPoolExecutor

import yaml

from nodes import JOIN_FLAGS, ROOT, Cluster, code_blocks, image_in, say, succeeds, wait_until

PAGE = "docs/kubeadm.md"
# Two control planes need leader election. The long lease is for an overloaded machine.
ELECTION = {"extraArgs": [{"name": "leader-elect-lease-duration", "value": "50s"}, {"name": "leader-elect-renew-deadline", "value": "45s"}]}


def documented(heading, language="sh"):
    return code_blocks(PAGE, heading, language)


class Operator:
    """A reader of the page, who notes the blocks that have not run and the ConfigMaps that must exist."""

    def __init__(self, cluster):
        self.cluster, self.nodes = cluster, cluster.nodes
        self.first, self.second = cluster.nodes
        self.settings = [documented("Prepare each node")[0], documented("A shell")[2]]
        self.unused = set(re.findall(r"```sh\n(.*?)```", (ROOT / PAGE).read_text(), re.DOTALL))
        self.written = set()

    def run_without_settings(self, host, *blocks, **options):
        self.unused -= set(blocks)
        return host.shell("".join(blocks), **options)

    def run(self, host, *blocks, **options):
        return self.run_without_settings(host, *self.settings, *blocks, **options)

    def while_stopped(self, nodes, *blocks):
        stop, start = documented("Stop and start")
        with ThreadPoolExecutor() as pool:
            for step in [stop], ["! curl -s http://127.0.0.1:2381/livez"], blocks, [start]:
                list(pool.map(lambda node: self.run(node, *step), nodes))

    def join(self):
        self.second.shell(f"{self.run(self.first, *documented('Add a control plane'))} {JOIN_FLAGS}")

    def check(self, step, nodes):
        """These nodes are the voters, and the cache of each one's API server has exactly the writes so far."""
        members = json.loads(self.run(self.first, "etclitectl member list -w json"))["members"]
        assert {member["name"]: member.get("isLearner", False) for member in members} == {node.name: False for node in nodes}
        manifest = json.dumps({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": step, "labels": {"step": step}}})
        wait_until("a write succeeds", lambda: self.cluster.kubectl("apply", "--validate=false", "-f", "-", input=manifest))
        self.written.add(step)
        for node in nodes:
            wait_until(f"{node.name} has {self.written}", lambda: cached_steps(node) == self.written)
        say(step)


def cached_steps(node):
    path = "/api/v1/configmaps?labelSelector=step&resourceVersion=0"
    items = json.loads(node.run("kubectl", "--server", f"https://{node.address}:6443", "get", "--raw", path))["items"]
    return {item["metadata"]["name"] for item in items}


def flags_of(node):
    return node.shell("pgrep --list-full -x etcd").split()


def image_of(node):
    return node.shell(f"kubectl -n kube-system get pod etcd-{node.name} -o 'jsonpath={{.spec.containers[0].image}}'")


def init_starts_etclite(operator):
    for node in operator.nodes:
        operator.run(node, *documented("Prepare each node"))
    settings = yaml.safe_load(*documented("Create a cluster", "yaml")) | {"controllerManager": ELECTION, "scheduler": ELECTION}
    (operator.first.root / "root/kubeadm.yaml").write_text(operator.cluster.configuration(settings))
    operator.run(operator.first, *documented("Create a cluster"))
    operator.check("created", [operator.first])


def joined_node_votes(operator):
    operator.join()
    operator.check("joined", operator.nodes)


def new_flag_reaches_the_members(operator):
    add, edit = documented("Set a flag")
    for node in operator.nodes:
        operator.while_stopped([node], add)
        assert "--history-retention=72h" in flags_of(node)
    operator.check("flag-set", operator.nodes)
    _, _, *lines = documented("Set a flag", "yaml")[0].splitlines()
    (operator.first.root / "root/typed").write_text("".join(f"    {line}\n" for line in lines))
    operator.run(operator.first, edit, KUBE_EDITOR="sed -i '/^      local:/r /root/typed'")


def upgrade_changes_the_image(operator):
    """The same program under another tag. tools/release-tests/previous_release.py tests two different ones."""
    change, status = documented("Upgrade etclite")
    operator.settings.append("tag=199.0.0\n")
    for node in operator.nodes:
        operator.run(node, documented("Prepare each node")[1])
        operator.while_stopped([node], change)
    operator.check("upgraded", operator.nodes)
    operator.run(operator.first, *code_blocks("docs/migration.md", "Tell kubeadm"))
    for node in operator.nodes:
        assert node.name in operator.run(operator.first, status)
        wait_until(f"{node.name} runs the new image", lambda: image_of(node).endswith(":199.0.0"))


def restore_reaches_caches_and_kubelets(operator):
    def start(name):
        operator.first.shell(f"kubectl create deployment {name} --image localhost/busybox:1 -- httpd -f -r {name}")
        wait_until(f"{name} runs", lambda: runs(name))

    def runs(name):
        return succeeds(operator.first.run, "pgrep", "-f", f"^httpd -f -r {name}")

    start("earlier")
    operator.run(operator.first, *documented("Back up"))
    shutil.copy(operator.first.root / "root/backup.db", operator.second.root / "root")
    operator.first.shell("kubectl delete deployment earlier")
    start("later")
    wait_until("the deleted Pod has stopped", lambda: not runs("earlier"))
    operator.check("backed-up", operator.nodes)

    operator.while_stopped(operator.nodes, *documented("Restore"))
    operator.written.remove("backed-up")
    operator.check("restored", operator.nodes)
    wait_until("the Pods are those of the backup", lambda: runs("earlier") and not runs("later"))
    start("restored")


def survivor_continues_alone(operator):
    operator.second.stop()
    # A kubelet that has never reached the API stops no Pod.
    operator.first.stop()
    operator.first.start()
    wait_until("the survivor runs", lambda: flags_of(operator.first))
    assert not succeeds(operator.run, operator.first, "etclitectl endpoint health")
    for block in documented("A lost quorum"):
        operator.while_stopped([operator.first], block)
    assert "--force-new-cluster" not in flags_of(operator.first)
    operator.check("forced", [operator.first])


def replacement_has_the_new_flag_and_image(operator):
    remove, reset = documented("Replace a member")
    operator.run(operator.first, remove, node=operator.second.name)
    # The old member has to stay down.
    (operator.second.root / "etc/kubelet.enabled").unlink()
    operator.second.start()
    operator.run(operator.second, reset)
    operator.join()
    operator.check("replaced", operator.nodes)
    assert "--history-retention=72h" in flags_of(operator.second)
    wait_until("the new member has the new image", lambda: image_of(operator.second).endswith(":199.0.0"))


def removal_leaves_the_other_member(operator):
    """After the lost quorum, the same block found no member to remove."""
    remove, _ = documented("Replace a member")
    wait_until("the member is removed", lambda: operator.run(operator.first, remove, node=operator.second.name))
    operator.check("removed", [operator.first])


def shells_need_no_settings_for_kube(operator):
    deleted, enter, settings = documented("A shell")

    def on_node(block):
        return operator.run_without_settings(operator.first, "exec 2>&1\n", block)

    def in_pod(block):
        return operator.run_without_settings(operator.first, enter, input="exec 2>&1\n" + block, node=operator.first.name)

    operator.first.shell("kubectl create configmap mistake; kubectl delete configmap mistake")
    wait_until("the Pod can be entered", lambda: in_pod("echo yes"))
    for shell in on_node, in_pod:
        output = shell(deleted)
        assert "mistake" in output and "/etc/kubernetes/pki/etcd" in output, output
        output = shell("! etclitectl member list")
        assert all(flag in output for flag in ("--cacert", "--cert", "--key")), output
        assert "is healthy" in shell(settings + "etclitectl endpoint health")
    say("both shells work")


STEPS = [
    init_starts_etclite, shells_need_no_settings_for_kube, joined_node_votes, new_flag_reaches_the_members, upgrade_changes_the_image,
    restore_reaches_caches_and_kubelets, survivor_continues_alone, replacement_has_the_new_flag_and_image, removal_leaves_the_other_member,
]


def main(artifacts):
    with Cluster.boot(image_in(artifacts), nodes=2) as cluster:
        cluster.install(artifacts)
        operator = Operator(cluster)
        for step in STEPS:
            step(operator)
        assert not operator.unused, f"no step ran these blocks of {PAGE}: {operator.unused}"


if __name__ == "__main__":
    main(*sys.argv[1:])
