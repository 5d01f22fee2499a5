package main

// The parts from which the tables of the group operations build their gRPC cases.

import (
	"fmt"
	"math/rand"
)

// A verdict tells whether a response is right.
type verdict func(s *subject, response message) bool

// A question returns the request of the nth call.
type question func(s *subject, n int) message

func (s *subject) expect(client int, method string, request message, isRight verdict) message {
	response := s.connection(client).do(method, request)
	check(isRight(s, response), "%s: wrong response: %.100q", method, response)
	return response
}

// rpc returns the plan of a case that is one call.
func rpc(method string, ask question, isRight verdict) plan {
	return func(s *subject) action {
		return func(client, n int) { s.expect(client, method, ask(s, n), isRight) }
	}
}

func fixed(request message) question { return func(*subject, int) message { return request } }

// answered is for responses that have nothing but a header. An error has already ended the run.
func answered(_ *subject, response message) bool { return response.count(1) == 1 }

func has(field uint64, count int) verdict {
	return func(_ *subject, response message) bool { return response.count(field) == count }
}

func hasEachItem(field uint64) verdict {
	return func(s *subject, response message) bool { return response.count(field) == s.items }
}

func equals(field uint64, number int) verdict {
	return func(_ *subject, response message) bool { return response.number(field) == number }
}

func countsItems(field uint64) verdict {
	return func(s *subject, response message) bool { return response.number(field) == s.items }
}

const keyPrefix = "/keys"

// allKeys has the first two fields of a request for a range, a deletion or a watch.
var allKeys = encode(keyPrefix+"/", keyPrefix+"0")

// withKeys returns a preparation that writes size/divisor keys.
func withKeys(divisor, meanBytes int) func(*subject) {
	return func(s *subject) { s.keys = fill(s.cluster, keyPrefix, s.size/divisor, meanBytes) }
}

// withChangedKeys also overwrites each of them, after the revision `past`.
func withChangedKeys(divisor, meanBytes int) func(*subject) {
	return func(s *subject) {
		withKeys(divisor, meanBytes)(s)
		changeKeys(s)
	}
}

func changeKeys(s *subject) {
	s.past = s.revision()
	s.keys.overwriteAll(nil)
}

func withNothing(*subject) {}

// scatter maps the numbers below `count` to themselves in an order without locality. The factor is a prime above any count.
func scatter(n, count int) int { return n % count * 2_654_435_761 % count }

// key returns the key for the nth call.
func (s *subject) key(n int) string { return s.keys.key(scatter(n, len(s.keys.versions))) }

func oneKey(options ...message) question {
	return func(s *subject, n int) message { return encode(s.key(n)).with(options...) }
}

// endOfKeys differs for each call, because etclite remembers the count of a range at a revision.
func endOfKeys() string { return fmt.Sprint(keyPrefix, "/~", rand.Int()) }

func everyKey(options ...message) question {
	return func(*subject, int) message { return encode(keyPrefix+"/", endOfKeys()).with(options...) }
}
