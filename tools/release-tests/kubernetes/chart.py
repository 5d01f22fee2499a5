"""Runs the Helm chart and the commands of docs/helm.md on three real nodes: chart.py ARTIFACTS [SCENARIO...]

Each scenario has its own namespace. During every fault, a client checks its writes, a lease and a watch through the Service.
"""
import contextlib
import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

from nodes import HERE, Cluster, CommandFailed, code_blocks, image_in, say, succeeds, wait_until

MEMBERS = "-l app.kubernetes.io/name=etclite"


class Client:
    """A running chart_client.py."""

    def __init__(self, node, *arguments):
        self.process = node.popen("python3", *arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def ask(self, method):
        print(method, file=self.process.stdin, flush=True)
        answer = self.process.stdout.readline()
        assert answer, "the client has failed; its reason is above"
        return answer.strip()

    @contextlib.contextmanager
    def paused(self):
        """For the steps that promise only the writes which were copied before them."""
        yield int(self.ask("pause"))
        self.ask("resume")


class Release:
    """The release etclite in a new namespace, with a working directory on the first node."""

    def __init__(self, cluster, chart, namespace):
        self.cluster, self.namespace, self.image, self.client = cluster, namespace, cluster.image, None
        self.directory = f"/shared/{namespace}"
        files = cluster.shared / namespace
        files.mkdir(exist_ok=True)
        shutil.copy(chart, files / "chart.tgz")
        shutil.copy(HERE / "chart_client.py", files)
        self.shell("""install -m 600 /etc/kubernetes/admin.conf $KUBECONFIG
            kubectl config set-context --current --namespace $NAMESPACE
            kubectl create namespace $NAMESPACE
            kubectl label namespace $NAMESPACE pod-security.kubernetes.io/enforce=restricted""")

    def shell(self, text, input=""):
        variables = {"KUBECONFIG": f"{self.directory}/config", "NAMESPACE": self.namespace, "CHART": "./chart.tgz", "IMAGE": self.image}
        return self.cluster.nodes[0].shell(f"cd {self.directory}\n{text}", input, **variables)

    def follow(self, heading, block=0):
        return self.shell(code_blocks("docs/helm.md", heading)[block])

    def expect_failure(self, command, message):
        try:
            self.shell(command)
        except CommandFailed as failure:
            assert message in failure.stderr, failure
        else:
            raise AssertionError(f"{command} succeeded")

    def install(self, *values):
        self.shell("helm install etclite $CHART --wait --set " + ",".join(["image=$IMAGE", *values]))

    def save_certificates(self):
        self.shell(re.search(r"for file.*?done", self.shell("helm get notes etclite"), re.DOTALL)[0])

    def connect(self, *files):
        url = f"{'https' if files else 'http'}://etclite.{self.namespace}.svc.cluster.local:2379"
        script, *paths = (f"{self.directory}/{name}" for name in ("chart_client.py", *files))
        self.client = Client(self.cluster.nodes[0], script, url, *paths)

    def start(self, *values):
        """Installs three members, starts the client, and returns the members' IDs."""
        self.install(*values)
        self.save_certificates()
        self.connect("ca.crt", "tls.crt", "tls.key")
        return self.check("installed")

    def ctl(self, command, pod="etclite-0"):
        return json.loads(self.shell(f"kubectl exec {pod} -- etclitectl --dial-timeout 30s --command-timeout 30s -w json {command}"))

    def containers(self):
        pods = json.loads(self.shell(f"kubectl get pods {MEMBERS} -o json"))["items"]
        return {pod["metadata"]["name"]: pod["status"].get("containerStatuses", [{}])[0] for pod in pods}

    def container_ids(self):
        return {status["containerID"] for status in self.containers().values()}

    def ready(self):
        return [name for name, status in self.containers().items() if status.get("ready")]

    def check(self, step, count=3):
        """Exactly the Pods are voters, they have the same data, and the client has missed nothing. Returns the IDs by ordinal."""
        names = [f"etclite-{ordinal}" for ordinal in range(count)]
        wait_until(f"{count} members are ready", lambda: self.ready() == names)
        listed = wait_until("the members are listed", lambda: self.ctl("member list"))["members"]
        members = sorted(listed, key=lambda member: member.get("name", ""))
        assert [member.get("name") for member in members] == names and not any(member.get("isLearner") for member in members), members
        report = self.client.ask("check")
        hashes = wait_until("all members answer", lambda: self.ctl(f"endpoint hashkv --cluster --rev {self.revision()}"))
        assert len({(each["HashKV"]["header"]["cluster_id"], each["HashKV"]["hash"]) for each in hashes}) == 1, hashes
        say(f"{self.namespace}: {step}: {report}")
        return [member["ID"] for member in members]

    def revision(self, pod="etclite-0"):
        return self.ctl("get any", pod)["header"]["revision"]

    def describe(self):
        return self.shell(f"kubectl get pods,pvc -o wide; kubectl logs {MEMBERS} --prefix --tail 30 || true")

    def remove(self):
        if self.client:
            self.client.process.communicate()
        self.shell("kubectl delete namespace $NAMESPACE --wait=false")


def defaults_require_certificates_and_limit_evictions(release):
    release.follow("Install")
    assert len(set(release.shell(f"kubectl get pods {MEMBERS} -o jsonpath='{{..nodeName}}'").split())) == 3
    release.save_certificates()

    def admits(port, options=""):
        url = f"https://etclite-0.etclite-peers.$NAMESPACE.svc.cluster.local:{port}/version"
        return succeeds(release.shell, f"curl --fail --cacert ca.crt {options} {url}")

    release.shell("kubectl exec etclite-0 -- cat /etc/etclite/tls/tls.{crt,key} >member.pem")
    client = "--cert tls.crt --key tls.key"
    assert admits(2379, client) and not admits(2379)
    assert admits(2380, "--cert member.pem") and not admits(2380, client) and not admits(2380)

    def evict(pod):
        body = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}})
        return f"kubectl create --raw '/api/v1/namespaces/{release.namespace}/pods/{pod}/eviction?dryRun=All' -f - <<<'{body}'"

    wait_until("an eviction is allowed", lambda: release.shell(evict("etclite-0")))
    keep_down(release, "etclite-2")
    release.expect_failure("helm test etclite", "etclite-test")
    release.expect_failure(evict("etclite-0"), "disruption budget")


