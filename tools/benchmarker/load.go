package main

import (
	"math"
	"math/rand"
	"sort"
	"sync"
	"sync/atomic"
	"time"
)

const manyClients = 64

// Values are slices of this, which cost nothing to generate or to compare with.
var noise = func() []byte {
	bytes := make([]byte, 64<<20)
	rand.Read(bytes)
	return bytes
}()

func hash(n int) int { return int(uint64(n+1) * 0x9e3779b97f4a7c15 >> 32) }

// randomValue returns incompressible bytes that depend only on the arguments.
func randomValue(seed, length int) message {
	start := hash(seed) % (len(noise) - length)
	return noise[start : start+length : start+length]
}

// A sample is a list of measurements.
type sample []float64

func (s sample) quantile(q float64) float64 {
	sort.Float64s(s)
	position := q * float64(len(s)-1)
	return (s[int(position)] + s[int(math.Ceil(position))]) / 2
}

func await(condition func() bool) {
	for !condition() {
		time.Sleep(5 * time.Millisecond)
	}
}

func seconds(work func()) float64 {
	start := time.Now()
	work()
	return time.Since(start).Seconds()
}

// each calls `work` for the numbers below `count`, from concurrent clients.
func each(clients, count int, work func(client, n int)) {
	var running sync.WaitGroup
	running.Add(clients)
	for client := 0; client < clients; client++ {
		go func(client int) {
			defer running.Done()
			for n := client; n < count; n += clients {
				work(client, n)
			}
		}(client)
	}
	running.Wait()
}

// repeat keeps one request of each client in flight. `stop` waits for the last ones, and returns the number of all.
func repeat(clients int, request func(client int)) (stop func() float64) {
	var isStopped atomic.Bool
	var count atomic.Int64
	done := make(chan struct{})
	go func() {
		defer close(done)
		each(clients, clients, func(client, _ int) {
			for more := true; more; more = !isStopped.Load() {
				request(client)
				count.Add(1)
			}
		})
	}()
	return func() float64 {
		isStopped.Store(true)
		<-done
		return float64(count.Load())
	}
}

// rate returns the requests per second of a closed loop.
func rate(clients int, length time.Duration, request func(client int)) float64 {
	start, stop := time.Now(), repeat(clients, request)
	time.Sleep(length)
	return stop() / time.Since(start).Seconds()
}

// addRate records the rate of a closed loop, and the CPU time that the members spent on each request.
func (f figures) addRate(id string, c cluster, clients int, length time.Duration, request func(client int)) {
	start, before := time.Now(), c.cpuMicroseconds()
	f[id] = rate(clients, length, request)
	f[cpuOf(id)] = (c.cpuMicroseconds() - before) / (f[id] * time.Since(start).Seconds())
}

// paced returns latencies in milliseconds. Each counts from the time when its request was due, so that a stall is charged to
// all requests that it delays.
func paced(perSecond int, length time.Duration, request func(client int)) sample {
	start, interval := time.Now(), time.Second/time.Duration(perSecond)
	latencies := make(sample, length/interval+1)
	each(manyClients, len(latencies), func(client, n int) {
		due := start.Add(time.Duration(n) * interval)
		time.Sleep(time.Until(due))
		request(client)
		latencies[n] = 1000 * time.Since(due).Seconds()
	})
	return latencies
}

// fanOut returns the median milliseconds from a put until all watchers have it. `watch` registers a watcher, which passes the
// value of each event to `deliver`.
func fanOut(watch func(watcher int, deliver func(value int)), put func(value int)) float64 {
	var pending sync.WaitGroup
	each(8, watchers.scaled(), func(_, watcher int) {
		expected := 0
		watch(watcher, func(value int) {
			check(value == expected, "a watcher got event %d instead of %d", value, expected)
			expected++
			pending.Done()
		})
	})
	var latencies sample
	rate(1, *duration, func(int) {
		pending.Add(watchers.scaled())
		latencies = append(latencies, 1000*seconds(func() {
			put(len(latencies))
			pending.Wait()
		}))
	})
	return latencies.quantile(0.5)
}
