"""The part of a kubelet that the scenarios need: pods with one container, their probes, and static pods."""
import hashlib
import json
import re
from concurrent.futures import ThreadPoolExecutor, wait

import yaml

from runtime import Container, Host, succeeds, wait_until


class Pod(Container):
    def __init__(self, host, image, manifest, volumes):
        self.manifest = manifest
        (self.spec,) = manifest["spec"]["containers"]
        super().__init__(host, image, [])
        for variable in self.spec.get("env", []):
            self.environment[variable["name"]] = self.value_of(variable)
        self.command = [self.expand(word) for word in self.spec["command"] + self.spec.get("args", [])]
        for mount in self.spec["volumeMounts"]:
            self.mounts.append((volumes[mount["name"]], mount["mountPath"], "ro" if mount.get("readOnly") else "rw"))
        security = manifest["spec"]["securityContext"] | self.spec.get("securityContext", {})
        self.directory = self.spec.get("workingDir", "")
        self.has_capabilities = "ALL" not in security.get("capabilities", {}).get("drop", [])
        if "runAsUser" in security:
            self.user = f"{security['runAsUser']}:{security.get('runAsGroup', 0)}"

    def value_of(self, variable):
        if "value" in variable:
            return self.expand(variable["value"])
        return self.manifest["metadata"][variable["valueFrom"]["fieldRef"]["fieldPath"].removeprefix("metadata.")]

    def expand(self, text):
        return re.sub(r"\$\((\w+)\)", lambda match: self.environment[match[1]], text)

    def passes(self, probe):
        assert self.is_running, self.log.read_text()[-3000:]
        if probe not in self.spec:
            return True
        get = self.spec[probe]["httpGet"]
        port = {port["name"]: port["containerPort"] for port in self.spec["ports"]}.get(get["port"], get["port"])
        return succeeds(self.host.get, f"{get['scheme']}://{get.get('host', self.host.address)}:{port}{get['path']}", "--insecure")

    def is_live(self):
        """Whether the kubelet would let the container run indefinitely."""
        return self.passes("startupProbe") and self.passes("livenessProbe")

    def is_ready(self):
        return self.is_live() and self.passes("readinessProbe")


class Node(Host):
    """A control plane node. Its shell is a container too, so kubeadm cannot touch the machine that runs the test."""

    def __init__(self, network, name, programs, components):
        super().__init__(network, name)
        self.programs, self.components = programs, components
        self.registry, self.pods, self.mirrored = {}, {}, {}
        self.manifests, self.data = self.folder("/etc/kubernetes/manifests"), self.directory / "var/lib/etcd"

    def shell(self, script, input="", **variables):
        mounts = [(self.folder(path), path, "rw") for path in ("/etc/kubernetes", "/var/lib", "/root", "/tmp")]
        variables |= {"KUBECONFIG": "/etc/kubernetes/admin.conf", "HOME": "/root"}
        container = Container(self, self.programs, [], variables, mounts)
        return container.execute("bash", "-euo", "pipefail", "-c", "cd\n" + script, input=input)

    def manifest(self, component):
        try:
            return yaml.safe_load((self.manifests / f"{component}.yaml").read_text())
        except FileNotFoundError:
            return None

    def sync(self):
        """Stops and starts containers until they match the manifests."""
        for component in self.components:
            manifest = self.manifest(component)
            if component in self.pods and self.pods[component].manifest != manifest:
                # An API server takes a minute to drain.
                self.pods.pop(component).stop("TERM" if component == "etcd" else "KILL")
            if manifest and component not in self.pods:
                name = manifest["spec"]["containers"][0]["image"]
                image = self.programs if name.startswith("registry.k8s.io/") else self.registry[name]
                volumes = {volume["name"]: self.folder(volume["hostPath"]["path"]) for volume in manifest["spec"]["volumes"]}
                self.pods[component] = Pod(self, image, manifest, volumes)
                self.pods[component].start()

    def kill(self):
        while self.pods:
            self.pods.popitem()[1].stop("KILL")

    def wait_until_ready(self):
        for component, pod in sorted(self.pods.items()):
            wait_until(f"{component} is ready on {self.name}", pod.is_ready)

    def mirror(self):
        """Reports the static pods to the API server, where kubeadm looks for them. Returns whether all are reported."""
        for path in self.manifests.glob("*.yaml"):
            pod = self.pods[path.stem].manifest if path.stem in self.pods else self.manifest(path.stem)
            if pod and self.mirrored.get(path.stem) != pod:
                if not succeeds(self.publish, pod):
                    return False
                self.mirrored[path.stem] = pod
        return True

    def publish(self, pod):
        name, digest = f"{pod['metadata']['name']}-{self.name}", hashlib.sha256(str(pod).encode()).hexdigest()
        annotations = pod["metadata"].get("annotations", {}) | {f"kubernetes.io/config.{key}": digest for key in ("hash", "mirror")}
        metadata = pod["metadata"] | {"name": name, "annotations": annotations}
        self.shell(
            f"""kubectl -n kube-system delete pod {name} --force --ignore-not-found
            kubectl create --validate=false -f -
            kubectl -n kube-system patch pod {name} --subresource status -p 'status: {{phase: Running}}'""",
            json.dumps(pod | {"metadata": metadata, "spec": pod["spec"] | {"nodeName": self.name}}),
        )

    def kubeadm(self, arguments):
        """Runs kubeadm, and meanwhile follows its changes to the manifests."""
        with ThreadPoolExecutor() as pool:
            output = pool.submit(self.shell, f"kubeadm {arguments} 2>&1 | tee -a kubeadm.log")
            while wait([output], timeout=1).not_done:
                self.sync()
                self.mirror()
        self.sync()
        wait_until(f"the pods of {self.name} are mirrored", self.mirror)
        return output.result()
