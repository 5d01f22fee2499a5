// The program behind tools/benchmark and tools/bad-days. docs/benchmarks.md and docs/bad-days.md describe the methods.
//
// Each run of a group against one server is a child process. Workloads can therefore exit at the first wrong answer: the
// parent removes their servers and files, records the failure, and continues.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"math"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"strings"
	"syscall"
	"time"
)

var (
	binDirectory     = flag.String("bin", "", "the `directory` of etclite, etclitectl and etcliteutl (default: a new release build)")
	etcdFile         = flag.String("etcd", "", "the `file` of an etcd 3.5, from 3.5.8 on (default: that of Debian 13)")
	only             = flag.String("only", "single,cluster,round-trips,slow-disk,kubernetes,everyday,large,recovery,fleet,import,history,recorder,archive", "the `groups` to run; there is also operations")
	selectedCases    = flag.String("cases", "", "a regular `expression` for the cases of the group operations (default: all)")
	rounds           = flag.Int("rounds", 3, "the runs of each group against each server; 1 for operations, unless given")
	duration         = flag.Duration("duration", 3*time.Second, "the length of a short load; long ones take a multiple")
	scale            = flag.Float64("scale", 1, "a `factor` for the numbers of keys, changes, watchers and fleet clients")
	dataDirectory    = flag.String("data", "/var/tmp", "a `directory` on the disk to measure")
	resultsDirectory = flag.String("results", "", "the `directory` that keeps finished runs (default: .build/benchmark)")
	outputDirectory  = flag.String("output", "", "the `directory` for the report and its chart, such as docs (default: --results)")
	frameFile        = flag.String("frame", "", "the `file` with the text around the results (default: docs/benchmarks.md)")
	readmeFile       = flag.String("readme", "", "a `file`, such as README.md, whose table gets a row of the group round-trips")
)

// A job is what a child process does.
type job struct {
	Group, Server, Directory, Cgroup string
	// For the group operations, the index in `batches`.
	Batch int
}

const jobVariable = "BENCHMARK_JOB"

// The job of this process, if it is a child.
var current job

func main() {
	log.SetFlags(0)
	if text := os.Getenv(jobVariable); text != "" {
		must(0, json.Unmarshal([]byte(text), &current))
	}
	if len(os.Args) > 1 && os.Args[1] == "bad-days" {
		compareBadDays(os.Args[2:])
		return
	}
	flag.Parse()
	check(flag.NArg() == 0 && *rounds > 0 && *scale > 0 && *duration > 0, "invalid arguments; see --help")
	if current.Group != "" {
		runJob()
		return
	}
	if *only == operationsGroup {
		compareOperations()
		return
	}
	check(*selectedCases == "", "--cases needs --only %s", operationsGroup)
	var selected []group
	for _, name := range strings.Split(*only, ",") {
		if name == "everyday" && os.Getuid() != 0 {
			log.Print("skipping the group everyday, which mounts a file system; run it as root")
			continue
		}
		check(name != operationsGroup, "the group %s has a report of its own; run it alone", name)
		selected = append(selected, findGroup(name))
	}
	if *outputDirectory == "" {
		outputDirectory = resultsDirectory
	}
	adoptOrphans()
	checkDataDirectory()
	results := loadResults(describeSetup())
	log.Printf("finished runs are kept in %s; delete it to start over", results.file)
	failed := runRounds(selected, results)
	log.Printf("the report is %s", reportFile())
	check(failed == 0, "failed runs: %d; the same command repeats only those", failed)
	if *readmeFile != "" {
		results.updateReadme(*readmeFile)
	}
}

func runJob() {
	debug.SetGCPercent(400) // Leaves more CPU time to the servers.
	createAuthority()
	measured := figures{}
	if current.Group == operationsGroup {
		batches()[current.Batch].measure(measured)
	} else {
		findGroup(current.Group).measure(measured)
	}
	must(0, json.NewEncoder(os.Stdout).Encode(measured))
}

func runRounds(selected []group, results *results) (failed int) {
	interrupt, _ := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	writeReport(results)
	for round := 0; round < *rounds; round++ {
		for _, g := range selected {
			for i := range g.servers {
				server := g.servers[(i+round)%len(g.servers)]
				name, start := runName(g, server, round), time.Now()
				if results.Runs[name] != nil {
					continue
				}
				measured, err := runChild(interrupt, job{Group: g.name, Server: server}, results.Setup.LimitsWrites)
				check(interrupt.Err() == nil, "interrupted; the same command continues")
				if err != nil {
					failed++
					log.Printf("%s: FAILED: %v", name, err)
				} else {
					log.Printf("%s: %.0f s", name, time.Since(start).Seconds())
				}
				results.add(name, measured, err)
				writeReport(results)
			}
		}
	}
	return failed
}

func runChild(interrupt context.Context, next job, limitsWrites bool) (measured figures, err error) {
	next.Directory = must(os.MkdirTemp(must(filepath.Abs(*dataDirectory)), "etclite-benchmark-"))
	defer os.RemoveAll(next.Directory)
	if limitsWrites {
		if next.Cgroup, err = createLimitedCgroup(); err != nil {
			return nil, err
		}
		defer os.Remove(next.Cgroup)
	}
	var namespaces uintptr
	if next.Group == "everyday" {
		namespaces = syscall.CLONE_NEWNS // Its mount then ends with it.
	}
	return next.run(interrupt, time.Duration(math.Max(1, *scale)*float64(8*time.Minute))+60**duration, os.Stderr, namespaces)
}

// run does the job in a child process. `namespaces` has the CLONE_NEW flags of those that the child gets for itself.
func (j job) run(interrupt context.Context, timeout time.Duration, stderr io.Writer, namespaces uintptr) (measured figures, err error) {
	deadline, cancel := context.WithTimeout(interrupt, timeout)
	defer cancel()
	var messages bytes.Buffer
	child := exec.CommandContext(deadline, "/proc/self/exe", os.Args[1:]...)
	child.Env = append(os.Environ(), jobVariable+"="+string(must(json.Marshal(j))))
	child.Stderr = io.MultiWriter(stderr, &messages)
	child.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL, Unshareflags: namespaces}
	text, err := child.Output()
	if child.Process != nil {
		killGroup(child.Process.Pid)
	}
	if deadline.Err() != nil {
		return nil, fmt.Errorf("not finished after %v", timeout)
	} else if err != nil {
		lines := strings.Split(strings.TrimSpace(messages.String()), "\n")
		return nil, fmt.Errorf("%.200s (%w)", lines[len(lines)-1], err)
	}
	err = json.Unmarshal(text, &measured)
	return measured, err
}

// adoptOrphans makes this process the parent of the servers that a child leaves behind, so that `killGroup` can wait for them.
func adoptOrphans() {
	const setChildSubreaper = 36
	syscall.RawSyscall(syscall.SYS_PRCTL, setChildSubreaper, 1, 0)
}

func killGroup(id int) {
	for err := syscall.Kill(-id, syscall.SIGKILL); err == nil || err == syscall.EINTR; {
		_, err = syscall.Wait4(-id, nil, 0, nil)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func check(holds bool, format string, arguments ...any) {
	if !holds {
		log.Fatalf(format, arguments...)
	}
}
