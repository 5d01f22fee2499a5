package main

// The cases of the service Auth. Authentication is on, and clients are known by their certificates.

import "fmt"

// There are size/accountDivisor users, each with a role of its own.
const accountDivisor = 100

var noPassword = option(3, encode(1))

// A step is a call of the service Auth whose response has only a header.
type step struct {
	method  string
	request message
}

func (s *subject) administer(steps ...step) {
	for _, step := range steps {
		s.expect(0, "Auth/"+step.method, step.request, answered)
	}
}

// cycle returns the plan of steps that leave the users and roles as they were.
func cycle(steps ...step) plan {
	return func(s *subject) action { return func(_, _ int) { s.administer(steps...) } }
}

func grantPrefix(role, prefix string) step {
	const readWrite = 2
	return step{"RoleGrantPermission", encode(role, encode(readWrite, prefix+"/", prefix+"0"))}
}

func withAccounts(s *subject) {
	withKeys(5, smallBytes)(s)
	add := func(user, role string) {
		s.administer(step{"UserAdd", encode(user).with(noPassword)}, step{"RoleAdd", encode(role)}, step{"UserGrantRole", encode(user, role)})
	}
	count := s.size / accountDivisor
	each(operationClients, count, func(_, n int) {
		name := fmt.Sprint("account-", scatter(n, count))
		add(name, name)
		s.administer(grantPrefix(name, "/"+name))
	})
	add("root", "root")
	add("reader", "reader")
	s.administer(grantPrefix("reader", keyPrefix), step{"UserAdd", encode("member", password)},
		step{"UserGrantRole", encode("member", "root")}, step{"AuthEnable", nil})
}

func authSuite() suite {
	changeRole := cycle(grantPrefix("account-0", "/other"), step{"RoleRevokePermission", encode("account-0", "/other/", "/other0")})
	asReader := func(s *subject) connection { return newConnection(s.cluster[0].url, issue("reader"), nil) }
	listsAccounts := func(others int) verdict {
		return func(s *subject, response message) bool { return response.count(2) == s.items+others }
	}
	return suite{"Auth", 1, withAccounts, []operation{
		{"Range as a user", concurrent, func(s *subject) action {
			reader := asReader(s)
			reader.do("KV/Range", encode(s.key(0)))
			return func(_, n int) {
				check(reader.do("KV/Range", encode(s.key(n))).count(pairsField) == 1, "a key is missing")
			}
		}},
		{"AuthStatus", concurrent, rpc("Auth/AuthStatus", fixed(nil), equals(2, 1))},
		{"Authenticate", serial, rpc("Auth/Authenticate", fixed(encode("member", password)), has(2, 1))},
		{"UserGet", concurrent, rpc("Auth/UserGet", fixed(encode("account-0")), has(2, 1))},
		{"RoleGet", concurrent, rpc("Auth/RoleGet", fixed(encode("account-0")), has(2, 1))},
		{"UserList", scan(accountDivisor), rpc("Auth/UserList", fixed(nil), listsAccounts(3))},
		{"RoleList", scan(accountDivisor), rpc("Auth/RoleList", fixed(nil), listsAccounts(2))},
		{"UserAdd and UserDelete", serial, cycle(step{"UserAdd", encode("new").with(noPassword)}, step{"UserDelete", encode("new")})},
		{"UserChangePassword", serial, cycle(step{"UserChangePassword", encode("member", password)})},
		{"UserGrantRole and UserRevokeRole", serial,
			cycle(step{"UserGrantRole", encode("account-0", "reader")}, step{"UserRevokeRole", encode("account-0", "reader")})},
		{"RoleAdd and RoleDelete", serial, cycle(step{"RoleAdd", encode("new")}, step{"RoleDelete", encode("new")})},
		{"RoleGrantPermission and RoleRevokePermission", serial, changeRole},
		{"AuthDisable and AuthEnable", serial, cycle(step{"AuthDisable", nil}, step{"AuthEnable", nil})},
		{"a role changes beside another user's watches", serial, changeRole.after(func(s *subject) {
			createWatches(s.open(asReader(s), "Watch/Watch"), s.size/5, s.key)
		})},
	}}
}
