package main

import (
	"fmt"
	"log"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// What each client does.
const (
	// Between two puts, and between two reads. A client does not wait for answers, so a server that fails fast gets no more requests.
	requestInterval = 500 * time.Millisecond
	// The same for a command, each of which is a process.
	commandInterval = 2 * time.Second
	// Longer than the servers' own timeout, so that the client sees their errors.
	requestDeadline = 10 * time.Second
	// That of kube-apiserver's own lease.
	leaseTTL = 15 * time.Second
)

// How long the clients are observed after a fault; beyond the minimum only while one is not served.
// gRPC can wait 20 s before it reconnects, and a member that never returns must be clearly worse than that.
const minAftermath, maxAftermath = leaseTTL, 45 * time.Second

type badDayClient struct {
	name, program, endpoints string
	interval                 time.Duration
}

func (d badDay) clients() []badDayClient {
	if d.users != libraries {
		return []badDayClient{{"ctl-one", "client ctl", "first", commandInterval}, {"ctl-all", "client ctl", "all", commandInterval}}
	}
	return []badDayClient{
		{"go-one", "client clientv3", "first", requestInterval},
		{"go-other", "client clientv3", "second", requestInterval},
		{"go-all", "client clientv3", "all", requestInterval},
		{"go-service", "client clientv3", "service", requestInterval},
		{"c-core", "c_core.py", "all", requestInterval},
		{"json", "client json", "all", requestInterval},
	}
}

// ctlProgram returns the command-line client that belongs to the server of this job.
// arrange puts the member that the fault hits first, and a follower last.
func (t target) arrange(hosts []*host, leader *host) {
	place := 1
	if t.isLeader {
		place = 0
	}
	for i := range hosts {
		if hosts[i] == leader {
			hosts[i], hosts[place] = hosts[place], leader
		}
	}
	for i, h := range hosts {
		h.position = i
	}
}

// measure runs the row against the server of this process's job.
func (d badDay) measure() figures {
	log.SetFlags(log.Lmicroseconds | log.LUTC)
	hosts := d.startHosts()
	firstTerm, leader := leadership(hosts)
	check(leader != nil, "before the fault: no member leads")
	d.target.arrange(hosts, leader)
	victims := len(hosts)
	if d.target.hasMemberDown {
		victims--
		hosts[victims].takeDown()
	}
	if !d.target.isAll {
		victims = 1
	}
	d.startClients(hosts)
	// Long enough for the others to miss a member that is down.
	time.Sleep(2 * time.Second)
	term, _ := leadership(hosts)
	check(term == firstTerm, "before the fault: an election")

	start := time.Now()
	each(victims, victims, func(_, n int) {
		log.Printf("%s begins on %s; %s leads", d.fault.name, hosts[n].name, leader.name)
		d.fault.inflict(hosts[n], hosts)
	})
	log.Print("the fault is over")
	over := time.Now()
	time.Sleep(minAftermath)
	for _, c := range d.clients() {
		for time.Since(over) < maxAftermath && !readClientLog(c.name, time.Now()).isServedSince(over) {
			time.Sleep(time.Second)
		}
	}
	end := time.Now()

	term, _ = leadership(hosts)
	measured := figures{electionsMeasure.name: float64(term - firstTerm)}
	for _, c := range d.clients() {
		for name, value := range readClientLog(c.name, end).figures(start, end) {
			measured[c.name+" "+name] = value
		}
	}
	return measured
}

// startClients returns once each client has been served in every way.
func (d badDay) startClients(hosts []*host) {
	endpoints := map[string]string{"first": hosts[0].address, "second": hosts[1].address, "service": startService(hosts),
		"all": hosts[0].address + "," + hosts[1].address + "," + hosts[2].address}
	if d.users == commands || d.users == commandsWithPasswords {
		// etcdctl would begin its watch and its lock on a random member, and so escape the fault in two runs of three.
		for _, h := range hosts[1:] {
			defer h.filter("tcp dport " + clientPort + " reject with tcp reset")()
		}
	}
	for _, c := range d.clients() {
		words := strings.Fields(fmt.Sprintln(c.program, c.name, endpoints[c.endpoints],
			c.interval.Seconds(), requestDeadline.Seconds(), leaseTTL.Seconds()))
		command := exec.Command(filepath.Join(filepath.Dir(must(os.Executable())), words[0]), words[1:]...)
		// Also keeps the settings of a proxy from the clients.
		command.Env = []string{"GOMAXPROCS=1", "CTL=" + ctlProgram(current.Server)}
		if d.users == commandsWithPasswords {
			command.Env = append(command.Env, "ETCDCTL_USER=root:"+password)
		}
		launchWithLog(c.name, command, must(os.Create(scratch(c.name+".log"))))
	}
	for _, c := range d.clients() {
		awaitSetup(c.name+" is not served", func() bool {
			l := readClientLog(c.name, time.Now())
			return l.isServedSince(time.Time{}) && l["renewed"] != nil
		})
	}
}

// A clientLog holds a client's events by kind, in the order of their ends. clients/main.go describes the kinds.
type clientLog map[string][]span

var successKinds = []string{"put", "read", "watch"}

type span struct{ began, ended time.Time }

func readClientLog(name string, end time.Time) clientLog {
	l := clientLog{}
	for _, line := range strings.Split(readFile(scratch(name+".log")), "\n") {
		// The libraries' own messages are in the same file.
		if words := strings.Fields(line); len(words) >= 3 {
			ended, endError := time.Parse(time.RFC3339, words[0])
			began, beginError := time.Parse(time.RFC3339, words[2])
			if endError == nil && beginError == nil && !ended.After(end) {
				l[words[1]] = append(l[words[1]], span{began, ended})
			}
		}
	}
	return l
}

func (l clientLog) isServedSince(moment time.Time) bool {
	for _, kind := range successKinds {
		if count := len(l[kind]); count == 0 || l[kind][count-1].began.Before(moment) {
			return false
		}
	}
	return true
}

func (l clientLog) figures(start, end time.Time) figures {
	f := figures{"errors": 0, "lost-lease": 0}
	for _, failure := range l["error"] {
		if failure.ended.After(start) {
			f["errors"]++
		}
	}
	for _, kind := range successKinds {
		f[kind+"-wait"] = math.Round(10*longestWait(l[kind], start, end)) / 10
	}
	// A holder must give up a lease that it could not renew in time, even if the server has kept it.
	if l["expired"] != nil || longestWait(l["renewed"], l["renewed"][0].ended, end) > leaseTTL.Seconds() {
		f["lost-lease"] = 1
	}
	return f
}

// longestWait returns the most seconds from any moment until the success of something that began after it.
// The gaps between successes would not show a member that answers steadily, but ever later.
func longestWait(successes []span, start, end time.Time) (longest float64) {
	for _, s := range successes {
		if s.began.After(start) {
			longest, start = math.Max(longest, s.ended.Sub(start).Seconds()), s.began
		}
	}
	return math.Max(longest, end.Sub(start).Seconds())
}
