"""An S3 store for the tests on real nodes: SeaweedFS, as a process of the first node."""
import itertools
import random
import shutil
import subprocess

from nodes import ROOT, run, wait_until

PROGRAMS = ROOT / ".build-clients/s3/bin"
# On a cluster that was kept, the store of an earlier run may still hold its ports.
FIRST_PORTS = itertools.count(random.randrange(3000, 6000, 10), 10)


def install_programs(cluster):
    """Puts weed and rclone on the PATH of all nodes. The members use the rclone of their image."""
    for name in "weed", "rclone":
        if not (cluster.shared / "bin" / name).exists():
            shutil.copy(PROGRAMS / name, cluster.shared / "bin")


class Bucket:
    def __init__(self, node):
        self.node, self.port, self.process = node, next(FIRST_PORTS), None
        self.directory = node.run("mktemp", "-d")
        self.node.shell(f"cat >{self.directory}/rclone.conf", self.configuration("unused"))

    def configuration(self, password):
        """An rclone.conf with the remote vault, which encrypts with the password."""
        return "\n".join([
            "[s3]", "type = s3", "provider = SeaweedFS", f"endpoint = http://{self.node.address}:{self.port}",
            "access_key_id = test", "secret_access_key = not-for-logs",
            "[vault]", "type = crypt", "remote = s3:backups", f"password = {run(PROGRAMS / 'rclone', 'obscure', password)}", ""])

    def rclone(self, *arguments, input=""):
        options = f"--config={self.directory}/rclone.conf", "--retries=1", "--low-level-retries=1"
        return self.node.run("rclone", *options, *arguments, input=input)

    def files(self):
        return sorted(self.rclone("lsf", "--recursive", "--files-only", "s3:backups").split())

    def start(self):
        ports = " ".join(f"-{part}.port={self.port + offset}" for offset, part in enumerate(("s3", "master", "volume", "filer")))
        script = f"""cd {self.directory}; echo $$ >pid
            export AWS_ACCESS_KEY_ID=test AWS_SECRET_ACCESS_KEY=not-for-logs
            exec weed server -dir={self.directory} -ip={self.node.address} -s3 {ports} -s3.port.iceberg=0 -master.telemetry=false \
                -master.peers=none -master.volumeSizeLimitMB=16 -volume.max=100 -volume.preStopSeconds=0 &>>/var/log/weed-{self.port}.log"""
        self.process = self.node.popen("bash", "-c", script, stdin=subprocess.DEVNULL)
        wait_until("the bucket takes a file", lambda: self.rclone("rcat", "s3:backups/probe", input="x") == "")

    def stop(self):
        if self.process.poll() is None:
            self.node.shell(f"kill $(cat {self.directory}/pid)")
            self.process.wait(120)
