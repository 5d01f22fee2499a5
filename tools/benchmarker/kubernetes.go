package main

import (
	"fmt"
	"math/rand"
	"os"
	"sync/atomic"
	"time"
)

type object struct {
	key string
	// The revision is 0 while the object does not exist.
	seed, length, revision int
}

func newObject(kind string, length int) object {
	seed := rand.Int()
	return object{key: fmt.Sprintf("/registry/%s/namespace-%05d/%x", kind, seed%50, seed), seed: seed, length: length}
}

// A controlPlane writes as kube-apiserver does. Each client has its own objects, so every comparison must succeed.
type controlPlane struct {
	cluster
	nodeLeases, nodes, pods [manyClients][8]object
	eventLease              int
	valueBytes              atomic.Int64
	// The revision of the last event. A compaction beyond it would cancel the watch.
	watched atomic.Int64
}

func newControlPlane(c cluster) *controlPlane {
	p := &controlPlane{cluster: c, eventLease: c.connection(0).do("Lease/LeaseGrant", encode(3600)).number(2)}
	for client := range p.pods {
		for i := range p.pods[client] {
			p.nodeLeases[client][i], p.nodes[client][i] = newObject("leases", 500), newObject("minions", 8000)
			p.pods[client][i] = newObject("pods", 4000)
		}
	}
	return p
}

func (p *controlPlane) write(client int) {
	switch i, percent := rand.Intn(len(p.pods[client])), rand.Intn(100); {
	case percent < 45:
		p.put(client, &p.nodeLeases[client][i], 0)
	case percent < 50:
		p.put(client, &p.nodes[client][i], 0)
	case percent < 65:
		event := newObject("events", 700)
		p.put(client, &event, p.eventLease)
	case percent < 95 || p.pods[client][i].revision == 0:
		p.put(client, &p.pods[client][i], 0)
	default:
		pod := &p.pods[client][i]
		p.commit(client, pod, encode(nil, nil, encode(pod.key)))
		*pod = newObject("pods", pod.length)
	}
}

// put changes the last tenth of the object.
func (p *controlPlane) put(client int, o *object, lease int) {
	value := append(randomValue(o.seed, o.length*9/10), randomValue(rand.Int(), o.length/10)...)
	p.valueBytes.Add(int64(len(value)))
	p.commit(client, o, encode(nil, encode(o.key, value, lease)))
}

// commit applies the operation if the object is unchanged, and would read the object otherwise.
func (p *controlPlane) commit(client int, o *object, operation message) {
	const equal, modRevision, succeeded = 0, 2, 2
	comparison := encode(equal, modRevision, o.key, nil, nil, o.revision)
	response := must(p.connection(client).call("KV/Txn", encode(comparison, operation, encode(encode(o.key)))))
	check(response.number(succeeded) == 1, "%s is not at revision %d", o.key, o.revision)
	o.revision = response.revision()
}

// compactDuring runs a load with two compactions, and a last one that waits for the work that a server has put off. It returns
// the kilobytes written for each transaction.
func (p *controlPlane) compactDuring(load func(length time.Duration)) float64 {
	interval, first, before := 2**duration, p.revision(), deviceBytes()
	compacted := first
	compact := func(revision, physical int) {
		if revision > compacted {
			must(p.connection(0).call("KV/Compact", encode(revision, physical)))
			compacted = revision
		}
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		load(3 * interval)
	}()
	for i := 0; i < 2; i++ {
		time.Sleep(interval)
		compact(int(p.watched.Load())-1, 0)
	}
	<-done
	last := p.revision()
	await(func() bool { return int(p.watched.Load()) == last })
	compact(last, 1)
	return (deviceBytes() - before) / 1000 / float64(last-first)
}

func measureKubernetes(f figures) {
	c := startCluster(current.Server, 1)
	fill(c, "/registry/pods", smallKeys.scaled(), objectBytes)
	c.connection(0).do("KV/Compact", encode(c.revision(), 1))
	if current.Cgroup != "" {
		must(0, os.WriteFile(current.Cgroup+"/cgroup.procs", fmt.Append(nil, c[0].Pid), 0))
	}
	p := newControlPlane(c)
	p.watched.Store(int64(c.revision()))
	withPreviousValues := encode("/registry/", "/registry0", nil, nil, nil, 1)
	newConnection(c[0].url, sharedIdentity, nil).watch(withPreviousValues, func(pair message) {
		revision, expected := pair.number(modRevisionField), int(p.watched.Add(1))
		check(revision == expected, "the watch got revision %d instead of %d", revision, expected)
	})
	fixed := p.compactDuring(func(length time.Duration) { f["fixed-p99"] = paced(1000, length, p.write).quantile(0.99) })
	highest := p.compactDuring(func(length time.Duration) { f.addRate("highest", c, manyClients, length, p.write) })
	if fixed > 0 {
		f["fixed-bytes"], f["highest-bytes"] = fixed, highest
	}
}
