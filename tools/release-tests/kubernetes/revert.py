"""Undoes bad changes on real nodes with the commands of docs/kubernetes-undo.md. Usage: revert.py ARTIFACTS [SCENARIO...]"""
import json
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

from nodes import Cluster, CommandFailed, code_blocks, image_in, say, wait_until

NAMESPACE = "undo"
OBJECTS = "configmap/settings secret/login deployment/web widget/main"
PKI = "/etc/kubernetes/pki/etcd"
STORE = f"--endpoints https://127.0.0.1:2379 --cacert {PKI}/ca.crt --cert {PKI}/healthcheck-client.crt --key {PKI}/healthcheck-client.key"
# Every password begins with this word. The second form is its base64.
SECRET_TEXTS = ["hunter", "aHVudGVy"]
CHART = {
    "Chart.yaml": "{apiVersion: v2, name: shop, version: 1.0.0}",
    "crds/widgets.yaml": """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, kind: Widget}
  versions:
  - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
""",
    # Each upgrade changes every field that the tests overwrite, and so conflicts with any other manager of one.
    "templates/shop.yaml": r"""
apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data: {mode: "good{{ .Release.Revision }}", page: "<a href='x'>\\ & $HOME é 😀\n\t</a>"}
---
apiVersion: v1
kind: Secret
metadata: {name: login}
data: {password: {{ print "hunter" .Release.Revision | b64enc }} }
---
apiVersion: example.com/v1
kind: Widget
metadata: {name: main}
spec: {size: {{ .Release.Revision }}, rules: [{weight: 0.5}, {weight: 2}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
      - name: web
        image: localhost/busybox:{{ add1 (mod .Release.Revision 2) }}
        command: [sleep, "100000"]
        env: [{name: FIRST, value: a}, {name: SECOND, value: $(FIRST)}]
        envFrom: [{configMapRef: {name: settings}}]
""",
}


class Shop:
    """A Helm release, and its state at the start of a scenario."""

    def __init__(self, cluster):
        self.node = cluster.nodes[0]
        for name, text in CHART.items():
            path = cluster.shared / "undo-chart" / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        self.since = self.original = None

    def kubectl(self, line, input=""):
        return self.node.shell(f"kubectl -n {NAMESPACE} {line}", input)

    def upgrade(self):
        self.node.shell(f"helm upgrade --install shop /shared/undo-chart -n {NAMESPACE} --create-namespace --server-side=true")
        self.kubectl("rollout status deployment/web")

    def mark(self):
        self.since = f"@{self.revision()}"
        self.original = self.state()

    def revision(self):
        return json.loads(self.node.shell(f"etclitectl {STORE} get x -w json"))["header"]["revision"]

    def state(self):
        def settings(item):
            metadata = {"labels": {}, "annotations": {}} | item["metadata"]
            metadata["annotations"].pop("deployment.kubernetes.io/revision", None)
            managers = {entry["manager"]: entry["fieldsV1"] for entry in metadata["managedFields"] if entry.get("subresource") != "status"}
            return item.get("data"), item.get("spec"), metadata["labels"], metadata["annotations"], managers

        return [settings(item) for item in json.loads(self.kubectl(f"get {OBJECTS} -o json --show-managed-fields"))["items"]]

    def set_mode(self, manager="kubectl-patch"):
        self.kubectl(f"patch configmap settings --field-manager {manager} -p 'data: {{mode: bad}}'")

    def overwrite(self):
        self.kubectl("replace -f -", self.kubectl("create configmap settings --from-literal 'mode=<bad>' --dry-run=client -o json"))
        self.kubectl("apply -f -", self.kubectl("create secret generic login --from-literal password=hunterX --dry-run=client -o json"))
        self.kubectl("set image deployment/web web=localhost/missing:1")
        self.kubectl("set env deployment/web FIRST- THIRD=c")
        self.kubectl("patch deployment web -p 'spec: {template: {metadata: {annotations: {a/b: c}}}}'")
        self.kubectl("scale deployment/web --replicas 2")
        self.kubectl("patch widget main --type merge -p 'spec: {size: 0, rules: [{weight: 1.5}]}'")

    def run(self, command, status=0, answer="y\n"):
        """Runs a command of the document for this release, and returns all of its output."""
        command = command.replace("--since 10m -n shop", f"--since {self.since} -n {NAMESPACE}")
        try:
            actual, output = 0, self.node.shell("exec 2>&1\n" + command, answer, node=self.node.name)
        except CommandFailed as failure:
            actual, output = failure.status, failure.stdout
        print(output, flush=True)
        assert actual == status, f"{command} exited with {actual}"
        assert not any(text in output for text in SECRET_TEXTS), "the output has a Secret's data"
        return output

    def changed(self):
        return self.run("etclitectl kube changed --since 10m -n shop")

    def revert(self, flags="--wait 2s", **options):
        return self.run(f"{code_blocks('docs/kubernetes-undo.md', 'Put it back')[0].strip()} {flags}", **options)


def script_command(wait):
    return code_blocks("docs/kubernetes-undo.md", "Without kubectl")[0].replace("--script", f"--wait {wait} --script")


