package main

import (
	"math"
	"strconv"
	"syscall"
	"time"
)

// The mean sizes of values.
const smallBytes, objectBytes, largeBytes = 128, 2000, 100_000

func measureSingle(f figures) {
	c := startCluster(current.Server, 1, "--enable-v2")
	s := fill(c, "/small", smallKeys.scaled(), smallBytes)
	time.Sleep(*duration / 3) // Reads should find the keys in the database, not in a write buffer.
	f.addRate("get", c, manyClients, *duration, s.get)
	f.addRate("list", c, 16, *duration, s.list)
	s.measurePuts(f, "serial-put", 1, *duration)
	listers := *s
	listers.cluster = cluster{{url: c[0].url}}
	listers.cluster[0].connect() // On shared connections, the puts would queue behind the lists.
	stopListing := repeat(16, listers.list)
	// No CPU time, because most of it is that of the lists.
	f["put-beside-lists"] = rate(4, *duration, s.writer(4))
	stopListing()
	s.measurePuts(f, "put", manyClients, *duration)
	f["watch"] = fanOut(func(watcher int, deliver func(int)) {
		c.connection(watcher).watch(encode("watched"), func(pair message) { deliver(must(strconv.Atoi(string(pair.child(valueField))))) })
	}, func(value int) { c.connection(0).do("KV/Put", encode("watched", strconv.Itoa(value))) })
	measureV2(c, f)
	fill(c, "/large", 64, largeBytes).measurePuts(f, "large-put", 16, *duration)
}

func measureCluster(f figures) {
	c := startCluster(current.Server, 3, "--enable-v2")
	s := fill(c, "/small", smallKeys.scaled(), smallBytes)
	time.Sleep(*duration / 3)
	f.addRate("get", c, manyClients, *duration, s.get)
	s.measurePuts(f, "put", manyClients, *duration)
	f.addRate("v2-put", c, manyClients, *duration, connectV2(c).create)
}

func measureLarge(f figures) {
	c := startCluster(current.Server, 1)
	s := fill(c, "/registry/pods", largeKeys.scaled(), objectBytes)
	syncDisk()
	readTree(c[0].directory)
	f.addRate("get", c, manyClients, *duration, s.get)
	f.addRate("list", c, 4, *duration, s.list)
	s.measurePuts(f, "put", manyClients, 3**duration)
	f["memory"] = c[0].memory("RssAnon")

	c[0].stop(syscall.SIGKILL)
	readTree(c[0].directory)
	f["restart"] = seconds(func() { c.start(current.Server) })
	s.verify()
	f["backup"] = seconds(func() {
		size := must(c.connection(0).responseSize("Maintenance/Snapshot", nil))
		check(int(size) > len(s.versions)*objectBytes, "the backup has only %d bytes", size)
	})
	f["deletion"] = 1000 * longestPutDuringDeletion(s)
}

func longestPutDuringDeletion(s *store) (longest float64) {
	stop := repeat(1, func(int) {
		longest = math.Max(longest, seconds(func() { s.connection(1).do("KV/Put", encode("other", s.value(0))) }))
		time.Sleep(5 * time.Millisecond)
	})
	half := len(s.versions) / 2
	s.connection(0).do("KV/DeleteRange", encode(s.key(0), s.key(half)))
	time.Sleep(3 * *duration) // Both servers write the deletion after they have responded.
	stop()
	s.checkCount(0, half)
	return longest
}
