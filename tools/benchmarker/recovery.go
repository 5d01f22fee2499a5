package main

import (
	"os"
	"syscall"
	"time"
)

// measureRecovery times the steps that move a whole store: a backup, a new member and a restore.
func measureRecovery(f figures) {
	c := startCluster(current.Server, 1)
	s := fill(c, "/registry/pods", largeKeys.scaled(), objectBytes)
	// Both servers write their state and cut their logs in the background.
	time.Sleep(4 * *duration)
	backup, ctl := scratch("backup.db"), program(current.Server)+"ctl"
	must(0, os.Setenv("ETCDCTL_API", "3"))
	timed := func(source string, work func()) float64 {
		syncDisk()
		readTree(source)
		return seconds(work)
	}

	f["save"] = timed(c[0].directory, func() { output(ctl, append(c[0].clientFlags(), "snapshot", "save", backup)...) })
	f["copy"] = timed(backup, func() { output("dd", "if="+backup, "of="+scratch("copy"), "bs=1M", "conv=fsync") })
	must(0, os.Remove(scratch("copy")))
	var learner *member
	f["member"] = timed(c[0].directory, func() { learner = addLearner(c, s) })
	learner.stop(syscall.SIGKILL)
	c[0].stop(syscall.SIGKILL)

	addresses := freeAddresses(3)
	peerURL := "https://" + addresses[0]
	m := newMember([]string{"restored=" + peerURL}, 0, addresses[0], addresses[1], addresses[2])
	s.cluster = cluster{m}
	f["restore"] = timed(backup, func() {
		output(ctl, "snapshot", "restore", backup, "--data-dir", m.directory, "--name", "restored", "--initial-cluster", m.peer,
			"--initial-advertise-peer-urls", peerURL)
		s.cluster.start(current.Server)
	})
	s.verify()
}

// addLearner returns a new member once it has the whole store.
func addLearner(c cluster, s *store) *member {
	addresses := freeAddresses(3)
	peerURL, revision := "https://"+addresses[0], c.revision()
	m := newMember([]string{c[0].peer, "learner=" + peerURL}, 1, addresses[0], addresses[1], addresses[2])
	const isLearner = 1
	c.connection(0).do("Cluster/MemberAdd", encode(peerURL, isLearner))
	m.process = startProcess(current.Server, append(m.flags, "--initial-cluster-state", "existing")...)
	// A learner of etcd serves only serializable reads.
	read, connection := encode(s.key(0), nil, nil, nil, nil, nil, 1), newConnection(m.url, sharedIdentity, nil)
	await(func() bool {
		response, err := connection.call("KV/Range", read)
		return err == nil && response.revision() >= revision
	})
	return m
}