def from_history(shop):
    shop.overwrite()
    changes = shop.changed()
    assert changes.count("  index ") == 4 and "localhost/missing:1  (by kubectl-set)" in changes and "status" not in changes
    bad = shop.state()
    shop.revert(answer="n\n", status=1)
    shop.revert("--dry-run")
    assert shop.state() == bad
    between = shop.node.run("date", "--utc", "+%FT%T.%NZ")
    shop.revert("")
    assert "0 to patch" in shop.revert()
    shop.since = between
    assert "an earlier revert" in shop.revert(status=1)


def from_recording(shop):
    directory = shop.node.run("mktemp", "--directory")
    # The recorder ends when its standard input is closed.
    command = f"etcliteutl record {STORE} --data-dir {directory} & read -r; kill $!; wait"
    with shop.node.popen("bash", "-c", command, stdin=subprocess.PIPE):
        wait_until("the recorder has a copy", lambda: shop.node.shell(f"etclitectl kube get ns {NAMESPACE} --source {directory}"))
        shop.mark()
        shop.overwrite()
        assert f"Searched {directory}" in shop.revert(f"--wait 2s --source {directory}")


def without_kubectl(shop):
    shop.overwrite()
    assert "--script" in shop.run(script_command("2s").split("--script")[0], status=1)
    assert "Done" in shop.run(script_command("2s"))


def against_a_controller(shop):
    def reconcile():
        wait_until("the value is back", lambda: shop.state() == shop.original)
        shop.set_mode("argocd-controller")

    shop.set_mode("argocd-controller")
    with ThreadPoolExecutor() as pool:
        pool.submit(reconcile)
        assert "argocd-controller has set other values again" in shop.revert("--wait 10m", status=1)
        pool.submit(reconcile)
        assert "Not back: configmaps settings" in shop.run(script_command("30s"), status=1)
    shop.revert()


def pod_with_bad_variable(shop):
    shop.set_mode()
    shop.kubectl("delete pods --all")
    wait_until("a Pod has the bad value", lambda: "mode=bad" in shop.kubectl("exec deployment/web -- env"))
    pod = shop.kubectl("get pods -o jsonpath={.items[0].metadata.name}")
    assert pod in shop.revert("--wait 2s configmap settings").split("need a restart")[1]


def autoscaled(shop):
    shop.kubectl("autoscale deployment/web --min 2 --max 2")
    wait_until("the autoscaler has acted", lambda: shop.kubectl("get hpa web -o jsonpath={.status.lastScaleTime}"))
    shop.kubectl("set image deployment/web web=localhost/missing:1")
    assert "a controller may have written it" in shop.changed()
    assert "left  deployments web" in shop.revert("--wait 2s deployment web")
    shop.kubectl("scale deployment/web --current-replicas 2 --replicas 0")
    assert "-> 0  (by" in shop.changed() and "replicas: 0 -> " in shop.revert("--dry-run")
    shop.kubectl("delete hpa web")
    shop.kubectl("scale deployment/web --replicas 1")


def rejected_by_validation(shop):
    shop.kubectl("create secret generic sealed --from-literal password=hunter1")
    shop.mark()
    shop.kubectl("patch secret sealed -p '{\"immutable\": true, \"stringData\": {\"password\": \"hunter2\"}}'")
    shop.set_mode()
    assert "field is immutable" in shop.revert("--dry-run")
    assert "rejected  secrets sealed" in shop.revert(status=1)
    shop.kubectl("delete secret sealed")


def pruned_configmap(shop):
    shop.kubectl("create configmap next --from-literal mode=bad")
    shop.kubectl("patch deployment web --type json -p '[{op: add, path: /spec/template/spec/containers/0/envFrom/0/configMapRef/name, value: next}]'")
    shop.kubectl("delete configmap settings")
    undelete = shop.revert(status=1).split("First create that, or run:")[1].splitlines()[1]
    shop.run(undelete + " --wait 2s")
    shop.revert()
    shop.kubectl("delete configmap next")


def helm_upgrade(shop):
    shop.upgrade()
    upgraded = shop.state()
    rollback = shop.changed().split("To undo Helm's upgrade: ")[1].splitlines()[0]
    assert rollback in shop.revert(status=1) and shop.state() == upgraded
    shop.run(rollback)


SCENARIOS = [from_history, from_recording, without_kubectl, against_a_controller, pod_with_bad_variable, autoscaled,
             rejected_by_validation, pruned_configmap, helm_upgrade]


def main(artifacts, *names):
    with Cluster.create(image_in(artifacts), nodes=1) as cluster:
        cluster.install(artifacts)
        shop = Shop(cluster)
        shop.upgrade()
        scenarios = {scenario.__name__: scenario for scenario in SCENARIOS}
        for name in names or scenarios:
            say(name)
            shop.mark()
            scenarios[name](shop)
            assert shop.state() == shop.original, f"{shop.state()} differs from {shop.original}"
            shop.upgrade()


if __name__ == "__main__":
    main(*sys.argv[1:])
