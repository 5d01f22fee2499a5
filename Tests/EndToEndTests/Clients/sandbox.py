"""Runs a program as an unprivileged user under the system call filter of a systemd unit. Usage: sandbox.py UNIT PROGRAM ARGUMENT...

A forbidden call kills the process, whatever the unit's SystemCallErrorNumber says, so that a test notices an ignored error too.
"""
import ctypes
import os
import subprocess
import sys

KILL_PROCESS, ALLOW, NOBODY = 0x80000000, 0x7FFF0000, 65534

members = {}
for line in subprocess.run(["systemd-analyze", "syscall-filter"], capture_output=True, text=True, check=True).stdout.splitlines():
    if line.startswith("@"):
        group = members[line.strip()] = []
    elif line.startswith(" ") and not line.lstrip().startswith("#"):
        group.append(line.strip())


def calls(name):
    return set().union(*map(calls, members[name])) if name.startswith("@") else {name}


permitted = calls("@default")
for line in open(sys.argv[1]):
    key, _, value = line.partition("=")
    if key == "SystemCallFilter":
        change = permitted.difference_update if value.startswith("~") else permitted.update
        change(*map(calls, value.lstrip("~").split()))

library = ctypes.CDLL("libseccomp.so.2")
library.seccomp_init.restype = ctypes.c_void_p
policy = ctypes.c_void_p(library.seccomp_init(ctypes.c_uint(KILL_PROCESS)))
for name in permitted:
    number = library.seccomp_syscall_resolve_name(name.encode())
    # Negative for the calls of other architectures.
    if number >= 0 and library.seccomp_rule_add(policy, ALLOW, number, 0) != 0:
        sys.exit(f"cannot allow {name}")

if os.geteuid() == 0:
    os.setgroups([])
    os.setgid(NOBODY)
    os.setuid(NOBODY)
os.umask(0o077)
os.chdir("/")
if library.seccomp_load(policy) != 0:
    sys.exit("cannot load the filter")
os.execv(sys.argv[2], sys.argv[2:])
