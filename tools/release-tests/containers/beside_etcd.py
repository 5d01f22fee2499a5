"""The two ways to try etclite on a kubeadm node that keeps its etcd."""
import shutil

from kubeadm import ETCDCTL, documented, start_first_node
from runtime import Container, code_blocks, succeeds, wait_until


def test_recorder(network, image, programs):
    node = start_first_node(network, "recorded", programs)
    node.components.append("etclite-recorder")
    # In place of the first documented command, which needs containerd.
    node.registry[image.name] = image
    shutil.copy("tools/packaging/etclite-recorder.yaml", node.folder("/root"))
    node.shell(code_blocks("docs/recorder.md", "As a static Pod")[0].splitlines()[1])
    node.shell("kubectl -n kube-system create serviceaccount default; kubectl create --dry-run=server -f etclite-recorder.yaml")
    node.sync()
    node.wait_until_ready()
    pod = node.pods["etclite-recorder"]

    node.pods.pop("etcd").stop("KILL")
    wait_until("the recorder reports the outage", lambda: not pod.passes("readinessProbe"))
    assert pod.is_live()
    node.shell("kubeadm certs renew etcd-healthcheck-client --config kubeadm.yaml")
    node.sync()
    node.wait_until_ready()

    wait_until("the API server has reconnected", lambda: succeeds(node.shell, "kubectl get configmaps"))
    node.shell("""kubectl create namespace shop
        kubectl -n shop create configmap settings --from-literal tea=3
        kubectl -n shop delete configmap settings""")
    history = "etcliteutl history . --v3 /registry/configmaps/shop/settings".split()
    wait_until("the deletion is recorded", lambda: "delete" in pod.enter(*history))
    pod.enter("bash", "-ec", code_blocks("docs/recorder.md", "Undo a deletion")[0].strip() + " --yes")
    assert node.shell("kubectl -n shop get configmap settings -o jsonpath={.data.tea}") == "3"
    assert node.shell("find /var/lib/etclite-recorder -mindepth 1 -maxdepth 1 -perm /077") == ""
    assert pod.stop() == 0
    node.kill()


def test_events(network, image, programs):
    node = start_first_node(network, "trial", programs)
    start, switch, end = documented("A trial with Events")
    mounts = [(node.folder(path), path, "rw") for path in ("/etc/kubernetes", "/var/lib")]
    # The node has no systemd. The test of the package starts the unit.
    command = ["bash", "-ec", start.split("printf")[0] + "exec $command"]
    store = Container(node, image, command, {"address": node.address}, mounts)
    store.start()
    ours = ETCDCTL.replace("127.0.0.1:2379", f"{node.address}:2479")
    for name, block in ("during", switch), ("after", end):
        node.shell(block, address=node.address)
        node.sync()
        node.wait_until_ready()
        node.shell("kubectl create -f -", f"apiVersion: v1\nkind: Event\nmetadata: {{name: {name}}}\ninvolvedObject: {{}}")
        found = [bool(node.shell(f"{tool} get --keys-only /registry/events/default/{name}")) for tool in (ours, ETCDCTL)]
        assert found == [name == "during", name == "after"]
    store.stop()
    node.wait_until_ready()
    node.kill()
