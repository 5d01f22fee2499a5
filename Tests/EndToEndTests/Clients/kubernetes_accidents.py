"""Causes accidents in a real control plane, and undoes each with one command: kubernetes_accidents.py ACCIDENT:MOMENT...

Needs kubectl, helm and etclitectl on PATH, KUBECONFIG, ETCDCTL_ENDPOINTS and TMPDIR. A thread stands in for the scheduler and the kubelet.
"""
import itertools
import json
import os
import pathlib
import re
import ssl
import subprocess
import sys
import threading
import time
import urllib.request

STOP_SECONDS = 12
WORK = pathlib.Path(os.environ["TMPDIR"])
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=ssl._create_unverified_context()))


def run(line):
    done = subprocess.run(line, shell=True, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
    assert done.returncode == 0, f"{line}:\n{done.stdout}"
    return done.stdout


CONFIG = json.loads(run("kubectl config view --raw -o json"))


def api(method, path, body=None):
    """Returns {} after an error."""
    headers = {"Authorization": "Bearer " + CONFIG["users"][0]["user"]["token"],
               "Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json"}
    request = urllib.request.Request(CONFIG["clusters"][0]["cluster"]["server"] + path, body and json.dumps(body).encode(), headers, method=method)
    try:
        with OPENER.open(request, timeout=60) as answer:
            return json.load(answer)
    except OSError:
        return {}


def wait(what, condition):
    deadline = time.monotonic() + 240
    while not (result := condition()):
        assert time.monotonic() < deadline, "timeout: " + what
        time.sleep(0.3)
    return result


def pod_path(pod):
    return "/api/v1/namespaces/{namespace}/pods/{name}".format(**pod["metadata"])


def set_status(pod, phase, **more):
    ready = {"type": "Ready", "status": str(phase == "Running"), "lastTransitionTime": time.strftime("%FT%TZ", time.gmtime())}
    return api("PATCH", pod_path(pod) + "/status", {"status": {"phase": phase, "conditions": [ready], **more}})


def kubelet():
    """Binds Pods, runs those whose ConfigMap exists, and takes its time to stop them."""
    stopping, addresses = {}, itertools.count(1)
    while True:
        for pod in api("GET", "/api/v1/pods").get("items", []):
            meta = pod["metadata"]
            if "deletionTimestamp" in meta:
                if time.monotonic() - stopping.setdefault(meta["uid"], time.monotonic()) > STOP_SECONDS:
                    if pod["status"]["phase"] == "Running":
                        set_status(pod, "Failed")
                    api("DELETE", pod_path(pod), {"gracePeriodSeconds": 0, "preconditions": {"uid": meta["uid"]}})
            elif pod["status"]["phase"] != "Pending":
                continue
            elif "nodeName" not in pod["spec"]:
                api("POST", pod_path(pod) + "/binding", {"metadata": {"name": meta["name"]}, "target": {"name": "node"}})
            elif api("GET", f"/api/v1/namespaces/{meta['namespace']}/configmaps/settings"):
                set_status(pod, "Running", podIP="10.1.%d.%d" % divmod(next(addresses), 256))
        time.sleep(0.5)


def pods(namespace, app=None):
    return api("GET", f"/api/v1/namespaces/{namespace}/pods" + (f"?labelSelector=app={app}" if app else "")).get("items", [])


def running(namespace, app=None):
    return [pod for pod in pods(namespace, app) if pod["status"]["phase"] == "Running" and "deletionTimestamp" not in pod["metadata"]]


def manifest(version, kind, name, **fields):
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields}


def template(name, **spec):
    container = {"name": "main", "image": "nginx", "envFrom": [{"configMapRef": {"name": "settings"}}]}
    return {"metadata": {"labels": {"app": name}}, "spec": {"containers": [container], "tolerations": [{"operator": "Exists"}], **spec}}


def workload(kind, name, **spec):
    return manifest("apps/v1", kind, name, spec={"selector": {"matchLabels": {"app": name}}, "template": template(name), **spec})


def application():
    return [manifest("v1", "ConfigMap", "settings", data={"colour": "green"}), manifest("v1", "Secret", "login", data={"password": "cA=="}),
            manifest("v1", "Service", "web", spec={"selector": {"app": "web"}, "ports": [{"port": 80}]}), workload("Deployment", "web", replicas=3)]


def write(path, objects):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("".join(f"---\n{json.dumps(item)}\n" for item in objects))
    return path


# Each accident is a generator. It yields its command, its number of Pods and its kinds, and goes on after the undelete.


def helm(name):
    group, chart = f"{name}.example.com", WORK / name
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
    crds = [manifest("apiextensions.k8s.io/v1", "CustomResourceDefinition", f"{kind.lower()}s.{group}",
                     spec={"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": kind.lower() + "s"}, "versions": [version]})
            for kind in ("Issuer", "Order")]
    write(chart / "Chart.yaml", [{"apiVersion": "v2", "name": "shop", "version": "1.0.0"}])
    write(chart / "templates/all.yaml", application() + crds + [manifest("rbac.authorization.k8s.io/v1", "ClusterRole", name)])
    run(f"helm install {name} {chart} -n {name} --create-namespace && helm upgrade {name} {chart} -n {name}")
    wait("the CRD is served", lambda: api("POST", f"/apis/{group}/v1/namespaces/{name}/issuers", manifest(group + "/v1", "Issuer", "main")))
    yield f"helm uninstall {name} -n {name}", 3, f"crds,clusterroles,issuers.{group}"
    write(chart / "templates/new.yaml", [manifest("v1", "ConfigMap", "new")])
    assert "REVISION: 3" in run(f"helm upgrade {name} {chart} -n {name}")


