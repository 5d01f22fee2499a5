package main

import (
	"fmt"
	"log"
	"math"
	"math/rand"
	"net"
	"regexp"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	watchesPerClient         = 20
	leaseSeconds             = 30
	putsPerSecond            = 500
	putValueBytes            = 256
	listKeys, listValueBytes = 500, 2000
	// The number of clients that connect at a time before the measurement.
	startWindow  = 64
	phaseTimeout = 120 * time.Second
)

var (
	killedURL atomic.Value
	// The number of failed requests for each error message.
	failures     = map[string]int{}
	failuresLock sync.Mutex
	address      = regexp.MustCompile(`[\d.]+:\d+`)
)

func isKilled(member connection) bool { return killedURL.Load() == member.url }

func countFailure(err error) {
	failuresLock.Lock()
	defer failuresLock.Unlock()
	failures[address.ReplaceAllString(err.Error(), "address")]++
}

// reportFailures logs the errors so far and returns their number.
func reportFailures() (total int) {
	failuresLock.Lock()
	defer failuresLock.Unlock()
	for text, count := range failures {
		log.Printf("%d times: %s", count, text)
		total += count
	}
	return total
}

func backOff() { time.Sleep(time.Duration(100+rand.Intn(400)) * time.Millisecond) }

// retry repeats a request until it succeeds or its member is killed.
func retry(member connection, request func() error) {
	for err := request(); err != nil && !isKilled(member); err = request() {
		countFailure(err)
		backOff()
	}
}

// limit ends the program unless the returned timer is stopped in time.
func limit(goal string) *time.Timer {
	return time.AfterFunc(phaseTimeout, func() {
		reportFailures()
		log.Fatalf("the clients did not %s within %v", goal, phaseTimeout)
	})
}

// startClients connects the clients in groups of three, one on each member, which watch the same prefixes.
func startClients(count int, members cluster) ([]client, []prefix) {
	defer limit("connect").Stop()
	clients, prefixes := make([]client, count), make([]prefix, (count+2)/3*watchesPerClient)
	for i := range prefixes {
		prefixes[i].name = fmt.Sprintf("watched/%07d", i)
	}
	for i := range clients {
		c, identity, source := &clients[i], issue(fmt.Sprint("client-", i)), net.IPv4(127, 1, byte(i/250), byte(1+i%250))
		c.home, c.fallback = newConnection(members[i%3].url, identity, source), newConnection(members[1+i%2].url, identity, source)
		for j := range c.watches {
			c.watches[j].prefix = &prefixes[i/3*watchesPerClient+j]
		}
		if i >= startWindow {
			await(clients[i-startWindow].isWatchingHome.Load)
		}
		go c.run()
	}
	for i := range clients {
		await(clients[i].isWatchingHome.Load)
	}
	return clients, prefixes
}

// write sends puts on a fixed schedule, whether or not earlier ones have returned. It returns a function that stops it and
// waits for the puts in flight.
func write(members []connection, prefixes []prefix) (stop func()) {
	var isStopped atomic.Bool
	var running sync.WaitGroup
	put := func(member connection, p *prefix) {
		defer running.Done()
		response, err := member.call("KV/Put", encode(p.name+"/key", string(make([]byte, putValueBytes))))
		if err != nil {
			countFailure(err)
		}
		for revision, old := int64(response.revision()), p.written.Load(); old < revision; old = p.written.Load() {
			p.written.CompareAndSwap(old, revision)
		}
	}
	running.Add(1)
	go func() {
		defer running.Done()
		for n, start := 0, time.Now(); !isStopped.Load(); n++ {
			time.Sleep(time.Until(start.Add(time.Duration(n) * time.Second / putsPerSecond)))
			running.Add(1)
			go put(members[n%len(members)], &prefixes[rand.Intn(len(prefixes))])
		}
	}()
	return func() {
		isStopped.Store(true)
		running.Wait()
	}
}

func measureFleet(f figures) {
	c := startCluster(current.Server, 3)
	survivors := []connection{c.connection(1), c.connection(2)}
	each(8, listKeys, func(_, n int) {
		survivors[n%2].do("KV/Put", encode(fmt.Sprint("list/", n), randomValue(n, listValueBytes)))
	})
	clients, prefixes := startClients(fleetClients.scaled(), c)
	stopWriting := write(survivors, prefixes)
	time.Sleep(*duration)

	check(c[0].isLeader(), "the leader changed under the steady load")
	peak, timer := c[0].memory("VmHWM"), limit("become current")
	killedURL.Store(c[0].url)
	f["recovery"] = seconds(func() {
		c[0].stop(syscall.SIGKILL)
		for i := range clients {
			await(clients[i].hasRecovered)
		}
		awaitEvents(clients)
	})
	timer.Stop()

	time.Sleep(*duration)
	limit("get the last responses and events")
	stopWriting()
	awaitEvents(clients)
	f["failures"] = float64(reportFailures())
	f["memory"] = math.Max(peak, math.Max(c[1].memory("VmHWM"), c[2].memory("VmHWM")))
}
