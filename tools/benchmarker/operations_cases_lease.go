package main

// The cases of the service Lease, and of the locks and elections that build on it.

import "fmt"

const sharedLease, longTTL = 1 << 40, 3600

// Field numbers of the responses about leases.
const leaseIDField, ttlField, leasesField, leaseKeysField = 2, 3, 2, 5

func grantSharedLease(s *subject) { s.do("Lease/LeaseGrant", encode(longTTL, sharedLease)) }

func leaseSuite() suite {
	const divisor = 5
	withLeases := func(s *subject) {
		count := s.size / divisor
		each(manyClients, count, func(client, n int) { s.connection(client).do("Lease/LeaseGrant", encode(longTTL, 1+scatter(n, count))) })
	}
	anyLease := func(s *subject, n int) message { return encode(1 + scatter(n, s.size/divisor)) }
	isAlive := func(_ *subject, response message) bool { return response.number(ttlField) > 0 }
	withLeasedKeys := func(s *subject) {
		grantSharedLease(s)
		s.keys = &store{cluster: s.cluster, prefix: keyPrefix, meanBytes: smallBytes, versions: make([]int, s.size)}
		s.keys.putAll(option(3, sharedLease))
	}
	return suite{"Lease", 1, withLeases, []operation{
		{"LeaseLeases", scan(divisor), rpc("Lease/LeaseLeases", fixed(nil), hasEachItem(leasesField))},
		{"LeaseTimeToLive", concurrent, rpc("Lease/LeaseTimeToLive", anyLease, isAlive)},
		{"LeaseKeepAlive", concurrent, func(s *subject) action {
			var streams [operationClients]*conversation
			for client := range streams {
				streams[client] = s.open(s.connection(client), "Lease/LeaseKeepAlive")
			}
			return func(client, n int) { check(isAlive(s, streams[client].ask(anyLease(s, n))), "a lease has expired") }
		}},
		{"LeaseGrant and LeaseRevoke", concurrent, func(s *subject) action {
			return func(client, _ int) {
				id := s.expect(client, "Lease/LeaseGrant", encode(longTTL), isAlive).number(leaseIDField)
				s.expect(client, "Lease/LeaseRevoke", encode(id), answered)
			}
		}},
		{"Lock and Unlock", concurrent, func(s *subject) action {
			return func(client, _ int) {
				key := s.expect(client, "v3lockpb.Lock/Lock", encode(fmt.Sprint("lock-", client), 1+client), has(2, 1)).child(2)
				s.expect(client, "v3lockpb.Lock/Unlock", encode(key), answered)
			}
		}},
		{"Campaign, Proclaim, Leader and Resign", concurrent, func(s *subject) action {
			const service = "v3electionpb.Election/"
			return func(client, _ int) {
				name := fmt.Sprint("election-", client)
				leader := s.expect(client, service+"Campaign", encode(name, 1+client, "first"), has(2, 1)).child(2)
				s.expect(client, service+"Proclaim", encode(leader, "second"), answered)
				s.expect(client, service+"Leader", encode(name), func(_ *subject, response message) bool {
					return string(response.child(2).child(valueField)) == "second"
				})
				s.expect(client, service+"Resign", encode(leader), answered)
			}
		}},
		{"LeaseTimeToLive, keys", scan(1),
			rpc("Lease/LeaseTimeToLive", fixed(encode(sharedLease, 1)), hasEachItem(leaseKeysField)).after(withLeasedKeys)},
		{"LeaseRevoke with keys", once(1), rpc("Lease/LeaseRevoke", fixed(encode(sharedLease)), func(s *subject, _ message) bool {
			return s.do("KV/Range", allKeys.with(countOnly)).number(countField) == 0
		}).after(withLeasedKeys)},
	}}
}
