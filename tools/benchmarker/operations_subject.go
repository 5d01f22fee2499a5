package main

// The servers of the group operations, and how a case is timed on them.

import (
	"fmt"
	"io"
	"log"
	"math/rand"
	"net/http"
	"strings"
	"sync/atomic"
	"time"
)

// A subject is one server at one size.
type subject struct {
	cluster
	server string
	size   int
	// The size of the present case's job.
	items int
	keys  *store
	// The revision or v2 index that the cases about the past look at.
	past int
	v2   *v2Clients
	// The streams that the present case has opened.
	conversations       []*conversation
	commandMicroseconds float64
	// The Raft index of the last write whose deferred work is done.
	settledIndex int
	inspectors   map[*member]connection
}

func costID(operation, server string, size int) string {
	return fmt.Sprintf("%s, %s, %d", operation, server, size)
}

// measure keeps both servers running at both sizes. The four figures of a case are then taken within seconds, so that a change
// in the machine's speed has little effect on their ratios.
func (b suite) measure(f figures) {
	servers := []string{"etclite"}
	for _, o := range b.cases {
		if !o.isOursOnly {
			servers = []string{"etclite", "etcd"}
		}
	}
	var subjects []*subject
	for _, size := range operationSizes() {
		for _, server := range servers {
			c := newCluster(fmt.Sprintf("%s-%d-", server, size), noRelay, b.members)
			c.start(server, "--enable-v2")
			subjects = append(subjects, &subject{cluster: c, server: server, size: size, inspectors: map[*member]connection{}})
		}
	}
	each(len(subjects), len(subjects), func(_, i int) { b.setUp(subjects[i]) })
	each(len(subjects), len(subjects), func(_, i int) { subjects[i].settle() })
	order := rand.New(rand.NewSource(time.Now().UnixNano()))
	for _, o := range b.cases {
		for _, i := range order.Perm(len(subjects)) {
			if s := subjects[i]; s.server == "etclite" || !o.isOursOnly {
				id := costID(o.name, s.server, s.size)
				log.SetPrefix(id + ": ")
				f[id] = s.cost(o)
			}
		}
	}
}

// cost returns the CPU microseconds of one action.
func (s *subject) cost(o operation) float64 {
	s.items = o.items(s.size)
	act := o.plan(s)
	s.settle()
	used := func() float64 { return s.cpuMicroseconds() + s.commandMicroseconds }
	before, end := used(), time.Now().Add(*duration/15)
	var started, finished atomic.Int64
	each(o.clients, o.clients, func(client, _ int) {
		for more := true; more; more = time.Now().Before(end) {
			n := int(started.Add(1)) - 1
			if o.maxCalls != nil && n >= o.maxCalls(s.size) {
				return
			}
			act(client, n)
			finished.Add(1)
		}
	})
	s.settle()
	total := used() - before
	for _, c := range s.conversations {
		c.close()
	}
	s.conversations = nil
	return total / float64(finished.Load())
}

// settle waits for the work that the members have put off, so that it counts for the case that caused it.
func (s *subject) settle() {
	const raftIndex, idleShare = 5, 0.03
	window := 10 * time.Millisecond
	if index := s.do("Maintenance/Status", nil).number(raftIndex); index != s.settledIndex {
		s.settledIndex = index
		window = 120 * time.Millisecond // etcd commits its database every 100 ms.
		if s.server == "etclite" {
			for _, m := range s.cluster {
				s.flush(m)
			}
		}
	}
	for deadline := time.Now().Add(time.Minute); ; {
		before := s.cpuMicroseconds()
		time.Sleep(window)
		if s.cpuMicroseconds()-before < idleShare*float64(len(s.cluster))*float64(window.Microseconds()) {
			return
		}
		check(time.Now().Before(deadline), "the server is still busy after a minute")
	}
}

// flush uses the cheapest query of the history, which waits for the write buffer. That could otherwise stay for 9.5 s.
func (s *subject) flush(m *member) {
	if _, exists := s.inspectors[m]; !exists {
		s.inspectors[m] = newConnection("https://"+m.httpAddress, sharedIdentity, nil)
	}
	c := s.inspectors[m]
	response := must((&http.Client{Transport: c.transport}).Post(c.url+"/etclite/inspect/v3/status", "application/json", strings.NewReader("{}")))
	defer response.Body.Close()
	text := must(io.ReadAll(response.Body))
	check(response.StatusCode == http.StatusOK, "the history's status: %s: %s", response.Status, text)
}

func (s *subject) do(method string, request message) message {
	return s.connection(0).do(method, request)
}

// open returns a stream that lasts until the end of the case.
func (s *subject) open(c connection, method string) *conversation {
	s.conversations = append(s.conversations, c.converse(method))
	return s.conversations[len(s.conversations)-1]
}
