package main

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
)

// Each host has a network namespace, with a link to a bridge in the job's own. The clients, the Service and the name server are there.
const bridge, bridgeIP = "bridge0", "10.0.0.254"

const clientPort, peerPort, metricsPort = "2379", "2380", "2381"

const namespaceDirectory = "/run/netns"

func startNetwork() {
	// The mount keeps the names of this job's namespaces apart from those of other jobs.
	must(0, os.MkdirAll(namespaceDirectory, 0o755))
	must(0, syscall.Mount("tmpfs", namespaceDirectory, "tmpfs", 0, ""))
	ip("link set lo up")
	// A bridge without an address of its own takes that of a port, and changes it when that is unplugged.
	ip("link add name %s address 02:00:00:00:00:fe up type bridge", bridge)
	ip("address add %s/24 dev %s", bridgeIP, bridge)
}

func ip(format string, arguments ...any) {
	output("ip", strings.Fields(fmt.Sprintf(format, arguments...))...)
}

// plugIn gives the host a network stack that knows no connections.
func (h *host) plugIn() {
	ip("netns add %s", h.name)
	ip("link add name %s master %s up type veth peer name eth0 address 02:00:00:00:00:%02x netns %[1]s", h.name, bridge, net.ParseIP(h.ip).To4()[3])
	ip("-n %s address add %s/24 dev eth0", h.name, h.ip)
	ip("-n %s link set lo up", h.name)
	ip("-n %s link set eth0 up", h.name)
}

func (h *host) unplug() {
	ip("link delete %s", h.name)
	ip("netns delete %s", h.name)
}

// inside returns the arguments with which nsenter runs the command in the host's network.
func (h *host) inside(command ...string) []string {
	return append([]string{"--net=" + namespaceDirectory + "/" + h.name}, command...)
}

var lastTable atomic.Int64

// filter applies a rule of nftables to the packets that arrive at the host. A sender would notice a packet that it dropped itself.
func (h *host) filter(rule string) (remove func()) {
	table := fmt.Sprint("fault", lastTable.Add(1))
	command := exec.Command("nsenter", h.inside("nft", "-f", "-")...)
	command.Stdin = strings.NewReader(fmt.Sprintf("table ip %s {\nchain input {\ntype filter hook input priority 0\n%s\n}\n}\n", table, rule))
	text, err := command.CombinedOutput()
	check(err == nil, "nft: %v: %s", err, text)
	return func() { output("nsenter", h.inside("nft", "delete", "table", "ip", table)...) }
}

// limitUplink queues what the host sends for at most 200 ms, and drops the rest.
func (h *host) limitUplink(rate string) (remove func()) {
	output("tc", "-n", h.name, "qdisc", "add", "dev", "eth0", "root", "tbf", "rate", rate, "burst", "16kb", "latency", "200ms")
	return func() { output("tc", "-n", h.name, "qdisc", "delete", "dev", "eth0", "root") }
}

const domain = ".members.test"

var isNameServerDown atomic.Bool

// startNameServer makes the job's processes resolve NAME.members.test. It speaks as much of RFC 1035 as that takes.
func startNameServer(hosts []*host) {
	const headerBytes, typeA = 12, 1
	writeFile(scratch("resolv.conf"), "nameserver "+bridgeIP+"\n")
	must(0, syscall.Mount(scratch("resolv.conf"), "/etc/resolv.conf", "", syscall.MS_BIND, ""))
	addresses := map[string]net.IP{}
	for _, h := range hosts {
		addresses[h.name] = net.ParseIP(h.ip).To4()
	}
	socket := must(net.ListenPacket("udp", bridgeIP+":53"))
	go func() {
		for query := make([]byte, 1500); ; {
			_, sender, err := socket.ReadFrom(query)
			must(0, err)
			if isNameServerDown.Load() {
				continue
			}
			name := query[headerBytes:]
			// The name ends with a zero, and is followed by the type and the class.
			question := name[:bytes.IndexByte(name, 0)+5]
			reply := append([]byte{query[0], query[1], 0x85, 0x80, 0, 1, 0, 0, 0, 0, 0, 0}, question...)
			if address := addresses[string(name[1:1+name[0]])]; address != nil && question[len(question)-3] == typeA {
				// One answer, which points to the name of the question and may not be cached.
				reply[7] = 1
				reply = append(append(reply, 0xc0, headerBytes, 0, typeA, 0, 1, 0, 0, 0, 0, 0, 4), address...)
			}
			socket.WriteTo(reply, sender)
		}
	}()
}
