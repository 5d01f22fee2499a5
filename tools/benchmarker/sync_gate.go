package main

import (
	"runtime"
	"sync"
	"syscall"
	"time"
	"unsafe"
)

// A syncGate delays the fsync and fdatasync calls of running processes; see seccomp_unotify(2).
//
// strace cannot change its delay, and LD_PRELOAD does not reach the system calls of a Go program.
type syncGate struct {
	mutex   sync.Mutex
	each    time.Duration
	until   time.Time
	delayed int
}

// delay makes each sync take the given time, and returns after `length`. Syncs that still wait then finish.
func (g *syncGate) delay(each, length time.Duration) {
	g.mutex.Lock()
	g.each, g.until, g.delayed = each, time.Now().Add(length), 0
	g.mutex.Unlock()
	time.Sleep(length)
	g.mutex.Lock()
	defer g.mutex.Unlock()
	check(g.delayed > 0, "the fault had no effect: the member called neither fsync nor fdatasync")
}

func (g *syncGate) nextDelay() time.Duration {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	g.delayed++
	if left := time.Until(g.until); left < g.each {
		return left
	}
	return g.each
}

// install applies the gate to all processes that the calling goroutine starts from now on.
func (g *syncGate) install() {
	const setModeFilter, newListener, waitKillable, allow, notify = 1, 1 << 3, 1 << 5, 0x7fff0000, 0x7fc00000
	const loadCallNumber, jumpIfEqual = syscall.BPF_LD | syscall.BPF_W | syscall.BPF_ABS, syscall.BPF_JMP | syscall.BPF_JEQ
	seccomp, isKnown := map[string]uintptr{"amd64": 317, "arm64": 277}[runtime.GOARCH]
	check(isKnown, "cannot delay syncs on %s; use amd64 or arm64", runtime.GOARCH)
	rules := []syscall.SockFilter{
		{Code: loadCallNumber},
		{Code: jumpIfEqual, K: syscall.SYS_FSYNC, Jt: 2},
		{Code: jumpIfEqual, K: syscall.SYS_FDATASYNC, Jt: 1},
		{Code: syscall.BPF_RET, K: allow},
		{Code: syscall.BPF_RET, K: notify},
	}
	filter := syscall.SockFprog{Len: uint16(len(rules)), Filter: &rules[0]}
	// A filter belongs to one thread and its descendants.
	runtime.LockOSThread()
	listener, _, errno := syscall.Syscall(seccomp, setModeFilter, newListener|waitKillable, uintptr(unsafe.Pointer(&filter)))
	check(errno == 0, "seccomp: %v; run as root on Linux 5.19 or later", errno)
	go g.serve(listener)
}

func (g *syncGate) serve(listener uintptr) {
	const receive, send, continueCall = 0xc0502100, 0xc0182101, 1
	type notification struct {
		id uint64
		_  [72]byte
	}
	type response struct {
		id, _    uint64
		_, flags uint32
	}
	for {
		var call notification
		if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, listener, receive, uintptr(unsafe.Pointer(&call))); errno != 0 {
			check(errno == syscall.EINTR || errno == syscall.ENOENT, "seccomp: %v", errno)
			continue
		}
		time.AfterFunc(g.nextDelay(), func() {
			// Any other error means that the caller has been killed.
			for errno := syscall.EINTR; errno == syscall.EINTR; {
				_, _, errno = syscall.Syscall(syscall.SYS_IOCTL, listener, send, uintptr(unsafe.Pointer(&response{id: call.id, flags: continueCall})))
			}
		})
	}
}
