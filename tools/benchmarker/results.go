package main

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"regexp"
	"runtime"
	"strings"
	"time"
)

// A setup is everything that must be equal for runs to share a table. Its hash names the file of their results.
type setup struct {
	Version, Commit, EtcdVersion, Machine, Data string
	// Tells builds of the same commit apart.
	ExecutableHash string
	LimitsWrites   bool
	Scale          float64
	Duration       time.Duration
}

type results struct {
	file  string
	Setup setup
	Runs  map[string]figures
	// Failures stay in the report even if a repetition succeeds.
	Failures []string
}

func (r *results) isEmpty() bool { return len(r.Runs)+len(r.Failures) == 0 }

func runName(g group, server string, round int) string {
	return fmt.Sprintf("%s, %s, round %d", g.name, server, round+1)
}

func describeSetup() setup {
	version := output(program("etclite"), "--version")
	machine := fmt.Sprintf("%d cores (%s), %.0f GB of memory, %s", runtime.NumCPU(), field(readFile("/proc/cpuinfo"), "model name"),
		megabytes("/proc/meminfo", "MemTotal")/1000, fileSystem())
	s := setup{
		Version: field(version, "etclite Version"), Commit: field(version, "Git SHA"),
		EtcdVersion: etcdVersion(), Machine: machine, Data: *dataDirectory,
		ExecutableHash: fmt.Sprintf("%x", sha256.Sum256(must(os.ReadFile(program("etclite"))))), Scale: *scale, Duration: *duration,
	}
	if cgroup, err := createLimitedCgroup(); err != nil {
		log.Printf("the disk will not be limited: %v", err)
	} else {
		s.LimitsWrites = must(true, os.Remove(cgroup))
	}
	return s
}

func etcdVersion() string {
	version := field(output(*etcdFile, "--version"), "etcd Version")
	check(strings.HasPrefix(version, "3.5."), "%s is etcd %s; pass an etcd 3.5 with --etcd", *etcdFile, version)
	return version
}

// field returns the value in the line "name: value".
func field(text, name string) string {
	if match := regexp.MustCompile(`(?m)^` + name + `\s*:\s*(.+)`).FindStringSubmatch(text); match != nil {
		return match[1]
	}
	return "unknown"
}

func loadResults(s setup) *results {
	file := fmt.Sprintf("%s/results-%.6x.json", *resultsDirectory, sha256.Sum256(must(json.Marshal(s))))
	r := &results{file: file, Setup: s, Runs: map[string]figures{}}
	if text, err := os.ReadFile(file); !os.IsNotExist(err) {
		check(err == nil && json.Unmarshal(text, r) == nil && r.Setup == s, "%s is unreadable or of another setup; delete it", file)
	}
	return r
}

func (r *results) add(name string, measured figures, err error) {
	if err != nil {
		r.Failures = append(r.Failures, fmt.Sprintf("%s: %v", name, err))
	} else {
		r.Runs[name] = measured
	}
	writeFile(r.file, string(must(json.MarshalIndent(r, "", " "))))
}
