"""Runs the Helm chart and the commands of docs/helm.md on three real nodes: chart.py ARTIFACTS [SCENARIO...]

Each scenario has its own namespace. During every fault, a client checks its writes, a lease and a watch through the Service.

JOBS=N         runs that many scenarios at once; they mostly wait
PREVIOUS=DIR   has the chart and the image of the previous release, for the scenario previous-release
"""
import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
import traceback
from multiprocessing.pool import ThreadPool
from pathlib import Path

from bucket import Bucket, install_programs
from nodes import HERE, Cluster, CommandFailed, code_blocks, image_in, name_of, say, succeeds, wait_until

MEMBERS = "-l app.kubernetes.io/name=etclite"
BUCKET = "An archive in a bucket"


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
        self.bucket, self.variables = None, {"PASSWORD": "first: $(pass) word"}
        self.create_namespace()

    def create_namespace(self):
        self.shell("""install -m 600 /etc/kubernetes/admin.conf $KUBECONFIG
            kubectl config set-context --current --namespace $NAMESPACE
            kubectl create namespace $NAMESPACE
            kubectl label namespace $NAMESPACE pod-security.kubernetes.io/enforce=restricted""")

    def shell(self, text, input=""):
        variables = {"KUBECONFIG": f"{self.directory}/config", "NAMESPACE": self.namespace, "CHART": "./chart.tgz", "IMAGE": self.image}
        return self.cluster.nodes[0].shell(f"cd {self.directory}\n{text}", input, **variables, **self.variables)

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

    def expect_log(self, pattern, pod="etclite-0"):
        wait_until(f"{pod} logs {pattern}", lambda: re.search(pattern, self.shell(f"kubectl logs {pod}")))

    def pass_test(self):
        """DNS may still have the old address of a member that has just moved."""
        wait_until("helm test passes", lambda: self.shell("helm test etclite"), seconds=90)

    def describe(self):
        pods = "-l app.kubernetes.io/instance=etclite"
        return self.shell(f"kubectl get pods,pvc -o wide; kubectl logs {pods} --all-containers --ignore-errors --prefix --tail 30 || true")

    def remove(self):
        if self.client:
            self.client.process.communicate()
        self.shell("kubectl delete namespace $NAMESPACE --wait=false --ignore-not-found")
        if self.bucket:
            self.bucket.stop()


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
            release.expect_log(reason, pod)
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


def root_password_precedes_the_first_client(release):
    """A sole member in plain text has neither a certificate nor another member to keep strangers out."""
    def expect_closed():
        read = """curl -sS -m 2 -d '{"key": "YQ==", "serializable": true}' http://$address:2379/v3/kv/range"""
        ask = f"address=$(kubectl get pod etclite-0 -o jsonpath={{.status.podIP}}); {read}"

        def is_rejected():
            answer = release.shell(ask)
            assert "header" not in answer, f"an anonymous client was served: {answer}"
            return "user name is empty" in answer

        wait_until("an anonymous client is rejected", is_rejected)
        wait_until("the member is ready", release.ready)

    install = "helm install etclite $CHART --set image=$IMAGE,replicas=1,tls.clients=false,auth.existingSecret=etclite-root"
    release.follow("A root password")
    release.shell(install)
    expect_closed()
    release.follow("A root password", 1)
    release.pass_test()
    release.follow("Back up")
    release.follow("A lost volume")
    expect_closed()
    assert release.ctl("user list")["users"] == ["root"]

    release.follow("Uninstall")
    release.shell(install + ",restore.path=/tmp/backup.db --set 'extraArgs={--initial-cluster-state=existing}'")
    release.shell(code_blocks("docs/helm.md", "Restore")[0].split("\n", 1)[1])
    expect_closed()
    assert release.ctl("user list")["users"] == ["etclite-client", "root"]

    release.shell("kubectl exec etclite-0 -- sh -c 'etclitectl auth disable && etclitectl user delete root'")
    release.follow("A root password", 2)
    expect_closed()
    assert "root" in release.ctl("user list")["users"]


def create_secrets(release, encryption="right"):
    release.shell("cat >rclone.conf", release.bucket.configuration(encryption))
    release.follow("A root password")
    release.follow(BUCKET)


def install_with_bucket(release, options=""):
    """Does not wait. The short interval only saves time."""
    command = code_blocks("docs/helm.md", BUCKET)[2]
    release.shell(command.replace("--wait", f"--set 'extraArgs={{--archive-interval=5s}}' {options}"))
    release.save_certificates()


def found_with_bucket(release, options=""):
    release.bucket = Bucket(release.cluster.nodes[0])
    release.bucket.start()
    create_secrets(release)
    release.follow(BUCKET, 1)
    install_with_bucket(release, "--wait " + options)


