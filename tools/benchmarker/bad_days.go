package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"sync"
	"syscall"
	"time"
)

// Leaves two of the release step's 50 minutes for building the clients.
const badDaysLimit = 48 * time.Minute

// compareBadDays is the program behind tools/bad-days.
func compareBadDays(arguments []string) {
	flags := flag.NewFlagSet("tools/bad-days", flag.ExitOnError)
	flags.StringVar(binDirectory, "bin", "", "the `directory` of etclite and etclitectl (default: a new release build)")
	flags.StringVar(etcdFile, "etcd", "", "the `file` of an etcd 3.5 that has /readyz, with etcdctl beside it (default: that of Debian 13)")
	flags.StringVar(only, "only", "", "a regular `expression` for the rows to run, such as 'stall.*follower'")
	flags.IntVar(rounds, "rounds", 4, "the rounds that a side must lose to be blamed")
	flags.StringVar(resultsDirectory, "results", "", "the `directory` for the logs of lost rows (default: .build/bad-days)")
	flags.StringVar(outputDirectory, "output", "", "the `directory` for the page, such as docs (default: --results)")
	flags.StringVar(frameFile, "frame", "", "the `file` with the text around the results (default: docs/bad-days.md)")
	parallel := flags.Int("parallel", 5, "the `rows` that run at once, each with two clusters")
	keepsLogs := flags.Bool("keep-logs", false, "keep the logs of all rows")
	merges := flags.Bool("merge", false, "keep the results of --frame, and of bad-days.csv beside it, for the rows that do not run")
	isControl := flags.Bool("control", false, "compare etcd with itself, and fail if either side is blamed")
	must(0, flags.Parse(arguments))
	check(flags.NArg() == 0 && *rounds > 0 && *parallel > 0 && !(*merges && *isControl), "invalid arguments; see --help")
	if *outputDirectory == "" {
		outputDirectory = resultsDirectory
	}

	var outcomes []*outcome
	for _, d := range badDays {
		if d.name() == current.Group {
			must(0, json.NewEncoder(os.Stdout).Encode(d.measure()))
			return
		} else if must(regexp.Compile(*only)).MatchString(d.name()) {
			outcomes = append(outcomes, &outcome{badDay: d})
		}
	}
	check(outcomes != nil, "no row matches --only; docs/bad-days.md has their names")
	server, title := "etcd", "A control run of etcd"
	if !*isControl {
		version := output(program("etclite"), "--version")
		server, title = "etclite", fmt.Sprintf("etclite %s, commit %s,", field(version, "etclite Version"), field(version, "Git SHA"))
	}
	heading := fmt.Sprintf("%s against etcd %s: %d of %d rows on %d cores, with `--rounds %d --parallel %d`.",
		title, etcdVersion(), len(outcomes), len(badDays), runtime.NumCPU(), *rounds, *parallel)
	log.Printf("%s\nFigures are %s / etcd, and waits are seconds.", heading, server)
	took := seconds(func() { runBadDays(outcomes, server, *parallel) })
	results := newPage(heading, outcomes)
	if *merges {
		_, published, _ := splitFrame(readFile(*frameFile), "tools/bad-days")
		results = parsePage(published, readFile(filepath.Join(filepath.Dir(*frameFile), "bad-days.csv"))).merge(results)
	}
	writeFile(reportFile(), fillFrame(readFile(*frameFile), "tools/bad-days", results.markdown()))
	writeFile(filepath.Join(*outputDirectory, "bad-days.csv"), results.csvText())

	log.Printf("\nfinished after %.0f min; the page is %s", took/60, reportFile())
	failed := 0
	for _, o := range outcomes {
		if verdict, passes := o.verdict(); !passes || *isControl && verdict != "level" {
			failed++
			log.Print(o)
		} else if o.losses(ourSide) == nil && o.failures == nil && !*keepsLogs {
			must(0, os.RemoveAll(o.logDirectory()))
		}
	}
	check(failed == 0, "%d of %d rows failed; read their logs in %s/logs, and repeat them with --only", failed, len(outcomes), *resultsDirectory)
}

// runBadDays repeats each row until neither side is worse, or one has been so in all rounds.
func runBadDays(outcomes []*outcome, server string, parallel int) {
	adoptOrphans()
	interrupt, _ := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	limit, cancel := context.WithTimeout(interrupt, badDaysLimit)
	defer cancel()
	queue := make(chan *outcome, len(outcomes))
	var open sync.WaitGroup
	for _, o := range outcomes {
		must(0, os.RemoveAll(o.logDirectory()))
		open.Add(1)
		queue <- o
	}
	// Starting a cluster takes more CPU time than running it.
	starts := time.Tick(2 * time.Second)
	work := func() {
		for o := range queue {
			if o.isDecided || len(o.failures) > 2 || limit.Err() != nil {
				open.Done()
				continue
			}
			<-starts
			o.runRound(limit, server)
			log.Print(o)
			// A repetition comes last, so that one busy minute of the machine cannot decide a row.
			queue <- o
		}
	}
	for i := 0; i < parallel; i++ {
		go work()
	}
	open.Wait()
}

func (d badDay) logDirectory() string {
	return must(filepath.Abs(filepath.Join(*resultsDirectory, "logs", d.name())))
}

// runRound runs both sides at once, so that they meet the same load of the machine.
func (o *outcome) runRound(limit context.Context, server string) {
	servers, labels := [2]string{server, "etcd"}, [2]string{"ours", "etcd"}
	var measured [2]figures
	var errors [2]error
	each(2, 2, func(_, side int) {
		directory := fmt.Sprintf("%s/%s-%d", o.logDirectory(), labels[side], len(o.runs[side])+len(o.failures)+1)
		must(0, os.MkdirAll(directory, 0o755))
		messages := must(os.Create(directory + "/run.log"))
		defer messages.Close()
		next := job{Group: o.name(), Server: servers[side], Directory: directory}
		measured[side], errors[side] = next.run(limit, 3*time.Minute, messages, syscall.CLONE_NEWNS|syscall.CLONE_NEWNET)
	})
	if limit.Err() != nil {
		log.Printf("%s: interrupted, or not finished within %v", o.name(), badDaysLimit)
		return
	}
	for side, err := range errors {
		if err != nil {
			o.failures = append(o.failures, fmt.Sprintf("%s, %s: %v", o.name(), servers[side], err))
			log.Printf("FAILED: %s", o.failures[len(o.failures)-1])
			return
		}
	}
	o.addRound(measured[ourSide], measured[theirSide], *rounds)
}

func (o *outcome) addRound(ours, theirs figures, maxRounds int) {
	o.runs = [2][]figures{append(o.runs[ourSide], ours), append(o.runs[theirSide], theirs)}
	o.isDecided = len(o.runs[ourSide]) == maxRounds || o.losses(ourSide) == nil && o.losses(theirSide) == nil
}
