package main

import (
	"fmt"
	"math/rand"
	"net"
	"regexp"
	"strings"
	"sync/atomic"
	"time"
)

const roundTripsGroup = "round-trips"

// The round-trip times between members, in milliseconds.
var roundTripTimes = []int{2, 20}

var roundTripLoads = []string{"Put at the leader", "Put at a follower", "Get at the leader", "Get at a follower"}

// The clients of each load, and the longest pause between two requests of a client. Random pauses keep them from falling into step
// with the servers' batches.
const roundTripClients, roundTripPause = 4, 100 * time.Millisecond

func roundTripRow(load string, milliseconds int) row {
	title := fmt.Sprintf("%s, round trips of %d ms", load, milliseconds)
	return row{title, title, "ms"}
}

func roundTripRows() (rows []row) {
	for _, milliseconds := range roundTripTimes {
		for _, load := range roundTripLoads {
			rows = append(rows, roundTripRow(load, milliseconds))
		}
	}
	return rows
}

// A delayLine relays connections, and delays the data of each direction.
type delayLine struct{ nanoseconds atomic.Int64 }

// listen returns an address that leads to `target`.
func (d *delayLine) listen(target string) string {
	// On `serverHost`, it could take a port that was chosen for a member.
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	go func() {
		for {
			outer := must(listener.Accept())
			if inner, err := net.Dial("tcp", target); err != nil {
				outer.Close()
			} else {
				go d.carry(outer, inner)
				go d.carry(inner, outer)
			}
		}
	}()
	return listener.Addr().String()
}

func (d *delayLine) carry(source, target net.Conn) {
	type chunk struct {
		due  time.Time
		data []byte
	}
	chunks := make(chan chunk, 1024)
	defer close(chunks)
	go func() {
		defer target.Close()
		for c := range chunks {
			time.Sleep(time.Until(c.due))
			if _, err := target.Write(c.data); err != nil {
				source.Close()
			}
		}
	}()
	for buffer := make([]byte, 64<<10); ; {
		count, err := source.Read(buffer)
		if err != nil {
			return
		}
		chunks <- chunk{time.Now().Add(time.Duration(d.nanoseconds.Load())), append([]byte(nil), buffer[:count]...)}
	}
}

func measureRoundTrips(f figures) {
	var line delayLine
	c := startClusterBehind(line.listen, current.Server, 3)
	var stores []*store
	for n := range roundTripLoads {
		stores = append(stores, fill(c, fmt.Sprint("/load", n), 100, smallBytes))
		stores[n].cluster = cluster{c[n%2]}
	}
	requests := []func(int){stores[0].writer(roundTripClients), stores[1].writer(roundTripClients), stores[2].get, stores[3].get}
	for _, milliseconds := range roundTripTimes {
		line.nanoseconds.Store(int64(milliseconds) * int64(time.Millisecond) / 2)
		medians := make([]float64, len(requests))
		each(len(requests), len(requests), func(_, n int) { medians[n] = medianLatency(requests[n]) })
		check(c[0].isLeader(), "the leader has changed")
		for n, load := range roundTripLoads {
			check(medians[n] >= float64(milliseconds), "%s is faster than a round trip, so it cannot have reached a majority", load)
			f[roundTripRow(load, milliseconds).id] = medians[n]
		}
	}
	line.nanoseconds.Store(0)
	for _, s := range stores {
		s.cluster = c
		s.verify()
	}
}

// medianLatency returns milliseconds.
func medianLatency(request func(client int)) float64 {
	var byClient [roundTripClients]sample
	rate(roundTripClients, 2**duration, func(client int) {
		time.Sleep(time.Duration(rand.Int63n(int64(roundTripPause))))
		byClient[client] = append(byClient[client], 1000*seconds(func() { request(client) }))
	})
	var all sample
	for _, latencies := range byClient {
		all = append(all, latencies...)
	}
	return all.quantile(0.5)
}

// updateReadme makes a follower's read the last of the gains in the README's table.
func (r *results) updateReadme(file string) {
	const title, losses = "| Linearizable read at a follower, with round trips of 20 ms |", "| **You lose:**"
	c := r.compareRow(findGroup(roundTripsGroup), roundTripRow("Get at a follower", 20))
	check(len(c.ratios) > 0, "--readme needs the group %s; add it to --only", roundTripsGroup)
	text := regexp.MustCompile(regexp.QuoteMeta(title)+".*\n").ReplaceAllString(readFile(file), "")
	check(strings.Contains(text, losses), "%s needs a row that begins with %s", file, losses)
	line := fmt.Sprintf("%s %s ms | %s ms |\n", title, formatNumber(c.ours.quantile(0.5)), formatNumber(c.theirs.quantile(0.5)))
	writeFile(file, strings.Replace(text, losses, line+losses, 1))
}