def start_with_bucket(release):
    """The client is a user too, so it works only as long as its user and its role exist."""
    found_with_bucket(release)
    release.follow("A root password", 1)
    release.ctl("user add alice:hers")
    release.ctl("user grant-role alice app")
    release.connect("ca.crt", "tls.crt", "tls.key")
    release.check("installed")


def wait_for_upload(release):
    """Returns the log index that the bucket has reached."""
    release.revision()
    index = release.ctl("endpoint status")[0]["Status"]["raftIndex"]
    scrape = f"for ip in $(kubectl get pods {MEMBERS} -o jsonpath='{{..podIP}}'); do curl -sS -m 10 http://$ip:2381/metrics; done"
    sample = r'etclite_archive_newest_index{destination="remote"} (\S+)'
    wait_until("the bucket has all writes", lambda: any(float(each) >= index for each in re.findall(sample, release.shell(scrape))))
    return index


@contextlib.contextmanager
def lost_namespace(release):
    """Deletes the namespace, and lets the body install again. Then the keys and the users must be back."""
    with release.client.paused() as revision:
        wait_for_upload(release)
        before = release.ctl("get any")["header"]["cluster_id"]
        release.shell("kubectl delete namespace $NAMESPACE")
        release.client.ask("expect_restore")
        release.create_namespace()
        # The commands in the Pods log in with the Secret's password, so that one must replace the restored one.
        release.variables["PASSWORD"] += "!"
        yield
        wait_until("the members are ready", lambda: len(release.ready()) == 3)
        header = release.ctl("get any")["header"]
        assert header["cluster_id"] != before and header["revision"] > revision, header
    release.check("returned from the bucket")
    as_alice = "kubectl exec etclite-0 -- env ETCDCTL_USER=alice:hers etclitectl get"
    assert release.shell(f"{as_alice} /leased")
    release.expect_failure(f"{as_alice} other", "permission denied")


def install_again(release, encryption="right"):
    create_secrets(release, encryption)
    install_with_bucket(release)
    release.client.ask("load_certificates")


def expect_no_founding(release, reason):
    # The reason is repeated every 15 s or so, which is longer than a founding takes.
    release.expect_log(f"(?s){reason}.*{reason}")
    for pod, status in release.containers().items():
        release.shell(f"kubectl exec {pod} -- test ! -e data/member/log.db")
        assert not status["ready"] and status["restartCount"] == 0, status
        assert "not-for-logs" not in release.shell(f"kubectl logs {pod}")


def deleted_namespace_returns_twice(release):
    start_with_bucket(release)
    for _ in range(2):
        with lost_namespace(release):
            install_again(release)
    release.pass_test()
    release.follow("Back up")
    release.follow(BUCKET, 3)


def return_waits_while_the_bucket_is_down(release):
    start_with_bucket(release)
    with lost_namespace(release):
        release.bucket.stop()
        install_again(release)
        expect_no_founding(release, "cannot list")
        release.bucket.start()


def return_waits_for_the_right_encryption_password(release):
    start_with_bucket(release)
    with lost_namespace(release):
        files = release.bucket.files()
        install_again(release, encryption="wrong")
        expect_no_founding(release, "wrong password or path")
        assert release.bucket.files() == files
        release.shell("kubectl delete secret etclite-root etclite-rclone")
        create_secrets(release)
        release.shell(f"kubectl delete pods {MEMBERS}")


def chosen_moment_returns_under_any_user_id(release):
    """As on OpenShift, the image does not know the user."""
    found_with_bucket(release, "--set replicas=1,fixedUserID=false,podSecurityContext.runAsUser=100068,podSecurityContext.fsGroup=100068")
    release.ctl("put colour blue")
    index = wait_for_upload(release)
    release.ctl("put colour red")
    release.follow(BUCKET, 3)
    report = release.shell("RCLONE_CONFIG=rclone.conf etcliteutl verify --archive-remote vault:$NAMESPACE/etclite --json")
    release.variables |= {"WHEN": index, "TIMELINE": json.loads(report)["timelines"][0]["timeline"]}
    release.follow("Return to an earlier point in time")
    assert release.shell("kubectl exec etclite-0 -- etclitectl get colour --print-value-only") == "blue"


def previous_release_is_upgraded_rolled_back_and_finalized(release):
    previous, new = Path(os.environ["PREVIOUS"]), release.image
    assert name_of(image_in(previous)) != new, "both images have the same name; set the version of this release"
    old = release.cluster.load(image_in(previous))
    shutil.copy(chart_in(previous), release.cluster.shared / release.namespace / "previous.tgz")

    def check(step, image):
        members = release.check(step)
        for pod in release.ready():
            assert f"etclite Version: {image.split(':')[1]}" in release.shell(f"kubectl exec {pod} -- etclite --version")
        release.pass_test()
        return members

    release.shell(f"helm install etclite previous.tgz --set image={old} --wait")
    release.save_certificates()
    release.connect("ca.crt", "tls.crt", "tls.key")
    members = check("installed the previous release", old)
    release.shell("helm upgrade etclite $CHART --reuse-values --dry-run=server")
    release.follow("Upgrade")
    assert check("upgraded", new) == members
    release.shell("helm rollback etclite --wait --timeout 10m")
    assert check("rolled back", old) == members
    release.follow("Upgrade")
    assert check("upgraded again", new) == members
    wait_until("the upgrade is finalized", lambda: release.shell("kubectl exec etclite-0 -- etclitectl upgrade finalize --yes"))
    release.shell("kubectl delete pod etclite-1")
    assert check("finalized", new) == members
    status = release.ctl("upgrade status", "etclite-1")
    assert status["format"] == status["target"], status


