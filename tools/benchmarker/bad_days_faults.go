package main

import (
	"fmt"
	"math/rand"
	"os"
	"syscall"
	"time"
)

// The length of a fault that names none. It exceeds a lease's TTL, and the time until a Service drops a member.
const lastingFault = 30 * time.Second

// A fault is something that happens to a host. `inflict` returns when it is over.
type fault struct {
	name    string
	inflict func(victim *host, all []*host)
}

func fromSeconds(count float64) time.Duration { return time.Duration(count * float64(time.Second)) }

func slowSyncs(delay float64) fault {
	return fault{fmt.Sprintf("sync-%vs", delay), func(h *host, _ []*host) { h.syncs.delay(fromSeconds(delay), lastingFault) }}
}

// slowVoter ends the leader for good once the slow follower lags, so that the sound one needs its vote.
func slowVoter(delay float64) fault {
	return fault{fmt.Sprintf("slow-voter-%vs", delay), func(h *host, all []*host) {
		time.AfterFunc(3*time.Second, all[1].takeDown)
		h.syncs.delay(fromSeconds(delay), lastingFault)
	}}
}

func stall(length float64) fault {
	return fault{fmt.Sprintf("stall-%vs", length), func(h *host, _ []*host) { h.syncs.delay(fromSeconds(length), fromSeconds(length)) }}
}

var hangingDisk = fault{"hang", stall(lastingFault.Seconds()).inflict}

var fullDisk = fault{"full", func(h *host, all []*host) {
	filler := must(os.Create(h.volume + "/filler"))
	defer os.Remove(filler.Name())
	defer filler.Close()
	var size int64
	for start := time.Now(); time.Since(start) < lastingFault; time.Sleep(100 * time.Millisecond) {
		// Like a runaway log, the filler also takes what the member frees.
		for _, step := range []int64{64 << 20, 1 << 20, 4096} {
			for syscall.Fallocate(int(filler.Fd()), 0, size, step) == nil {
				size += step
			}
		}
		// The clients' small values could fit into space that the member has already allocated.
		if h == all[0] && time.Since(start) < 10*time.Second {
			go all[1].putBallast(largeBytes)
		}
	}
}}

func (h *host) putBallast(bytes int) {
	h.post("kv/put", map[string][]byte{"key": []byte("ballast"), "value": randomValue(rand.Int(), bytes)}, nil)
}

// The members of "all" run at unrelated moments, as they would on separate machines.
var starvation = fault{"starve", func(h *host, _ []*host) {
	for start, n := time.Now(), 0; time.Since(start) < lastingFault; n++ {
		h.pause(time.Duration(200+hash(1000*h.position+n)%500) * time.Millisecond)
		time.Sleep(50 * time.Millisecond)
	}
}}

func pause(length float64) fault {
	return fault{fmt.Sprintf("pause-%vs", length), func(h *host, _ []*host) { h.pause(fromSeconds(length)) }}
}

var restart, crash = termination("restart", syscall.SIGTERM), termination("crash", syscall.SIGKILL)

func termination(name string, signal syscall.Signal) fault {
	return fault{name, func(h *host, _ []*host) {
		h.signal(signal)
		// A fixed time, so that both servers are observed equally long.
		time.Sleep(10 * time.Second)
	}}
}

// powerCut ends the host's connections without a packet. After its return, it answers their packets with a reset.
func powerCut(length float64) fault {
	return fault{fmt.Sprintf("power-cut-%vs", length), func(h *host, _ []*host) {
		h.power.Lock()
		defer h.power.Unlock()
		h.unplug()
		h.signal(syscall.SIGKILL)
		time.Sleep(fromSeconds(length))
		h.plugIn()
	}}
}

// partition separates the host from the other members, but not from the clients.
func partition(length float64) fault {
	return fault{fmt.Sprintf("partition-%vs", length), func(h *host, all []*host) {
		for _, other := range all {
			if other != h {
				defer h.filter("ip saddr " + other.ip + " drop")()
				defer other.filter("ip saddr " + h.ip + " drop")()
			}
		}
		time.Sleep(fromSeconds(length))
	}}
}

var closedPort = fault{"closed-port", func(h *host, _ []*host) {
	defer h.filter("tcp dport " + peerPort + " reject with tcp reset")()
	time.Sleep(lastingFault)
}}

// slowLink also writes large values through the host. The clients' small ones would not load the link.
func slowLink(megabits int) fault {
	return fault{fmt.Sprintf("slow-link-%dmbit", megabits), func(h *host, _ []*host) {
		defer h.limitUplink(fmt.Sprint(megabits, "mbit"))()
		for start := time.Now(); time.Since(start) < lastingFault; time.Sleep(6 * time.Second) {
			go h.putBallast(1_000_000)
		}
	}}
}

// A name server that is down harms only new connections, so the outage begins with a gap in the network.
var dnsOutage = fault{"dns-outage", func(h *host, all []*host) {
	const gap = 5
	isNameServerDown.Store(true)
	defer isNameServerDown.Store(false)
	partition(gap).inflict(h, all)
	time.Sleep(lastingFault - gap*time.Second)
}}
