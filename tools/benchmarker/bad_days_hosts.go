package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

const restartDelay = 3 * time.Second

// The readiness probe of tools/packaging/chart/templates/statefulset.yaml.
const probePath, probePeriod, probeTimeout, probeFailures = "/readyz?exclude=data_corruption", 5 * time.Second, 5 * time.Second, 3

var prober = http.Client{Timeout: probeTimeout, Transport: &http.Transport{DisableKeepAlives: true}}

// A host is a member with its own volume, and a supervisor that restarts it. etcd's answer to a full disk is to exit.
type host struct {
	name, volume, address, metricsAddress string
	// The index in the order of `arrange`.
	position        int
	syncs           syncGate
	process         atomic.Pointer[os.Process]
	isDown, isReady atomic.Bool
}

// startHosts returns a ready cluster of three. Its flags set only names and addresses.
func startHosts(willFill bool) (hosts []*host) {
	const count = 3
	addresses, peers := freeAddresses(3*count), []string{}
	for i := 0; i < count; i++ {
		peers = append(peers, fmt.Sprintf("m%d=http://%s", i, addresses[i]))
	}
	for i := range peers {
		name, peerURL, _ := strings.Cut(peers[i], "=")
		h := &host{name: name, volume: scratch(name), address: addresses[count+i], metricsAddress: addresses[2*count+i]}
		h.mountVolume(willFill)
		go h.supervise("--name", name, "--data-dir", h.volume+"/data", "--initial-cluster", strings.Join(peers, ","),
			"--listen-peer-urls", peerURL, "--initial-advertise-peer-urls", peerURL, "--listen-metrics-urls", "http://"+h.metricsAddress,
			"--listen-client-urls", "http://"+h.address, "--advertise-client-urls", "http://"+h.address)
		hosts = append(hosts, h)
	}
	for _, h := range hosts {
		awaitSetup(h.name+" is not ready", h.probe)
	}
	return hosts
}

// mountVolume keeps the data in memory, so that clusters do not share a disk. The mounts end with the job's namespace.
func (h *host) mountVolume(willFill bool) {
	must(0, os.Mkdir(h.volume, 0o700))
	must(0, syscall.Mount("tmpfs", h.volume, "tmpfs", 0, "size=2g"))
	// Filling a tmpfs takes seconds, and as much memory as its size. ext4 only notes the extents.
	if willFill {
		// A container's own /dev does not show new loop devices.
		if err := syscall.Mount("devtmpfs", "/dev", "devtmpfs", 0, ""); err != syscall.EBUSY {
			must(0, err)
		}
		output("mkfs.ext4", "-q", "-m", "0", "-E", "lazy_journal_init", h.volume+"/image", "2g")
		output("mount", "-o", "loop,noinit_itable", h.volume+"/image", h.volume)
	}
}

// awaitSetup polls more slowly than `await`, because other clusters are being measured meanwhile.
func awaitSetup(complaint string, condition func() bool) {
	for start := time.Now(); !condition(); time.Sleep(100 * time.Millisecond) {
		check(time.Since(start) < 30*time.Second, "before the fault: %s", complaint)
	}
}

func (h *host) supervise(flags ...string) {
	h.syncs.install()
	messages := must(os.Create(scratch(h.name + ".log")))
	for ; !h.isDown.Load(); time.Sleep(restartDelay) {
		command := exec.Command(program(current.Server), flags...)
		command.Stdout, command.Stderr, command.SysProcAttr = messages, messages, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		must(0, command.Start())
		h.process.Store(command.Process)
		log.Printf("%s has exited: %v", h.name, command.Wait())
		h.isReady.Store(false)
	}
	// Keeps the gate's thread. The listener of a filter without any thread fails at once, and would spin.
	select {}
}

func (h *host) signal(signal syscall.Signal) { must(0, h.process.Load().Signal(signal)) }

func (h *host) takeDown() {
	h.isDown.Store(true)
	h.signal(syscall.SIGKILL)
}

func (h *host) pause(length time.Duration) {
	h.signal(syscall.SIGSTOP)
	time.Sleep(length)
	h.signal(syscall.SIGCONT)
}

func (h *host) post(path string, request, result any) error {
	response, err := prober.Post("http://"+h.address+"/v3/"+path, "application/json", bytes.NewReader(must(json.Marshal(request))))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s of %s: %s", path, h.name, response.Status)
	}
	return json.NewDecoder(response.Body).Decode(&result)
}

// leadership returns the latest term that a member reports, and its leader if that has answered.
func leadership(hosts []*host) (term int, leader *host) {
	for _, h := range hosts {
		var status struct {
			Header   map[string]string
			Leader   string
			RaftTerm int `json:",string"`
		}
		if h.post("maintenance/status", struct{}{}, &status) != nil {
			continue
		}
		if status.RaftTerm > term {
			term, leader = status.RaftTerm, nil
		}
		if status.RaftTerm == term && status.Leader == status.Header["member_id"] {
			leader = h
		}
	}
	check(term > 0, "no member reports its status")
	return term, leader
}

func (h *host) probe() bool {
	response, err := prober.Get("http://" + h.metricsAddress + probePath)
	return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
}

func (h *host) trackReadiness() {
	failures := 0
	for range time.Tick(probePeriod) {
		if h.probe() {
			failures = 0
			h.isReady.Store(true)
		} else if failures++; failures == probeFailures {
			log.Printf("%s is not ready", h.name)
			h.isReady.Store(false)
		}
	}
}

// startService returns an address that behaves like a Kubernetes Service.
// New connections go to the ready members in turn, beginning with the first. Open connections are left alone.
func startService(hosts []*host) string {
	for _, h := range hosts {
		h.isReady.Store(!h.isDown.Load())
		go h.trackReadiness()
	}
	// Not on `serverHost`, where it could get the port of a member that is down.
	listener, turn := must(net.Listen("tcp", "127.0.0.1:0")), -1
	route := func(client net.Conn) {
		for range hosts {
			if turn = (turn + 1) % len(hosts); hosts[turn].isReady.Load() {
				go hosts[turn].relay(client)
				return
			}
		}
		client.Close()
	}
	go func() {
		for {
			route(must(listener.Accept()))
		}
	}()
	return listener.Addr().String()
}

func (h *host) relay(client net.Conn) {
	defer client.Close()
	log.Printf("the Service connects its client to %s", h.name)
	if server, err := net.Dial("tcp", h.address); err == nil {
		go func() {
			io.Copy(server, client)
			server.Close()
		}()
		io.Copy(client, server)
	}
}