def failed_growth_is_not_rolled_back_to_one_member(release):
    release.install("replicas=1", "tls.clients=false")
    release.connect()
    release.expect_failure("helm upgrade etclite $CHART --reuse-values --set fullnameOverride=other", "cannot be renamed")
    release.shell("helm upgrade etclite $CHART --reuse-values; helm rollback etclite --wait")
    spec = {"storageClassName": "absent", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data-etclite-2"}, "spec": spec}
    release.shell("kubectl create -f -", json.dumps(claim))
    grow = "helm upgrade etclite $CHART --reuse-values --set replicas=3 --rollback-on-failure --timeout 30s"
    release.expect_failure(grow, "no-rollback-while-other-members-run")
    release.check("kept the second member", 2)
    release.shell("kubectl delete pvc data-etclite-2; kubectl delete pod etclite-2; helm rollback etclite 4 --wait")
    release.check("raised to three")

    release.ctl(f"member remove {release.ctl('get any', 'etclite-2')['header']['member_id']:x}")
    release.expect_log("kubectl delete pvc data-etclite-2", "etclite-2")


def running_release_moves_to_another_ca(release):
    release.install()
    release.save_certificates()
    release.shell("cp ca.crt trusted.crt")
    release.connect("trusted.crt", "tls.crt", "tls.key")
    members = release.check("installed")
    release.follow("Certificates")
    release.expect_failure("helm upgrade etclite $CHART --reuse-values --set tls.existingSecret=etclite-tls", "lacks the CA")
    release.follow("Move to your own CA")
    release.shell("cp both.crt trusted.crt; cp client.crt tls.crt; cp client.key tls.key")
    release.client.ask("load_certificates")
    release.follow("Move to your own CA", 1)
    assert release.check("moved") == members
    release.shell("kubectl exec etclite-0 -- cat /etc/etclite/tls/ca.crt | cmp - ca.crt")


def generated_certificates_are_renewed(release):
    members, old = release.start(), release.shell("cat ca.crt")
    release.follow("Renew the chart's certificates")
    release.save_certificates()
    release.client.ask("load_certificates")
    assert release.check("renewed") == members and release.shell("cat ca.crt") != old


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
    "root-password": root_password_precedes_the_first_client,
    "bucket-twice": deleted_namespace_returns_twice,
    "bucket-down": return_waits_while_the_bucket_is_down,
    "bucket-wrong-password": return_waits_for_the_right_encryption_password,
    "bucket-earlier": chosen_moment_returns_under_any_user_id,
    "previous-release": previous_release_is_upgraded_rolled_back_and_finalized,
    "failed-growth": failed_growth_is_not_rolled_back_to_one_member,
    "own-ca": running_release_moves_to_another_ca,
    "renewal": generated_certificates_are_renewed,
}


def chart_in(artifacts):
    (chart,) = Path(artifacts).glob("etclite-*.tgz")
    return chart


def passes(cluster, chart, name):
    """Runs a scenario. With KEEP, one that fails leaves its namespace."""
    release = Release(cluster, chart, name)
    try:
        SCENARIOS[name](release)
    except Exception:
        say(f"{name} FAILED\n{traceback.format_exc()}{release.describe()}")
        if "KEEP" not in os.environ:
            release.remove()
        return False
    release.remove()
    say(f"{name} passed")
    return True


def main(artifacts, *names):
    if not set(names) <= set(SCENARIOS):
        sys.exit(f"error: choose among the scenarios {', '.join(SCENARIOS)}")
    chart, names = chart_in(artifacts), names or list(SCENARIOS)
    if "previous-release" in names and "PREVIOUS" not in os.environ:
        sys.exit("error: set PREVIOUS to the artifacts of the previous release, or run tools/release test-chart")
    with Cluster.create(image_in(artifacts), nodes=3) as cluster:
        cluster.install(artifacts)
        install_programs(cluster)
        # Unlike an executor, this pool does not wait for its threads after an interruption.
        with ThreadPool(int(os.environ.get("JOBS", 1))) as pool:
            results = pool.map(lambda name: passes(cluster, chart, name), names, chunksize=1)
        assert all(results), f"failed: {[name for name, passed in zip(names, results) if not passed]}"


if __name__ == "__main__":
    main(*sys.argv[1:])
