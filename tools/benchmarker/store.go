package main

import (
	"bytes"
	"fmt"
	"io"
	"log"
	"math/rand"
	"regexp"
	"time"
)

const namespaceKeys = 1000

// Field numbers of RangeResponse and KeyValue.
const (
	pairsField, countField                 = 2, 4
	keyField, modRevisionField, valueField = 1, 3, 5
)

var transientError = regexp.MustCompile(`etcdserver: .*(leader|timed out|too many requests)`)

// do makes a call that must succeed. An election or an overload only costs the time of further attempts.
func (c connection) do(method string, request message) message {
	for attempt := 1; ; attempt++ {
		response, err := c.call(method, request)
		if err == nil || attempt == 20 || !transientError.MatchString(err.Error()) {
			return must(response, err)
		}
		log.Printf("retrying: %v", err)
		backOff()
	}
}

// watch returns once the watch exists, and passes the KeyValue of each event to `consume`.
func (c connection) watch(creation message, consume func(pair message)) {
	const created, canceled, cancelReason, events, keyValue = 3, 4, 6, 11, 2
	isCreated := make(chan struct{})
	go func() {
		log.Fatal(c.stream("Watch/Watch", func(requests io.Writer) { requests.Write(encode(creation).framed()) }, func(response message) error {
			if response.number(canceled) != 0 {
				return fmt.Errorf("a watch was cancelled: %s", response.child(cancelReason))
			} else if response.number(created) != 0 {
				close(isCreated)
			}
			response.each(events, func(_ int, event message) { consume(event.child(keyValue)) })
			return nil
		}))
	}()
	<-isCreated
}

// putTransaction returns a transaction of one put. Concatenated, they form a larger transaction.
func putTransaction(key string, value message, options ...message) message {
	return encode(nil, encode(nil, encode(key, value).with(options...)))
}

// A store is a set of v3 keys whose values the client knows.
type store struct {
	cluster
	prefix    string
	meanBytes int
	// The number of times that each key was overwritten.
	versions    []int
	lastWritten [manyClients]int
}

// fill creates the keys in random order, so that neighbours do not share pages by accident.
func fill(c cluster, prefix string, count, meanBytes int) *store {
	s := &store{cluster: c, prefix: prefix, meanBytes: meanBytes, versions: make([]int, count)}
	s.putAll(nil)
	s.verify()
	return s
}

// overwriteAll gives each key a new value, in another random order. `options` are further fields of each PutRequest.
func (s *store) overwriteAll(options message) {
	for n := range s.versions {
		s.versions[n]++
	}
	s.putAll(options)
}

func (s *store) putAll(options message) {
	count := len(s.versions)
	order, batch := rand.Perm(count), 100_000/(s.meanBytes+1000)+1
	each(8, (count+batch-1)/batch, func(client, n int) {
		var transaction message
		for i := n * batch; i < (n+1)*batch && i < count; i++ {
			transaction = append(transaction, putTransaction(s.key(order[i]), s.value(order[i]), options)...)
		}
		s.connection(client).do("KV/Txn", transaction)
	})
}

func (s *store) key(n int) string {
	return fmt.Sprintf("%s/namespace-%05d/object-%03d-%08x", s.prefix, n/namespaceKeys, n%namespaceKeys, hash(n))
}

func (s *store) value(n int) message {
	return randomValue(n+s.versions[n]*len(s.versions), s.meanBytes/4+hash(n)%(s.meanBytes*3/2))
}

func (s *store) get(client int) { s.checkKey(client, rand.Intn(len(s.versions))) }

func (s *store) checkKey(client, n int) {
	pair := s.connection(client).do("KV/Range", encode(s.key(n))).child(pairsField)
	check(bytes.Equal(pair.child(valueField), s.value(n)), "key %d of %s has a wrong value", n, s.prefix)
}

// writer returns a request that overwrites a random key. Each key belongs to one client, so its last value is known.
func (s *store) writer(clients int) func(client int) {
	return func(client int) {
		n := rand.Intn(len(s.versions)/clients)*clients + client
		s.versions[n]++
		s.lastWritten[client] = n
		s.connection(client).do("KV/Put", encode(s.key(n), s.value(n)))
	}
}

func (s *store) measurePuts(f figures, id string, clients int, length time.Duration) {
	defer s.verify()
	f.addRate(id, s.cluster, clients, length, s.writer(clients))
}

// list reads a random namespace in two pages of one revision, as kube-apiserver does.
func (s *store) list(client int) {
	first, count, revision := rand.Intn(len(s.versions)/namespaceKeys)*namespaceKeys, 0, 0
	var last message
	for page := 0; page < 2; page++ {
		response := s.connection(client).do("KV/Range", encode(s.key(first+count), s.key(first+namespaceKeys), namespaceKeys/2, revision))
		response.each(pairsField, func(_ int, pair message) {
			key := pair.child(keyField)
			check(bytes.Compare(last, key) < 0 && len(pair.child(valueField)) >= s.meanBytes/4, "a list is unordered or lacks a value")
			last = key
			count++
		})
		revision = response.revision()
	}
	check(count == namespaceKeys && string(last) == s.key(first+count-1), "a list ends at %s after %d keys", last, count)
}

// verify checks the number of keys, the last write of each client and some random keys, on every member.
func (s *store) verify() {
	for member := range s.cluster {
		s.checkCount(member, len(s.versions))
		for _, n := range s.lastWritten {
			s.checkKey(member, n)
			s.get(member)
		}
	}
}

func (s *store) checkCount(client, expected int) {
	countOnly := encode(s.prefix+"/", s.prefix+"0", nil, nil, nil, nil, nil, nil, 1)
	count := s.connection(client).do("KV/Range", countOnly).number(countField)
	check(count == expected, "%s has %d keys instead of %d", s.prefix, count, expected)
}
