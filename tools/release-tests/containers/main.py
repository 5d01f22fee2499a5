"""Started by tools/release-tests/image, in new mount, network and PID namespaces."""
import os
import sys
from pathlib import Path

from compose import test_compose
from runtime import Container, Host, Image, Network, run


def labels_match_the_program(network, image):
    lines = Container(Host(network, "version"), image, []).execute(*image.config["Cmd"], "--version").splitlines()
    for title, label in (("etclite Version", "version"), ("Git SHA", "revision")):
        assert f"{title}: {image.config['Labels']['org.opencontainers.image.' + label]}" in lines


def main(archive, programs, work):
    assert os.getpid() == 1, "this changes mounts and addresses; run tools/release-tests/image instead"
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    # crun rejects a mixture of cgroup versions, even though it creates no cgroup here.
    run("mount", "-t", "tmpfs", "tmpfs", "/sys/fs/cgroup")
    run("mount", "-t", "cgroup2", "cgroup2", "/sys/fs/cgroup")
    image, network = Image.load(archive, Path(work, "storage")), Network(Path(work, "hosts"))
    labels_match_the_program(network, image)
    test_compose(network, image, image.with_programs(programs))


main(*sys.argv[1:])
