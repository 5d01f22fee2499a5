package main

// The group operations: what a case is, and the loop over all cases. The files operations_cases_*.go have their tables.

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os/signal"
	"regexp"
	"syscall"
)

const operationsGroup = "operations"

func operationSizes() [2]int {
	smaller := size{5000, 100}.scaled()
	return [2]int{smaller, 10 * smaller}
}

// A suite is a table of cases that begin with the same data.
type suite struct {
	name    string
	members int
	setUp   func(*subject)
	cases   []operation
}

// An operation is a case. Its name is selected and shown after that of its suite.
type operation struct {
	name string
	extent
	plan plan
}

// A plan makes the preparations of a case, which are not timed, and returns what is.
type plan func(s *subject) action

// An action must check its answer. `n` is different in each call, and counts from 0.
type action func(client, n int)

// after returns a plan that begins with a further preparation.
func (p plan) after(prepare func(*subject)) plan {
	return func(s *subject) action {
		prepare(s)
		return p(s)
	}
}

// An extent says how large the job of one action is, and how the action is repeated.
type extent struct {
	// The job has the size divided by this number of items. With 0, it has one item at any size.
	divisor int
	clients int
	// The highest number of calls at the given size, or nil if only the time limits them.
	maxCalls func(size int) int
	// Whether the case gets new servers, because what it leaves behind would change the cost of others.
	isAlone bool
	// Whether etcd has no counterpart.
	isOursOnly bool
}

const operationClients = 16

var (
	// A small request from concurrent clients.
	concurrent = extent{clients: operationClients}
	// The same, for a request that can be made only once for each key.
	perKey = extent{clients: operationClients, maxCalls: func(size int) int { return size }}
	// One item at a time.
	serial = extent{clients: 1}
)

// scan is for an action that handles size/divisor items, and can be repeated.
func scan(divisor int) extent { return extent{divisor: divisor, clients: 1} }

// once is for an action that uses up its size/divisor items.
func once(divisor int) extent { return scan(divisor).atMost(1).alone() }

func (e extent) atMost(calls int) extent {
	e.maxCalls = func(int) int { return calls }
	return e
}

func (e extent) alone() extent {
	e.isAlone = true
	return e
}

func (e extent) oursOnly() extent {
	e.isOursOnly = true
	return e
}

func (e extent) items(size int) int {
	if e.divisor == 0 {
		return 1
	}
	return size / e.divisor
}

func suites() []suite {
	return []suite{
		readSuite(), pastSuite(), objectSuite(), writeSuite(), bulkSuite(), watchSuite(), leaseSuite(),
		maintenanceSuite(), leadershipSuite(), authSuite(), v2Suite(), commandSuite(), historySuite(),
	}
}

// batches returns the selected cases with their full names. Those of one batch share their servers.
func batches() (all []suite) {
	selection := must(regexp.Compile(*selectedCases))
	for _, s := range suites() {
		var shared []operation
		for _, o := range s.cases {
			if o.name = s.name + ": " + o.name; !selection.MatchString(o.name) {
				continue
			} else if o.isAlone {
				all = append(all, suite{o.name, s.members, s.setUp, []operation{o}})
			} else {
				shared = append(shared, o)
			}
		}
		if s.cases = shared; len(shared) > 0 {
			all = append(all, s)
		}
	}
	return all
}

func operationRounds() int {
	count := 1
	flag.Visit(func(f *flag.Flag) {
		if f.Name == "rounds" {
			count = *rounds
		}
	})
	return count
}

// compareOperations keeps no results and writes no page: it is for finding costs, while the program is being changed.
func compareOperations() {
	selected := batches()
	check(len(selected) > 0, "no case matches %q", *selectedCases)
	adoptOrphans()
	checkDataDirectory()
	*rounds = operationRounds()
	setup := describeSetup()
	interrupt, _ := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	measured, failures := make([]figures, *rounds), []string{}
	for round := range measured {
		measured[round] = figures{}
		for i := 0; i < len(selected) && interrupt.Err() == nil; i++ {
			took := seconds(func() {
				result, err := runChild(interrupt, job{Group: operationsGroup, Batch: i}, false)
				if err != nil {
					failures = append(failures, fmt.Sprintf("In %q: %v", selected[i].name, err))
				}
				for id, figure := range result {
					measured[round][id] = figure
				}
			})
			log.Printf("%s, round %d: %.0f s", selected[i].name, round+1, took)
		}
	}
	fmt.Printf("%v\n\n%s\n%s", setup, costTable(selected, measured), section(failuresTitle, failures))
	check(len(failures) == 0 && interrupt.Err() == nil, "the table is incomplete")
}