def files(name):
    objects = application() + [manifest("v1", "ConfigMap", f"c{number}") for number in range(96)]
    path = write(WORK / f"{name}.yaml", objects + [manifest("v1", "Namespace", name)])
    run(f"kubectl create namespace {name} && kubectl apply --validate=false -n {name} -f {path}")
    yield f"kubectl delete --wait=false --ignore-not-found -n {name} -f {path}", 3, "namespaces"


def namespace(name):
    claim = {"metadata": {"name": "data"}, "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}
    job = manifest("batch/v1", "Job", "import", spec={"completions": 4, "backoffLimit": 0, "template": template("import", restartPolicy="Never")})
    # This one counts a deleted Pod only when that has stopped, which is after the rescue.
    late = manifest("batch/v1", "Job", "late", spec=job["spec"] | {"podReplacementPolicy": "Failed", "template": template("late", restartPolicy="Never")})
    others = [workload("StatefulSet", "db", replicas=2, volumeClaimTemplates=[claim]), workload("DaemonSet", "agent"), job, late]
    run(f"kubectl create namespace {name} && kubectl create --validate=false -n {name} -f {write(WORK / f'{name}.yaml', application() + others)}")

    def status():
        return api("GET", f"/apis/batch/v1/namespaces/{name}/jobs/import").get("status", {})

    def complete(count):
        wait("a Pod of the Job succeeds", lambda: any(set_status(pod, "Succeeded") for pod in running(name, "import")))
        wait("the Job counts it", lambda: status().get("succeeded") == count)

    complete(1)
    complete(2)
    yield f"kubectl delete --wait=false namespace {name}", 8, "namespaces,statefulsets,daemonsets,jobs,pvc"
    assert status()["succeeded"] == 2 and not status().get("failed") and not status().get("conditions"), status()
    complete(3)
    complete(4)
    wait("the Job completes", lambda: "completionTime" in status())


def revision():
    return json.loads(run("etclitectl get /none -w json"))["header"]["revision"]


def rehearse(accident, moment):
    name = f"{accident}-{moment}"
    steps = {"helm": helm, "files": files, "namespace": namespace}[accident](name)
    command, count, kinds = next(steps)
    wait("the Pods run", lambda: len(running(name)) == count)

    def identities():
        columns = "custom-columns=:.kind,:.metadata.name,:.metadata.uid,:.metadata.deletionTimestamp"
        lines = run(f"kubectl get -n {name} -o {columns} configmaps,secrets,services,deployments,{kinds}").splitlines()
        return {tuple(line.split()) for line in lines if "kube-root-ca" not in line}

    expected = identities()
    earlier, elsewhere = f"/api/v1/namespaces/{name}/configmaps", "/api/v1/namespaces/default/configmaps"
    for collection in (earlier, elsewhere):
        assert api("POST", collection, manifest("v1", "ConfigMap", name))
    assert api("DELETE", f"{earlier}/{name}")
    since = f"--since @{revision()} -n {name}"
    culprit = subprocess.Popen(command, shell=True, stdout=subprocess.DEVNULL)
    wait("the accident begins", lambda: "To undo it" in run(f"etclitectl kube deleted {since}"))
    assert api("DELETE", f"{elsewhere}/{name}")

    undo = f"etclitectl kube undelete {since}"
    if moment == "begun":
        time.sleep(2)
    elif moment == "stopping":
        wait("the Pods are told to stop", lambda: not running(name))
        time.sleep(2)
    else:
        culprit.wait()
        wait("the accident ends", lambda: not pods(name) and (accident == "helm" or not api("GET", f"/api/v1/namespaces/{name}")))
        listed = run(f"etclitectl kube deleted {since}")
        print(listed)
        # An overloaded host can stall the accident for so long that it is listed as two.
        if len(commands := re.findall("To undo it: (.*)", listed)) == 1:
            undo = commands[0]
    print(f"$ {undo}\n{run(undo + ' --yes --wait 15s')}", flush=True)

    assert len(running(name)) >= count, "the command succeeded before the Pods ran"
    culprit.wait()
    wait("only the new Pods are left", lambda: sum(pod["status"]["phase"] != "Succeeded" for pod in pods(name)) == count == len(running(name)))
    assert identities() == expected, identities() ^ expected
    assert not api("GET", f"{elsewhere}/{name}"), "an unrelated deletion was undone"

    def served():
        slices = api("GET", f"/apis/discovery.k8s.io/v1/namespaces/{name}/endpointslices").get("items", [])
        return {endpoint["addresses"][0] for item in slices for endpoint in item.get("endpoints") or []}

    wait("the Service leads to the Pods", lambda: served() == {pod["status"]["podIP"] for pod in running(name, "web")})
    next(steps, None)


if __name__ == "__main__":
    api("POST", "/api/v1/nodes", manifest("v1", "Node", "node"))
    threading.Thread(target=kubelet, daemon=True).start()
    for argument in sys.argv[1:]:
        print("==", argument, flush=True)
        rehearse(*argument.split(":"))
