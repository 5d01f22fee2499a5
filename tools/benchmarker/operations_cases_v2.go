package main

// The cases of the v2 API.

import (
	"encoding/json"
	"fmt"
	"strings"
)

const v2ValueMark = `"value":`

// v2Path spreads the keys over ten directories.
func v2Path(n int) string { return fmt.Sprintf("keys/%d/object-%08x", n%10, hash(n)) }

// setV2Keys writes size/divisor keys.
func (s *subject) setV2Keys(divisor int, value func(n int) string) {
	each(manyClients, s.size/divisor, func(client, n int) { s.v2.set(client, v2Path(n), value(n)) })
}

// rewrite accepts a response that has the value twice, also as the previous one.
func (s *subject) rewrite(client int, path, value string) {
	s.v2[client].expect("PUT", path, "value="+value, `"action":"set"`, 1)
}

func (s *subject) v2Index() int {
	var event struct{ Node struct{ ModifiedIndex int } }
	s.rewrite(0, "index", "now")
	must(0, json.Unmarshal(s.v2[0].body.Bytes(), &event))
	return event.Node.ModifiedIndex
}

// Each v2 key takes a request of its own, so more keys would use up the group's time.
const v2Divisor = 2

func withV2Keys(s *subject) {
	s.v2 = connectV2(s.cluster)
	s.setV2Keys(v2Divisor, v2Value)
}

// v2Request returns the plan of a request that must be answered with the action `result`. In `target`, KEY stands for the path of an
// existing key, VALUE for its first value, and NUMBER for that of the call.
func v2Request(method, target, result string) plan {
	return func(s *subject) action {
		return func(client, n int) {
			key := scatter(n, s.size/v2Divisor)
			filled := strings.NewReplacer("KEY", v2Path(key), "VALUE", v2Value(key), "NUMBER", fmt.Sprint(n)).Replace(target)
			path, form, _ := strings.Cut(filled, " ")
			s.v2[client].expect(method, path, form, `"action":"`+result+`"`, 1)
		}
	}
}

// v2List writes before each listing, which etclite could otherwise answer from its cache.
func v2List(path string) plan {
	return func(s *subject) action {
		return func(client, _ int) {
			s.rewrite(client, v2Path(0), v2Value(0))
			s.v2[client].expect("GET", path, "", v2ValueMark, s.items)
		}
	}
}

func v2Suite() suite {
	perV2Key := extent{clients: operationClients, maxCalls: func(size int) int { return size / v2Divisor }}
	return suite{"v2", 1, withV2Keys, []operation{
		{"get", concurrent, v2Request("GET", "KEY", "get")},
		{"get, quorum", concurrent, v2Request("GET", "KEY?quorum=true", "get")},
		{"get of a directory", scan(10 * v2Divisor), v2List("keys/0")},
		{"get, recursive", scan(v2Divisor), v2List("keys?recursive=true")},
		{"get, recursive and sorted", scan(v2Divisor), v2List("keys?recursive=true&sorted=true")},
		{"ls --recursive --sort", scan(v2Divisor), v2Ctl("ls --recursive --sort /keys", "/object-")},
		{"set", concurrent, v2Request("PUT", "KEY value=VALUE", "set")},
		{"update", concurrent, v2Request("PUT", "KEY?prevExist=true value=VALUE", "update")},
		{"compare and swap", concurrent, v2Request("PUT", "KEY?prevValue=VALUE value=VALUE", "compareAndSwap")},
		{"set, ttl", concurrent, v2Request("PUT", "KEY value=VALUE&ttl=3600", "set")},
		{"refresh", concurrent, v2Request("PUT", "KEY?prevExist=true refresh=true&ttl=3600", "update")},
		{"create", concurrent, v2Request("PUT", "created/VALUE-NUMBER?prevExist=false value=VALUE", "create")},
		{"create in order", concurrent, v2Request("POST", "queue value=VALUE", "create")},
		{"create a directory", concurrent, v2Request("PUT", "directories/VALUE-NUMBER?prevExist=false dir=true", "create")},
		{"set and watch, waitIndex", serial, func(s *subject) action {
			return func(client, _ int) {
				s.v2[client].expect("GET", fmt.Sprint("index?wait=true&waitIndex=", s.v2Index()), "", `"action":"set"`, 1)
			}
		}},
		{"a set for all watches", scan(50), v2FanOut},
		// A member keeps 1,000 events, whatever the size.
		{"watch, waitIndex behind large values", serial, func(s *subject) action {
			first, value := s.v2Index(), fmt.Sprintf("%x", randomValue(0, 10_000))
			each(operationClients, 900, func(client, _ int) { s.rewrite(client, fmt.Sprint("large/", client), value) })
			s.v2.set(0, "wanted", "value")
			return func(client, _ int) {
				s.v2[client].expect("GET", fmt.Sprint("wanted?wait=true&waitIndex=", first), "", `"key":"/wanted"`, 1)
			}
		}},
		{"delete", perV2Key.alone(), v2Request("DELETE", "KEY", "delete")},
		{"compare and delete", perV2Key.alone(), v2Request("DELETE", "KEY?prevValue=VALUE", "compareAndDelete")},
		{"delete, recursive", once(v2Divisor), v2Request("DELETE", "keys?recursive=true", "delete")},
		{"revert --v2", once(50).oursOnly(), func(s *subject) action {
			s.past = s.v2Index()
			s.setV2Keys(50, func(int) string { return "changed" })
			return revert("/keys --v2")(s)
		}},
	}}
}

func v2FanOut(s *subject) action {
	streams := make([]*json.Decoder, s.items)
	each(8, s.items, func(_, n int) {
		streams[n] = json.NewDecoder(dialV2(s.cluster[0]).send("GET", "watched?wait=true&stream=true", ""))
	})
	return func(client, n int) {
		s.v2.set(client, "watched", v2Value(n))
		for _, stream := range streams {
			var event struct{ Node struct{ Value string } }
			check(stream.Decode(&event) == nil && event.Node.Value == v2Value(n), "a watcher has missed event %d", n)
		}
	}
}
