package main

import (
	"fmt"
	"log"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"unsafe"
)

// Outgoing connections come from 127.0.0.1, so they cannot take a port of this address while its server is down.
const serverHost = "127.0.0.2"

func program(name string) string {
	if name == "etcd" {
		return *etcdFile
	}
	return *binDirectory + "/" + name
}

func ctlProgram(server string) string {
	if server == "etcd" {
		return filepath.Join(filepath.Dir(*etcdFile), "etcdctl")
	}
	return program("etclitectl")
}

func scratch(name string) string { return current.Directory + "/" + name }

func output(file string, arguments ...string) string {
	text, err := exec.Command(file, arguments...).CombinedOutput()
	check(err == nil, "%s: %v: %s", file, err, text)
	return string(text)
}

// megabytes reads a size from a file of /proc.
func megabytes(path, name string) float64 {
	return must(strconv.ParseFloat(strings.TrimSuffix(field(readFile(path), name), " kB"), 64)) * 1024 / 1e6
}

func freeAddresses(count int) (addresses []string) {
	for len(addresses) < count {
		listener := must(net.Listen("tcp", serverHost+":0"))
		defer listener.Close()
		addresses = append(addresses, listener.Addr().String())
	}
	return addresses
}

// A process is a server. The run fails if it exits unasked.
type process struct {
	*os.Process
	isStopping, hasExited atomic.Bool
}

func startProcess(name string, arguments ...string) *process {
	return launch(name, exec.Command(program(name), arguments...))
}

func launch(name string, command *exec.Cmd) *process {
	return launchWithLog(name, command, must(os.CreateTemp(current.Directory, "log")))
}

func launchWithLog(name string, command *exec.Cmd, messages *os.File) *process {
	command.Stdout, command.Stderr, command.SysProcAttr = messages, messages, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must(0, command.Start())
	p := &process{Process: command.Process}
	go func() {
		if err := command.Wait(); !p.isStopping.Load() {
			log.Fatalf("%s%s has exited: %v", output("tail", "-n", "20", messages.Name()), name, err)
		}
		p.hasExited.Store(true)
	}()
	return p
}

func (p *process) stop(signal syscall.Signal) {
	p.isStopping.Store(true)
	must(0, p.Signal(signal))
	await(p.hasExited.Load)
}

func (p *process) memory(kind string) float64 {
	return megabytes(fmt.Sprintf("/proc/%d/status", p.Pid), kind)
}

type member struct {
	*process
	url, httpAddress, directory string
	// Its entry in --initial-cluster.
	peer        string
	flags       []string
	connections [4]connection
}

// clientFlags returns the flags with which etclitectl and etcliteutl reach the member.
func (m *member) clientFlags() []string {
	return []string{"--endpoints", m.url, "--cacert", scratch("ca.pem"), "--cert", scratch("cert.pem"), "--key", scratch("key.pem")}
}

// connect returns once the member serves reads on new connections.
func (m *member) connect() {
	for i := range m.connections {
		m.connections[i] = newConnection(m.url, sharedIdentity, nil)
		await(func() bool {
			_, err := m.connections[i].call("KV/Range", encode("absent"))
			return err == nil
		})
	}
}

func (m *member) isLeader() bool {
	const header, memberID, leader = 1, 2, 4
	status := m.connections[0].do("Maintenance/Status", nil)
	return status.number(leader) == status.child(header).number(memberID)
}

type cluster []*member

func startCluster(server string, count int, flags ...string) cluster {
	return startClusterBehind(noRelay, server, count, flags...)
}

func noRelay(address string) string { return address }

// startClusterBehind lets `relay` turn the address of each peer port into the one that the other members dial.
func startClusterBehind(relay func(string) string, server string, count int, flags ...string) cluster {
	c := newCluster("m", relay, count)
	syncDisk()
	c.start(server, flags...)
	return c
}

// newCluster does not start the members. Their names, and so their directories, begin with `prefix`.
func newCluster(prefix string, relay func(string) string, count int) (c cluster) {
	addresses, peers := freeAddresses(3*count), []string{}
	for i := 0; i < count; i++ {
		peers = append(peers, fmt.Sprintf("%s%d=https://%s", prefix, i, relay(addresses[i])))
	}
	for i := range peers {
		c = append(c, newMember(peers, i, addresses[i], addresses[count+i], addresses[2*count+i]))
	}
	return c
}

// newMember does not start the member. Each of `peers` has the form NAME=URL, and `index` is its own.
func newMember(peers []string, index int, peerAddress, clientAddress, httpAddress string) *member {
	name, peerURL, _ := strings.Cut(peers[index], "=")
	m := &member{url: "https://" + clientAddress, httpAddress: httpAddress, directory: scratch(name), peer: peers[index]}
	m.flags = []string{
		"--name", name, "--data-dir", m.directory, "--initial-cluster", strings.Join(peers, ","),
		"--listen-peer-urls", "https://" + peerAddress, "--initial-advertise-peer-urls", peerURL, "--quota-backend-bytes", fmt.Sprint(1 << 40),
		// With its default of 100,000, etcd would keep the whole fill of a store in memory, and replay it at a restart.
		"--snapshot-count", "10000",
		"--listen-client-urls", m.url, "--advertise-client-urls", m.url,
		// On a TLS port that also serves HTTP, etcd would pass gRPC through Go's slower HTTP server.
		"--listen-client-http-urls", "https://" + m.httpAddress,
	}
	for _, prefix := range []string{"--", "--peer-"} {
		m.flags = append(m.flags, prefix+"client-cert-auth", prefix+"trusted-ca-file", scratch("ca.pem"),
			prefix+"cert-file", scratch("cert.pem"), prefix+"key-file", scratch("key.pem"))
	}
	return m
}

// start returns once each member serves linearizable reads. The leader is then the first member.
func (c cluster) start(server string, flags ...string) {
	for _, m := range c {
		m.process = startProcess(server, append(m.flags, flags...)...)
	}
	for _, m := range c {
		m.connect()
	}
	for i, m := range c {
		if m.isLeader() {
			c[0], c[i] = m, c[0]
		}
	}
}

// connection spreads clients over the members and their connections.
func (c cluster) connection(client int) connection {
	m := c[client%len(c)]
	return m.connections[client/len(c)%len(m.connections)]
}

// cpuMicroseconds returns the user and system time of all members. /proc has it only in steps of 10 ms.
func (c cluster) cpuMicroseconds() (sum float64) {
	for _, m := range c {
		var used syscall.Timespec
		clock := ^m.Pid<<3 | 2 // What clock_getcpuclockid(3) returns on Linux.
		_, _, failure := syscall.Syscall(syscall.SYS_CLOCK_GETTIME, uintptr(clock), uintptr(unsafe.Pointer(&used)), 0)
		check(failure == 0, "the CPU clock of %s: %v", m.peer, failure)
		sum += float64(used.Nano()) / 1000
	}
	return sum
}

func (c cluster) revision() int { return c.connection(0).do("KV/Range", encode("absent")).revision() }
