package main

import (
	"os/exec"
	"syscall"
	"time"
)

// The requests a second of each of the three loads that run together.
const slowDiskRate = 50

// restartWithSlowDisk has strace delay each sync. With -D the server remains our child, and the filter spares all other calls.
func (m *member) restartWithSlowDisk() {
	m.stop(syscall.SIGTERM)
	arguments := []string{"-D", "-f", "--seccomp-bpf", "-o", "/dev/null", "-e", "trace=fsync,fdatasync",
		"-e", "inject=fsync,fdatasync:delay_enter=300000", program(current.Server)}
	m.process = launch(current.Server, exec.Command("strace", append(arguments, m.flags...)...))
	m.connect()
	// Lets the member finish its start.
	time.Sleep(3 * time.Second)
}

func measureSlowDisk(f figures) {
	c := startCluster(current.Server, 3)
	slow, other := c[1], c[2]
	written, read := fill(c, "/written", namespaceKeys, 2000), fill(c, "/read", namespaceKeys, 2000)
	read.cluster = cluster{slow}
	putTo := func(m *member) func(int) {
		return func(client int) { m.connections[0].do("KV/Put", encode(written.key(client), written.value(client))) }
	}
	measure := func() (put, get, otherPut float64) {
		loads, p99 := []func(int){putTo(slow), read.get, putTo(other)}, [3]float64{}
		each(3, 3, func(_, n int) { p99[n] = paced(slowDiskRate, 5**duration, loads[n]).quantile(0.99) })
		return p99[0], p99[1], p99[2]
	}
	f["healthy-put"], _, _ = measure()
	slow.restartWithSlowDisk()
	f["follower-put"], f["follower-get"], _ = measure()

	const header, memberID = 1, 2
	c[0].connections[0].do("Maintenance/MoveLeader", encode(slow.connections[0].do("Maintenance/Status", nil).child(header).number(memberID)))
	putTo(slow)(0)
	check(slow.isLeader(), "the slow member has not become the leader")
	f["leader-put"], f["leader-get"], f["other-put"] = measure()
}
