// The load generator of the fleet workload. tools/compare builds and runs it; see docs/benchmarks.md.
//
// Usage: fleet CLIENTS SECONDS CERTIFICATE-DIRECTORY URL URL URL
//
// It prints a line after SECONDS of steady load. It then reads the process ID of the first URL's member, kills that member,
// and prints the figures as JSON.
package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	cryptorand "crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"fmt"
	"log"
	"math/big"
	"math/rand"
	"net"
	"os"
	"regexp"
	"strconv"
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
	// The errors that the loss of a leader can cause. All others count as rejections.
	interruption = regexp.MustCompile(`etcdserver: .*(leader|timed out)`)
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func await(condition func() bool) {
	for !condition() {
		time.Sleep(5 * time.Millisecond)
	}
}

func isKilled(member connection) bool { return killedURL.Load() == member.url }

func countFailure(err error) {
	failuresLock.Lock()
	defer failuresLock.Unlock()
	failures[address.ReplaceAllString(err.Error(), "address")]++
}

// reportFailures logs the errors so far and returns their numbers.
func reportFailures() (rejected, interrupted int) {
	failuresLock.Lock()
	defer failuresLock.Unlock()
	for text, count := range failures {
		log.Printf("%d times: %s", count, text)
		if interruption.MatchString(text) {
			interrupted += count
		} else {
			rejected += count
		}
	}
	return rejected, interrupted
}

// retry repeats a request until it succeeds or its member is killed.
func retry(member connection, request func() error) {
	for err := request(); err != nil && !isKilled(member); err = request() {
		countFailure(err)
		time.Sleep(time.Duration(100+rand.Intn(400)) * time.Millisecond)
	}
}

// limit ends the program unless the returned timer is stopped in time.
func limit(goal string) *time.Timer {
	return time.AfterFunc(phaseTimeout, func() {
		reportFailures()
		log.Fatalf("the clients did not %s within %v; try fewer --clients", goal, phaseTimeout)
	})
}

// issuer returns a function that makes a TLS configuration with a new key and certificate.
func issuer(directory string) func(serial int) *tls.Config {
	pair := must(tls.LoadX509KeyPair(directory+"/ca.pem", directory+"/ca.key"))
	authority, roots := must(x509.ParseCertificate(pair.Certificate[0])), x509.NewCertPool()
	roots.AddCert(authority)
	return func(serial int) *tls.Config {
		key := must(ecdsa.GenerateKey(elliptic.P256(), cryptorand.Reader))
		template := &x509.Certificate{
			SerialNumber: big.NewInt(int64(serial + 1)), Subject: pkix.Name{CommonName: fmt.Sprint("client-", serial)},
			NotBefore: authority.NotBefore, NotAfter: authority.NotAfter, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		}
		leaf := must(x509.CreateCertificate(cryptorand.Reader, template, authority, key.Public(), pair.PrivateKey))
		return &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{{Certificate: [][]byte{leaf}, PrivateKey: key}}}
	}
}

// startClients connects the clients in groups of three, one on each member, which watch the same prefixes.
func startClients(count int, urls []string, issue func(int) *tls.Config) ([]client, []prefix) {
	defer limit("connect").Stop()
	clients, prefixes := make([]client, count), make([]prefix, (count+2)/3*watchesPerClient)
	for i := range prefixes {
		prefixes[i].name = fmt.Sprintf("watched/%07d", i)
	}
	for i := range clients {
		c, identity, source := &clients[i], issue(i), net.IPv4(127, 1, byte(i/250), byte(1+i%250))
		c.home, c.fallback = newConnection(urls[i%3], identity, source), newConnection(urls[1+i%2], identity, source)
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

func countLostLeases(member connection, clients []client) (lost int) {
	isAlive := map[int]bool{}
	must(member.call("Lease/LeaseLeases", nil)).each(2, func(_ int, lease message) { isAlive[lease.number(1)] = true })
	for i := range clients {
		if !isAlive[clients[i].lease] {
			lost++
		}
	}
	return lost
}

func cpuSeconds() float64 {
	var usage syscall.Rusage
	must(0, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return float64(usage.Utime.Nano()+usage.Stime.Nano()) / 1e9
}

func main() {
	log.SetFlags(0)
	count, steady := must(strconv.Atoi(os.Args[1])), must(time.ParseDuration(os.Args[2]+"s"))
	issue, urls := issuer(os.Args[3]), os.Args[4:]
	survivors := []connection{newConnection(urls[1], issue(count), nil), newConnection(urls[2], issue(count+1), nil)}
	for i, value := 0, make([]byte, listValueBytes); i < listKeys; i++ {
		must(cryptorand.Read(value))
		must(survivors[i%2].call("KV/Put", encode(fmt.Sprint("list/", i), string(value))))
	}
	clients, prefixes := startClients(count, urls, issue)
	stopWriting := write(survivors, prefixes)
	time.Sleep(steady)

	var victim int
	fmt.Println("steady")
	must(fmt.Scan(&victim))
	killedURL.Store(urls[0])
	start, startCPU, timer := time.Now(), cpuSeconds(), limit("become current")
	must(0, syscall.Kill(victim, syscall.SIGKILL))
	for i := range clients {
		await(clients[i].hasRecovered)
	}
	awaitEvents(clients)
	recovery, recoveryCPU := time.Since(start), cpuSeconds()-startCPU
	timer.Stop()

	time.Sleep(steady)
	limit("get the last responses and events")
	stopWriting()
	awaitEvents(clients)
	rejected, interrupted := reportFailures()
	must(0, json.NewEncoder(os.Stdout).Encode(map[string]any{
		"rejected": rejected, "interrupted": interrupted, "lost": countLostLeases(survivors[0], clients),
		"seconds": recovery.Seconds(), "cpu": recoveryCPU,
	}))
}