def keep_down(release, pod):
    """Stops a member until its Pod is deleted."""
    release.shell(f"kubectl set image pod/{pod} etclite=localhost/absent:1")
    wait_until(f"{pod} is down", lambda: "running" not in release.containers()[pod]["state"])


def rolling_update_keeps_members_and_certificates(release):
    members, containers = release.start(), release.container_ids()
    read_secrets = f"kubectl get secrets {MEMBERS} -o jsonpath='{{..data}}'"
    secrets = release.shell(read_secrets)
    release.image = "localhost/etclite:next"
    release.cluster.tag(release.cluster.image, release.image)
    release.follow("Upgrade")
    assert release.check("updated") == members
    assert not containers & release.container_ids()
    rendered = "helm template etclite $CHART --set image=$IMAGE --show-only templates/secrets.yaml"
    release.expect_failure(f"{rendered} | kubectl apply -f -", "immutable")
    assert secrets and release.shell(read_secrets) == secrets


def deleted_pod_returns_as_the_same_member(release):
    members = release.start()
    for pod in release.ready():
        release.shell(f"kubectl delete pod {pod}")
        assert release.check(f"deleted {pod}") == members


def deleted_claim_gives_a_new_member(release):
    """The first Pod is the hard case: it has founded the cluster, and must not do so again."""
    before = release.start()
    release.follow("A lost volume")
    after = release.check("replaced a volume")
    assert after[0] not in before and after[1:] == before[1:]


def two_empty_members_wait_for_the_operator(release):
    before, empty = release.start(), ["etclite-0", "etclite-1"]

    def expect_waiting(reason):
        for pod in empty:
            wait_until(f"{pod} says why it waits", lambda: re.search(reason, release.shell(f"kubectl logs {pod}")))
        for pod in empty:
            release.shell(f"kubectl exec {pod} -- test ! -e data/member/log.db")
            assert release.containers()[pod]["restartCount"] == 0
        assert not release.ready()

    with release.client.paused() as revision:
        assert release.revision("etclite-2") >= revision
        keep_down(release, "etclite-2")
        release.shell("kubectl delete pvc data-etclite-{0,1} --wait=false; kubectl delete pod etclite-{0,1}")
    expect_waiting(r"no answer from etclite-2 .*may have the cluster's data")
    release.shell("kubectl delete pod etclite-2")
    expect_waiting("the cluster of etclite-2 has no quorum")
    release.follow("A lost quorum")
    after = release.check("continued from the survivor")
    assert after[2] == before[2] and not set(after[:2]) & set(before)


