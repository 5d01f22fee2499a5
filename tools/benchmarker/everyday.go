package main

import (
	"fmt"
	"syscall"
	"time"
)

// The writes in a second of Kubernetes clusters with about 20, 200 and 1,000 nodes.
var everydayRates = []int{5, 50, 250}

func everydayRows() (rows []row) {
	for _, rate := range everydayRates {
		rows = append(rows,
			row{fmt.Sprint("bytes-", rate), fmt.Sprintf("Bytes written for each, at %d a second", rate), "KB"},
			row{fmt.Sprint("flushes-", rate), fmt.Sprintf("Flushes of the disk's cache, at %d a second", rate), "a write"},
			row{fmt.Sprint("cpu-", rate), fmt.Sprintf("CPU time for each, at %d a second", rate), "µs"})
	}
	return rows
}

// measureEveryday gives the member a file system of its own, because at these rates the machine's other writes would count.
func measureEveryday(f figures) {
	image, volume := scratch("volume.ext4"), scratch("volume")
	output("mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0", image, "16G")
	output("mount", "--mkdir", "-o", "loop", image, volume)
	current.Directory, *dataDirectory = volume, volume
	createAuthority()
	c := startCluster(current.Server, 1)
	p := newControlPlane(c)
	each(manyClients, 2000, func(client, _ int) { p.write(client) })
	// A clean stop ends each measurement, so that no checkpoint is left for later.
	c[0].stop(syscall.SIGTERM)
	for _, rate := range everydayRates {
		c.start(current.Server)
		first, bytes, flushes := c.revision(), deviceBytes(), deviceCounter(cacheFlushes)
		cpu := c.cpuMicroseconds()
		for half := 0; half < 2; half++ {
			start := c.revision()
			paced(rate, everydayLength()/2, p.write)
			c.connection(0).do("KV/Compact", encode(start))
		}
		writes := float64(c.revision() - first)
		f[fmt.Sprint("cpu-", rate)] = (c.cpuMicroseconds() - cpu) / writes
		c[0].stop(syscall.SIGTERM)
		f[fmt.Sprint("bytes-", rate)] = (deviceBytes() - bytes) / 1000 / writes
		f[fmt.Sprint("flushes-", rate)] = (deviceCounter(cacheFlushes) - flushes) / writes
	}
}

func everydayLength() time.Duration { return 20 * *duration }
