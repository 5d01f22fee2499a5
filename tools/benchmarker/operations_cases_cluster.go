package main

// The cases of the services Maintenance and Cluster.

import "strings"

// Field numbers of MemberListResponse and its like, and of ResponseHeader.
const membersField, memberIDField = 2, 2

func hasHash(_ *subject, response message) bool { return response.number(2) != 0 }

func (m *member) id() int {
	return m.connections[0].do("Maintenance/Status", nil).child(1).number(memberIDField)
}

func maintenanceSuite() suite {
	const membershipChanges = 20
	return suite{"Maintenance", 1, withKeys(1, smallBytes), []operation{
		{"Status", concurrent, rpc("Maintenance/Status", fixed(nil), has(2, 1))},
		{"Hash", scan(1), rpc("Maintenance/Hash", fixed(nil), hasHash)},
		{"HashKV", scan(1), rpc("Maintenance/HashKV", fixed(nil), hasHash)},
		{"Snapshot", scan(1), func(s *subject) action {
			return func(client, _ int) {
				size := must(s.connection(client).responseSize("Maintenance/Snapshot", nil))
				check(int(size) > s.items*smallBytes, "the backup has only %d bytes", size)
			}
		}},
		{"Alarm, get", concurrent, rpc("Maintenance/Alarm", fixed(nil), has(2, 0))},
		{"Alarm, activate and deactivate", serial, func(s *subject) action {
			const activate, deactivate, noSpace = 1, 2, 1
			id := s.cluster[0].id()
			return func(client, _ int) {
				s.expect(client, "Maintenance/Alarm", encode(activate, id, noSpace), has(2, 1))
				s.expect(client, "Maintenance/Alarm", encode(deactivate, id, noSpace), has(2, 1))
			}
		}},
		{"MemberList", concurrent, rpc("Cluster/MemberList", fixed(nil), has(membersField, 1))},
		{"MemberList, linearizable", concurrent, rpc("Cluster/MemberList", fixed(encode(1)), has(membersField, 1))},
		{"MemberUpdate", serial, func(s *subject) action {
			_, url, _ := strings.Cut(s.cluster[0].peer, "=")
			return rpc("Cluster/MemberUpdate", fixed(encode(s.cluster[0].id(), url)), has(membersField, 1))(s)
		}},
		{"MemberAdd and MemberRemove of a learner", serial.atMost(membershipChanges), func(s *subject) action {
			// etcd derives the ID from the URL and the second, and refuses one that was removed.
			addresses := freeAddresses(membershipChanges)
			return func(client, n int) {
				const isLearner, added, all = 1, 2, 3
				response := s.expect(client, "Cluster/MemberAdd", encode("https://"+addresses[n], isLearner), has(all, 2))
				s.expect(client, "Cluster/MemberRemove", encode(response.child(added).number(1)), has(membersField, 1))
			}
		}},
		{"Defragment after a compaction", once(1), rpc("Maintenance/Defragment", fixed(nil), func(s *subject, _ message) bool {
			return s.do("KV/Range", encode(s.key(0))).count(pairsField) == 1
		}).after(func(s *subject) {
			changeKeys(s)
			compactAll(s)(0, 0)
		})},
	}}
}

func leadershipSuite() suite {
	return suite{"Three members", 3, withKeys(5, smallBytes), []operation{
		{"MoveLeader", serial, func(s *subject) action {
			return func(client, _ int) {
				c := s.cluster
				s.do("Maintenance/MoveLeader", encode(c[1].id()))
				c[0], c[1] = c[1], c[0]
				check(c[0].isLeader(), "the leader has not moved")
			}
		}},
	}}
}
