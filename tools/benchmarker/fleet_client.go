package main

import (
	"fmt"
	"io"
	"log"
	"math/rand"
	"sync/atomic"
	"time"
)

// A prefix holds one key, which the writer overwrites.
type prefix struct {
	name string
	// The revision of the latest acknowledged put.
	written atomic.Int64
}

type watch struct {
	prefix *prefix
	// The revision of the last event, or of the watch's creation.
	revision atomic.Int64
	// The key's version in the last event.
	version int
}

type client struct {
	lease   int
	watches [watchesPerClient]watch
	// The client moves from `home` to `fallback` if its member is killed.
	home, fallback connection
	// Each connection has its own flag, so that the state before the kill cannot pass for a recovery.
	isWatchingHome, isWatchingFallback, hasListed atomic.Bool
}

func (c *client) run() {
	retry(c.home, func() error {
		response, err := c.home.call("Lease/LeaseGrant", encode(leaseSeconds))
		c.lease = response.number(2)
		return err
	})
	c.serve(c.home, &c.isWatchingHome)
	go func() {
		retry(c.fallback, c.list)
		c.hasListed.Store(true)
	}()
	c.serve(c.fallback, &c.isWatchingFallback)
}

// serve keeps the lease and the watches alive until the member is killed.
func (c *client) serve(member connection, isWatching *atomic.Bool) {
	go retry(member, func() error { return c.keepAlive(member) })
	retry(member, func() error { return c.watch(member, isWatching) })
}

func (c *client) list() error {
	size, err := c.fallback.responseSize("KV/Range", encode("list/", "list0"))
	if err == nil && size < listKeys*listValueBytes {
		log.Fatalf("a list has only %d bytes", size)
	}
	return err
}

func (c *client) keepAlive(member connection) error {
	const interval = leaseSeconds * time.Second / 3
	return member.stream("Lease/LeaseKeepAlive", func(requests io.Writer) {
		for pause := time.Duration(rand.Int63n(int64(interval))); ; pause = interval {
			if _, err := requests.Write(encode(c.lease).framed()); err != nil {
				return
			}
			time.Sleep(pause)
		}
	}, func(response message) error {
		const remainingSeconds = 3
		if response.number(remainingSeconds) <= 0 {
			countFailure(fmt.Errorf("a lease has expired"))
		}
		return nil
	})
}

// watch resumes each watch after its last event, as etcd's client does, and checks that no event is missing or repeated.
func (c *client) watch(member connection, isWatching *atomic.Bool) error {
	defer isWatching.Store(false)
	var creations []byte
	for i := range c.watches {
		name, start := c.watches[i].prefix.name, int(c.watches[i].revision.Load())
		if start > 0 {
			start++
		}
		creations = append(creations, encode(encode(name+"/", name+"0", start)).framed()...)
	}
	byID := map[int]*watch{}
	return member.stream("Watch/Watch", func(requests io.Writer) { requests.Write(creations) }, func(response message) error {
		const watchID, created, canceled, cancelReason, events = 2, 3, 4, 6, 11
		const keyValue, modRevision, version = 2, 3, 4
		if response.number(canceled) != 0 {
			return fmt.Errorf("a watch was cancelled: %s", response.child(cancelReason))
		}
		id := response.number(watchID)
		if response.number(created) != 0 {
			w := &c.watches[len(byID)]
			w.revision.CompareAndSwap(0, int64(response.revision()))
			byID[id] = w
			isWatching.Store(len(byID) == watchesPerClient)
		}
		response.each(events, func(_ int, event message) {
			w, pair := byID[id], event.child(keyValue)
			if w.version++; pair.number(version) != w.version {
				log.Fatalf("a watch of %s got version %d instead of %d", w.prefix.name, pair.number(version), w.version)
			}
			w.revision.Store(int64(pair.number(modRevision)))
		})
		return nil
	})
}

func (c *client) hasRecovered() bool {
	if isKilled(c.home) {
		return c.hasListed.Load() && c.isWatchingFallback.Load()
	}
	return c.isWatchingHome.Load()
}

// awaitEvents returns once every watch has the puts that were acknowledged before the call.
func awaitEvents(clients []client) {
	lagging := map[*watch]int64{}
	for i := range clients {
		for j := range clients[i].watches {
			w := &clients[i].watches[j]
			if target := w.prefix.written.Load(); w.revision.Load() < target {
				lagging[w] = target
			}
		}
	}
	for w, target := range lagging {
		await(func() bool { return w.revision.Load() >= target })
	}
}
