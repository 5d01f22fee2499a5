package main

// A badDay is a row of docs/bad-days.md: one fault, and the members that it hits.
type badDay struct {
	fault    fault
	target   target
	users    users
	accepted []acceptedLoss
}

// An acceptedLoss lets a row lose in some figures without failing the comparison.
type acceptedLoss struct {
	// A regular expression for the whole names of the figures, such as "go-one (errors|put-wait)".
	figures string
	// What we gain for it, as a sentence for the page.
	buys string
}

// The users of a cluster are the programs that are its clients.
type users string

const (
	libraries users = ""
	// etclitectl for etclite, and etcdctl for etcd.
	commands              users = ".ctl"
	commandsWithPasswords users = ".ctl-passwords"
)

type target struct {
	name                           string
	isLeader, isAll, hasMemberDown bool
}

var (
	onLeader          = target{name: "leader", isLeader: true}
	onFollower        = target{name: "follower"}
	onAll             = target{name: "all", isLeader: true, isAll: true}
	onLeaderOneDown   = target{name: "leader-one-down", isLeader: true, hasMemberDown: true}
	onFollowerOneDown = target{name: "follower-one-down", hasMemberDown: true}
	onAllOneDown      = target{name: "all-one-down", isLeader: true, isAll: true, hasMemberDown: true}
)

func day(f fault, t target, accepted ...acceptedLoss) badDay {
	return badDay{f, t, libraries, accepted}
}

func (d badDay) with(u users) badDay {
	d.users = u
	return d
}

func (d badDay) name() string { return d.fault.name + "." + d.target.name + string(d.users) }

// The times are seconds. They lie on both sides of the election timeout of 1 s, and of the request timeout of 7 s.
var badDays = []badDay{
	day(slowSyncs(0.5), onLeader),
	day(slowSyncs(0.5), onFollower),
	day(slowSyncs(0.5), onAll),
	day(slowSyncs(1.5), onAll),
	day(slowSyncs(1.5), onLeaderOneDown),
	day(slowSyncs(3), onLeader),
	day(slowSyncs(3), onFollower),
	day(slowSyncs(3), onFollowerOneDown),
	day(slowVoter(2.5), onFollower),

	day(stall(3), onLeader),
	day(stall(5), onFollower),
	day(stall(5), onAll),
	day(stall(5), onLeaderOneDown),
	day(stall(10), onLeader),
	day(stall(10), onFollower),
	day(stall(10), onAll),
	day(stall(10), onFollowerOneDown),

	day(hangingDisk, onLeader, acceptedLoss{"go-one .*",
		"The member looks dead, so every client that can reach another one moves there. " +
			"A client with only this endpoint is served by neither store, and returns later because gRPC backs off."}),
	day(hangingDisk, onFollower),
	day(hangingDisk, onAll),
	day(hangingDisk, onLeaderOneDown),

	day(fullDisk, onLeader),
	day(fullDisk, onFollower),
	day(fullDisk, onAll),
	day(fullDisk, onFollowerOneDown),

	day(starvation, onLeader),
	day(starvation, onFollower),
	day(starvation, onAll),
	day(starvation, onFollowerOneDown),

	day(pause(5), onLeader),
	day(pause(5), onLeaderOneDown),
	day(pause(10), onFollower),
	day(pause(10), onAll),

	day(restart, onLeader),
	day(restart, onFollower),
	day(restart, onAll),
	day(restart, onFollowerOneDown),
	day(crash, onLeader),
	day(crash, onAllOneDown),

	day(powerCut(10), onLeader),
	day(partition(20), onLeader),
	day(partition(20), onFollower),
	day(closedPort, onLeader),
	day(closedPort, onFollower),
	// A leader sends each value twice, so both links are two thirds full.
	day(slowLink(4), onLeader),
	day(slowLink(2), onFollower),
	day(dnsOutage, onAll),

	day(powerCut(5), onFollower).with(commands),
	day(pause(10), onFollower).with(commands),
	day(restart, onFollower).with(commandsWithPasswords),
}
