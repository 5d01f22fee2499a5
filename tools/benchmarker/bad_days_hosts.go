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
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const restartDelay = 3 * time.Second

// The readiness probe of tools/packaging/chart/templates/statefulset.yaml.
const probePath, probePeriod, probeTimeout, probeFailures = "/readyz?exclude=data_corruption", 5 * time.Second, 5 * time.Second, 3

var prober = http.Client{Timeout: probeTimeout, Transport: &http.Transport{DisableKeepAlives: true}}

// The password of root, in the rows that have one.
const password = "secret"

// A host is a member with its own volume and network, and a supervisor that restarts it. etcd's answer to a full disk is to exit.
type host struct {
	name, volume, ip, address string
	// The index in the order of `arrange`.
	position        int
	syncs           syncGate
	process         atomic.Pointer[os.Process]
	isDown, isReady atomic.Bool
	// Locked while the host has no power.
	power         sync.Mutex
	needsPassword bool
}

// startHosts returns a ready cluster of three. Its flags set only names and addresses, and cheap hashes for passwords.
func (d badDay) startHosts() (hosts []*host) {
	const count = 3
	startNetwork()
	usesNames := d.fault.name == dnsOutage.name
	var peers []string
	for i := 0; i < count; i++ {
		h := &host{name: fmt.Sprint("m", i), ip: fmt.Sprint("10.0.0.", i+1)}
		h.volume = scratch(h.name)
		h.address = h.ip + ":" + clientPort
		h.mountVolume(d.fault.name == fullDisk.name)
		h.plugIn()
		peerHost := h.ip
		if usesNames {
			peerHost = h.name + domain
		}
		peers = append(peers, fmt.Sprintf("%s=http://%s:%s", h.name, peerHost, peerPort))
		hosts = append(hosts, h)
	}
	if usesNames {
		startNameServer(hosts)
	}
	for i, h := range hosts {
		_, peerURL, _ := strings.Cut(peers[i], "=")
		go h.supervise("--name", h.name, "--data-dir", h.volume+"/data", "--initial-cluster", strings.Join(peers, ","),
			"--listen-peer-urls", "http://"+h.ip+":"+peerPort, "--initial-advertise-peer-urls", peerURL,
			"--listen-metrics-urls", "http://"+h.ip+":"+metricsPort, "--bcrypt-cost", "4",
			"--listen-client-urls", "http://"+h.address, "--advertise-client-urls", "http://"+h.address)
	}
	for _, h := range hosts {
		awaitSetup(h.name+" is not ready", h.probe)
	}
	if d.users == commandsWithPasswords {
		enableAuthentication(hosts)
	}
	return hosts
}

func enableAuthentication(hosts []*host) {
	must(0, hosts[0].post("auth/user/add", map[string]string{"name": "root", "password": password}, nil))
	must(0, hosts[0].post("auth/role/add", map[string]string{"name": "root"}, nil))
	must(0, hosts[0].post("auth/user/grant", map[string]string{"user": "root", "role": "root"}, nil))
	must(0, hosts[0].post("auth/enable", struct{}{}, nil))
	for _, h := range hosts {
		h.needsPassword = true
		awaitSetup(h.name+" accepts no password", func() bool { return h.post("maintenance/status", struct{}{}, nil) == nil })
	}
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
		command := exec.Command("nsenter", append(h.inside(program(current.Server)), flags...)...)
		command.Env = append(os.Environ(), "NO_PROXY=*")
		command.Stdout, command.Stderr, command.SysProcAttr = messages, messages, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		h.power.Lock()
		must(0, command.Start())
		h.process.Store(command.Process)
		h.power.Unlock()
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
	var login struct{ Token string }
	if h.needsPassword {
		if err := h.postWithToken("", "auth/authenticate", map[string]string{"name": "root", "password": password}, &login); err != nil {
			return err
		}
	}
	return h.postWithToken(login.Token, path, request, result)
}

func (h *host) postWithToken(token, path string, request, result any) error {
	message := must(http.NewRequest("POST", "http://"+h.address+"/v3/"+path, bytes.NewReader(must(json.Marshal(request)))))
	message.Header.Set("Content-Type", "application/json")
	if token != "" {
		message.Header.Set("Authorization", token)
	}
	response, err := prober.Do(message)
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
	response, err := prober.Get("http://" + h.ip + ":" + metricsPort + probePath)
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