def full_member_leaves_the_service_and_returns(release):
    members, containers = release.start("storage.className=small", "storage.size=256Mi"), release.container_ids()

    def has_left():
        # The member's files have room for more writes, and it frees space by itself.
        release.expect_failure("kubectl exec etclite-0 -- sh -c 'cat /dev/zero >>filler'", "No space left")
        release.shell("kubectl exec -i etclite-1 -- etclitectl put large", input="x" * 1_000_000)
        return release.ready() == ["etclite-1", "etclite-2"]

    wait_until("the full member has left the Service", has_left)
    say(f"{release.namespace}: one is full: {release.client.ask('check')}")
    release.shell("kubectl exec etclite-0 -- rm filler")
    assert release.check("freed space") == members and release.container_ids() == containers


def replicas_rise_freely_and_fall_after_a_removal(release):
    members, containers = release.start(), release.container_ids()
    release.follow("More or fewer members")
    assert release.check("raised to five", 5)[:3] == members
    release.expect_failure("helm upgrade etclite $CHART --reuse-values --set replicas=3", "member remove")
    release.follow("More or fewer members", 1)
    assert release.check("lowered to three") == members and release.container_ids() == containers


def reinstall_continues_on_the_kept_claims(release):
    members = release.start()
    release.shell("helm uninstall etclite --wait")
    wait_until("the Pods are gone", lambda: not release.containers())
    release.expect_failure("helm install etclite $CHART --set image=$IMAGE,replicas=1", "earlier number")
    release.install()
    assert release.check("installed again") == members


def backup_is_restored_once(release):
    before = release.start()
    with release.client.paused():
        release.follow("Back up")
        release.follow("Uninstall")
    release.client.ask("expect_restore")
    release.follow("Restore")
    assert not set(release.check("restored")) & set(before)
    release.follow("A lost volume")
    release.check("replaced the founder's volume")


def archive_is_restored(release):
    spec = {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "archive"}, "spec": spec}
    release.shell("kubectl create -f -", json.dumps(claim))
    before = release.start("archive.volume.persistentVolumeClaim.claimName=archive", "archive.retention=30d")
    with release.client.paused():
        release.ctl("put last yes")
        read = "kubectl exec etclite-0 -- etcliteutl get /archive/etclite last --v3 --raw"
        wait_until("the archive has all writes", lambda: release.shell(read) == "yes")
        release.follow("Uninstall")
    release.client.ask("expect_restore")
    release.follow("Restore", 1)
    assert not set(release.check("restored")) & set(before)
    containers = release.container_ids()
    release.follow("Restore", 2)
    release.check("cleared the value")
    assert release.container_ids() == containers


def sole_member_serves_plain_text_and_grows(release):
    release.install("replicas=1", "tls.clients=false")
    release.shell("helm test etclite")
    release.connect()
    members = release.check("installed", 1)
    release.shell("helm upgrade etclite $CHART --reuse-values --set replicas=3 --wait")
    assert release.check("raised to three")[:1] == members


def rendering_with_an_existing_secret_can_be_applied_twice(release):
    release.follow("Certificates")
    release.follow("Argo CD and `helm template`")
    wait_until("the members are ready", lambda: len(release.ready()) == 3)
    release.follow("Argo CD and `helm template`")
    assert release.shell("kubectl get statefulset etclite -o jsonpath={.metadata.generation}") == "1"
    release.ctl("--endpoints https://etclite.$NAMESPACE.svc:2379 put greeting hello")


SCENARIOS = {
    "defaults": defaults_require_certificates_and_limit_evictions,
    "rolling-update": rolling_update_keeps_members_and_certificates,
    "deleted-pod": deleted_pod_returns_as_the_same_member,
    "deleted-claim": deleted_claim_gives_a_new_member,
    "two-claims": two_empty_members_wait_for_the_operator,
    "full-volume": full_member_leaves_the_service_and_returns,
    "three-to-five": replicas_rise_freely_and_fall_after_a_removal,
    "reinstall": reinstall_continues_on_the_kept_claims,
    "restore-backup": backup_is_restored_once,
    "restore-archive": archive_is_restored,
    "plain-text": sole_member_serves_plain_text_and_grows,
    "template": rendering_with_an_existing_secret_can_be_applied_twice,
}


def main(artifacts, *names):
    if not set(names) <= set(SCENARIOS):
        sys.exit(f"error: choose among the scenarios {', '.join(SCENARIOS)}")
    (chart,) = Path(artifacts).glob("etclite-*.tgz")
    with Cluster.create(image_in(artifacts), nodes=3) as cluster:
        for name in names or SCENARIOS:
            release = Release(cluster, chart, name)
            try:
                SCENARIOS[name](release)
            except Exception:
                print(release.describe())
                raise
            release.remove()
            say(f"{name} passed")


if __name__ == "__main__":
    main(*sys.argv[1:])
